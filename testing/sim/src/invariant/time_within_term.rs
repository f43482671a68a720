//! Machine time within a term: it runs with true time, whatever the wall clocks say.

use std::collections::BTreeMap;

use super::Index;
use crate::history::{EventKind, History};

/// An entry may have been stamped this long before it is seen, because it waited for its quorum or for the
/// next sample, ms. Faults do not last as long.
const WAITED_MAX_MS: u64 = 25_000;

pub(super) fn check(history: &History, _: &Index) -> Result<(), String> {
    // For each group and term: true time and machine time of the first sample. The true time since then
    // bounds all later machine times.
    let mut first = BTreeMap::new();
    for (at, event) in history.events.iter().enumerate() {
        let EventKind::Replica(replica) = &event.kind else { continue };
        if replica.opened_term == 0 {
            continue; // the catalog records no terms, and a shard has no time before its first one
        }
        let now_ms = event.at_us / 1_000;
        let (since_ms, began_ms) =
            *first.entry((replica.group, replica.opened_term)).or_insert((now_ms, replica.machine_time_ms));
        let passed_ms = now_ms - since_ms + WAITED_MAX_MS;
        if replica.machine_time_ms > began_ms + passed_ms {
            return Err(format!(
                "event {at}: machine time of the term went from {began_ms} to {} in {} ms: {replica:?}",
                replica.machine_time_ms,
                now_ms - since_ms
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::{HistoryBuilder, replica};
    use crate::history::{EventKind, Replica};

    const NAME: &str = "time-within-a-term";

    fn at(now_ms: u64, opened: u64) -> EventKind {
        EventKind::Replica(Replica {
            machine_time_ms: now_ms,
            opened_term: opened,
            ..replica(1, now_ms, now_ms)
        })
    }

    #[test]
    fn machine_time_runs_with_true_time_and_jumps_only_with_a_term() {
        let mut story = HistoryBuilder::new();
        story.add(at(1_000, 1)).pass_ms(40_000).add(at(41_000, 1));
        // A jump with a new term is the business of another rule.
        let jumped = story.clone().add(at(600_000, 2)).end();
        assert!(super::super::check(&jumped).iter().all(|violation| violation.invariant != NAME));
        story.add(at(600_000, 1)).check(NAME, false);
    }

    #[test]
    fn an_entry_that_waited_for_its_quorum_is_no_jump() {
        let mut story = HistoryBuilder::new();
        story.add(at(1_000, 1)).add(at(15_000, 1)).check(NAME, true);
    }
}
