//! Presence: a consumer whose stream the cluster has ended is still there for its client (ADR 0099).
//!
//! After a move or a change of leader, the queue *waits* for each such consumer. It leases nothing to it,
//! since the consumer may have died with the leader. Instead it puts off the decisions that the consumer
//! could have changed:
//!
//! - No message expires or is evicted, and the queue does not expire as idle.
//! - While the consumer is *absent*, it keeps its place as the single active consumer, lower priorities get
//!   no unreserved message, and its free window counts as room for sends.
//!
//! A consumer is *back* when it has a stream and has named its credit. If it has any, the wait goes on for
//! [`LATE_SENDS_MS`]: the sends that have waited may arrive after it, in one burst, and the leader has yet to
//! match its selector. It goes on further while messages are overdue or beyond a limit, and the consumer
//! keeps settling. The wait for a consumer that is back holds up no delivery and no call.
//!
//! Invariants: messages are assigned once more before a wait ends. No wait lasts for more than
//! [`PRESENCE_WAIT_MS`] after the queue could be reached again, plus [`CATCH_UP_MS`] for selectors.

use phalanx_levels::Feature;

use crate::ids::{Id128, TimestampMs};
use crate::limits::{CATCH_UP_MS, LATE_SENDS_MS, OVERDUE_KEPT_MS, PRESENCE_WAIT_MS};
use crate::queue::commands::restarts::NodeProcess;
use crate::queue::store::consumers::{Consumer, ConsumerPhase};
use crate::queue::{ApplyContext, Queue};
use crate::rows::WaitRow;

/// Maximum number of absent consumers whose windows one send adds up.
const ROOM_CONSUMERS_MAX: usize = 256;
/// Maximum number of leases that one command of an awaited consumer examines.
const RECENT_LEASES_MAX: u64 = 4_096;

impl Queue {
    /// Starts to wait for all consumers whose streams the cluster is about to end.
    pub(crate) fn await_attached(&mut self, context: &ApplyContext<'_>) {
        if Feature::Presence.is_in(context.level) {
            let attached = self.consumers.iter().filter(|(_, consumer)| consumer.attached());
            let numbers: Vec<u64> = attached.map(|(number, _)| number).collect();
            numbers.into_iter().for_each(|number| self.await_consumer(number, context.now_ms));
        }
    }

    /// Ends the streams of the last term, and starts or restarts all waits. The shard has applied no entry
    /// for `gap_ms`, so what came due in that time is kept too.
    pub(crate) fn await_after_election(&mut self, context: &mut ApplyContext<'_>, gap_ms: u64) {
        let now_ms = context.now_ms;
        let last_entry_ms = now_ms.saturating_sub(gap_ms);
        let is_awaited = |(number, consumer): &(u64, &Consumer)| {
            consumer.attached()
                || self.consumers.wait_of(*number).is_some_and(|wait| wait.until_ms > last_entry_ms)
        };
        let numbers: Vec<u64> = self.consumers.iter().filter(is_awaited).map(|(number, _)| number).collect();
        self.detach_all(context);
        for number in numbers {
            self.await_consumer_since(number, last_entry_ms, now_ms);
            // Otherwise the sweep would remove a consumer whose grace period ran out during the election.
            if let Some(wait) = self.consumers.wait_of(number)
                && let Some(ConsumerPhase::Detached(end_ms)) = self.consumers.get(number).map(|one| one.phase)
            {
                self.consumers.set_phase(number, ConsumerPhase::Detached(end_ms.max(wait.until_ms)));
            }
        }
        self.refresh_consumers();
    }

    /// Whether the queue waits for any consumer, absent or back.
    pub(crate) fn has_waits(&self) -> bool {
        self.consumers.has_waits()
    }

    pub(in crate::queue) fn waits_for_other_than(&self, number: u64) -> bool {
        self.consumers.waits().any(|(_, awaited)| awaited != number)
    }

