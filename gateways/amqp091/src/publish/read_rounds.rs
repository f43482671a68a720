//! The common moments at which a busy gateway reads from clients that stream.
//!
//! Such clients write a window of publishes or acks in many small pieces. Passed on at once, each piece would
//! be a call and a log entry. So while calls are small and slow, the pieces gather in the socket for a
//! fraction of a call's time (docs/adr/0044).

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A round lasts the time of a call divided by this, which bounds what a client can lose by it.
const ROUNDS_PER_CALL: u32 = 3;
/// Timers are too coarse for shorter rounds.
const ROUND_MIN: Duration = Duration::from_millis(2);
const ROUND_MAX: Duration = Duration::from_millis(8);
/// A call with so many messages gains nothing by more.
const LARGE_CALL_MESSAGES: usize = 128;
/// Each small call moves the length of a round by this part of the difference.
const SMOOTHING: u32 = 16;
/// Without a call for this long, the gateway is not busy.
const IDLE_AFTER: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct ReadRounds(Mutex<RoundTimes>);

#[derive(Default)]
struct RoundTimes {
    length: Duration,
    busy_until: Option<Instant>,
    end: Option<Instant>,
}

impl ReadRounds {
    pub(super) fn note_call(&self, messages: usize, began: Instant, ended: Instant) {
        let length = ((ended - began) / ROUNDS_PER_CALL).min(ROUND_MAX);
        let mut times = self.0.lock();
        times.length = match messages {
            ..LARGE_CALL_MESSAGES => (times.length * (SMOOTHING - 1) + length) / SMOOTHING,
            _ => times.length / 2,
        };
        times.busy_until = Some(ended + IDLE_AFTER);
    }

    /// When the current round ends. `None`: nobody waits.
    pub(crate) fn end(&self, now: Instant) -> Option<Instant> {
        let mut times = self.0.lock();
        if times.length < ROUND_MIN || times.busy_until? < now {
            return None;
        }
        times.end = times.end.filter(|end| *end > now).or(Some(now + times.length));
        times.end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn after_calls(sizes: &[usize], took: Duration, now: Instant) -> ReadRounds {
        let rounds = ReadRounds::default();
        sizes.repeat(100).into_iter().for_each(|messages| rounds.note_call(messages, now - took, now));
        rounds
    }

    #[test]
    fn readers_wait_for_the_same_moment_and_never_longer_than_the_limit() {
        let now = Instant::now();
        let rounds = after_calls(&[16], 1_000 * MS, now);
        let end = rounds.end(now).unwrap();
        assert!(end > now + ROUND_MIN && end <= now + ROUND_MAX);
        assert_eq!(rounds.end(now + MS), Some(end));
        assert!(rounds.end(end).unwrap() > end);
    }

    #[test]
    fn nobody_waits_after_calls_that_were_quick_or_large_or_long_ago() {
        let now = Instant::now();
        assert_eq!(after_calls(&[16], 5 * MS, now).end(now), None);
        assert_eq!(after_calls(&[500, 16], 50 * MS, now).end(now), None);
        assert_eq!(after_calls(&[16], 50 * MS, now).end(now + 2 * IDLE_AFTER), None);
    }
}
