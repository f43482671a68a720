//! The producer's background task, which moves batches from the window to the server.
//!
//! The worker writes batches to one stream and applies the confirmations that come back. When the stream
//! breaks, stalls or loses its leader, the worker reconnects with exponential back-off and resends all
//! unconfirmed batches. That is safe because the server deduplicates batches by producer id and number.

use std::sync::Arc;
use std::time::Duration;

use phalanx_proto::v1;
use tokio::time::Instant;

use super::connect::{OpenStream, connect};
use super::outcome::StreamEnd;
use super::window::Window;
use crate::backoff::Backoff;
use crate::client::Shared;
use crate::error::Error;
use crate::leader_probe::LeaderProbe;
use crate::metrics::StreamKind;
use crate::router::QueueKey;
use crate::stall::Stall;
use crate::status::Failure;

/// The background task for one window, that is, for one queue or one part of a partitioned queue.
pub(super) struct ProducerWorker {
    pub(super) shared: Arc<Shared>,
    pub(super) queue: QueueKey,
    pub(super) window: Arc<Window>,
}

/// What the worker has to wait for, according to one consistent view of the window.
struct PendingWork {
    /// Whether a batch is ready to be sent.
    has_batch: bool,
    /// Whether a batch was sent on the current stream and is not confirmed yet.
    awaits_response: bool,
    /// When the messages that wait for a fuller batch must be sent.
    lingers_until: Option<Instant>,
}

impl ProducerWorker {
    /// Opens the first stream, with retries, so that `ProducerBuilder::open` fails if the queue cannot be
    /// used.
    pub(super) async fn open(&self, deadline: Duration) -> Result<OpenStream, Error> {
        let metrics = (StreamKind::Producer, &self.window.metrics);
        self.shared.open_first_stream(metrics, deadline, || self.connect()).await
    }

    /// Makes one attempt to open a stream.
    async fn connect(&self) -> Result<OpenStream, Failure> {
        // Read the id for each stream, because some errors make the producer switch to a new one.
        let producer_id = self.window.lock().producer_id;
        connect(&self.shared, &self.queue, producer_id).await
    }

    /// Runs until the producer is closed and its window is empty.
    pub(super) async fn run(self, first: OpenStream) {
        tokio::select! {
            biased;
            () = self.run_streams(first) => {}
            // Runs separately, so that sends also time out while no stream can be opened.
            () = self.expire() => {}
        }
    }

    /// Fails sends as their deadlines pass. Never returns.
    async fn expire(&self) {
        loop {
            let next = self.window.expire();
            tokio::time::sleep_until(next).await;
        }
    }

    /// The reconnect loop: runs one stream after another, with back-off between them.
    async fn run_streams(&self, first: OpenStream) {
        let mut next_stream = Some(first);
        let mut backoff = Backoff::default();
        let mut is_reconnect = false;
        loop {
            let stream = match next_stream.take() {
                Some(stream) => Ok(stream),
                // An idle producer does not reconnect until it has something to send.
                None if !self.wait_for_work().await => return,
                None => self.connect().await,
            };
            let end = match stream {
                Ok(stream) => {
                    let kind = StreamKind::Producer;
                    self.window
                        .metrics
                        .report(|metrics, queue| metrics.stream_opened(queue, kind, is_reconnect));
                    is_reconnect = true;
                    match self.run_stream(stream, &mut backoff).await {
                        Some(end) => end,
                        None => return,
                    }
                }
                Err(failure) => failure.into(),
            };
            // Decides for each unconfirmed batch whether it is resent or fails.
            self.window.lock().stream_ended(&end, || self.shared.entropy.id());
            self.window.notify_progress();
            tracing::debug!(queue = %self.queue.name, error = %end.failure.error, "stream of sends ended");
            self.window.metrics.report_stream_failure(StreamKind::Producer, &end.failure.error);
            let delay = backoff.next(&self.shared.entropy, end.failure.retry_after);
            tokio::time::sleep(delay).await;
        }
    }

