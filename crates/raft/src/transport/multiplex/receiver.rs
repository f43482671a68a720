//! The follower's side of the `Replicate` call, which carries the append streams of many Raft groups. It
//! routes each append to its group's stream, and batches the responses.

use std::collections::BTreeMap;

use futures::FutureExt as _;
use futures::stream::{self, AbortHandle, BoxStream, SelectAll, Stream, StreamExt as _};
use phalanx_proto::raft::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::gather::LastStreams;
use super::{MESSAGE_ITEMS_MAX, WINDOW_APPENDS, Window, window_bytes};

/// The maximum number of open streams in one call: several times the number of groups that a node can have.
pub(super) const STREAMS_MAX: usize = 4096;

/// The appends of one stream.
pub(crate) type Appends = ReceiverStream<v1::Append>;
/// The responses to one stream's appends, in order. They may end before all appends have a response.
pub(crate) type AppendResponses = BoxStream<'static, Result<v1::AppendResponse, Status>>;

/// Serves a call until its requests end, and returns its response messages. `open` starts a stream for the
/// replica that a `Peer` names.
pub(crate) fn serve<R, O>(requests: R, open: O) -> impl Stream<Item = v1::ReplicateResponse> + Send
where
    R: Stream<Item = Result<v1::ReplicateRequest, Status>> + Send + Unpin,
    O: FnMut(&v1::Peer, Appends) -> Result<AppendResponses, Status> + Send,
{
    let streams = Streams { open, by_id: BTreeMap::new(), responses: SelectAll::new() };
    stream::unfold((requests, streams, LastStreams::default()), async |(mut requests, mut streams, last)| {
        let mut responses = Vec::new();
        while responses.is_empty() {
            tokio::select! {
                biased;
                Some((id, response)) = streams.responses.next() => responses.push(streams.respond(id, response)),
                request = requests.next() => {
                    // Whether the call has ended or failed, it brings no more appends.
                    let items = request?.ok()?.items.into_iter();
                    responses.extend(items.filter_map(|item| streams.take(item)));
                }
            }
        }
        // Let other groups finish too, then add every response that is ready to the same message.
        last.gather(responses[0].stream).await;
        while responses.len() < MESSAGE_ITEMS_MAX
            && let Some(Some((id, response))) = streams.responses.next().now_or_never()
        {
            responses.push(streams.respond(id, response));
        }
        let last = LastStreams::of(responses.iter().map(|response| response.stream));
        Some((v1::ReplicateResponse { answers: responses }, (requests, streams, last)))
    })
}

/// The open streams of one call, and their merged responses.
struct Streams<O> {
    open: O,
    by_id: BTreeMap<u64, OpenStream>,
    responses: SelectAll<BoxStream<'static, (u64, Result<v1::AppendResponse, Status>)>>,
}

/// One group's stream. Dropping it removes its responses from the merged stream.
struct OpenStream {
    appends: mpsc::Sender<v1::Append>,
    window: Window,
    responses: AbortHandle,
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.responses.abort();
    }
}

impl<O: FnMut(&v1::Peer, Appends) -> Result<AppendResponses, Status>> Streams<O> {
    /// Handles one item, which may open a stream, carry an append, or end a stream. Returns a response only
    /// if the item fails its stream.
    fn take(&mut self, item: v1::ReplicateItem) -> Option<v1::ReplicateAnswer> {
        let id = item.stream;
        if let Some(peer) = &item.peer
            && let Err(status) = self.open_stream(id, peer)
        {
            return Some(self.respond(id, Err(status)));
        }
        if item.end {
            self.by_id.remove(&id);
        }
        // Ignore an unknown stream: the sender may not know yet that it has ended.
        let stream = self.by_id.get_mut(&id)?;
        let append = item.append?;
        if !stream.window.has_room() {
            return Some(
                self.respond(id, Err(Status::resource_exhausted("too many appends are unanswered"))),
            );
        }
        stream.window.add(window_bytes(&append));
        // The window guarantees room in the channel. If the channel is closed, the stream's responses are
        // about to end.
        let _ = stream.appends.try_send(append);
        None
    }

    fn open_stream(&mut self, id: u64, peer: &v1::Peer) -> Result<(), Status> {
        if self.by_id.len() >= STREAMS_MAX {
            return Err(Status::resource_exhausted(format!("{STREAMS_MAX} streams are open in this call")));
        }
        let (appends, receiver) = mpsc::channel(WINDOW_APPENDS);
        let responses = (self.open)(peer, ReceiverStream::new(receiver))?;
        // If the replica stops responding, tell the sender with an error, so that it opens a new stream.
        let end = stream::once(async { Err(Status::aborted("the replica takes no more appends")) });
        let (responses, abort) = stream::abortable(responses.chain(end).map(move |response| (id, response)));
        self.responses.push(responses.boxed());
        self.by_id.insert(id, OpenStream { appends, window: Window::default(), responses: abort });
        Ok(())
    }

    /// Builds the wire response for a stream, and frees its window. An error closes the stream.
    fn respond(&mut self, id: u64, response: Result<v1::AppendResponse, Status>) -> v1::ReplicateAnswer {
        let plain = v1::ReplicateAnswer { stream: id, ..Default::default() };
        match response {
            Ok(response) => {
                if let Some(stream) = self.by_id.get_mut(&id) {
                    stream.window.release();
                }
                v1::ReplicateAnswer { answer: Some(response), ..plain }
            }
            Err(status) => {
                self.by_id.remove(&id);
                v1::ReplicateAnswer { code: status.code().into(), why: status.message().to_owned(), ..plain }
            }
        }
    }
}
