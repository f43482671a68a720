//! Credit accounting: converts the application's credit into the absolute delivery counts that the protocol
//! uses. The counts restart with each stream.
//!
//! Invariants: no credit is sent while a drain is outstanding. A drain is complete only when the server has
//! responded to one that was sent after the application's last change.

use phalanx_proto::v1;

/// An amount of credit that no stream can use up.
const UNLIMITED: u64 = u64::MAX / 2;

#[derive(Default)]
pub(super) struct CreditState {
    /// The remaining credit: how many more messages the application may be given.
    left: u64,
    drain: DrainState,
    /// The number of deliveries received on the current stream.
    received: u64,
    /// The delivery count up to which the server may deliver on the current stream.
    until: u64,
    awaits_drained: bool,
    /// Whether deliveries may be in transit.
    is_flowing: bool,
    /// Whether the stream has reconnected and not named its credit yet. The queue waits for that, even for 0.
    is_unnamed: bool,
}

/// The progress of a drain that the application has requested.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum DrainState {
    #[default]
    None,
    Wanted,
    Sent,
    Answered,
}

impl CreditState {
    /// Replaces the credit and cancels a drain. `u32::MAX` means unlimited.
    pub(super) fn set(&mut self, messages: u32) {
        self.left = if messages == u32::MAX { UNLIMITED } else { messages.into() };
        self.drain = DrainState::None;
    }

    pub(super) fn drain(&mut self) {
        self.drain = DrainState::Wanted;
    }

    /// Spends credit on up to `buffered` messages, and returns how many it covers.
    pub(super) fn take(&mut self, buffered: usize) -> usize {
        let count = self.left.min(buffered as u64);
        self.left -= count;
        count as usize
    }

    /// Completes the application's drain if the server has confirmed it or the credit is used up, and returns
    /// whether it did. Call it only when no buffered message can be taken.
    pub(super) fn finish_drain(&mut self) -> bool {
        let is_due = self.drain == DrainState::Answered || self.drain != DrainState::None && self.left == 0;
        if is_due {
            self.set(0);
        }
        is_due
    }

    /// The credit update to send, if any. With `must_stop`, it revokes all credit and asks for a drain, whose
    /// response shows that no more deliveries are in transit.
    pub(super) fn to_send(&self, must_stop: bool) -> Option<v1::Credit> {
        let until = self.received + if must_stop { 0 } else { self.left };
        let drain = self.drain == DrainState::Wanted || must_stop;
        let is_news = drain || self.is_unnamed || until != self.until.max(self.received);
        (is_news && !self.awaits_drained).then_some(v1::Credit { until, drain })
    }

    pub(super) fn sent(&mut self, credit: v1::Credit) {
        self.until = credit.until;
        self.is_unnamed = false;
        self.awaits_drained = credit.drain;
        self.is_flowing = true;
        if self.drain == DrainState::Wanted && credit.until > self.received {
            self.drain = DrainState::Sent;
        }
    }

    pub(super) fn received(&mut self, frame: &v1::ConsumeResponse) {
        self.received += frame.deliveries.len() as u64;
        // The leases of an earlier process with the same consumer id are delivered without credit.
        self.is_flowing |= !frame.deliveries.is_empty();
        if !frame.drained {
            return;
        }
        self.until = self.received;
        self.awaits_drained = false;
        self.is_flowing = false;
        if self.drain == DrainState::Sent {
            self.drain = if frame.drain_incomplete { DrainState::Wanted } else { DrainState::Answered };
        }
    }

    /// Resets the counts for a new stream, which starts without credit and redelivers what was lost in
    /// transit.
    pub(super) fn restart(&mut self) {
        let drain = if self.drain == DrainState::None { DrainState::None } else { DrainState::Wanted };
        *self = Self { left: self.left, drain, is_flowing: true, is_unnamed: true, ..Self::default() };
    }

    /// Whether the server may deliver more.
    pub(super) fn is_open(&self) -> bool {
        self.until > self.received
    }

    pub(super) fn awaits_drained(&self) -> bool {
        self.awaits_drained
    }

    pub(super) fn is_flowing(&self) -> bool {
        self.is_flowing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send(state: &mut CreditState) -> Option<(u64, bool)> {
        let credit = state.to_send(false)?;
        state.sent(credit);
        Some((credit.until, credit.drain))
    }

    fn deliver(state: &mut CreditState, count: usize, drained: bool) -> usize {
        let deliveries = vec![v1::Delivery::default(); count];
        state.received(&v1::ConsumeResponse { deliveries, drained, ..v1::ConsumeResponse::default() });
        state.take(count)
    }

    #[test]
    fn a_new_stream_gets_the_unused_credit_and_the_unanswered_drain() {
        let mut state = CreditState::default();
        state.set(5);
        assert_eq!(send(&mut state), Some((5, false)));
        assert_eq!(deliver(&mut state, 2, false), 2);
        assert_eq!(send(&mut state), None);
        state.drain();
        assert_eq!(send(&mut state), Some((5, true)));
        state.restart();
        assert_eq!(send(&mut state), Some((3, true)));
        assert!(!state.finish_drain());
        deliver(&mut state, 1, true);
        assert!(state.finish_drain());
        assert_eq!(send(&mut state), None);
    }

    #[test]
    fn a_new_stream_says_once_that_it_has_no_credit() {
        let mut state = CreditState::default();
        assert_eq!(send(&mut state), None);
        state.restart();
        assert_eq!(send(&mut state), Some((0, false)));
        assert_eq!(send(&mut state), None);
    }

    #[test]
    fn the_answer_to_an_earlier_drain_does_not_complete_a_later_one() {
        let mut state = CreditState::default();
        state.set(1);
        state.drain();
        send(&mut state);
        state.set(4);
        state.drain();
        assert_eq!(send(&mut state), None);
        deliver(&mut state, 1, true);
        assert!(!state.finish_drain());
        assert_eq!(send(&mut state), Some((4, true)));
    }
}
