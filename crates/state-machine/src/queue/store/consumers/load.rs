//! Loads a queue's consumers and their remembered settle results from the rows of a checkpoint, and validates
//! each row. Their leases are loaded later, with the messages.

use super::settle_results::RESULTS_PER_SEGMENT;
use super::{Consumer, ConsumerPhase, Consumers, StreamOptions};
use crate::ids::{Sequence, Token};
use crate::invariants::ensure;
use crate::limits::{
    COUNTER_END, GROUP_KEY_BYTES_MAX, LEASE_MAX_MS, SETTLE_RESULTS_MIN, WINDOW_MESSAGES_MAX,
};
use crate::machine::LoadError;
use crate::queue::persist::rows::{parse_number, split_number};
use crate::rows::{ConsumerRow, QueueRow, SettleResultsRow};

impl Consumers {
    /// Starts with the counters in the queue's row.
    pub(in crate::queue) fn of_row(row: &QueueRow) -> Result<Self, LoadError> {
        ensure((1..COUNTER_END).contains(&row.next_consumer), "a consumer's number beyond all bounds")?;
        let slow_start = row.slow_start.min(WINDOW_MESSAGES_MAX);
        Ok(Self { slow_start, ..Self::starting_at(row.next_consumer) })
    }

    /// Loads one consumer. `next_token` is the queue's next token.
    pub(in crate::queue) fn load_row(
        &mut self,
        number: u64,
        row: &ConsumerRow,
        next_token: Token,
    ) -> Result<(), LoadError> {
        ensure(number >= 1 && number < self.next_number, "a consumer's number was never given")?;
        ensure(self.number_of(row.id).is_none(), "two consumers with one identity")?;
        ensure(row.settle_results_first < COUNTER_END, "a counter beyond all bounds")?;
        ensure(row.last_token < next_token, "a consumer had a token that was never given")?;
        let phase = match row.phase {
            1 => ConsumerPhase::Attached,
            2 => ConsumerPhase::Detached(row.until_ms),
            3 => ConsumerPhase::Unary(row.until_ms),
            _ => return Err("a consumer row with an unknown phase".into()),
        };
        let is_on_trial = row.in_flight_max != 0;
        ensure(is_on_trial == (row.trial_until_ms != 0), "a consumer with a trial that has no end")?;
        ensure(row.in_flight_max <= WINDOW_MESSAGES_MAX, "a consumer with a trial beyond all bounds")?;
        ensure(row.lost_through <= row.last_token, "a consumer lost a token that it never had")?;
        ensure(!row.exclusive || self.exclusive.is_none(), "two exclusive consumers")?;
        if let Some(hold) = &row.hold {
            let is_bounded =
                (1..=GROUP_KEY_BYTES_MAX).contains(&hold.group.len()) && hold.lease_ms <= LEASE_MAX_MS;
            ensure(is_bounded, "a hold beyond all bounds")?;
            ensure(self.holder_of(&hold.group).is_none(), "two holds on one group")?;
        }
        let ConsumerRow {
            exclusive, keep_leases, prioritized, selective, group_window, resume_min_ms, ..
        } = *row;
        let mut consumer = Consumer {
            options: StreamOptions {
                exclusive,
                keep_leases,
                prioritized,
                negative_priority: row.negative_priority,
                retired: row.retired,
                selective,
                group_window,
                resume_min_ms,
            },
            confirmed_through: row.confirmed_through,
            name: row.name.clone(),
            incarnation: row.incarnation,
            window_messages: row.window_messages,
            window_bytes: row.window_bytes,
            lease_ms: row.lease_ms,
            priority: row.priority,
            join_order: row.join_order,
            auto_ack: row.auto_ack,
            last_token: row.last_token,
            in_flight_max: if is_on_trial { row.in_flight_max } else { u32::MAX },
            trial_until_ms: row.trial_until_ms,
            lost_through: row.lost_through,
            group_mode: row.group_mode(),
            returns_last: row.returns_last,
            hold: row.hold.clone(),
            credit: row.credit.clone(),
            wait: row.wait.clone(),
            written: true,
            ..Consumer::new(row.id, phase)
        };
        consumer.settle_results.first_segment = row.settle_results_first;
        consumer.settle_results.clean_below = row.settle_results_first;
        consumer.settle_results.rows = row.settle_results_first..row.settle_results_first;
        consumer.settle_results.expiring_below = row.results_expiring_below;
        consumer.settle_results.expires_ms = row.results_expire_ms;
        self.put(number, consumer);
        Ok(self.load_owned(number, &row.owned_groups)?)
    }

    /// Loads one segment of a consumer's settle results. The row stores each packed result as the difference
    /// from the previous one.
    pub(in crate::queue) fn load_results(
        &mut self,
        id: &[u8],
        row: &SettleResultsRow,
    ) -> Result<(), LoadError> {
        let (number, segment) = split_number(id)?;
        let segment = parse_number(segment)?;
        let results = &mut self.touch(number).ok_or("answers without their consumer")?.settle_results;
        let last_full = results.segments.back().is_none_or(|last| last.len() == RESULTS_PER_SEGMENT);
        ensure(segment == results.rows.end && last_full, "segments of answers with a gap")?;
        ensure(results.segments.len() <= SETTLE_RESULTS_MIN / RESULTS_PER_SEGMENT, "too many answers")?;
        ensure(
            !row.words.is_empty() && row.words.len() <= RESULTS_PER_SEGMENT,
            "a segment of answers of a wrong size",
        )?;
        let mut words = Vec::new();
        let mut before: u64 = 0;
        for delta in &row.words {
            let word = before.checked_add(*delta).filter(|_| *delta > 0);
            before = word.ok_or("answers are out of order")?;
            words.push(before);
        }
        results.load_segment(words);
        results.rows.end = segment.saturating_add(1);
        results.clean_below = results.rows.end;
        Ok(())
    }

    /// Completes the load, after the leases and group chains are in place. `bytes_of` gives a message's
    /// payload size.
    pub(in crate::queue) fn finish_load(
        &mut self,
        bytes_of: impl Fn(Sequence) -> u32,
    ) -> Result<(), LoadError> {
        let is_idle = |consumer: &Consumer| consumer.is_on_trial() && consumer.suspects == 0;
        ensure(!self.by_number.values().any(is_idle), "a trial without a suspect")?;
        let numbers: Vec<u64> = self.by_number.keys().copied().collect();
        for number in numbers {
            if let Some(consumer) = self.touch(number) {
                consumer.settle_results.hash_sum = consumer.settle_results.recompute(number);
            }
        }
        self.refresh(bytes_of);
        self.update_digest();
        // Loading has marked every consumer as changed, but there is nobody to wake and nothing to write.
        self.to_wake.clear();
        self.dirty.clear();
        self.by_number.values_mut().for_each(|consumer| consumer.dirty = false);
        Ok(())
    }
}
