//! Deletes unused queues: after an idle time with `expires`, or with the last consumer with `auto_delete`.
//!
//! A queue is in use while a consumer has a stream or a lease, and while its outbox has messages. The idle
//! time counts from the last attach, receive or settle. An expired queue permanently stops accepting and
//! delivering messages. The leader then asks the catalog to delete it, however long that takes.
//!
//! With `expires_counts_sends`, sends count as use too, and so do delayed messages and the subscriptions of a
//! topic. With `targets_by_name`, a queue that forwards is always in use.
//!
//! An `auto_delete` queue whose last consumer has died ends only after that consumer's grace period. Whoever
//! declares it meanwhile would have got a new queue, so it then stays until it has had another consumer.

use phalanx_levels::Feature;

use crate::command::EndIf;
use crate::ids::TimestampMs;
use crate::queue::store::consumers::ConsumerPhase;
use crate::queue::{ApplyContext, Queue};
use crate::reply::{Rejection, Reply};
use crate::rows::QueueRow;
use crate::wall_clock::ApplyTime;

/// How many times within a queue's `expires_ms` empty polls are recorded.
const USE_STEPS: u64 = 10;
/// The longest interval between recorded polls, ms. A queue expires at most one interval late.
const USE_STEP_MAX_MS: u64 = 60_000;

/// When the queue was used, and whether it has expired.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::queue) struct IdleExpiry {
    /// When it was last used, machine time; kept up to date only if the queue can expire. It may be ahead, to
    /// cover uses that will not be recorded.
    used_ms: TimestampMs,
    /// It accepts and delivers nothing any more, and is to be deleted.
    has_expired: bool,
    /// It was declared while its last consumers were away, and none has attached since.
    is_redeclared: bool,
    /// The wall-clock time of its deletion, from which it is draining; 0 if it is not. Implies `has_expired`.
    draining_since_ms: TimestampMs,
}

impl IdleExpiry {
    pub(in crate::queue) fn of_row(row: &QueueRow) -> Self {
        let QueueRow { used_ms, expired, draining_since_ms, is_redeclared, .. } = *row;
        Self { used_ms, has_expired: expired || draining_since_ms != 0, is_redeclared, draining_since_ms }
    }

    pub(in crate::queue) fn begin_draining(&mut self, wall_ms: TimestampMs) {
        self.has_expired = true;
        self.draining_since_ms = wall_ms.max(1);
    }

    pub(in crate::queue) fn draining_since_ms(self) -> Option<TimestampMs> {
        Some(self.draining_since_ms).filter(|since_ms| *since_ms != 0)
    }

    pub(in crate::queue) fn is_redeclared(self) -> bool {
        self.is_redeclared
    }

    /// Records that the queue has a consumer, with which it may end.
    pub(in crate::queue) fn note_consumer(&mut self) {
        self.is_redeclared = false;
    }

    pub(in crate::queue) fn used_ms(self) -> TimestampMs {
        self.used_ms
    }
}

impl Queue {
    /// Records that a consumer used the queue.
    pub(crate) fn record_use(&mut self, now_ms: TimestampMs) {
        if self.settings().expires_ms > 0 {
            self.idle_expiry.used_ms = self.idle_expiry.used_ms.max(now_ms);
        }
    }

    /// Records that messages came, or that a topic lost a subscription.
    pub(crate) fn record_send(&mut self, now_ms: TimestampMs) {
        if self.settings().expires_counts_sends {
            self.record_use(now_ms);
        }
    }

    /// Whether to record a use that changes nothing else. Not every one is recorded, or receives that find
    /// nothing would wake each other forever.
    pub(crate) fn must_record_use(&self, now_ms: TimestampMs, level: u32) -> bool {
        let expires_ms = self.settings().expires_ms;
        let step_ms = || match level {
            _ if Feature::Ends.is_in(level) => 1,
            _ if self.is_standalone() => (expires_ms / 4).min(USE_STEP_MAX_MS),
            _ => expires_ms / 4,
        };
        expires_ms > 0
            && !self.idle_expiry.has_expired
            && now_ms >= self.idle_expiry.used_ms.saturating_add(step_ms())
    }

