//! What time and free windows cause: the machine's effects are checked one by one against what may happen,
//! and at the end nothing that had to happen may be missing.

use std::collections::VecDeque;

use phalanx_state_machine::books::EndReason;
use phalanx_state_machine::ids::{Id128, Token};
use phalanx_state_machine::reply::{Effect, LeaveReason, ReturnReason, SettleResult};

use super::queue::{Check, Consumer, Message, MessageState, Queue, Stream, ensure};

/// The effects of one queue that were not checked yet, in order.
pub type Effects = VecDeque<Effect>;

impl Queue {
    /// Everything that is due at `now_ms`: leases, lost consumers, delays.
    pub fn sweep(&mut self, now_ms: u64, effects: &mut Effects) -> Check {
        self.end_trials(now_ms);
        self.end_due_waits(now_ms, effects)?;
        self.messages.iter_mut().for_each(|message| message.returned_ms = 0);
        let mut at_ms = 0;
        let mut by = 0;
        let mut cause = ReturnReason::GroupReturned;
        while let Some(Effect::LeaseEnded { consumer, token, reason, .. }) = effects.front() {
            let (consumer, token, reason) = (*consumer, *token, *reason);
            let Some((place, lease)) = self.find_token(token) else { break };
            let allowed = match reason {
                ReturnReason::Expired => lease.deadline_ms <= now_ms,
                ReturnReason::ConsumerLost => self.is_lost(lease.holder, now_ms),
                ReturnReason::GroupReturned => self.orphans().contains(&token),
                _ => false,
            };
            if !allowed {
                break; // the command's doing
            }
            ensure!(consumer == lease.holder, "the end of token {token} was told to {consumer}");
            at_ms = match (reason, self.consumer(consumer).map(|known| known.stream)) {
                (ReturnReason::Expired, _) => lease.deadline_ms,
                (ReturnReason::ConsumerLost, Some(Stream::Broken { until_ms })) => until_ms,
                _ => at_ms,
            };
            self.messages[place].returned_ms = at_ms;
            by = match reason {
                ReturnReason::Expired => token,
                ReturnReason::GroupReturned => by,
                _ => Token::MAX,
            };
            self.messages[place].returned_by = by;
            if reason == ReturnReason::GroupReturned {
                self.return_orphan(now_ms, token, cause, at_ms)?;
            } else {
                cause = reason;
                self.return_message(now_ms, token, reason, SettleResult::LeaseOver)?;
                if reason == ReturnReason::Expired && self.settings.backoff_on_expiry && !lease.auto_ack {
                    let delay_ms = self.backoff_ms(self.messages[place].attempts);
                    if delay_ms > 0 && self.messages[place].state == MessageState::Ready {
                        self.messages[place].state = MessageState::Delayed { until_ms: now_ms + delay_ms };
                    }
                }
            }
            effects.pop_front();
        }
        for message in &self.messages {
            let Some(lease) = message.lease() else { continue };
            let over = lease.deadline_ms <= now_ms || self.is_lost(lease.holder, now_ms);
            ensure!(!over, "token {} is still live past its time", lease.token);
        }
        self.check_order()?;
        while let Some((.., is_over, place)) = self.next_due(now_ms) {
            if !is_over {
                self.messages[place].state = MessageState::Ready;
                self.assign_round(place);
                continue;
            }
            self.totals.expired += 1;
            if !self.move_to_outbox(place, LeaveReason::Expired) {
                self.remove_message(place, EndReason::Expired);
            }
        }
        self.evict_overflow();
        for consumer in &mut self.consumers {
            if matches!(consumer.stream, Stream::Broken { until_ms } if until_ms <= now_ms) {
                consumer.stream = Stream::None { until_ms: 0 };
            }
        }
        self.forget(now_ms);
        self.assign_and_evict(0, now_ms, effects)
    }

    /// After a command. Only one that has brought messages evicts any.
    pub fn assign_after(&mut self, sent_before: u64, now_ms: u64, effects: &mut Effects) -> Check {
        if self.totals.sent > sent_before {
            self.assign_and_evict(self.totals.sent - sent_before, now_ms, effects)
        } else {
            self.assign(now_ms, effects)
        }
    }

    /// Consumers are served before `ready_max` removes anything.
    fn assign_and_evict(&mut self, new_count: u64, now_ms: u64, effects: &mut Effects) -> Check {
        self.assign(now_ms, effects)?;
        if !self.has_ready_surplus() || self.is_behind(now_ms) {
            return Ok(());
        }
        self.evict_ready_surplus(new_count);
        self.assign(now_ms, effects)
    }

    /// The next delay or time to live that is over: when, its order among those of the same time, whether the
    /// message expires, and its position. A message that was leased until then comes before delays. Those
    /// that come back together expire in the order of their own times.
    fn next_due(&self, now_ms: u64) -> Option<(u64, [u64; 3], bool, usize)> {
        let due = |(place, message): (usize, &Message)| {
            let delay = match message.state {
                MessageState::Delayed { until_ms } if until_ms <= now_ms => {
                    Some((until_ms, [1, 0, 0], false, place))
                }
                _ => None,
            };
            let expiry = message.expires_ms.filter(|_| message.has_expired(self.expiry_clock_ms(now_ms)));
            let expiry = expiry.map(|expires_ms| match message.returned_ms {
                returned_ms if returned_ms > expires_ms => {
                    (returned_ms, [0, message.returned_by, expires_ms], true, place)
                }
                _ => (expires_ms, [2, 0, 0], true, place),
            });
            delay.into_iter().chain(expiry).min()
        };
        self.messages.iter().enumerate().filter_map(due).min()
    }

