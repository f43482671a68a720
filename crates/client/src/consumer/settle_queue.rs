//! A consumer's outstanding settles: those that wait to be sent, and those that wait for a response.
//!
//! Invariants: settles are sent in the order in which they were requested, and the server responds in that
//! order. When a stream breaks, its outstanding settles are retried before all others. That is safe because
//! settles are idempotent: a retry gets the same result as the first attempt.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use phalanx_proto::v1;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use tracing::Span;

use super::delivery::ReturnReason;
use super::lease::Lease;
use crate::error::Error;
use crate::id::Id;
use crate::limits;
use crate::metrics::{QueueMetrics, SettleKind};
use crate::router::QueueKey;
use crate::settle::Action;
use crate::trace;

/// Maximum number of attempts of one settle, after which the client gives up on it.
const ATTEMPTS_MAX: u32 = 10;
/// Maximum number of tokens that are processed from one outcome. No consumer has more in flight.
const OUTCOME_TOKENS_MAX: usize = limits::CONSUMER_WINDOW_MESSAGES_MAX as usize;

type ReplySender = oneshot::Sender<Result<(), Error>>;

struct PendingSettle {
    lease: Arc<Lease>,
    action: Action,
    /// The details of a reject. `None` for other actions.
    details: Option<Box<v1::RejectDetails>>,
    since: Instant,
    /// The `settle` span. It is disabled if nobody waits for the result.
    span: Span,
    reply_sender: Option<ReplySender>,
    /// The callers of earlier extensions that this one has replaced. They get the same result.
    earlier_senders: Vec<ReplySender>,
    sent_at: Instant,
    attempts: u32,
}

/// How the result of a settle changes a delivery in flight.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum LeaseUpdate {
    /// The delivery is settled or its lease has ended. `lost` means that this request did not settle it.
    Ended { token: u64, lost: bool },
    /// The lease lasts for `lease_ms` from `sent_at`. A `lease_ms` of 0 means its original length.
    Extended { token: u64, sent_at: Instant, lease_ms: u64 },
}

pub(crate) struct SettleQueue {
    /// The queue, and the consumer that holds the leases.
    pub(super) holder: (QueueKey, Id),
    state: Mutex<State>,
    pub(crate) work: Notify,
    settle_deadline: Duration,
    metrics: QueueMetrics,
}

#[derive(Default)]
struct State {
    unsent: VecDeque<PendingSettle>,
    /// The unsent extensions, by token. A later extension replaces an earlier one.
    extensions: BTreeMap<u64, PendingSettle>,
    unanswered: VecDeque<PendingSettle>,
    closed: Option<Error>,
    deferred_metrics: SettleMetrics,
}

/// Metric events, to be reported once no lock is held.
#[derive(Default)]
struct SettleMetrics {
    is_enabled: bool,
    entries: Vec<SettleMetric>,
}

struct SettleMetric {
    kind: SettleKind,
    result: Result<(), Error>,
    latency: Duration,
}

impl SettleQueue {
    pub(crate) fn new(holder: (QueueKey, Id), settle_deadline: Duration, metrics: QueueMetrics) -> Self {
        let deferred_metrics = SettleMetrics { is_enabled: metrics.is_enabled(), ..SettleMetrics::default() };
        let state = Mutex::new(State { deferred_metrics, ..State::default() });
        Self { holder, state, work: Notify::new(), settle_deadline, metrics }
    }

    /// Unlocks the state, then reports the events that it collected.
    fn unlock_and_report(&self, mut state: MutexGuard<'_, State>) {
        let entries = std::mem::take(&mut state.deferred_metrics.entries);
        drop(state);
        for SettleMetric { kind, result, latency } in entries {
            self.metrics
                .report(|metrics, queue| metrics.settled(queue, kind, result.as_ref().copied(), latency));
        }
    }

    /// Requests a settle, which ends the lease.
    pub(crate) fn settle(&self, lease: &Arc<Lease>, action: Action) -> oneshot::Receiver<Result<(), Error>> {
        self.settle_with(lease, action, None)
    }

    pub(super) fn settle_with(
        &self,
        lease: &Arc<Lease>,
        action: Action,
        details: Option<Box<v1::RejectDetails>>,
    ) -> oneshot::Receiver<Result<(), Error>> {
        let (sender, receiver) = oneshot::channel();
        let op = PendingSettle { details, ..self.new_settle(lease, action, Some(sender)) };
        let mut state = self.state.lock();
        match state.closed.clone() {
            Some(error) => op.resolve(Err(error), &mut state.deferred_metrics),
            None => state.unsent.push_back(op),
        }
        self.unlock_and_report(state);
        self.work.notify_one();
        receiver
    }

