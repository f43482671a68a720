//! Late acks: a worker that was slower than its lease still removes its message, unless that has had a
//! later attempt. Without that, a worker that is always too slow gets the same messages for ever.
//!
//! The machine forgets a lease when it ends, so the caller names the message and its attempt. The result says
//! whether the message is gone, whatever removed it: a repetition gets the same result, and nothing has to be
//! remembered for that.

use crate::command::LateAck;
use crate::feature_level::GATEWAY_OPTIONS_LEVEL;
use crate::limits::first_token;
use crate::queue::store::messages::SlotState;
use crate::queue::{ApplyContext, Queue};
use crate::reply::{SettleOutcome, SettleResult};

impl Queue {
    /// The outcome of an ack that may be late, given the one that it had as an ordinary ack.
    pub(super) fn ack_late(
        &mut self,
        context: &ApplyContext<'_>,
        ordinary: SettleOutcome,
        late: LateAck,
    ) -> SettleOutcome {
        let SettleOutcome { token, result } = ordinary;
        let was_returned = matches!(result, SettleResult::LeaseOver | SettleResult::Nacked);
        if !was_returned || context.level < GATEWAY_OPTIONS_LEVEL {
            return ordinary;
        }
        // An earlier queue of this name had the same sequences, but other tokens.
        let leases = self.messages.leases();
        let has_ended_here =
            (first_token(self.uid())..leases.next_token()).contains(&token) && leases.get(token).is_none();
        let is_gone = has_ended_here && self.remove_returned(late);
        SettleOutcome { token, result: if is_gone { SettleResult::Acked } else { SettleResult::LeaseOver } }
    }

    /// Removes the message if it waits after that attempt. Returns whether it is gone.
    fn remove_returned(&mut self, LateAck { sequence, attempt }: LateAck) -> bool {
        let Some(slot) = self.messages.get(sequence) else {
            return (1..self.messages.next_sequence()).contains(&sequence);
        };
        let waits = !matches!(slot.state, SlotState::Leased | SlotState::Leaving);
        let was_delivered = slot.losses.reason().is_some();
        if !waits || !was_delivered || slot.attempts > attempt {
            return false;
        }
        self.remove_unleased(sequence);
        self.totals.acked += 1;
        true
    }
}
