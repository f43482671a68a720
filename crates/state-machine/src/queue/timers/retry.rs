//! Retries: the back-off of a returned message, and what happens to one that has used up its attempts.
//!
//! After `max_deliveries` counted attempts, a message is dead-lettered. Without a dead-letter target it is
//! *parked*: it stays in the queue, and is not delivered until somebody redrives it (`Redrive`). Either way
//! it no longer blocks its ordering group. With `exhausted_block` it is parked inside the group instead, and
//! all later messages of the group wait.
//!
//! A redriven message counts as overtaken, because its group has moved on: see `store::messages::overtaken`.
//! No timer expires a parked or redriven message.

use phalanx_levels::Feature;

use crate::command::{Backoff, Growth, Redrive};
use crate::digest;
use crate::ids::{QueueUid, Sequence, TimestampMs, Token};
use crate::limits::{DELIVERIES_DEFAULT, LEASE_MAX_MS, REDRIVE_MESSAGES_MAX};
use crate::queue::store::messages::Slot;
use crate::queue::{ApplyContext, Queue};
use crate::recogniser::redrive_leaves_deferred;
use crate::reply::{LeaveReason, Rejection, Reply, ReturnReason};

/// Steps of jitter.
const JITTER_STEPS: u64 = 1 << 16;

impl Backoff {
    /// How long a message waits after so many attempts, ms. Jitter takes some off, the same on every replica.
    fn delay_ms(&self, uid: QueueUid, sequence: Sequence, attempts: u32) -> u64 {
        let steps = attempts.max(1);
        let grown_ms = match self.growth() {
            Growth::Fixed => self.delay_ms,
            Growth::Linear => self.delay_ms.saturating_mul(u64::from(steps)),
            Growth::Exponential => match 1_u64.checked_shl(steps - 1) {
                Some(factor) => self.delay_ms.saturating_mul(factor),
                None => u64::MAX,
            },
        };
        let delay_ms = grown_ms.min(self.delay_max_ms).min(LEASE_MAX_MS);
        let drawn = digest::words(40, &[uid, sequence, u64::from(attempts)]) % JITTER_STEPS;
        delay_ms - delay_ms * u64::from(self.jitter_percent.min(100)) / 100 * drawn / JITTER_STEPS
    }
}

impl Queue {
    /// Until when a message waits that its consumer returns now.
    pub(in crate::queue) fn nacked_until(
        &self,
        token: Token,
        delay_ms: u64,
        now_ms: TimestampMs,
    ) -> TimestampMs {
        let by_queue = || {
            let lease = self.messages.leases().get(token).filter(|lease| !self.returns_last(lease.consumer));
            let sequence = lease?.sequence;
            let attempts = self.messages.get(sequence)?.attempts;
            Some(self.settings().backoff?.delay_ms(self.uid(), sequence, attempts))
        };
        let delay_ms = if delay_ms == 0 { by_queue().unwrap_or(0) } else { delay_ms.min(LEASE_MAX_MS) };
        now_ms.saturating_add(delay_ms)
    }

    /// Whether a message that is returned for that reason has used up its attempts.
    pub(in crate::queue) fn is_exhausted(&self, sequence: Sequence, reason: ReturnReason) -> bool {
        if self.settings().dead_letter_deleted
            && self.settings().allows_dead_letter(LeaveReason::MaxDeliveries)
        {
            return false;
        }
        if self.will_reset_attempts(sequence) {
            return false;
        }
        let most = match self.settings().max_deliveries {
            0 => DELIVERIES_DEFAULT,
            most => most,
        };
        reason.is_attempt() && self.messages.get(sequence).is_some_and(|slot| slot.proven_attempts() >= most)
    }

    /// Whether a message becomes a dead letter when it has used up its attempts, instead of being parked.
    pub(in crate::queue) fn may_dead_letter(&self, sequence: Sequence) -> bool {
        self.dead_letter_target(LeaveReason::MaxDeliveries).is_some() && !self.blocks_group(sequence)
    }

    /// Whether a message that has used up its attempts holds up its group.
    pub(in crate::queue) fn blocks_group(&self, sequence: Sequence) -> bool {
        let is_in_chain = |slot: Slot| self.messages.chain_of(slot.group).is_some() && !slot.is_overtaken();
        self.settings().exhausted_block && self.messages.get(sequence).is_some_and(is_in_chain)
    }

    /// Offers parked messages again, as if they had never been delivered.
    pub(crate) fn redrive(&mut self, context: &mut ApplyContext<'_>, redrive: &Redrive) -> Reply {
        if redrive.sequences.len() > REDRIVE_MESSAGES_MAX {
            let text = format!("{} sequences, at most {REDRIVE_MESSAGES_MAX}", redrive.sequences.len());
            return Reply::Rejected(Rejection::Invalid(text));
        }
        let leaves_deferred = redrive_leaves_deferred(self.traits(), context.level);
        let chosen: Vec<Sequence> = if redrive.sequences.is_empty() && leaves_deferred {
            self.messages.parked().failures().iter().copied().take(REDRIVE_MESSAGES_MAX).collect()
        } else if redrive.sequences.is_empty() {
            self.messages.parked().iter_from(0).take(REDRIVE_MESSAGES_MAX).collect()
        } else {
            redrive.sequences.clone()
        };
        let marks_redriven = Feature::Suspects.is_in(context.level);
        let is_fair = self.is_fair();
        let mut count = 0;
        for sequence in chosen {
            let is_parked = self.messages.redrive(&mut self.consumers, sequence, marks_redriven, is_fair);
            count += u64::from(is_parked);
        }
        self.assign(context);
        let parked = self.messages.parked();
        let parked_count = if leaves_deferred { parked.failures().len() as u64 } else { parked.len() };
        Reply::Redriven { count, parked_count }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delays(growth: Growth, jitter_percent: u32) -> Vec<u64> {
        let backoff = Backoff { delay_ms: 1_000, growth: growth.into(), delay_max_ms: 5_000, jitter_percent };
        [1, 2, 3, 4, 64, 65, u32::MAX].map(|attempts| backoff.delay_ms(1, 7, attempts)).to_vec()
    }

    #[test]
    fn a_back_off_grows_as_told_up_to_its_longest() {
        assert_eq!(delays(Growth::Fixed, 0), [1_000; 7]);
        assert_eq!(delays(Growth::Linear, 0), [1_000, 2_000, 3_000, 4_000, 5_000, 5_000, 5_000]);
        assert_eq!(delays(Growth::Exponential, 0), [1_000, 2_000, 4_000, 5_000, 5_000, 5_000, 5_000]);
    }

    #[test]
    fn jitter_takes_off_no_more_than_told_and_the_same_every_time() {
        let (plain, jittered) = (delays(Growth::Exponential, 0), delays(Growth::Exponential, 50));
        assert_eq!(jittered, delays(Growth::Exponential, 50));
        assert!(plain.iter().zip(&jittered).all(|(plain, less)| (plain / 2..=*plain).contains(less)));
        assert!(jittered.iter().collect::<std::collections::BTreeSet<_>>().len() > 4, "{jittered:?}");
    }
}