    /// Releases messages that the application has not seen. `leases` is in the order of arrival. They are
    /// released in reverse, because returning a message also ends the later leases of its group.
    pub(super) fn release(&self, leases: Vec<Arc<Lease>>) {
        for lease in leases.iter().rev() {
            lease.mark_settling();
            drop(self.settle(lease, Action::Release));
        }
    }

    /// Requests an extension. Returns a receiver for the result if `is_awaited` is set.
    pub(crate) fn extend(
        &self,
        lease: &Arc<Lease>,
        lease_ms: u64,
        is_awaited: bool,
    ) -> Option<oneshot::Receiver<Result<(), Error>>> {
        let (sender, receiver) = is_awaited.then(oneshot::channel).unzip();
        let mut op = self.new_settle(lease, Action::Extend { lease_ms }, sender);
        let mut state = self.state.lock();
        if let Some(error) = state.closed.clone() {
            op.resolve(Err(error), &mut state.deferred_metrics);
        } else {
            if let Some(mut earlier) = state.extensions.remove(&lease.token) {
                op.earlier_senders.extend(earlier.take_senders().filter(|sender| !sender.is_closed()));
            }
            state.extensions.insert(lease.token, op);
        }
        self.unlock_and_report(state);
        self.work.notify_one();
        receiver
    }

    fn new_settle(
        &self,
        lease: &Arc<Lease>,
        action: Action,
        reply_sender: Option<ReplySender>,
    ) -> PendingSettle {
        let now = Instant::now();
        let span = match &reply_sender {
            Some(_) => trace::settle_span(&self.metrics.queue, action.kind(), lease.token),
            None => Span::none(),
        };
        PendingSettle {
            lease: lease.clone(),
            action,
            details: None,
            since: now,
            span,
            reply_sender,
            earlier_senders: Vec::new(),
            sent_at: now,
            attempts: 0,
        }
    }

    /// The number of outstanding settles and extensions, whether sent or not.
    pub(crate) fn len(&self) -> usize {
        let state = self.state.lock();
        state.unsent.len() + state.extensions.len() + state.unanswered.len()
    }

    pub(crate) fn has_unsent(&self) -> bool {
        let state = self.state.lock();
        !state.unsent.is_empty() || !state.extensions.is_empty()
    }

    pub(crate) fn has_unanswered(&self) -> bool {
        !self.state.lock().unanswered.is_empty()
    }

    /// The items of the next frame. Adjacent tokens with the same action share a range.
    pub(crate) fn next_frame(&self) -> Vec<v1::SettleItem> {
        let now = Instant::now();
        let mut items: Vec<v1::SettleItem> = Vec::new();
        let mut last = None;
        let mut details_count = 0;
        let mut state = self.state.lock();
        for _ in 0..limits::SETTLES_PER_FRAME {
            // Retries go first. Extensions come next, because they are more urgent than new settles.
            let mut op = state.unsent.pop_front_if(|op| op.attempts > 0);
            if op.is_none() {
                op = state.extensions.pop_first().map(|(_, op)| op);
            }
            let Some(op) = op.or_else(|| state.unsent.pop_front()) else { break };
            details_count += usize::from(op.details.is_some());
            add_to_frame(&mut items, &mut last, op, now, &mut state.unanswered);
            if details_count == limits::REJECT_DETAILS_PER_FRAME {
                break;
            }
        }
        items
    }

    /// Requeues the outstanding settles of a broken stream for a retry. Returns the updates for those that
    /// have exhausted their attempts.
    pub(crate) fn requeue_for_retry(&self) -> Vec<LeaseUpdate> {
        let mut state = self.state.lock();
        let mut updates = Vec::new();
        while let Some(op) = state.unanswered.pop_back() {
            if op.attempts < ATTEMPTS_MAX {
                state.unsent.push_front(op);
            } else {
                updates.push(LeaseUpdate::Ended { token: op.lease.token, lost: true });
                let message = String::from("the server did not respond to the settle");
                op.resolve(Err(Error::OutcomeUnknown { message }), &mut state.deferred_metrics);
            }
        }
        self.unlock_and_report(state);
        updates
    }

    /// Marks the outstanding settles as retried, which means that an earlier attempt may have been applied.
    pub(crate) fn mark_retried(&self) {
        for op in &mut self.state.lock().unanswered {
            op.attempts = op.attempts.max(2);
        }
    }

