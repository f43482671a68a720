//! Tracks which targets already have a dead letter that still waits for another target. Queues remember a
//! deduplication id for only five minutes, so they would otherwise get it repeatedly. The targets are
//! recorded in a header of the message, for the next gateway, and in memory, because a lease can end before
//! the header is written.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use phalanx_client::headers::amqp091::SERVED;
use phalanx_client::{Delivery, HeaderChanges};
use tokio::time::Instant;

use crate::topology::delays::name_hash;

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

/// The hashes of the names in a letter's header.
pub(super) struct NotedTargets(BTreeSet<[u8; 8]>);

impl NotedTargets {
    pub(super) fn of(letter: &Delivery) -> Self {
        let header = letter.message().headers.get(SERVED).cloned().unwrap_or_default();
        Self(header.as_chunks::<8>().0.iter().copied().collect())
    }

    pub(super) fn contains(&self, queue: &str) -> bool {
        !self.0.is_empty() && self.0.contains(&name_hash(queue).to_be_bytes())
    }

    /// The change that adds these targets. `None`: the header has them all.
    pub(super) fn adding(mut self, queues: &BTreeSet<Arc<str>>) -> Option<HeaderChanges> {
        let count_before = self.0.len();
        self.0.extend(queues.iter().map(|queue| name_hash(queue).to_be_bytes()));
        let header: Vec<u8> = self.0.iter().flatten().copied().collect();
        (self.0.len() > count_before).then(|| HeaderChanges::new().set(SERVED, header))
    }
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
