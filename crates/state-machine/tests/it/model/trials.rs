//! Suspects by the contract: which losses count, and what a consumer gets while it has a suspect on trial.

use phalanx_levels::LEVEL;
use phalanx_state_machine::command::SettleAction;
use phalanx_state_machine::ids::{Id128, Token};
use phalanx_state_machine::reply::ReturnReason;

use super::queue::{Message, Queue};

/// A consumer has a suspect in flight, and may have no more than so many messages until then.
#[derive(Clone, Copy, Debug)]
pub struct Trial {
    in_flight_max: usize,
    until_ms: u64,
}

impl Message {
    /// Deliveries that count.
    pub fn proven(&self) -> u32 {
        self.attempts - self.unproven
    }

    /// The consumer has settled the message, and survived it.
    pub fn clear_suspicion(&mut self) {
        self.suspicion = 0;
    }

    fn trial_ms(&self) -> u64 {
        match self.suspicion {
            2 if self.reason == Some(ReturnReason::ConsumerLost) => 30_000,
            3 if self.reason == Some(ReturnReason::ConsumerLost) => 300_000,
            _ => 1_000,
        }
    }
}

impl Queue {
    /// A lease is about to end because its consumer was lost, or let it expire.
    pub fn note_loss(&mut self, token: Token, holder: Id128, reason: ReturnReason) {
        if self.level < LEVEL {
            return;
        }
        let hand: Vec<Token> = self.in_flight(holder).iter().map(|(token, _)| *token).collect();
        let last = hand.last().copied().unwrap_or(0);
        let unsettled_count = self.unsettled(holder).len();
        let known = self.consumer_mut(holder);
        let is_alone = unsettled_count == 1 && token > known.lost_through;
        if !is_alone {
            known.lost_through = last.max(known.lost_through);
        }
        let lost = |one: &&mut Message| one.lease().is_some_and(|lease| lease.token == token);
        let Some(message) = self.messages.iter_mut().find(lost) else { return };
        if is_alone {
            message.unproven = 0;
        } else {
            message.unproven = (message.unproven + 1).min(3);
            let worse = if reason == ReturnReason::ConsumerLost { message.suspicion + 1 } else { 1 };
            message.suspicion = worse.max(message.suspicion).min(3);
        }
        if message.suspicion > 0 {
            self.slow_start = 0;
        }
    }

    /// The message was delivered to this consumer.
    pub fn begin_trial(&mut self, now_ms: u64, index: usize, holder: Id128) {
        let message = &self.messages[index];
        if message.suspicion > 0 {
            let most = if message.suspicion > 1 { 1 } else { self.slow_start.max(1) };
            let trial = Trial { in_flight_max: most, until_ms: now_ms + message.trial_ms() };
            self.consumer_mut(holder).trial = Some(trial);
        }
    }

    /// Suspects that a consumer has in flight.
    fn suspects(&self, consumer: Id128) -> usize {
        let hand = self.in_flight(consumer);
        hand.iter().filter(|(_, message)| message.lease().is_some_and(|lease| lease.suspect)).count()
    }

    /// A suspect was settled by its holder.
    pub fn note_survivor(&mut self, action: SettleAction) {
        let over = [SettleAction::Ack, SettleAction::Nack, SettleAction::Reject, SettleAction::Defer];
        self.widen(usize::from(over.contains(&action)));
    }

    /// Ends trials that have lasted long enough.
    pub fn end_trials(&mut self, now_ms: u64) {
        for place in 0..self.consumers.len() {
            let known = &mut self.consumers[place];
            if known.trial.is_some_and(|trial| trial.until_ms <= now_ms) {
                known.trial = None;
                let id = known.id;
                self.widen(self.suspects(id));
            }
        }
    }

    fn widen(&mut self, survivors: usize) {
        if survivors > 0 {
            self.slow_start = self.slow_start.max(1) + survivors;
        }
    }

    /// Whether a consumer gets nothing behind the suspect that it has.
    pub fn is_held_back(&self, consumer: Id128) -> bool {
        let trial = self.consumer(consumer).and_then(|known| known.trial);
        let full = |trial: Trial| {
            self.suspects(consumer) > 0 && self.in_flight(consumer).len() >= trial.in_flight_max
        };
        trial.is_some_and(full)
    }

    /// When a trial ends by time.
    pub fn trial_due_ms(&self) -> Option<u64> {
        let on_trial = self.consumers.iter().filter(|known| self.suspects(known.id) > 0);
        on_trial.filter_map(|known| known.trial).map(|trial| trial.until_ms).min()
    }
}