    /// Applies the server's outcomes. Each token resolves the oldest outstanding settle of that token. The
    /// server responds in order and skips unknown tokens, so earlier settles are resolved too: their leases
    /// have ended.
    pub(crate) fn apply_outcomes(&self, outcomes: &[v1::SettleOutcome]) -> Vec<LeaseUpdate> {
        let mut state = self.state.lock();
        let State { unanswered, deferred_metrics, .. } = &mut *state;
        let mut updates = Vec::with_capacity(outcomes.len());
        for outcome in outcomes {
            let Some(tokens) = outcome.tokens else { continue };
            for token in (tokens.first..=tokens.last).take(OUTCOME_TOKENS_MAX) {
                let Some(index) = unanswered.iter().position(|op| op.lease.token == token) else { continue };
                if index > 0 {
                    updates
                        .extend(unanswered.drain(..index).map(|op| op.resolve_lease_over(deferred_metrics)));
                }
                let op = unanswered.pop_front().expect("it was just found there");
                updates.push(op.resolve_with_result(outcome.result(), deferred_metrics));
            }
        }
        self.unlock_and_report(state);
        updates
    }

    /// Fails all settles of a lease that the server has ended, because none of them was or will be applied.
    pub(crate) fn lease_ended(&self, token: u64) {
        let mut state = self.state.lock();
        let State { unsent, extensions, unanswered, deferred_metrics, .. } = &mut *state;
        for ops in [unanswered, unsent] {
            while let Some(index) = ops.iter().position(|op| op.lease.token == token) {
                if let Some(op) = ops.remove(index) {
                    op.resolve_lease_over(deferred_metrics);
                }
            }
        }
        if let Some(op) = extensions.remove(&token) {
            op.resolve_lease_over(deferred_metrics);
        }
        self.unlock_and_report(state);
    }

    /// Fails the remaining outstanding settles after a complete response. The server skipped them, so their
    /// leases have ended.
    pub(crate) fn finish_unanswered(&self) -> Vec<LeaseUpdate> {
        let mut state = self.state.lock();
        let State { unanswered, deferred_metrics, .. } = &mut *state;
        let updates = unanswered.drain(..).map(|op| op.resolve_lease_over(deferred_metrics)).collect();
        self.unlock_and_report(state);
        updates
    }

    /// Reports an unknown outcome to the callers whose settles have timed out. The settles are still retried.
    pub(crate) fn expire(&self, now: Instant) {
        let mut state = self.state.lock();
        let State { unsent, extensions, unanswered, .. } = &mut *state;
        for op in unanswered.iter_mut().chain(unsent).chain(extensions.values_mut()) {
            if op.since + self.settle_deadline <= now {
                for sender in op.take_senders() {
                    let message = String::from("no response to the settle before the deadline");
                    let _unwanted = sender.send(Err(Error::OutcomeUnknown { message }));
                }
            }
        }
    }

    /// Fails all current and future settles. Those that may have been applied get an unknown outcome.
    pub(crate) fn close(&self, error: &Error) {
        let mut state = self.state.lock();
        state.closed.get_or_insert_with(|| error.clone());
        for op in std::mem::take(&mut state.unanswered) {
            op.resolve(Err(error.clone().into_unknown()), &mut state.deferred_metrics);
        }
        let extensions = std::mem::take(&mut state.extensions).into_values();
        for op in std::mem::take(&mut state.unsent).into_iter().chain(extensions) {
            let final_error = if op.attempts > 0 { error.clone().into_unknown() } else { error.clone() };
            op.resolve(Err(final_error), &mut state.deferred_metrics);
        }
        self.unlock_and_report(state);
    }
}

impl PendingSettle {
    fn take_senders(&mut self) -> impl Iterator<Item = ReplySender> + use<> {
        self.reply_sender.take().into_iter().chain(std::mem::take(&mut self.earlier_senders))
    }

    fn resolve(mut self, result: Result<(), Error>, deferred_metrics: &mut SettleMetrics) {
        for sender in self.take_senders() {
            let _unwanted = sender.send(result.clone());
        }
        if let Err(error) = &result {
            trace::record_error(&self.span, error);
        }
        if deferred_metrics.is_enabled {
            let kind = self.action.kind();
            let latency = self.since.elapsed();
            deferred_metrics.entries.push(SettleMetric { kind, result, latency });
        }
    }

    fn resolve_with_result(
        self,
        result: v1::SettleResult,
        deferred_metrics: &mut SettleMetrics,
    ) -> LeaseUpdate {
        let token = self.lease.token;
        match (self.action, result) {
            (Action::Extend { lease_ms }, v1::SettleResult::Extended) => {
                let update = LeaseUpdate::Extended { token, sent_at: self.sent_at, lease_ms };
                let lease = if lease_ms == 0 { self.lease.granted } else { Duration::from_millis(lease_ms) };
                self.lease.set_deadline(self.sent_at + lease);
                self.resolve(Ok(()), deferred_metrics);
                update
            }
            (action, result) if result == action.expected_result() => {
                self.resolve(Ok(()), deferred_metrics);
                LeaseUpdate::Ended { token, lost: false }
            }
            (Action::Extend { .. }, _) => {
                self.lease.mark_lost(ReturnReason::Expired);
                self.resolve_lease_over(deferred_metrics)
            }
            // An earlier settle of the same delivery has won.
            _ => self.resolve_lease_over(deferred_metrics),
        }
    }

