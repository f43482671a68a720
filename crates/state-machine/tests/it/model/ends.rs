//! Ends that are put off, by the contract: an ack waits for its group, a dead letter waits for a receive, and
//! a repeated receive renews its leases.

use phalanx_levels::LEVEL;
use phalanx_state_machine::command::{AckOrder, Receive, SettleAction, SettleItem};
use phalanx_state_machine::ids::{Id128, Token};
use phalanx_state_machine::reply::{LeaveReason, SettleResult};

use super::queue::{Lease, Message, MessageState, Queue};
use super::settle::LONGEST_MS;

impl Queue {
    /// The messages that a consumer has in flight and has not acknowledged.
    pub fn unsettled(&self, consumer: Id128) -> Vec<(Token, &Message)> {
        let mut all = self.in_flight(consumer);
        all.retain(|(_, message)| message.lease().is_some_and(|lease| !lease.ack_waits));
        all
    }

    /// The result of a settle that the order of acks keeps from taking effect now.
    pub fn hold_back(
        &mut self,
        now_ms: u64,
        place: usize,
        lease: Lease,
        item: &SettleItem,
    ) -> Option<SettleResult> {
        let is_early = self.level >= LEVEL
            && item.action() == SettleAction::Ack
            && self.before(&self.messages[place]).next().is_some();
        match item.ack_order() {
            _ if lease.ack_waits => Some(SettleResult::Acked),
            AckOrder::Refuse if is_early => Some(SettleResult::Extended(lease.deadline_ms)),
            AckOrder::Wait if is_early => {
                let waiting = Lease { ack_waits: true, deadline_ms: now_ms + LONGEST_MS, ..lease };
                self.messages[place].state = MessageState::Leased(waiting);
                Some(SettleResult::Acked)
            }
            _ => None,
        }
    }

    /// Carries out the acks that have nothing left to wait for.
    pub fn finish_acks(&mut self) {
        while let Some(place) = self.messages.iter().position(|message| {
            message.lease().is_some_and(|lease| lease.ack_waits) && self.before(message).next().is_none()
        }) {
            let lease = *self.messages.remove(place).lease().unwrap();
            self.totals.acked += 1;
            self.consumer_mut(lease.holder).settle_results.push((lease.token, SettleResult::Acked));
        }
    }

    pub fn attempts_max(&self) -> u32 {
        if self.settings.max_deliveries == 0 { 20 } else { self.settings.max_deliveries }
    }

    /// Whether a message would leave after its last attempt, and not be parked.
    pub fn may_dead_letter(&self, message: &Message) -> bool {
        let is_in_order = (self.settings.strict || !message.group.is_empty()) && !message.overtaken;
        self.has_target_for(LeaveReason::MaxDeliveries) && !(is_in_order && self.settings.exhausted_block)
    }

    fn makes_dead_letters(&self, receive: &Receive) -> bool {
        receive.dead_letter_at_receive && receive.sequences.is_empty() && self.level >= LEVEL
    }

    /// Ends the messages without attempts that a receive comes to before its next delivery.
    pub fn dead_letter_exhausted(&mut self, receive: &Receive) {
        while self.makes_dead_letters(receive)
            && let Some(next) = self.next_received(receive.consumer)
            && self.may_dead_letter(next)
            && next.proven() >= self.attempts_max()
        {
            let place = self.messages.iter().position(|one| one.sequence == next.sequence).unwrap();
            self.move_to_outbox(place, LeaveReason::MaxDeliveries);
        }
    }

    /// Notes in a new lease whether its receive makes dead letters.
    pub fn flag_lease(&mut self, receive: &Receive, token: Token) {
        let (place, mut lease) = self.find_token(token).unwrap();
        lease.dead_letter_at_receive = self.makes_dead_letters(receive);
        self.messages[place].state = MessageState::Leased(lease);
    }

    pub fn renew_repeated(&mut self, now_ms: u64, receive: &Receive, tokens: &[Token]) {
        if !receive.renew_on_repeat || self.level < LEVEL {
            return;
        }
        for token in tokens {
            let Some((place, mut lease)) = self.find_token(*token) else { continue };
            let lease_ms = if receive.lease_ms == 0 { lease.granted_ms } else { receive.lease_ms };
            lease.deadline_ms = lease.deadline_ms.max(now_ms + lease_ms);
            self.messages[place].state = MessageState::Leased(lease);
        }
    }
}
