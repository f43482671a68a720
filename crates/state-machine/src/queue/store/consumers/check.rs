//! Checks the indexes of a queue's consumers, for tests. It rebuilds them from the consumers alone, and
//! compares them with the ones that were maintained incrementally.

use std::num::NonZeroU64;

use super::{Consumers, WaitIndex, attached_key};
use crate::ids::Sequence;

impl Consumers {
    /// Checks that the indexes, counters and hash sum agree with the consumers. `bytes_of` gives a message's
    /// payload size.
    pub(in crate::queue) fn check(&self, bytes_of: impl Fn(Sequence) -> u32) -> Result<(), String> {
        let mut expected = Self { next_number: self.next_number, ..Self::default() };
        self.check_owners()?;
        let mut sum = 0_u64;
        for (number, consumer) in &self.by_number {
            let who = format!("consumer {number}");
            if *number >= self.next_number || self.by_id.get(&consumer.id) != Some(number) {
                return Err(format!("{who}: number or id is wrong"));
            }
            if consumer.stale || consumer.touched {
                return Err(format!("{who} was not refreshed"));
            }
            sum = sum.wrapping_add(consumer.item_hash(*number));
            if consumer.settle_results.hash_sum != consumer.settle_results.recompute(*number) {
                return Err(format!("{who}: sum of settle results is wrong"));
            }
            if consumer.options.exclusive && expected.exclusive.is_some() {
                return Err(format!("{who} is the second exclusive one"));
            }
            if consumer.options.exclusive {
                expected.exclusive = NonZeroU64::new(*number);
            }
            if consumer.hold.as_ref().is_some_and(|hold| expected.holder_of(&hold.group).is_some()) {
                return Err(format!("{who} is the second holder of its group"));
            }
            expected.index_hold(*number, consumer.hold.as_deref());
            WaitIndex::add(&mut expected.waits, *number, consumer);
            expected.index_claim(consumer.id, None, consumer.claim());
            if consumer.is_open() {
                expected.open.insert((consumer.serving_order(), consumer.last_token, *number));
            }
            let first = consumer
                .next_reserved(&bytes_of)
                .filter(|first| consumer.has_room(bytes_of(first.sequence())));
            expected.reserved_heads.extend(first.map(|first| (first, *number)));
            expected.unary_leases += u64::from(consumer.unary_leases());
            expected.retired_leases += u64::from(consumer.retired_leases());
            expected.selecting += u32::from(consumer.is_selecting());
            expected.due.extend(consumer.due_ms().map(|due| (due, *number)));
            expected.trials.extend(consumer.is_on_trial().then_some((consumer.trial_until_ms, *number)));
            let expires_ms = consumer.settle_results.expires_ms;
            expected.results_expiries.extend((expires_ms != 0).then_some((expires_ms, *number)));
            expected.memory_bytes += u64::from(consumer.memory_bytes());
            if consumer.is_on_trial() && consumer.suspects == 0 {
                return Err(format!("{who} is on trial without a suspect"));
            }
            expected.attached.extend(consumer.attached().then(|| attached_key(*number, consumer)));
        }
        let same = expected.open == self.open
            && expected.reserved_heads == self.reserved_heads
            && expected.exclusive == self.exclusive
            && expected.unary_leases == self.unary_leases
            && expected.retired_leases == self.retired_leases
            && expected.selecting == self.selecting
            && expected.holds == self.holds
            && expected.waits == self.waits
            && *expected.claims == *self.claims
            && *expected.due == *self.due
            && *expected.trials == *self.trials
            && *expected.results_expiries == *self.results_expiries
            && expected.memory_bytes == self.memory_bytes
            && expected.attached == self.attached
            && self.by_id.len() == self.by_number.len();
        if !same {
            return Err("an index of consumers is wrong".into());
        }
        if sum == self.hash_sum { Ok(()) } else { Err("sum of consumers is wrong".into()) }
    }
}
