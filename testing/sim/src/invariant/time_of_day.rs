//! Time of day: it is never further from the truth than some wall clock was. In the end, when all clocks are
//! right, it is right.

use std::collections::BTreeMap;

use super::Index;
use crate::determinism::EPOCH_MS;
use crate::history::{EventKind, History};

/// An entry may have been stamped this long before it is seen, because it waited for its quorum or for the
/// next sample, ms. Faults do not last as long.
const WAITED_MAX_MS: i64 = 25_000;
/// Largest error of the time of day while all clocks are right, ms. Nodes correct it only by a second or
/// more, and their answers take a while.
pub const TOLERANCE_MS: i64 = 2_000;

pub(super) fn check(history: &History, index: &Index) -> Result<(), String> {
    // Smallest and largest error that wall clocks have had so far.
    let (mut least_ms, mut most_ms) = (0, 0);
    let mut last = BTreeMap::new();
    let mut first_seen_us = BTreeMap::new();
    let mut applied_max = BTreeMap::new();
    for (at, event) in history.events.iter().enumerate() {
        match &event.kind {
            EventKind::Clock { ahead_ms, .. } => {
                (least_ms, most_ms) = (least_ms.min(*ahead_ms), most_ms.max(*ahead_ms));
            }
            // A shard has no time before its first entry.
            EventKind::Replica(replica) if replica.machine_time_ms >= EPOCH_MS => {
                // An idle shard keeps the time of its last command, also while its members change.
                let stamp = (replica.group, replica.machine_time_ms, replica.wall_offset_ms);
                let seen_us = *first_seen_us.entry(stamp).or_insert(event.at_us);
                let true_ms = EPOCH_MS.saturating_add(seen_us / 1_000);
                let told_ms = replica.machine_time_ms.saturating_add_signed(replica.wall_offset_ms);
                let ahead_ms = told_ms.wrapping_sub(true_ms).cast_signed();
                let bounds = least_ms - WAITED_MAX_MS - TOLERANCE_MS..=most_ms + TOLERANCE_MS;
                // A replica that catches up shows stamps that the others have passed between two samples.
                let newest = applied_max.entry(replica.group).or_insert(replica.applied);
                *newest = replica.applied.max(*newest);
                let is_old = replica.applied < *newest && ahead_ms < 0;
                if !bounds.contains(&ahead_ms) && !is_old {
                    return Err(format!(
                        "event {at}: the time of day is wrong by {ahead_ms} ms, clocks were by {least_ms} to \
                         {most_ms}: {replica:?}"
                    ));
                }
                if replica.is_leader {
                    last.insert(replica.group, (at, ahead_ms));
                }
            }
            // After a fail-over the samples are of a cluster that never came to rest.
            EventKind::Drained if index.fail_over_at.is_none() => {
                let wrong = last.iter().find(|(_, (_, ahead_ms))| ahead_ms.abs() > 2 * TOLERANCE_MS);
                if let Some((group, (at, ahead_ms))) = wrong {
                    return Err(format!(
                        "event {at}: the clocks are right, and group {group} is wrong by {ahead_ms} ms"
                    ));
                }
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::{HistoryBuilder, replica};
    use super::*;
    use crate::history::Replica;

    const NAME: &str = "time-of-day";

    /// A leader whose machine time is true, and whose time of day is ahead.
    fn at(now_ms: u64, wall_offset_ms: i64) -> EventKind {
        let now_ms = EPOCH_MS + now_ms;
        EventKind::Replica(Replica {
            machine_time_ms: now_ms,
            wall_offset_ms,
            is_leader: true,
            ..replica(1, now_ms, now_ms)
        })
    }

    #[test]
    fn only_a_clock_that_was_set_moves_the_time_of_day() {
        let mut story = HistoryBuilder::new();
        story.add(at(10, 0)).clone().add(at(20, 600_000)).check(NAME, false);
        story.add(EventKind::Clock { node: 2, ahead_ms: 600_000 }).add(at(30, 600_000)).check(NAME, true);
    }

    #[test]
    fn in_the_end_it_is_right() {
        let mut story = HistoryBuilder::new();
        story.add(EventKind::Clock { node: 2, ahead_ms: -600_000 }).add(at(20, -600_000));
        story.clone().drained().check(NAME, false);
        story.add(at(30, 0)).drained().check(NAME, true);
    }
}
