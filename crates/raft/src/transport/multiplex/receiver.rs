//! The follower's side: passes each append of a call to its stream, and gathers the answers.

use std::collections::BTreeMap;

use futures::FutureExt as _;
use futures::stream::{self, AbortHandle, BoxStream, SelectAll, Stream, StreamExt as _};
use phalanx_proto::raft::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::gather::LastStreams;
use super::{MESSAGE_ITEMS_MAX, WINDOW_APPENDS, Window, window_bytes};

/// Most streams that are open in one call: several times the groups that a node can have.
pub(super) const STREAMS_MAX: usize = 4096;

/// The appends of one stream.
pub(crate) type Appends = ReceiverStream<v1::Append>;
/// Their answers, in order. They may end early.
pub(crate) type Answers = BoxStream<'static, Result<v1::AppendResponse, Status>>;

/// Answers a call until its requests end. `open` starts a stream for the replica that a `Peer` names.
pub(crate) fn answer<R, O>(requests: R, open: O) -> impl Stream<Item = v1::ReplicateResponse> + Send
where
    R: Stream<Item = Result<v1::ReplicateRequest, Status>> + Send + Unpin,
    O: FnMut(&v1::Peer, Appends) -> Result<Answers, Status> + Send,
{
    let streams = Streams { open, by_id: BTreeMap::new(), answers: SelectAll::new() };
    stream::unfold((requests, streams, LastStreams::default()), async |(mut requests, mut streams, last)| {
        let mut answers = Vec::new();
        while answers.is_empty() {
            tokio::select! {
                biased;
                Some((id, answer)) = streams.answers.next() => answers.push(streams.answered(id, answer)),
                request = requests.next() => {
                    // An end and a failure mean the same here: the call brings no more appends.
                    let items = request?.ok()?.items.into_iter();
                    answers.extend(items.filter_map(|item| streams.take(item)));
                }
            }
        }
        last.gather(answers[0].stream).await;
        while answers.len() < MESSAGE_ITEMS_MAX
            && let Some(Some((id, answer))) = streams.answers.next().now_or_never()
        {
            answers.push(streams.answered(id, answer));
        }
        let last = LastStreams::of(answers.iter().map(|answer| answer.stream));
        Some((v1::ReplicateResponse { answers }, (requests, streams, last)))
    })
}

struct Streams<O> {
    open: O,
    by_id: BTreeMap<u64, OpenStream>,
    answers: SelectAll<BoxStream<'static, (u64, Result<v1::AppendResponse, Status>)>>,
}

struct OpenStream {
    appends: mpsc::Sender<v1::Append>,
    window: Window,
    answers: AbortHandle,
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.answers.abort();
    }
}

impl<O: FnMut(&v1::Peer, Appends) -> Result<Answers, Status>> Streams<O> {
    /// Carries out one item. Returns an answer if that ends its stream with an error.
    fn take(&mut self, item: v1::ReplicateItem) -> Option<v1::ReplicateAnswer> {
        let id = item.stream;
        if let Some(peer) = &item.peer
            && let Err(status) = self.open_stream(id, peer)
        {
            return Some(self.answered(id, Err(status)));
        }
        if item.end {
            self.by_id.remove(&id);
        }
        // The sender may not know yet that the stream has ended.
        let (stream, append) = (self.by_id.get_mut(&id)?, item.append?);
        if !stream.window.has_room() {
            return Some(
                self.answered(id, Err(Status::resource_exhausted("too many appends are unanswered"))),
            );
        }
        stream.window.add(window_bytes(&append));
        // The window leaves room in the channel. If the channel is closed, the answers are about to end.
        let _ = stream.appends.try_send(append);
        None
    }

    fn open_stream(&mut self, id: u64, peer: &v1::Peer) -> Result<(), Status> {
        if self.by_id.len() >= STREAMS_MAX {
            return Err(Status::resource_exhausted(format!("{STREAMS_MAX} streams are open in this call")));
        }
        let (appends, receiver) = mpsc::channel(WINDOW_APPENDS);
        let answers = (self.open)(peer, ReceiverStream::new(receiver))?;
        let end = stream::once(async { Err(Status::aborted("the replica takes no more appends")) });
        let (answers, abort) = stream::abortable(answers.chain(end).map(move |answer| (id, answer)));
        self.answers.push(answers.boxed());
        self.by_id.insert(id, OpenStream { appends, window: Window::default(), answers: abort });
        Ok(())
    }

    /// Makes the answer for the sender. An error ends the stream.
    fn answered(&mut self, id: u64, answer: Result<v1::AppendResponse, Status>) -> v1::ReplicateAnswer {
        let plain = v1::ReplicateAnswer { stream: id, ..Default::default() };
        match answer {
            Ok(answer) => {
                if let Some(stream) = self.by_id.get_mut(&id) {
                    stream.window.release();
                }
                v1::ReplicateAnswer { answer: Some(answer), ..plain }
            }
            Err(status) => {
                self.by_id.remove(&id);
                v1::ReplicateAnswer { code: status.code().into(), why: status.message().to_owned(), ..plain }
            }
        }
    }
}
