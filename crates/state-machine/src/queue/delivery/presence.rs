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
//! A consumer is *back* when it has a stream and has named its credit. If it then cannot take all that is
//! overdue or beyond a limit, the wait goes on while it keeps settling. The sends that have waited
//! may also arrive after it, in one burst. So a queue that would drop them waits a little longer.
//!
//! Invariants: messages are assigned once more before a wait ends. No wait lasts for more than
//! [`PRESENCE_WAIT_MS`] after the queue could be reached again.

use phalanx_levels::Feature;

use crate::ids::{Id128, TimestampMs};
use crate::limits::{CATCH_UP_MS, LATE_SENDS_MS, PRESENCE_WAIT_MS};
use crate::queue::commands::restarts::NodeProcess;
use crate::queue::store::consumers::ConsumerPhase;
use crate::queue::{ApplyContext, Queue};
use crate::rows::WaitRow;

/// Maximum number of absent consumers whose windows one send adds up.
const ROOM_CONSUMERS_MAX: usize = 256;

impl Queue {
    /// Starts to wait for all consumers whose streams the cluster is about to end.
    pub(crate) fn await_attached(&mut self, context: &ApplyContext<'_>) {
        if Feature::Presence.is_in(context.level) {
            let attached = self.consumers.iter().filter(|(_, consumer)| consumer.attached());
            let numbers: Vec<u64> = attached.map(|(number, _)| number).collect();
            numbers.into_iter().for_each(|number| self.await_consumer(number, context.now_ms));
        }
    }

    /// Restarts the waits after a migration, during which nobody could attach.
    pub(in crate::queue) fn restart_waits(&mut self, now_ms: TimestampMs) {
        let numbers: Vec<u64> = self.consumers.waits().map(|(_, number)| number).collect();
        numbers.into_iter().for_each(|number| self.await_consumer(number, now_ms));
    }

    /// Starts or restarts the wait for a consumer, which ends with its grace period at the latest.
    pub(in crate::queue) fn await_consumer(&mut self, number: u64, now_ms: TimestampMs) {
        let ConsumerPhase::Detached(grace_end_ms) = self.detached_phase(number, now_ms) else { return };
        if self.consumers.get(number).is_none_or(|consumer| consumer.options.retired) {
            return;
        }
        // What an unfinished wait has kept stays, but a series of waits must not stop expiry forever.
        let earliest_ms = now_ms.saturating_sub(PRESENCE_WAIT_MS);
        let since_ms = self.consumers.wait_of(number).map_or(now_ms, |wait| wait.since_ms.max(earliest_ms));
        let until_ms = grace_end_ms.min(now_ms.saturating_add(PRESENCE_WAIT_MS));
        self.consumers.set_wait(number, Some(WaitRow { since_ms, until_ms, is_back: false }));
    }

    /// Notes that an awaited consumer is back, or has made room since then.
    pub(in crate::queue) fn catch_up(&mut self, context: &mut ApplyContext<'_>, number: u64) {
        let Some(wait) = self.consumers.wait_of(number) else { return };
        self.consumers.set_wait(number, Some(WaitRow { is_back: true, ..wait }));
        self.assign(context);
        let now_ms = context.now_ms;
        let consumer = self.consumers.get(number).filter(|consumer| consumer.is_consuming());
        let wanted_ms = match consumer.map(|consumer| consumer.fits(0)) {
            Some(false) if self.has_spared_messages(now_ms) => now_ms.saturating_add(CATCH_UP_MS),
            Some(true) if !wait.is_back && self.drops_bursts() => now_ms.saturating_add(LATE_SENDS_MS),
            _ => now_ms,
        };
        let promised_ms = if wait.is_back && consumer.is_some() { wait.until_ms } else { now_ms };
        let until_ms = wanted_ms.max(promised_ms).min(wait.since_ms.saturating_add(PRESENCE_WAIT_MS));
        let rest = (until_ms > now_ms).then_some(WaitRow { until_ms, is_back: true, ..wait });
        self.consumers.set_wait(number, rest);
        self.refresh_consumers();
    }

    /// Continues [`Self::catch_up`] after a settle.
    #[cold]
    pub(in crate::queue) fn catch_up_after_settle(&mut self, context: &mut ApplyContext<'_>, id: Id128) {
        let is_back = |number: &u64| self.consumers.wait_of(*number).is_some_and(|wait| wait.is_back);
        if let Some(number) = self.consumers.number_of(id).filter(is_back) {
            self.catch_up(context, number);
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
        let process = NodeProcess::of(id);
        let own = self.awaited_of_processes().filter(|(_, other)| Some(*other) == process);
        let numbers: Vec<u64> = own.map(|(number, _)| number).collect();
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
        waits.into_iter().for_each(|(number, _)| self.consumers.set_wait(number, None));
        self.refresh_consumers();
    }

    /// The awaited consumers whose ids name a process, each by its number and with that process.
    pub(crate) fn awaited_of_processes(&self) -> impl Iterator<Item = (u64, NodeProcess)> {
        let with_process = |(_, number)| Some((number, NodeProcess::of(self.consumers.get(number)?.id)?));
        self.consumers.waits().filter_map(with_process)
    }

    /// How many of the ready messages would be in flight if no consumer were absent.
    #[inline]
    pub(in crate::queue) fn room_of_absent(&self) -> u64 {
        self.consumers.absent_room(if self.settings().single_active { 1 } else { ROOM_CONSUMERS_MAX })
    }

    /// Whether the settings may drop the part of a burst that the windows of the consumers cannot take.
    fn drops_bursts(&self) -> bool {
        let settings = self.settings();
        let has_limit = settings.length_max > 0
            || settings.bytes_max > 0
            || settings.ready_limit().is_some()
            || settings.ready_bytes_limit().is_some();
        (1..=PRESENCE_WAIT_MS).contains(&settings.ttl_ms) || (has_limit && self.evicts_oldest())
    }

    /// Whether messages would expire or be evicted if the queue waited for nobody.
    fn has_spared_messages(&self, now_ms: TimestampMs) -> bool {
        self.first_expiry().is_some_and(|(expires_ms, _)| expires_ms <= now_ms)
            || self.exceeds_ready_max()
            || self.exceeds_size()
    }
}
