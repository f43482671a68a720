//! Late acks and nacks: settles that arrive after their lease has ended.
//!
//! A late ack still removes the message, unless the message has had a later attempt. Without this, a worker
//! that is always slower than its lease would get the same messages forever. A late nack, under the same
//! condition, sets how long the message waits before its next delivery.
//!
//! The machine forgets a lease when it ends, so the caller names the message and its attempt. The result of a
//! late ack says whether the message is gone, whatever removed it. So a retry gets the same result, and
//! nothing has to be remembered.

use phalanx_levels::Feature;

use crate::books::EndReason;
use crate::command::{LateAck, SettleAction, SettleItem};
use crate::history_gap::TOKENS_PER_EPOCH;
use crate::limits::LEASE_MAX_MS;
use crate::queue::store::messages::{Slot, SlotState};
use crate::queue::{ApplyContext, Queue};
use crate::reply::{ReturnReason, SettleOutcome, SettleResult};

impl Queue {
    /// Applies an ack or nack as a late one, if its `ordinary` outcome shows that the message was returned.
    /// Returns the final result.
    pub(super) fn settle_late(
        &mut self,
        context: &ApplyContext<'_>,
        ordinary: SettleOutcome,
        item: &SettleItem,
        late: LateAck,
    ) -> SettleResult {
        let SettleOutcome { token, result } = ordinary;
        let was_returned = matches!(result, SettleResult::LeaseOver | SettleResult::Nacked);
        if !was_returned || !matches!(item.action(), SettleAction::Ack | SettleAction::Nack) {
            return result;
        }
        // The sequence alone does not identify the message: an earlier queue of this name had the same
        // sequences. Its tokens were different, so the token is checked below.
        let leases = self.messages.leases();
        // Nor does a settle from before a restore or a promotion count. Its token is from an earlier epoch.
        if Feature::Standby.is_in(context.level)
            && token / TOKENS_PER_EPOCH < leases.next_token() / TOKENS_PER_EPOCH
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

    /// The attempts of a message, not counting a delivery that was cut short because an earlier message of
    /// its group was returned.
    fn finished_attempts(&self, slot: &Slot, level: u32) -> u32 {
        let is_cut_short = self.counts_whole_batches(level)
            && slot.state == SlotState::Delayed
            && slot.losses.reason() == Some(ReturnReason::GroupReturned);
        slot.attempts.saturating_sub(u32::from(is_cut_short))
    }

    /// Whether a late nack applies: the message was returned, still waits, and has had no later attempt.
    fn may_reschedule(&self, LateAck { sequence, attempt }: LateAck, level: u32) -> bool {
        self.messages.get(sequence).is_some_and(|slot| {
            let was_delivered = slot.losses.reason().is_some();
            matches!(slot.state, SlotState::Ready | SlotState::Delayed)
                && was_delivered
                && self.finished_attempts(&slot, level) <= attempt
        })
    }

    /// Removes the message if it still waits and has had no later attempt. Returns whether it is gone.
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
