//! Ordered acks: an ack takes effect only after the earlier messages of its ordering group are gone. So if an
//! earlier message is redelivered, the later ones follow it, and the last message processed for a key is
//! never an old one.
//!
//! While its ack waits, a message stays leased. If an earlier message is returned, that lease ends like any
//! later lease of the group, and the message is redelivered. Once the earlier messages have left, the ack
//! takes effect.

use crate::books::EndReason;
use crate::command::{AckOrder, SettleAction, SettleItem};
use crate::ids::Token;
use crate::limits::LEASE_MAX_MS;
use crate::queue::store::messages::{Lease, LeaseRun, SlotState};
use crate::queue::{ApplyContext, Queue};
use crate::reply::SettleResult;

impl Queue {
    /// Intercepts the settle of a live lease that must wait for earlier messages, and returns its result.
    /// `None` if the settle can proceed.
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
            && self.messages.has_earlier_in_group(lease.sequence);
        if !is_early {
            return None;
        }
        let holder = self.consumers.get(lease.consumer)?;
        // An ack can wait only if the return of an earlier message would end its lease. Otherwise it is not
        // carried out, and the lease continues unchanged.
        if item.ack_order() == AckOrder::Refuse || holder.hold.is_some() || holder.group_mode.keeps_leases() {
            return Some(SettleResult::Extended(lease.deadline_ms));
        }
        // The consumer believes that it is done and stops extending the lease, so grant the longest one.
        self.messages.let_ack_wait(token, context.now_ms.saturating_add(LEASE_MAX_MS));
        Some(SettleResult::Acked)
    }

    /// The lease whose waiting ack is blocked only by the message of `token`.
    #[inline]
    pub(super) fn next_waiting_ack(&self, token: Token) -> Option<Token> {
        let leases = self.messages.leases();
        if !leases.has_waiting_acks() {
            return None;
        }
        let sequence = leases.get(token)?.sequence;
        let slot = self.messages.get(sequence).filter(|_| !self.messages.has_earlier_in_group(sequence))?;
        let next = self.messages.get(slot.next).filter(|next| next.state == SlotState::Leased)?;
        leases.get(next.state_value)?.has_waiting_ack().then_some(next.state_value)
    }

    /// Carries out the waiting ack that [`Self::next_waiting_ack`] found, and each one that this unblocks.
    /// They all belong to one consumer, so its window bounds the work.
    #[inline]
    pub(super) fn finish_acks(&mut self, mut next: Option<Token>) {
        while let Some(token) = next
            && let Some(&lease) = self.messages.leases().get(token)
        {
            next = self.next_waiting_ack(token);
            self.remove_run(&LeaseRun::of(token, &lease), SettleResult::Acked, EndReason::Acked);
        }
    }
}
