//! Late acks: a worker that was slower than its lease still removes its message, unless that has had a
//! later attempt. Without that, a worker that is always too slow gets the same messages for ever.
//!
//! The machine forgets a lease when it ends, so the caller names the message and its attempt. The result says
//! whether the message is gone, whatever removed it: a repetition gets the same result, and nothing has to be
//! remembered for that.
//!
//! A late nack, under the same condition, sets how long the message waits before its next delivery.

use crate::books::EndReason;
use crate::command::{LateAck, SettleAction, SettleItem};
use crate::feature_level::{GATEWAY_OPTIONS_LEVEL, RECEIVER_OPTIONS_LEVEL, STANDBY_LEVEL};
use crate::limits::LEASE_MAX_MS;
use crate::promotion::TOKENS_PER_EPOCH;
use crate::queue::store::messages::{Slot, SlotState};
use crate::queue::{ApplyContext, Queue};
use crate::reply::{ReturnReason, SettleOutcome, SettleResult};

impl Queue {
    /// The result of an ack or a nack that may be late, given the one that it had as an ordinary settle.
    pub(super) fn settle_late(
        &mut self,
        context: &ApplyContext<'_>,
        ordinary: SettleOutcome,
        item: &SettleItem,
        late: LateAck,
    ) -> SettleResult {
        let SettleOutcome { token, result } = ordinary;
        let first_level = match item.action() {
            SettleAction::Ack => GATEWAY_OPTIONS_LEVEL,
            SettleAction::Nack => RECEIVER_OPTIONS_LEVEL,
            _ => return result,
        };
        let was_returned = matches!(result, SettleResult::LeaseOver | SettleResult::Nacked);
        if !was_returned || context.level < first_level {
            return result;
        }
        // An earlier queue of this name had the same sequences, but other tokens.
        let leases = self.messages.leases();
        // So had the first region of a promoted standby.
        if context.level >= STANDBY_LEVEL && token / TOKENS_PER_EPOCH < leases.next_token() / TOKENS_PER_EPOCH
        {
            return SettleResult::LeaseOver;
        }
        let has_ended_here =
            (self.first_token()..leases.next_token()).contains(&token) && leases.get(token).is_none();
        match item.action() {
            SettleAction::Ack if has_ended_here && self.remove_returned(late, context.level) => {
                SettleResult::Acked
            }
            SettleAction::Nack if has_ended_here && self.may_reschedule(late, context.level) => {
                let due_ms = context.now_ms.saturating_add(item.delay_ms.min(LEASE_MAX_MS));
                self.messages.reschedule(
                    &mut self.consumers,
                    late.sequence,
                    (item.delay_ms > 0).then_some(due_ms),
                );
                SettleResult::Nacked
            }
            _ => SettleResult::LeaseOver,
        }
    }

    /// The attempts of a message, without a delivery that has ended with its group before its deadline.
    fn finished_attempts(&self, slot: &Slot, level: u32) -> u32 {
        let is_cut_short = self.counts_whole_batches(level)
            && slot.state == SlotState::Delayed
            && slot.losses.reason() == Some(ReturnReason::GroupReturned);
        slot.attempts.saturating_sub(u32::from(is_cut_short))
    }

    fn may_reschedule(&self, LateAck { sequence, attempt }: LateAck, level: u32) -> bool {
        self.messages.get(sequence).is_some_and(|slot| {
            let was_delivered = slot.losses.reason().is_some();
            matches!(slot.state, SlotState::Ready | SlotState::Delayed)
                && was_delivered
                && self.finished_attempts(&slot, level) <= attempt
        })
    }

    /// Removes the message if it waits after that attempt. Returns whether it is gone.
    fn remove_returned(&mut self, LateAck { sequence, attempt }: LateAck, level: u32) -> bool {
        let Some(slot) = self.messages.get(sequence) else {
            return (1..self.messages.next_sequence()).contains(&sequence);
        };
        let waits = !matches!(slot.state, SlotState::Leased | SlotState::Leaving);
        let was_delivered = slot.losses.reason().is_some();
        if !waits || !was_delivered || self.finished_attempts(&slot, level) > attempt {
            return false;
        }
        self.remove_unleased(sequence, EndReason::Acked, level);
        true
    }
}
