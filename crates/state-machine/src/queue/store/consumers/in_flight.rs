//! Updates a consumer's counters and its linked list (*chain*) of leases when leases start and end, and
//! records the results of ended leases for retried settles.

use super::{Consumer, Consumers};
use crate::ids::Token;
use crate::queue::collections::run::Run;
use crate::queue::store::messages::{Lease, LeaseRun};
use crate::reply::SettleResult;

impl Consumers {
    /// The total leases of all consumers without a stream. Corrects the cached sum for consumers that changed
    /// since the last refresh.
    pub(in crate::queue) fn unary_leases(&self) -> u64 {
        let changed = self.stale.iter().filter_map(|number| self.get(*number));
        changed.fold(self.unary_leases, |sum, consumer| consumer.recount_in(sum))
    }

    /// The total leases of all retired streams. Corrects the cached sum like [`Self::unary_leases`].
    pub(in crate::queue) fn retired_leases(&self) -> u64 {
        let changed = self.stale.iter().filter_map(|number| self.get(*number));
        changed.fold(self.retired_leases, |sum, consumer| consumer.recount_retired_in(sum))
    }

    /// Appends a lease to its holder's chain, and sets its `prev`. Returns the holder.
    #[inline(always)]
    pub(in crate::queue::store) fn add_lease(&mut self, token: Token, lease: &mut Lease) -> &Consumer {
        let consumer = self.touch(lease.consumer).expect("the holder is known");
        consumer.in_flight += 1;
        consumer.in_flight_bytes += u64::from(lease.payload_bytes);
        consumer.suspects += u32::from(lease.is_suspect());
        consumer.last_token = consumer.last_token.max(token);
        lease.prev = std::mem::replace(&mut consumer.last_lease, token);
        if lease.prev == 0 {
            consumer.first_lease = token;
        }
        consumer
    }

    /// Removes a run of ended leases from their holder's chain. The end of its last suspect also ends its
    /// trial.
    pub(in crate::queue::store) fn remove_leases(&mut self, run: &LeaseRun) {
        let Some(consumer) = self.touch(run.first.consumer) else { return };
        consumer.in_flight -= run.tokens.len();
        consumer.in_flight_bytes -= run.payload_bytes;
        if run.first.prev == 0 {
            consumer.first_lease = run.next;
        }
        if run.next == 0 {
            consumer.last_lease = run.first.prev;
        }
        if run.first.is_suspect() {
            consumer.suspects -= 1;
            if consumer.suspects == 0 {
                self.end_trial(run.first.consumer);
            }
        }
    }

    /// Clears the leases and reserved messages of all consumers, when all messages are removed at once.
    pub(in crate::queue::store) fn clear_leases(&mut self) {
        let holders = self
            .by_number
            .iter()
            .filter(|(_, consumer)| consumer.in_flight > 0 || !consumer.reserved.is_empty());
        let holders: Vec<u64> = holders.map(|(number, _)| *number).collect();
        for number in holders {
            if let Some(consumer) = self.touch(number) {
                consumer.in_flight = 0;
                consumer.in_flight_bytes = 0;
                consumer.first_lease = 0;
                consumer.last_lease = 0;
                consumer.suspects = 0;
                consumer.reserved.clear();
            }
            self.end_trial(number);
        }
    }

    /// Remembers the result for a token, in case its settle is retried.
    pub(in crate::queue) fn record_result(&mut self, number: u64, token: Token, result: SettleResult) {
        self.record_results(number, Run::of(token), result);
    }

    /// Remembers the same result for a run of tokens.
    pub(in crate::queue) fn record_results(&mut self, number: u64, tokens: Run, result: SettleResult) {
        if let Some(consumer) = self.touch(number) {
            tokens.iter().for_each(|token| consumer.settle_results.record(number, token, result));
        }
    }
}