    /// Whether the queue waits for consumers besides this one, and none of them has shown that it asks for
    /// messages: each is absent, or has no credit and a wait that is about to end.
    pub(crate) fn awaits_idle_others(&self, id: Id128, now_ms: TimestampMs) -> bool {
        let own = self.consumers.number_of(id);
        let mut others = self.consumers.waits().filter(|(_, number)| Some(*number) != own).peekable();
        others.peek().is_some()
            && others.all(|(until_ms, number)| {
                let credit = self.consumers.get(number).and_then(|consumer| consumer.credit.as_ref());
                let is_ending = until_ms <= now_ms.saturating_add(CATCH_UP_MS);
                self.consumers.wait_of(number).is_some_and(|wait| !wait.is_back)
                    || (is_ending && credit.is_some_and(|credit| !credit.is_left()))
            })
    }

    /// Whether a recent lease of another consumer has an overdue message, while the queue waits for this one.
    pub(in crate::queue) fn has_lost_overdue_to_other(&self, number: u64, now_ms: TimestampMs) -> bool {
        let leases = self.messages.leases();
        let recent = leases.next_token().saturating_sub(RECENT_LEASES_MAX)..leases.next_token();
        self.consumers.wait_of(number).is_some()
            && recent.filter_map(|token| leases.get(token)).any(|lease| {
                lease.consumer != number && self.expiry(lease.sequence).is_some_and(|end_ms| end_ms <= now_ms)
            })
    }

    /// Restarts the waits after a migration, during which nobody could attach.
    pub(in crate::queue) fn restart_waits(&mut self, now_ms: TimestampMs) {
        let numbers: Vec<u64> = self.consumers.waits().map(|(_, number)| number).collect();
        numbers.into_iter().for_each(|number| self.await_consumer(number, now_ms));
    }

    /// Starts or restarts the wait for a consumer, which ends with its grace period at the latest.
    pub(in crate::queue) fn await_consumer(&mut self, number: u64, now_ms: TimestampMs) {
        self.await_consumer_since(number, now_ms, now_ms);
    }

    fn await_consumer_since(&mut self, number: u64, since_ms: TimestampMs, now_ms: TimestampMs) {
        let ConsumerPhase::Detached(grace_end_ms) = self.detached_phase(number, now_ms) else { return };
        if self.consumers.get(number).is_none_or(|consumer| consumer.options.retired) {
            return;
        }
        // What an unfinished wait has kept stays, but a series of waits must not stop expiry forever.
        let since_ms = self.consumers.wait_of(number).map_or(since_ms, |wait| wait.since_ms);
        let since_ms = since_ms.max(now_ms.saturating_sub(OVERDUE_KEPT_MS));
        let limit_ms = now_ms.saturating_add(PRESENCE_WAIT_MS);
        let until_ms = grace_end_ms.min(limit_ms);
        self.consumers.set_wait(number, Some(WaitRow { since_ms, until_ms, is_back: false, limit_ms }));
    }

    /// Notes that an awaited consumer is back, or has made room since then. `is_asking`: it has credit that
    /// it has not given up. Otherwise no late burst is kept for it, or its next pull would get expired
    /// messages.
    pub(in crate::queue) fn catch_up(
        &mut self,
        context: &mut ApplyContext<'_>,
        number: u64,
        is_asking: bool,
    ) {
        let Some(wait) = self.consumers.wait_of(number) else { return };
        self.consumers.set_wait(number, Some(WaitRow { is_back: true, ..wait }));
        self.assign(context);
        let now_ms = context.now_ms;
        let promised_ms = match (is_asking, wait.is_back) {
            (false, _) => now_ms,
            (true, false) => now_ms.saturating_add(LATE_SENDS_MS),
            (true, true) => wait.until_ms,
        };
        let wanted_ms = if self.consumers.get(number).is_none_or(|consumer| !consumer.is_consuming()) {
            now_ms
        } else if self.has_spared_messages(now_ms) || self.has_lost_overdue_to_other(number, now_ms) {
            promised_ms.max(now_ms.saturating_add(CATCH_UP_MS))
        } else {
            promised_ms
        };
        let until_ms = wanted_ms.min(wait.limit_ms);
        let rest = (until_ms > now_ms).then_some(WaitRow { until_ms, is_back: true, ..wait });
        self.consumers.set_wait(number, rest);
        self.refresh_consumers();
    }

