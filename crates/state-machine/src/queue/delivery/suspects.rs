//! Isolates poison messages: those that crash their consumer. A message that may have done so is a *suspect*.
//!
//! When a consumer is lost with several messages in flight, nobody knows which one it was processing: most of
//! them only waited in its window. So none of these deliveries counts as an attempt yet. Each message records
//! the delivery as `unproven`, and becomes a suspect. A message that is lost alone was certainly being
//! processed, so that delivery counts, and so do its unproven ones.
//!
//! A consumer that gets a suspect starts a *trial*: its in-flight limit is lowered, so that the next loss
//! points to one message. The limit grows like TCP's congestion window (RFC 5681, slow start): by one for
//! each suspect that is settled or survives its trial. A loss resets it to one. A message whose consumer was
//! lost again is tried alone, and for longer, because some messages take minutes to exhaust the memory.
//!
//! Bounds: at most [`UNPROVEN_ATTEMPTS_MAX`] deliveries of a message go uncounted, and no trial is longer
//! than the last of [`TRIAL_MS`]. So no message is redelivered forever, and none waits forever behind a slow
//! suspect.

use crate::limits::{TRIAL_MS, UNPROVEN_ATTEMPTS_MAX};
use crate::reply::ReturnReason;

/// Why a message's last lease ended, and its history of lost consumers, in one byte because every message has
/// one.
///
/// Bits 0 to 2 are the reason, 3 and 4 the unproven attempts, 5 and 6 the suspicion, and 7 the redriven flag.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::queue) struct LossRecord(u8);

impl LossRecord {
    const REASON: u8 = 0b111;
    const UNPROVEN_SHIFT: u32 = 3;
    const SUSPICION_SHIFT: u32 = 5;
    const REDRIVEN: u8 = 1 << 7;

    /// Packs a record; `None` if `unproven` or `suspicion` exceeds its limit.
    pub(in crate::queue) fn new(
        reason: ReturnReason,
        unproven: u32,
        suspicion: u32,
        redriven: bool,
    ) -> Option<Self> {
        let fits = unproven <= UNPROVEN_ATTEMPTS_MAX && suspicion < TRIAL_MS.len() as u32;
        let losses = (unproven << Self::UNPROVEN_SHIFT) | (suspicion << Self::SUSPICION_SHIFT);
        let record = reason as u8 | losses as u8 | if redriven { Self::REDRIVEN } else { 0 };
        fits.then_some(Self(record))
    }

    /// The packed byte, which enters the digest. Without losses it equals the reason, as in older versions.
    pub(in crate::queue) fn byte(self) -> u8 {
        self.0
    }

    /// The reverse of [`Self::byte`].
    pub(in crate::queue) fn from_byte(byte: u8) -> Self {
        Self(byte)
    }

    /// Why the last lease ended; `None` if there was none, or if it was purged.
    pub(in crate::queue) fn reason(self) -> Option<ReturnReason> {
        let reason = ReturnReason::try_from(i32::from(self.0 & Self::REASON)).ok();
        reason.filter(|reason| *reason != ReturnReason::Unspecified)
    }

    /// The number of deliveries that may have been attempts, but do not count yet.
    pub(in crate::queue) fn unproven(self) -> u32 {
        u32::from(self.0 >> Self::UNPROVEN_SHIFT) & UNPROVEN_ATTEMPTS_MAX
    }

    /// How often a consumer was lost with this message since it was last nacked, capped at the index of the
    /// longest trial. 0 if the message is not a suspect.
    pub(in crate::queue) fn suspicion(self) -> u32 {
        u32::from(self.0 & !Self::REDRIVEN) >> Self::SUSPICION_SHIFT
    }

    /// Whether the message was parked and redriven. If it is dead-lettered again, its hop count restarts.
    pub(in crate::queue) fn is_redriven(self) -> bool {
        self.0 & Self::REDRIVEN != 0
    }

    /// The record after a lease has ended. A nack clears the suspicion, because the consumer survived the
    /// message.
    pub(in crate::queue) fn ended(self, reason: ReturnReason) -> Self {
        let kept = if reason == ReturnReason::Nacked { self.with_suspicion(0) } else { self };
        Self(kept.0 & !Self::REASON | reason as u8)
    }

