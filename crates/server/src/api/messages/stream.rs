//! Helpers for the streaming RPCs `SendStream` and `Consume`: reading the first frame, proxying a stream to
//! the leader, and the channel for response frames.

use futures::future::FutureExt as _;
use futures::stream::{self, Stream, StreamExt as _, TryStreamExt as _};
use prost::Message;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

use super::limits::{FIRST_FRAME_DEADLINE, STREAM_FRAMES_MAX};
use crate::auth::authorize::{self, Rule};
use crate::auth::caller::Caller;
use crate::net::forward::{self, RemoteLeader};
use crate::net::frames::{FrameStream, until_failure};
use crate::status;

/// Reads the first frame, which names the stream's queue.
///
/// # Errors
/// `INVALID_ARGUMENT` if the stream ends or times out before its first frame, or the stream's own error.
pub async fn first_frame<Q>(inbound: &mut Streaming<Q>) -> Result<Q, Status> {
    let first = tokio::time::timeout(FIRST_FRAME_DEADLINE, inbound.message()).await;
    let first = first.map_err(|_| status::invalid("stream", "the first frame did not come in time"))?;
    first?.ok_or_else(|| status::invalid("stream", "ended without a first frame"))
}

/// Proxies a stream to the leader. The client's frames are passed on as they arrive. When the client
/// disconnects, the stream to the leader ends too.
///
/// # Errors
/// The same as for [`forward::streaming`].
pub async fn relay<Q, A>(
    caller: &Caller,
    remote: RemoteLeader,
    rule: &Rule,
    first: Q,
    inbound: impl Stream<Item = Result<Q, Status>> + Send + 'static,
) -> Result<Response<FrameStream<A>>, Status>
where
    Q: Message + Send + Sync + 'static,
    A: Message + Default + Send + Sync + 'static,
{
    // An error in the client's frames is visible only on this node; the leader just sees the input end. So
    // pass it to the response side through a channel.
    let (error_sender, error_receiver) = oneshot::channel();
    let mut error_sender = Some(error_sender);
    let rest = inbound.scan((), move |(), frame| {
        let report = |error| error_sender.take().map(|broken| broken.send(error));
        std::future::ready(frame.map_err(report).ok())
    });
    let frames = stream::once(std::future::ready(first)).chain(rest);
    let responses = match forward::streaming::<Q, A, _>(caller, &remote, rule, frames).await {
        Ok(responses) => responses.into_inner(),
        Err(error) => return Err(forward::hold_for_successor(&remote, error).await),
    };
    let responses = responses.or_else(move |error| {
        let remote = remote.clone();
        async move { Err(forward::hold_for_successor(&remote, forward::stream_error(&remote, error)).await) }
    });
    // If the sender was dropped, the client's frames had no error.
    let client_error = async { error_receiver.await.ok() };
    if rule.path == authorize::CONSUME.path {
        // The leader keeps delivering after the consumer's last frame, so the error has to cut the response
        // stream short.
        let failed =
            async { if let Some(error) = client_error.await { error } else { std::future::pending().await } };
        return Ok(Response::new(until_failure(responses.boxed(), failed.boxed())));
    }
    // A producer's stream ends once its batches are confirmed, so the error can follow the confirmations.
    let end = stream::once(client_error).filter_map(async |error| error.map(Err));
    Ok(Response::new(responses.chain(end).boxed()))
}

/// Creates the bounded channel from a stream's task to its client.
pub fn frame_channel<A: Send + 'static>() -> (mpsc::Sender<Result<A, Status>>, FrameStream<A>) {
    let (sender, receiver) = mpsc::channel(STREAM_FRAMES_MAX);
    (sender, ReceiverStream::new(receiver).boxed())
}
