//! The response stream of a streaming call.

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt as _};
use tonic::Status;

/// The frames of a streaming response.
pub type FrameStream<A> = BoxStream<'static, Result<A, Status>>;

/// The frames of a stream, until `failure` ends it with a status.
pub(crate) fn until_failure<A: Send + 'static>(
    frames: FrameStream<A>,
    failure: BoxFuture<'static, Status>,
) -> FrameStream<A> {
    let frames = stream::unfold(Some((frames, failure)), async |state| {
        let (mut frames, mut failure) = state?;
        tokio::select! {
            biased;
            error = &mut failure => Some((Err(error), None)),
            frame = frames.next() => Some((frame?, Some((frames, failure)))),
        }
    });
    frames.boxed()
}
