//! The targets that have a dead letter which still waits for another. Queues remember its id for only five
//! minutes, so they would get it again and again. This is in memory: the next gateway repeats it once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use phalanx_client::Delivery;
use tokio::time::Instant;

/// Copies that are remembered.
const COPIES_MAX: usize = 65_536;
/// A letter that waits comes back within minutes. After this time, another gateway has probably forwarded it.
const STALE_AFTER: Duration = Duration::from_secs(3_600);

/// The sequence in the transit queue, and the time of arrival there, since a promotion gives sequences again.
pub(super) type LetterId = (u64, SystemTime);

/// Letters, each with a target and the time of its last attempt.
#[derive(Default)]
pub(super) struct ServedTargets(BTreeMap<(LetterId, Arc<str>), Instant>);

pub(super) fn letter_id(letter: &Delivery) -> LetterId {
    (letter.sequence(), letter.enqueued())
}

impl ServedTargets {
    pub(super) fn forget_stale(&mut self) {
        self.0.retain(|_, added_at| added_at.elapsed() < STALE_AFTER);
    }

    /// Whether there was room. Parked letters may never come back, so they get only half of it.
    pub(super) fn add(&mut self, letter: LetterId, queues: BTreeSet<Arc<str>>, is_parked: bool) -> bool {
        let has_room = self.0.len() + queues.len() <= if is_parked { COPIES_MAX / 2 } else { COPIES_MAX };
        if has_room {
            self.0.extend(queues.into_iter().map(|queue| ((letter, queue), Instant::now())));
        }
        has_room
    }

    pub(super) fn of(&self, letter: LetterId) -> impl Iterator<Item = &Arc<str>> {
        let keys = self.0.range((letter, Arc::<str>::default())..).map(|(key, _)| key);
        keys.take_while(move |(other, _)| *other == letter).map(|(_, queue)| queue)
    }

    pub(super) fn take(&mut self, letter: LetterId) -> BTreeSet<Arc<str>> {
        let queues: BTreeSet<_> = self.of(letter).cloned().collect();
        for queue in &queues {
            self.0.remove(&(letter, Arc::clone(queue)));
        }
        queues
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn targets_are_kept_for_the_same_letter_until_they_are_stale() {
        let [earlier, letter] = [1, 2].map(|secs| (7, SystemTime::UNIX_EPOCH + Duration::from_secs(secs)));
        let mut served = ServedTargets::default();
        assert!(served.add(letter, BTreeSet::from(["q".into()]), false));
        assert_eq!(served.of(earlier).count(), 0);
        for count in [1, 0] {
            tokio::time::sleep(STALE_AFTER / 2).await;
            served.forget_stale();
            assert_eq!(served.of(letter).count(), count);
        }
    }
}