    /// Waits until there is something to send. Returns `false` if the producer is closed and its window is
    /// empty.
    async fn wait_for_work(&self) -> bool {
        loop {
            {
                let state = self.window.lock();
                if state.is_finished() {
                    return false;
                }
                if state.has_work() {
                    return true;
                }
            }
            self.window.work.notified().await;
        }
    }

    /// Sends batches and applies confirmations until the stream ends. Returns how it ended, or `None` if the
    /// producer is closed and its window is empty.
    async fn run_stream(&self, stream: OpenStream, backoff: &mut Backoff) -> Option<StreamEnd> {
        let OpenStream { target, frames, mut responses } = stream;
        let stall_timeout = self.shared.stall_timeout();
        let mut stall = Stall::new(stall_timeout);
        let mut leader_probe = LeaderProbe::new(&self.shared.router, &self.queue, &target);
        let mut writable = true;
        loop {
            let PendingWork { has_batch, awaits_response, lingers_until } = self.pending_work()?;
            // Silence is a failure only while a batch is unconfirmed. An idle stream may stay silent.
            stall.set_waiting(awaits_response);
            leader_probe.set_waiting(awaits_response);
            // Read responses first, because confirmations free room in the window.
            let end: StreamEnd = tokio::select! {
                biased;
                response = responses.message() => match response {
                    Ok(Some(response)) => match self.apply_confirmations(response, &target.address) {
                        Ok(()) => {
                            stall.progress();
                            leader_probe.progress();
                            backoff.reset();
                            continue;
                        }
                        Err(end) => end,
                    },
                    Ok(None) => Failure::stream_ended(&target.address).into(),
                    Err(status) => Failure::from_status(&status).into(),
                },
                () = stall.elapsed(), if awaits_response => {
                    Failure::stalled(&target.address, stall_timeout).into()
                }
                // A partitioned leader does not close the stream. The probe notices before the stall timeout.
                () = leader_probe.leader_changed(), if awaits_response => {
                    Failure::leader_changed(&target.address).into()
                }
                // Build the frame only once the transport has room, so that messages accumulate into larger
                // batches meanwhile.
                permit = frames.reserve(), if has_batch && writable => {
                    match permit {
                        Ok(permit) => {
                            let batches = self.window.lock().next_frame();
                            permit.send(v1::SendStreamRequest { open: None, batches });
                        }
                        // The call has ended. Keep reading, because the response stream carries the error.
                        Err(_) => writable = false,
                    }
                    continue;
                }
                // New messages, or the end of the linger time, may give the next iteration a batch to send.
                () = self.window.work.notified(), if !has_batch || !writable => continue,
                () = sleep_until_or_forever(lingers_until), if lingers_until.is_some() => continue,
            };
            // Tell the router, so that the next stream goes to another node if this one is at fault.
            self.shared.update_router(Some(&self.queue), &target, &end.failure);
            return Some(end);
        }
    }

    /// Reads the window under one lock. Returns `None` if the producer is closed and its window is empty.
    fn pending_work(&self) -> Option<PendingWork> {
        let now = Instant::now();
        let state = self.window.lock();
        if state.is_finished() {
            return None;
        }
        Some(PendingWork {
            has_batch: state.has_batch_to_send(now),
            awaits_response: state.sent_count > 0,
            // A timer in the past would fire immediately, and spin the loop while the batch cannot be sent.
            lingers_until: state.lingers_until().filter(|due| *due > now),
        })
    }

    /// Applies the confirmations of one response. Returns `Err` at the first one that ends the stream.
    fn apply_confirmations(&self, response: v1::SendStreamResponse, address: &str) -> Result<(), StreamEnd> {
        let mut state = self.window.lock();
        let mut result = Ok(());
        for confirmation in response.confirmations {
            result = state.confirm(confirmation, address);
            if result.is_err() {
                break;
            }
        }
        // Unlock first, because `notify_progress` locks the state and calls the application's metrics.
        drop(state);
        self.window.notify_progress();
        result
    }
}

/// Sleeps until `time`, or forever if it is `None`.
async fn sleep_until_or_forever(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time).await,
        None => std::future::pending().await,
    }
}
