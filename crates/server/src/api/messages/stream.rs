//! What both streaming RPCs share: the first frame, forwarding, and the channel for the answer.

use futures::future::FutureExt as _;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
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

/// Reads the first frame, which says what the stream is about.
///
/// # Errors
/// `INVALID_ARGUMENT` when the stream ends without one or it does not come in time; the stream's own error.
pub async fn first_frame<Q>(inbound: &mut Streaming<Q>) -> Result<Q, Status> {
    let first = tokio::time::timeout(FIRST_FRAME_DEADLINE, inbound.message()).await;
    let first = first.map_err(|_| status::invalid("stream", "the first frame did not come in time"))?;
    first?.ok_or_else(|| status::invalid("stream", "ended without a first frame"))
}

/// Forwards a stream to the node that leads. The caller's frames are passed on as they come. When the caller
/// disconnects, the peer's stream ends, too.
///
/// # Errors
/// As [`forward::streaming`].
pub async fn relay<Q, A>(
    caller: &Caller,
    remote: RemoteLeader,
    rule: &Rule,
    first: Q,
    inbound: Streaming<Q>,
) -> Result<Response<FrameStream<A>>, Status>
where
    Q: Message + Send + Sync + 'static,
    A: Message + Default + Send + Sync + 'static,
{
    // Only this node sees what is wrong with the caller's own frames.
    let (error_sender, error_receiver) = oneshot::channel();
    let mut error_sender = Some(error_sender);
    let rest = inbound.scan((), move |(), frame| {
        let report = |error| error_sender.take().map(|broken| broken.send(error));
        std::future::ready(frame.map_err(report).ok())
    });
    let frames = stream::once(std::future::ready(first)).chain(rest);
    let answers = match forward::streaming::<Q, A, _>(caller, &remote, rule, frames).await {
        Ok(answers) => answers.into_inner(),
        Err(error) => return Err(forward::hold_for_successor(&remote, error).await),
    };
    let answers = answers.or_else(move |error| {
        let remote = remote.clone();
        async move { Err(forward::hold_for_successor(&remote, forward::stream_error(&remote, error)).await) }
    });
    // A sender that was dropped means that nothing was wrong.
    let client_error = async { error_receiver.await.ok() };
    if rule.path == authorize::CONSUME.path {
        // The leader goes on delivering after the consumer's last frame, so an error has to end the answer.
        let failed =
            async { if let Some(error) = client_error.await { error } else { std::future::pending().await } };
        return Ok(Response::new(until_failure(answers.boxed(), failed.boxed())));
    }
    let end = stream::once(client_error).filter_map(async |error| error.map(Err));
    Ok(Response::new(answers.chain(end).boxed()))
}

/// The channel from a stream's task to its client.
pub fn frame_channel<A: Send + 'static>() -> (mpsc::Sender<Result<A, Status>>, FrameStream<A>) {
    let (sender, receiver) = mpsc::channel(STREAM_FRAMES_MAX);
    (sender, ReceiverStream::new(receiver).boxed())
}