    /// The record after the consumer was lost or let the lease expire. `is_alone` says that it had nothing
    /// else in flight.
    pub(in crate::queue) fn lost(self, reason: ReturnReason, is_alone: bool) -> Self {
        if is_alone { self.lost_alone() } else { self.lost_with_others(reason) }
    }

    /// The record after a loss with other messages in flight: the attempt is unproven, and the message is a
    /// suspect.
    fn lost_with_others(self, reason: ReturnReason) -> Self {
        let suspicion = match reason {
            ReturnReason::ConsumerLost => (self.suspicion() + 1).min(TRIAL_MS.len() as u32 - 1),
            // An expired lease is weaker evidence. Its holder may be alive, so other messages must not wait
            // for a long trial.
            _ => self.suspicion().max(1),
        };
        self.with_unproven((self.unproven() + 1).min(UNPROVEN_ATTEMPTS_MAX)).with_suspicion(suspicion)
    }

    /// The record after a loss with nothing else in flight. This message was being processed, so all its
    /// attempts count.
    fn lost_alone(self) -> Self {
        self.with_unproven(0)
    }

    /// The record after a redrive, which clears the history of losses.
    pub(in crate::queue) fn redriven(self) -> Self {
        Self(self.0 & Self::REASON | Self::REDRIVEN)
    }

    fn with_unproven(self, unproven: u32) -> Self {
        let others = self.0 & !(0b11 << Self::UNPROVEN_SHIFT);
        Self(others | (unproven << Self::UNPROVEN_SHIFT) as u8)
    }

    fn with_suspicion(self, suspicion: u32) -> Self {
        let others = self.0 & !(0b11 << Self::SUSPICION_SHIFT);
        Self(others | (suspicion << Self::SUSPICION_SHIFT) as u8)
    }

    /// How long the next trial of this message lasts, ms.
    pub(in crate::queue) fn trial_ms(self) -> u64 {
        let is_lost = self.reason() == Some(ReturnReason::ConsumerLost);
        let suspicion = if is_lost { self.suspicion() } else { self.suspicion().min(1) };
        TRIAL_MS[suspicion as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ReturnReason::{ConsumerLost, Expired, Nacked};

    #[test]
    fn a_record_of_losses_fits_a_byte_and_says_what_was_put_in() {
        for (unproven, suspicion, redriven) in [(0, 0, false), (3, 3, true), (1, 2, false), (2, 1, true)] {
            let record = LossRecord::new(ConsumerLost, unproven, suspicion, redriven).unwrap();
            let said = (record.reason(), record.unproven(), record.suspicion(), record.is_redriven());
            assert_eq!(said, (Some(ConsumerLost), unproven, suspicion, redriven));
        }
        assert_eq!(LossRecord::new(Nacked, UNPROVEN_ATTEMPTS_MAX + 1, 0, false), None);
        assert_eq!(LossRecord::new(Nacked, 0, TRIAL_MS.len() as u32, false), None);
    }

    #[test]
    fn only_three_losses_beside_others_are_ever_unproven_and_one_alone_proves_them() {
        let lose = |record: LossRecord| record.lost_with_others(ConsumerLost).ended(ConsumerLost);
        let mut record = LossRecord::default();
        let mut said = Vec::new();
        for _ in 0..4 {
            record = lose(record);
            said.push((record.unproven(), record.suspicion(), record.trial_ms()));
        }
        assert_eq!(
            said,
            [(1, 1, TRIAL_MS[1]), (2, 2, TRIAL_MS[2]), (3, 3, TRIAL_MS[3]), (3, 3, TRIAL_MS[3])]
        );
        assert_eq!((record.lost_alone().unproven(), record.lost_alone().suspicion()), (0, 3));
        assert_eq!(LossRecord::default().lost_alone(), LossRecord::default(), "nothing is suspected");
    }

    #[test]
    fn a_lease_that_runs_out_makes_no_long_trial_and_whoever_settles_ends_the_suspicion() {
        let twice = LossRecord::default().lost_with_others(Expired).lost_with_others(Expired).ended(Expired);
        assert_eq!((twice.unproven(), twice.suspicion(), twice.trial_ms()), (2, 1, TRIAL_MS[1]));
        let nacked = twice.ended(Nacked);
        assert_eq!((nacked.unproven(), nacked.suspicion()), (2, 0));
    }
}
