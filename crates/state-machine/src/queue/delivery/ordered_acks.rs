//! Acks that keep the order of their group, so that a key never ends with an old message.
//!
//! An ack that waits leaves its message leased. If an earlier message returns, that lease ends with it as any
//! other does, and the message comes again. If the earlier messages leave, the ack takes effect.

use crate::books::EndReason;
use crate::command::{AckOrder, SettleAction, SettleItem};
use crate::feature_level::GROUP_MODES_LEVEL;
use crate::ids::Token;
use crate::limits::LEASE_MAX_MS;
use crate::queue::store::messages::{Lease, LeaseRun, SlotState};
use crate::queue::{ApplyContext, Queue};
use crate::reply::SettleResult;

impl Queue {
    /// The result for a live lease that the order of acks keeps from being settled now.
    #[inline]
    pub(in crate::queue) fn hold_back_settle(
        &mut self,
        context: &ApplyContext<'_>,
        item: &SettleItem,
        token: Token,
        lease: &Lease,
    ) -> Option<SettleResult> {
        if lease.has_waiting_ack() {
            return Some(SettleResult::Acked);
        }
        let is_early = item.ack_order() != AckOrder::Any
            && item.action() == SettleAction::Ack
            && context.level >= GROUP_MODES_LEVEL
            && self.messages.has_earlier_in_group(lease.sequence);
        if !is_early {
            return None;
        }
        let holder = self.consumers.get(lease.consumer)?;
        // An ack can wait only where the return of an earlier message would end its lease.
        if item.ack_order() == AckOrder::Refuse || holder.hold.is_some() || holder.group_mode.keeps_leases() {
            return Some(SettleResult::Extended(lease.deadline_ms));
        }
        // Its consumer extends it no more.
        self.messages.let_ack_wait(token, context.now_ms.saturating_add(LEASE_MAX_MS));
        Some(SettleResult::Acked)
    }

    /// The lease whose ack waits for nothing but the message of this one.
    #[inline]
    pub(super) fn ack_behind(&self, token: Token) -> Option<Token> {
        let leases = self.messages.leases();
        if !leases.has_waiting_acks() {
            return None;
        }
        let sequence = leases.get(token)?.sequence;
        let slot = self.messages.get(sequence).filter(|_| !self.messages.has_earlier_in_group(sequence))?;
        let next = self.messages.get(slot.next).filter(|next| next.state == SlotState::Leased)?;
        leases.get(next.state_value)?.has_waiting_ack().then_some(next.state_value)
    }

    /// Carries out the ack that [`Self::ack_behind`] has found, and those behind it: at most a window.
    #[inline]
    pub(super) fn finish_acks(&mut self, mut next: Option<Token>) {
        while let Some(token) = next
            && let Some(&lease) = self.messages.leases().get(token)
        {
            next = self.ack_behind(token);
            self.remove_run(&LeaseRun::of(token, &lease), SettleResult::Acked, EndReason::Acked);
        }
    }
}
