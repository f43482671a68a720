//! The hash of a queue's replicated state, which replicas compare to detect divergence.
//!
//! Each part keeps the sum of the hashes of its items. Settings and counters are hashed here. State that
//! later versions added counts only if it is used, so that older checkpoints keep their digest.

use phalanx_canary::Canary;

use crate::command::MoveProof;
use crate::digest::{self, words_if_used};
use crate::queue::Queue;

impl Queue {
    /// Hash of everything in the logical state of the queue. Call at the end of an entry.
    pub(crate) fn digest(&mut self) -> u64 {
        self.digest_with(words_if_used(58, &[self.row_uid() ^ self.uid()]) ^ self.books.hash())
    }

    /// Hashes for verifying a move. They leave out the row uid, which differs between the shards.
    pub(crate) fn move_proof(&mut self) -> MoveProof {
        let numbers = self.numbers(None);
        let counters = [
            self.uid(),
            self.counters_hash() ^ self.books.hash_of_ends(),
            numbers.ready_count,
            numbers.delayed_count,
            numbers.parked_count,
            numbers.leaving_count,
            numbers.leased_count,
            // Older replicas count only payloads.
            numbers.bytes - self.group_states.excess_bytes(),
        ];
        MoveProof { digest: self.digest_with(0), counters: digest::words(58, &counters) }
    }

    /// Computes the digest. `local_hash` covers what may differ between the source and the destination of a
    /// move.
    fn digest_with(&mut self, local_hash: u64) -> u64 {
        let consumers = self.consumers.update_digest();
        let sums = [
            self.head_hash() ^ local_hash,
            self.role.hash(),
            self.messages.hash_sum(),
            consumers,
            self.idempotency.hash_sum(),
            self.inboxes.hash_sum(),
            self.group_states.hash_sum(),
            self.schedules.hash_sum(),
            self.revisions.hash(),
        ];
        let sum = sums.into_iter().fold(0, u64::wrapping_add);
        digest::mix(self.uid(), sum)
    }

    fn head_hash(&self) -> u64 {
        let settings = self.definition.requested_settings();
        let first_settings = [
            settings.lease_ms,
            u64::from(settings.strict),
            settings.length_max,
            settings.bytes_max,
            settings.dedup_window_ms,
            settings.resume_ms,
            settings.body_bytes_max,
        ];
        digest::words(8, &first_settings) ^ self.counters_hash() ^ self.later_hash()
    }

    fn counters_hash(&self) -> u64 {
        let (namespace, name) = self.full_name();
        let [dedup_first, sends_first, receives_first] = self.idempotency.first_ids();
        let counters = [
            digest::bytes(namespace.as_bytes()) ^ digest::bytes(name.as_bytes()).rotate_left(1),
            self.version(),
            self.messages.next_sequence(),
            if Canary::TokenReused.is_planted() { 0 } else { self.messages.leases().next_token() },
            self.messages.start_sequence(),
            self.consumers.next_number(),
            self.totals.sent,
            self.totals.acked,
            self.totals.rejected,
            self.totals.delivered,
            self.totals.redelivered,
            dedup_first,
            sends_first,
            receives_first,
        ];
        digest::words(9, &counters)
    }

    /// Settings and counters that the first version did not have.
    fn later_hash(&self) -> u64 {
        let settings = self.definition.requested_settings();
        let totals = &self.totals;
        let retention_and_expiry = [
            settings.retain_ms,
            settings.retain_bytes,
            u64::from(settings.compact) | u64::from(settings.latest_only) << 1,
            settings.expires_ms,
            u64::from(settings.exclusive)
                | u64::from(self.has_expired()) << 1
                | u64::from(settings.auto_delete) << 2
                | u64::from(self.idle_expiry.is_redeclared()) << 3,
            self.idle_expiry.used_ms(),
        ];
        let backoff = settings.backoff.unwrap_or_default();
        let retries = [
            backoff.delay_ms,
            backoff.growth as u64,
            backoff.delay_max_ms,
            u64::from(backoff.jitter_percent),
            u64::from(settings.max_deliveries),
            u64::from(settings.exhausted_block),
        ];
        let consumers = [settings.overflow as u64, u64::from(settings.single_active), totals.dropped];
        let fair_by = settings.fair_by.as_bytes();
        let fair_by = if fair_by.is_empty() { 0 } else { digest::bytes(fair_by) };
        words_if_used(34, &retention_and_expiry)
            ^ words_if_used(37, &[settings.delay_ms, u64::from(settings.group_delay_skip)])
            ^ words_if_used(39, &[settings.ttl_ms, totals.expired])
            ^ words_if_used(41, &retries)
            ^ words_if_used(44, &consumers)
            ^ words_if_used(
                51,
                &[settings.dead_letter_uid, self.messages.outbox().last_number(), totals.dead],
            )
            ^ words_if_used(
                90,
                &[u64::from(settings.dead_letter_on), u64::from(settings.count_all_deliveries)],
            )
            ^ words_if_used(57, &[fair_by])
            ^ words_if_used(70, &[u64::from(self.consumers.slow_start())])
            ^ words_if_used(290, &[u64::from(self.is_draining()), self.inboxes.epoch()])
            ^ words_if_used(155, &[self.priority_turn])
            ^ self
                .definition
                .declared_traits()
                .map_or(0, |traits| digest::words(300, &[traits.bits().into()]))
            ^ settings.hash_of_newer()
    }
}