    /// Continues [`Self::catch_up`] after a settle.
    #[cold]
    pub(in crate::queue) fn catch_up_after_settle(&mut self, context: &mut ApplyContext<'_>, id: Id128) {
        let is_back = |number: &u64| self.consumers.wait_of(*number).is_some_and(|wait| wait.is_back);
        if let Some(number) = self.consumers.number_of(id).filter(is_back) {
            self.catch_up(context, number, true);
        }
    }

    /// Ends the waits whose time is over. Returns how many.
    pub(in crate::queue) fn end_due_waits(&mut self, context: &mut ApplyContext<'_>) -> usize {
        let due = self.consumers.waits().take_while(|(until_ms, _)| *until_ms <= context.now_ms);
        let numbers: Vec<u64> = due.map(|(_, number)| number).collect();
        self.end_waits(context, &numbers);
        numbers.len()
    }

    /// Ends the waits for all consumers of the process that `id` names.
    pub(in crate::queue) fn end_waits_of_process(&mut self, context: &mut ApplyContext<'_>, id: Id128) {
        let Some(process) = NodeProcess::of(id) else { return };
        let is_own = |number: &u64| {
            self.consumers.get(*number).is_some_and(|one| NodeProcess::of(one.id) == Some(process))
        };
        let numbers: Vec<u64> = self.consumers.waits().map(|(_, number)| number).filter(is_own).collect();
        self.end_waits(context, &numbers);
    }

    /// Stops waiting for these consumers. The others first get the messages that were kept for them.
    pub(in crate::queue) fn end_waits(&mut self, context: &mut ApplyContext<'_>, numbers: &[u64]) {
        let waits = numbers.iter().filter_map(|number| Some((*number, self.consumers.wait_of(*number)?)));
        let waits: Vec<(u64, WaitRow)> = waits.collect();
        if waits.is_empty() {
            return;
        }
        for &(number, wait) in &waits {
            self.consumers.set_wait(number, Some(WaitRow { is_back: true, ..wait }));
        }
        self.assign(context);
        waits.iter().for_each(|(number, _)| self.consumers.set_wait(*number, None));
        let of_absent = waits.iter().filter(|(_, wait)| !wait.is_back).map(|(_, wait)| wait.since_ms);
        if let Some(since_ms) = of_absent.min() {
            self.await_selection(since_ms, context.now_ms);
        }
        self.refresh_consumers();
    }

    /// Passes the end of a wait on to the streams with selectors. Only a later entry can give them, and the
    /// streams that wait for their choice, the messages that were kept since `since_ms`.
    fn await_selection(&mut self, since_ms: TimestampMs, now_ms: TimestampMs) {
        if !self.is_selecting() || !self.has_spared_messages(now_ms) {
            return;
        }
        let until_ms = now_ms.saturating_add(CATCH_UP_MS);
        let new = WaitRow { since_ms, until_ms, is_back: true, limit_ms: until_ms };
        let selecting = self.consumers.iter().filter(|(_, consumer)| consumer.is_selecting());
        let numbers: Vec<u64> = selecting.map(|(number, _)| number).collect();
        for number in numbers {
            let own = self.consumers.wait_of(number).unwrap_or(new);
            let merged = WaitRow {
                since_ms: own.since_ms.min(since_ms),
                until_ms: own.until_ms.max(until_ms),
                limit_ms: own.limit_ms.max(until_ms),
                ..own
            };
            self.consumers.set_wait(number, Some(merged));
        }
    }

    /// The absent consumers whose ids name a process, each by its number and with that process.
    pub(crate) fn absent_of_processes(&self) -> impl Iterator<Item = (u64, NodeProcess)> {
        self.consumers.absent().filter_map(|(number, one)| Some((number, NodeProcess::of(one.id)?)))
    }

    /// How many of the ready messages would be in flight if no consumer were absent.
    #[inline]
    pub(in crate::queue) fn room_of_absent(&self) -> u64 {
        self.consumers.absent_room(if self.settings().single_active { 1 } else { ROOM_CONSUMERS_MAX })
    }

    /// Whether messages would expire or be evicted if the queue waited for nobody.
    fn has_spared_messages(&self, now_ms: TimestampMs) -> bool {
        self.first_expiry().is_some_and(|(expires_ms, _)| expires_ms <= now_ms)
            || self.exceeds_ready_max()
            || self.exceeds_size()
    }
}
