//! Metrics about a node's clients: connections, streams, and failed calls.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::StreamExt as _;
use http::HeaderMap;
use phalanx_proto::v1;
use phalanx_proto::v1::confirmation;
use tonic::{Code, Status};

use crate::auth::authorize;
use crate::net::frames::FrameStream;
use crate::platform::slow_log::SlowLog;
use crate::status::{self, Reason};

/// The label for errors without a reason, such as an unknown method, a malformed message or an oversized
/// frame.
const OTHER: &str = "OTHER";

/// Counters of client calls.
#[derive(Debug)]
pub struct ClientCalls {
    /// Open connections.
    pub connections: Arc<AtomicU64>,
    streams: AtomicU64,
    slow: SlowLog,
    /// Error counts in the order of [`Reason::ALL`], followed by [`OTHER`].
    errors: [AtomicU64; Reason::ALL.len() + 1],
}

impl Default for ClientCalls {
    fn default() -> Self {
        let errors = std::array::from_fn(|_| AtomicU64::new(0));
        Self { connections: Arc::default(), streams: AtomicU64::new(0), slow: SlowLog::default(), errors }
    }
}

impl ClientCalls {
    /// The number of open streams of producers, consumers and record watchers, including forwarded ones.
    #[must_use]
    pub fn streams(&self) -> u64 {
        self.streams.load(Ordering::Relaxed)
    }

    /// How many calls ended with each reason.
    pub fn errors(&self) -> impl Iterator<Item = (&'static str, u64)> + '_ {
        let names = Reason::ALL.iter().map(|reason| reason.name_and_code().0).chain([OTHER]);
        names.zip(&self.errors).map(|(name, count)| (name, count.load(Ordering::Relaxed)))
    }

    /// Records how long a call took until its response, or until its stream began. `Receive` and
    /// `WaitForRecords` are never recorded, because they may wait for messages.
    pub(crate) fn record_duration(&self, path: &str, duration: Duration) {
        if path == authorize::RECEIVE.path || path == authorize::WAIT_FOR_RECORDS.path {
            return;
        }
        if let Some(silent) = self.slow.record(duration) {
            let took_ms = duration.as_millis() as u64;
            tracing::warn!(path, took_ms, silent, "slow: a client waited for more than a second");
        }
    }

    /// Counts the error in the headers of a response. gRPC puts an error there if no message preceded it.
    pub(crate) fn record_headers(&self, headers: &HeaderMap) {
        if !headers.contains_key(Status::GRPC_STATUS) {
            return;
        }
        if let Some(error) = Status::from_header_map(headers).filter(|status| status.code() != Code::Ok) {
            self.count(&error);
        }
    }

    /// Counts a stream while it is open. Also counts its errors: the one that ends it, and those that
    /// `refusals` finds in a frame.
    pub(crate) fn count_stream<A: Send + 'static>(
        self: &Arc<Self>,
        frames: FrameStream<A>,
        refusals: impl Fn(&A, &mut dyn FnMut(&str)) + Send + 'static,
    ) -> FrameStream<A> {
        let open = OpenStream::new(Arc::clone(self));
        let watched = frames.inspect(move |frame| match frame {
            Ok(frame) => refusals(frame, &mut |reason| open.0.count_reason(Some(reason))),
            Err(error) => open.0.count(error),
        });
        watched.boxed()
    }

    fn count(&self, error: &Status) {
        self.count_reason(status::reason_of(error).as_deref());
    }

    fn count_reason(&self, reason: Option<&str>) {
        let known = Reason::ALL.iter().position(|known| Some(known.name_and_code().0) == reason);
        self.errors[known.unwrap_or(Reason::ALL.len())].fetch_add(1, Ordering::Relaxed);
    }
}

/// An open stream.
struct OpenStream(Arc<ClientCalls>);

impl OpenStream {
    fn new(calls: Arc<ClientCalls>) -> Self {
        calls.streams.fetch_add(1, Ordering::Relaxed);
        Self(calls)
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.0.streams.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Reports the batches that were rejected without ending their stream. A batch that ends the stream is
/// counted as the stream's error.
pub(crate) fn refused_batches(frame: &v1::SendStreamResponse, report: &mut dyn FnMut(&str)) {
    for confirmation in &frame.confirmations {
        if let Some(confirmation::Result::Failure(failure)) = &confirmation.result
            && failure.consumed
        {
            report(&failure.reason);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;

    use super::*;

    fn errors(calls: &ClientCalls) -> Vec<(&'static str, u64)> {
        calls.errors().filter(|(_, count)| *count > 0).collect()
    }

    #[test]
    fn an_error_in_the_head_of_an_answer_counts_under_its_reason() {
        let calls = ClientCalls::default();
        let answers = [
            status::new(Reason::Overloaded, "").into_http::<()>(),
            Status::unimplemented("").into_http(),
            Status::ok("").into_http(),
            http::Response::new(()),
        ];
        answers.iter().for_each(|answer| calls.record_headers(answer.headers()));
        assert_eq!(errors(&calls), [("OVERLOADED", 1), (OTHER, 1)]);
    }

    #[tokio::test]
    async fn a_stream_counts_until_it_is_dropped_and_its_errors_once() {
        let calls = Arc::new(ClientCalls::default());
        let failure = |consumed| v1::Confirmation {
            number: 1,
            result: Some(confirmation::Result::Failure(v1::Failure {
                reason: "QUEUE_FULL".to_owned(),
                consumed,
                ..v1::Failure::default()
            })),
        };
        let frame = v1::SendStreamResponse { confirmations: vec![failure(true), failure(false)] };
        let frames = [Ok(frame), Err(status::new(Reason::QueueFull, ""))];
        let mut watched = calls.count_stream(stream::iter(frames).boxed(), refused_batches);
        assert_eq!(calls.streams(), 1);
        while watched.next().await.is_some() {}
        drop(watched);
        assert_eq!((calls.streams(), errors(&calls)), (0, vec![("QUEUE_FULL", 2)]));
    }
}
