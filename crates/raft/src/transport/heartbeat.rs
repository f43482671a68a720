//! Coalesces the heartbeats of all Raft groups to one peer on one stream.
//!
//! Each group's leader sends a small append to every follower several times per second. With many groups,
//! that would be many calls between the same two nodes. Here they share a stream, with at most one request
//! per [`SEND_INTERVAL`]. The first heartbeat after a pause waits only until the ready tasks have run. That
//! is enough to collect the other groups' heartbeats, since all groups tick at the same moments (see
//! `crate::idle_timer`). A heartbeat that a linearizable read is waiting for ignores the interval.
//!
//! Invariants: every heartbeat gets exactly one response or error. A slow group delays no other group's
//! response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_proto::raft::v1;
use phalanx_proto::raft::v1::raft_client::RaftClient;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::Status;

use crate::runtime;

/// Shortest time between two requests to one peer, unless a read waits.
const SEND_INTERVAL: Duration = Duration::from_millis(10);
/// The number of tasks between a group's tick and its heartbeat, each of which wakes the next. Yielding once
/// for each of them lets the other groups' heartbeats arrive.
const TASKS_TO_HEARTBEAT: usize = 3;
/// A stream is closed if responses are outstanding and the peer has sent nothing for this long. It is far
/// beyond any round trip that works, because a late response still counts.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The maximum number of heartbeats queued for one peer. Further ones fail immediately, because the peer is
/// not responding.
const WAITING_MAX: usize = 4096;
/// The maximum number of requests that the connection has not accepted yet. Beyond that, the stream is
/// closed.
const UNSENT_MAX: usize = 16 + UNSENT_URGENT_MAX;
/// From this many unsent requests on, even heartbeats for reads wait for the interval.
const UNSENT_URGENT_MAX: usize = 8;

/// The response to one heartbeat, or the error.
type HeartbeatResult = Result<v1::AppendResponse, String>;
/// The heartbeats that were sent and have no response yet, by tag.
type PendingHeartbeats = BTreeMap<u64, oneshot::Sender<HeartbeatResult>>;

/// Counts the linearizable reads of a node that wait for a quorum. Each read holds a clone of the `Arc`, so
/// its reference count is the counter.
#[derive(Default)]
pub(crate) struct WaitingReads(Arc<()>);

impl WaitingReads {
    /// Counts a read until the result is dropped.
    pub(crate) fn enter(&self) -> impl Send + use<> {
        Arc::clone(&self.0)
    }

