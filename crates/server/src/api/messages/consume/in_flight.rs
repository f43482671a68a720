//! Estimates how full a consumer's window is, to decide whether its acknowledgements may linger in the
//! batcher and share a log entry with others. They may while half of the window is free, because the consumer
//! is then not waiting for room.
//!
//! The state machine has the exact numbers. A wrong estimate costs a few milliseconds, never a message.

use phalanx_proto::v1;
use phalanx_state_machine::command::TokenRange;
use phalanx_state_machine::reply::{SettleOutcome, SettleResult};

use super::Window;

/// The estimated unsettled deliveries of one stream.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct InFlightTokens {
    messages: u64,
    /// Size of the largest message delivered so far, bytes. Every message in flight is assumed to have this
    /// size.
    largest_bytes: u64,
}

impl InFlightTokens {
    /// Starts the estimate for a consumer that attached with the tokens `held`, of which `lost` are not valid
    /// any more.
    pub(super) fn attached(held: &[TokenRange], lost: usize) -> Self {
        let count = |range: &TokenRange| range.last.saturating_sub(range.first).saturating_add(1);
        let held = held.iter().map(count).fold(0, u64::saturating_add);
        Self { messages: held.saturating_sub(lost as u64), ..Self::default() }
    }

    pub(super) fn delivered(&mut self, deliveries: &[v1::Delivery]) {
        self.messages = self.messages.saturating_add(deliveries.len() as u64);
        let sizes = deliveries.iter().flat_map(|one| &one.message).map(|message| message.len() as u64);
        self.largest_bytes = sizes.fold(self.largest_bytes, u64::max);
    }

    /// Records that this number of leases has ended.
    pub(super) fn ended(&mut self, leases: usize) {
        self.messages = self.messages.saturating_sub(leases as u64);
    }

    /// Records the outcomes of a settle. Returns how many of them are acknowledgements.
    pub(super) fn settled(&mut self, outcomes: &[SettleOutcome]) -> u64 {
        let mut ended = 0;
        let mut acked = 0;
        for SettleOutcome { result, .. } in outcomes {
            ended += usize::from(result.ends_lease());
            acked += u64::from(matches!(result, SettleResult::Acked));
        }
        self.ended(ended);
        acked
    }

    /// Whether at least half of the window is free, by messages and by bytes.
    pub(super) fn is_window_half_free(&self, window: Window) -> bool {
        let bytes = self.messages.saturating_mul(self.largest_bytes);
        self.messages.saturating_mul(2) <= u64::from(window.messages)
            && bytes.saturating_mul(2) <= window.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivery(bytes: usize) -> v1::Delivery {
        v1::Delivery { message: Some(vec![0; bytes].into()), ..v1::Delivery::default() }
    }

    #[test]
    fn a_consumer_with_a_window_of_one_has_no_room_until_its_message_is_settled() {
        let window = Window { messages: 1, bytes: 1_000 };
        let mut in_flight = InFlightTokens::default();
        assert!(in_flight.is_window_half_free(window));
        in_flight.delivered(&[delivery(10)]);
        in_flight.settled(&[SettleOutcome { token: 1, result: SettleResult::Extended(9) }]);
        assert!(!in_flight.is_window_half_free(window), "an extended lease goes on");
        in_flight.settled(&[SettleOutcome { token: 1, result: SettleResult::Acked }]);
        assert!(in_flight.is_window_half_free(window));
    }

    #[test]
    fn what_a_consumer_held_before_counts_and_so_do_bytes() {
        let held = [TokenRange { first: 3, last: 5 }, TokenRange { first: 9, last: 9 }];
        assert_eq!(InFlightTokens::attached(&held, 1).messages, 3);
        assert_eq!(
            InFlightTokens::attached(&[TokenRange { first: 0, last: u64::MAX }], 0).messages,
            u64::MAX
        );
        let mut in_flight = InFlightTokens::default();
        in_flight.delivered(&[delivery(600)]);
        assert!(!in_flight.is_window_half_free(Window { messages: 100, bytes: 1_000 }));
        assert!(in_flight.is_window_half_free(Window { messages: 100, bytes: 1_200 }));
    }
}