    fn is_lost(&self, consumer: Id128, now_ms: u64) -> bool {
        self.consumer(consumer).is_some_and(|known| {
            !known.keep_leases && matches!(known.stream, Stream::Broken { until_ms } if until_ms <= now_ms)
        })
    }

    /// Forgets what need not be remembered any longer.
    fn forget(&mut self, now_ms: u64) {
        let busy: Vec<Id128> =
            self.messages.iter().filter_map(|message| Some(message.lease()?.holder)).collect();
        for consumer in &mut self.consumers {
            let over = matches!(consumer.stream, Stream::None { until_ms } if until_ms <= now_ms);
            if over && !busy.contains(&consumer.id) {
                consumer.last_token = None;
                let answers = std::mem::take(&mut consumer.settle_results);
                consumer.uncertain_results.extend(answers);
            }
        }
        self.originals.retain(|original| original.until_ms > now_ms);
        self.sends.retain(|request| request.until_ms > now_ms);
        self.receives.retain(|request| request.until_ms > now_ms);
    }

    /// Checks that the machine delivers everything that can be delivered, in order, to the right consumers.
    pub fn assign(&mut self, now_ms: u64, effects: &mut Effects) -> Check {
        if self.is_behind(now_ms) {
            return Ok(());
        }
        while let Some((sequence, candidates)) = self.next_assignment() {
            let front = effects.pop_front();
            let Some(Effect::Deliver { consumer, incarnation, delivery, .. }) = front else {
                return Err(format!(
                    "sequence {sequence} should go to one of {candidates:?}, but: {front:?}"
                ));
            };
            let got = delivery.sequence;
            ensure!(got == sequence, "sequence {got} was delivered, but {sequence} comes first");
            ensure!(
                candidates.contains(&consumer),
                "sequence {got} went to {consumer}, not to {candidates:?}"
            );
            let known = self.consumer_mut(consumer);
            let (expected, terms) = (known.incarnation, (known.lease_ms, known.auto_ack));
            ensure!(incarnation == expected, "delivered to incarnation {incarnation}, not {expected}");
            self.deliver(now_ms, consumer, terms, &delivery)?;
        }
        Ok(())
    }

    /// An expired message was returned in this entry: nothing is delivered until the next entry has removed
    /// it.
    pub fn is_behind(&self, now_ms: u64) -> bool {
        self.messages.iter().any(|message| message.has_expired(self.expiry_clock_ms(now_ms)))
    }

    /// The next message that must be delivered now, and the consumers that may get it.
    fn next_assignment(&self) -> Option<(u64, Vec<Id128>)> {
        if self.settings.single_active {
            let one = self.best_attached().filter(|one| !self.is_on_standby(*one))?;
            let all = self.first_for_anybody().into_iter().chain(self.first_for(one));
            let next = all.min_by_key(|message| message.rank())?;
            let room = self.has_room(self.consumer(one)?, next.payload.len() as u64);
            return room.then(|| (next.sequence, vec![one]));
        }
        let general = self.first_for_anybody().and_then(|message| {
            let candidates = self.least_loaded(message.payload.len() as u64);
            (!candidates.is_empty()).then_some((message.rank(), candidates))
        });
        let own = self.consumers.iter().filter_map(|consumer| {
            let message = self.first_for(consumer.id)?;
            let room = self.has_room(consumer, message.payload.len() as u64);
            room.then(|| (message.rank(), vec![consumer.id]))
        });
        let ((.., sequence), candidates) = general.into_iter().chain(own).min_by_key(|(rank, _)| *rank)?;
        Some((sequence, candidates))
    }

    /// Of the consumers with room and the highest priority, those with the fewest messages in flight; of
    /// these the one that has been idle longest, if that is known.
    fn least_loaded(&self, payload_bytes: u64) -> Vec<Id128> {
        let mut open: Vec<&Consumer> =
            self.consumers.iter().filter(|consumer| self.has_room(consumer, payload_bytes)).collect();
        let highest = open.iter().map(|consumer| consumer.precedence).max();
        open.retain(|consumer| Some(consumer.precedence) == highest);
        open.retain(|one| {
            !self.consumers.iter().any(|other| other.is_absent() && other.priority > one.priority)
        });
        let fewest = open.iter().map(|consumer| self.in_flight(consumer.id).len()).min();
        let mut least: Vec<&Consumer> = open;
        least.retain(|consumer| Some(self.in_flight(consumer.id).len()) == fewest);
        let idle: Option<Vec<Token>> = least.iter().map(|consumer| consumer.last_token).collect();
        if let Some(longest) = idle.and_then(|tokens| tokens.into_iter().min()) {
            least.retain(|consumer| consumer.last_token == Some(longest));
        }
        least.iter().map(|consumer| consumer.id).collect()
    }
}