    fn any(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

/// Batches the heartbeats to one peer. Cheap to clone.
#[derive(Clone)]
pub(crate) struct HeartbeatCoalescer {
    inner: Arc<Inner>,
    /// Closes the stream when the last clone is dropped.
    _end: Arc<DropGuard>,
}

struct Inner {
    client: RaftClient,
    /// Cancelled when nobody sends heartbeats to this peer any more.
    closed: CancellationToken,
    state: Mutex<State>,
    /// Notified when a heartbeat is queued.
    ready: Notify,
}

#[derive(Default)]
struct State {
    waiting: Vec<(v1::Peer, v1::Append, oneshot::Sender<HeartbeatResult>)>,
    /// Whether a task has opened a stream, or is about to.
    has_stream_task: bool,
    /// Whether a linearizable read may depend on one of the queued heartbeats.
    is_urgent: bool,
}

impl HeartbeatCoalescer {
    pub(crate) fn new(client: RaftClient) -> Self {
        let closed = CancellationToken::new();
        let end = Arc::new(closed.clone().drop_guard());
        let inner = Inner { client, closed, state: Mutex::new(State::default()), ready: Notify::new() };
        Self { inner: Arc::new(inner), _end: end }
    }

    /// Sends one heartbeat, batched with others that are due, and waits for its response. The caller applies
    /// the timeout.
    pub(crate) async fn send(
        &self,
        peer: v1::Peer,
        append: v1::Append,
        reads: &WaitingReads,
    ) -> HeartbeatResult {
        let (responder, response) = oneshot::channel();
        let had_stream_task = {
            let mut state = self.inner.state.lock();
            if state.waiting.len() >= WAITING_MAX {
                return Err("too many heartbeats wait for this peer".to_owned());
            }
            state.waiting.push((peer, append, responder));
            state.is_urgent |= reads.any();
            std::mem::replace(&mut state.has_stream_task, true)
        };
        if had_stream_task {
            self.inner.ready.notify_one();
        } else {
            runtime::spawn(Arc::clone(&self.inner).run_stream());
        }
        response.await.unwrap_or_else(|_| Err("the stream ended without an answer".to_owned()))
    }
}

impl Inner {
    /// Opens a stream and sends heartbeats on it until it fails. The next heartbeat then opens another one.
    async fn run_stream(self: Arc<Self>) {
        let mut pending = PendingHeartbeats::new();
        let end = self.exchange(&mut pending).await;
        let waiting = {
            let mut state = self.state.lock();
            state.has_stream_task = false;
            std::mem::take(&mut state.waiting)
        };
        for responder in pending.into_values().chain(waiting.into_iter().map(|(_, _, responder)| responder)) {
            // The sender may have timed out, and then needs no response.
            let _ = responder.send(Err(end.to_string()));
        }
    }

    /// Sends batches of heartbeats and dispatches their responses, until the stream fails. Returns the
    /// reason.
    async fn exchange(&self, pending: &mut PendingHeartbeats) -> Status {
        let silent = || Status::deadline_exceeded("the peer is silent");
        let (requests, outgoing) = mpsc::channel(UNSENT_MAX);
        let mut client = self.client.clone();
        let mut responses =
            match tokio::time::timeout(SILENCE_MAX, client.heartbeat(ReceiverStream::new(outgoing))).await {
                Ok(Ok(response)) => response.into_inner(),
                Ok(Err(status)) => return status,
                Err(_) => return silent(),
            };
        let mut next_tag = 0;
        let mut not_before = Instant::now();
        // Since when responses have been outstanding without any arriving.
        let mut pending_since: Option<Instant> = None;
        loop {
            // Without the interval, a short stall of the connection would fill the stream and end it.
            let may_skip_interval = requests.capacity() > UNSENT_MAX - UNSENT_URGENT_MAX;
            tokio::select! {
                biased;
                () = self.closed.cancelled() => return Status::cancelled("this peer needs no heartbeats any more"),
                response = responses.message() => match response {
                    Ok(Some(response)) => {
                        dispatch_response(response, pending);
                        pending_since = (!pending.is_empty()).then(Instant::now);
                    }
                    Ok(None) => return Status::unavailable("the peer ended the stream"),
                    Err(status) => return status,
                },
                () = tokio::time::sleep_until(pending_since.unwrap_or(not_before) + SILENCE_MAX), if pending_since.is_some() => {
                    return silent();
                }
                () = self.due(not_before, may_skip_interval) => {
                    let is_urgent = std::mem::take(&mut self.state.lock().is_urgent) && may_skip_interval;
                    let items = self.take(&mut next_tag, pending);
                    if items.is_empty() {
                        continue;
                    }
                    if requests.try_send(v1::HeartbeatRequest { items }).is_err() {
                        return Status::unavailable("the peer takes no heartbeats");
                    }
                    // An urgent request does not restart the interval. Otherwise the next read would wait
                    // behind a regular heartbeat that this read has postponed.
                    if !is_urgent {
                        not_before = Instant::now() + SEND_INTERVAL;
                    }
                    pending_since.get_or_insert_with(Instant::now);
                }
            }
        }
    }

    /// Resolves when a heartbeat waits and the next request may be sent. Cancel safe.
    async fn due(&self, not_before: Instant, may_skip_interval: bool) {
        while self.state.lock().waiting.is_empty() {
            self.ready.notified().await;
        }
        for _ in 0..TASKS_TO_HEARTBEAT {
            tokio::task::yield_now().await;
        }
        while !(may_skip_interval && self.state.lock().is_urgent) {
            if tokio::time::timeout_at(not_before, self.ready.notified()).await.is_err() {
                return;
            }
        }
    }

    /// Takes the queued heartbeats, and tags each so that its response can be matched. Drops heartbeats whose
    /// senders have timed out, whether queued or already sent.
    fn take(&self, next_tag: &mut u64, pending: &mut PendingHeartbeats) -> Vec<v1::HeartbeatItem> {
        pending.retain(|_, responder| !responder.is_closed());
        let waiting = std::mem::take(&mut self.state.lock().waiting);
        let items = waiting.into_iter().filter(|(_, _, responder)| !responder.is_closed()).map(
            |(peer, append, responder)| {
                let tag = *next_tag;
                *next_tag += 1;
                pending.insert(tag, responder);
                v1::HeartbeatItem { tag, peer: Some(peer), append: Some(append) }
            },
        );
        items.collect()
    }
}

fn dispatch_response(response: v1::HeartbeatResponse, pending: &mut PendingHeartbeats) {
    let Some(responder) = pending.remove(&response.tag) else { return };
    let outcome = match response.outcome {
        Some(v1::heartbeat_response::Outcome::Answer(append)) => Ok(append),
        Some(v1::heartbeat_response::Outcome::Refusal(why)) => Err(why),
        None => Err("an empty answer".to_owned()),
    };
    // The sender may have timed out, and then needs no response.
    let _ = responder.send(outcome);
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt as _;
    use tonic::transport::Endpoint;

    use super::*;

    #[tokio::test]
    async fn only_a_waiting_read_cuts_the_interval_short() {
        let unused = Endpoint::from_static("http://127.0.0.1:0").connect_lazy();
        let heartbeats = HeartbeatCoalescer::new(RaftClient::new(unused.into()));
        // The test takes the place of the stream's task, so that `send` opens no stream.
        heartbeats.inner.state.lock().has_stream_task = true;
        let reads = WaitingReads::default();
        let mut due = pin!(heartbeats.inner.due(Instant::now() + Duration::from_secs(3600), true));
        let mut is_sent_at_once = || {
            heartbeats.send(v1::Peer::default(), v1::Append::default(), &reads).now_or_never();
            (0..=TASKS_TO_HEARTBEAT).any(|_| due.as_mut().now_or_never().is_some())
        };
        drop(reads.enter());
        assert!(!is_sent_at_once());
        let _read = reads.enter();
        assert!(is_sent_at_once());
    }
}