    /// Resolves a settle whose lease the server does not know.
    fn resolve_lease_over(self, deferred_metrics: &mut SettleMetrics) -> LeaseUpdate {
        let token = self.lease.token;
        let error = self.action.lease_over(token, self.attempts > 1);
        self.resolve(Err(error), deferred_metrics);
        LeaseUpdate::Ended { token, lost: true }
    }
}

/// Adds `op` to the frame, and merges it into the last range if its token is the next one. `last` is the
/// action of the frame's last item, if more tokens may join that item.
fn add_to_frame(
    items: &mut Vec<v1::SettleItem>,
    last: &mut Option<Action>,
    mut op: PendingSettle,
    now: Instant,
    unanswered: &mut VecDeque<PendingSettle>,
) {
    let token = op.lease.token;
    op.sent_at = now;
    op.attempts += 1;
    let range = v1::TokenRange { first: token, last: token };
    // The server skips unknown tokens within a wider range, and reports the end of their leases separately.
    // For a retried settle that report may never come, so it gets its own range, and thus its own result.
    let is_retry = op.attempts > 1;
    if op.details.is_some() {
        items.push(v1::SettleItem { details: op.details.clone(), ..op.action.into_wire(vec![range]) });
        *last = None;
    } else if let (Some(item), true) = (items.last_mut(), *last == Some(op.action)) {
        match item.tokens.last_mut() {
            Some(before) if !is_retry && before.last + 1 == token => before.last = token,
            _ => item.tokens.push(range),
        }
    } else {
        items.push(op.action.into_wire(vec![range]));
        *last = Some(op.action);
    }
    unanswered.push_back(op);
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: u64 = 7;

    fn new_queue() -> (SettleQueue, Arc<Lease>) {
        let queue = QueueKey { namespace: "default".into(), name: "q".into() };
        let lease = Lease::new(TOKEN, Instant::now(), Duration::from_secs(30));
        let holder = (queue.clone(), Id::from_slice(&[7; 16]).expect("16 bytes"));
        (SettleQueue::new(holder, Duration::from_secs(30), QueueMetrics::new(queue, None)), Arc::new(lease))
    }

    fn answer_over(settle_queue: &SettleQueue) {
        let tokens = Some(v1::TokenRange { first: TOKEN, last: TOKEN });
        let result = v1::SettleResult::LeaseOver.into();
        settle_queue.apply_outcomes(&[v1::SettleOutcome { tokens, result, ..v1::SettleOutcome::default() }]);
    }

    #[tokio::test]
    async fn a_lease_that_was_over_is_told_so() {
        let (settle_queue, lease) = new_queue();
        let settled = settle_queue.settle(&lease, Action::Ack);
        assert_eq!(settle_queue.next_frame().len(), 1);
        answer_over(&settle_queue);
        assert_eq!(settled.await, Ok(Err(Error::LeaseOver { token: TOKEN })));
    }

    #[tokio::test]
    async fn of_a_repetition_it_is_not_known_whether_the_first_attempt_ended_the_lease() {
        let unknown = |settled: Result<Result<(), Error>, _>| {
            assert!(matches!(settled, Ok(Err(Error::OutcomeUnknown { .. }))), "{settled:?}");
        };
        // After a broken stream.
        let (settle_queue, lease) = new_queue();
        let settled = settle_queue.settle(&lease, Action::Ack);
        settle_queue.next_frame();
        settle_queue.requeue_for_retry();
        settle_queue.next_frame();
        answer_over(&settle_queue);
        unknown(settled.await);
        // After a retried call.
        let (settle_queue, lease) = new_queue();
        let settled = settle_queue.settle(&lease, Action::Reject);
        settle_queue.next_frame();
        settle_queue.mark_retried();
        settle_queue.finish_unanswered();
        unknown(settled.await);
        // An extension has no lasting effect, so its result is certain whichever attempt was applied.
        let (settle_queue, lease) = new_queue();
        let extended = settle_queue.extend(&lease, 0, true).expect("somebody waits");
        settle_queue.next_frame();
        settle_queue.mark_retried();
        answer_over(&settle_queue);
        assert_eq!(extended.await, Ok(Err(Error::LeaseOver { token: TOKEN })));
    }
}