    /// Records a call that may find nothing. It also counts for those of the next step, which are not
    /// recorded: otherwise the queue would expire too soon after the last of them.
    pub(crate) fn record_poll(&mut self, now_ms: TimestampMs, level: u32) {
        let step_ms = (self.settings().expires_ms / USE_STEPS).min(USE_STEP_MAX_MS);
        self.record_use(if Feature::Ends.is_in(level) { now_ms.saturating_add(step_ms) } else { now_ms });
    }

    /// Keeps the queue alive for as long as a consumer whose stream the cluster has ended may reconnect.
    pub(in crate::queue) fn keep_for_resume(&mut self, number: u64, now_ms: TimestampMs, level: u32) {
        if Feature::Ends.is_in(level) {
            let missing_ms = self.resume_ms_of(number).saturating_sub(self.settings().expires_ms);
            self.record_use(now_ms.saturating_add(missing_ms));
        }
    }

    /// When it expires, unless it is used before.
    pub(in crate::queue) fn idle_expiry_due_ms(&self) -> Option<TimestampMs> {
        if self.settings().expires_ms == 0 || self.idle_expiry.has_expired {
            return None;
        }
        let is_used = self.messages.leases().len() > 0
            || self.messages.outbox().len() > 0
            || (self.settings().targets_by_name && !self.settings().forward_to.is_empty())
            || self.has_attached()
            || self.consumers.has_waits()
            || self.consumers.has_holds();
        let is_used = is_used || self.settings().expires_counts_sends && self.is_used_by_senders();
        (!is_used).then(|| self.idle_expiry.used_ms.saturating_add(self.settings().expires_ms))
    }

    fn is_used_by_senders(&self) -> bool {
        match self.topic() {
            Some(topic) => topic.subscriptions().next().is_some() || self.is_deleted_topic(),
            None => self.messages.delayed().len() > 0,
        }
    }

    /// Marks the queue as expired if its time is over.
    pub(in crate::queue) fn expire_if_idle(&mut self, now: ApplyTime) {
        // The timer does not know the feature level, so a topic with scheduled messages starts it again.
        if Feature::EnqueueDue.is_in(now.level) && self.topic().is_some() && self.messages.delayed().len() > 0
        {
            self.record_send(now.ms);
        }
        if self.idle_expiry_due_ms().is_some_and(|due_ms| due_ms <= now.ms) {
            self.idle_expiry.has_expired = true;
        }
    }

    /// Expires an `auto_delete` queue if the consumer whose stream has just ended permanently was its last.
    pub(in crate::queue) fn expire_if_abandoned(&mut self, now_ms: TimestampMs) {
        if self.settings().auto_delete && !self.idle_expiry.is_redeclared && !self.has_present(now_ms) {
            self.idle_expiry.has_expired = true;
        }
    }

    /// Whether it will expire as abandoned, unless one of its last consumers reconnects.
    pub(crate) fn is_ending(&self) -> bool {
        let counted = || self.consumers.iter().map(|(_, one)| one).filter(|one| !one.options.retired);
        self.settings().auto_delete
            && !self.idle_expiry.is_redeclared
            && !counted().any(|one| one.attached())
            && counted().any(|one| matches!(one.phase, ConsumerPhase::Detached(_)))
    }

    /// Applies a `Redeclare`.
    pub(crate) fn redeclare(&mut self) -> Reply {
        self.idle_expiry.is_redeclared |= self.is_ending();
        Reply::Done
    }

    /// Applies an `EndIf`. No send or attach can succeed between this check and the deletion.
    pub(crate) fn end_if(&mut self, context: &ApplyContext<'_>, end: EndIf) -> Reply {
        let numbers = self.numbers(None);
        let has_messages = numbers.ready_count + numbers.parked_count + numbers.leaving_count > 0;
        if (end.is_empty && has_messages) || (end.is_unused && self.has_present(context.now_ms)) {
            return Reply::Rejected(Rejection::VersionMismatch { actual: self.version() });
        }
        self.idle_expiry.has_expired = true;
        Reply::Done
    }

    fn has_present(&self, now_ms: TimestampMs) -> bool {
        self.consumers.iter().any(|(_, one)| one.is_present(now_ms))
    }

    /// Whether it accepts and delivers nothing any more.
    pub(crate) fn has_expired(&self) -> bool {
        self.idle_expiry.has_expired
    }
}
