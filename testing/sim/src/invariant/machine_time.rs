//! Machine time jumps only when a majority of the group's nodes have just started.

use std::collections::BTreeMap;

use super::Index;
use crate::history::History;

/// Longest time after its start in which a node may not have learned machine time from another one, because
/// it is cut off or waits for a leader, µs.
const FRESH_US: u64 = 30_000_000;

pub(super) fn check(history: &History, index: &Index) -> Result<(), String> {
    let mut nodes: BTreeMap<u64, BTreeMap<u64, (u64, u64)>> = BTreeMap::new();
    for (_, replica) in &index.replicas {
        nodes.entry(replica.group).or_default().insert(replica.node, (0, 0));
    }
    for (at, replica) in &index.replicas {
        let at_us = history.events[*at].at_us;
        let Some(of_group) = nodes.get_mut(&replica.group) else { continue };
        let (start, since_us) = of_group.entry(replica.node).or_default();
        if *start != replica.process {
            (*start, *since_us) = (replica.process, at_us);
        }
        if !index.time_jumps.contains(at) {
            continue;
        }
        let fresh =
            of_group.values().filter(|(start, since)| *start > 0 && at_us - since <= FRESH_US).count();
        if fresh * 2 <= of_group.len() {
            return Err(format!(
                "event {at}: time jumped when {fresh} of {} nodes had just started: {replica:?}",
                of_group.len()
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::{HistoryBuilder, replica};
    use crate::history::{EventKind, Replica};

    const NAME: &str = "machine-time";
    const LATER_MS: u64 = 600_000;

    /// Three nodes that have run for a minute.
    fn running() -> HistoryBuilder {
        let mut story = HistoryBuilder::new();
        for node in 1..=3 {
            story.add(EventKind::Replica(Replica { node, machine_time_ms: 1_000, ..replica(1, 5, 50) }));
        }
        story.pass_ms(60_000);
        story
    }

    fn restarted(node: u64, now_ms: u64) -> EventKind {
        // Within a term time never jumps: that is another rule.
        let opened = 1 + u64::from(now_ms == LATER_MS);
        EventKind::Replica(Replica {
            node,
            process: 2,
            machine_time_ms: now_ms,
            opened_term: opened,
            ..replica(1, 6, 60)
        })
    }

    #[test]
    fn time_jumps_at_a_start_of_the_whole_cluster_and_not_at_that_of_one_node() {
        let mut story = running();
        story.add(restarted(1, 1_000));
        story.clone().add(restarted(1, LATER_MS)).check(NAME, false);
        story.add(restarted(2, 1_000)).add(restarted(1, LATER_MS)).check(NAME, true);
    }

    #[test]
    fn time_that_runs_as_the_clock_does_is_no_jump() {
        running().add(restarted(1, 61_500)).check(NAME, true);
    }

    #[test]
    fn an_entry_that_is_applied_sooner_than_the_slow_ones_before_it_is_no_jump() {
        let sample = |applied, machine_time_ms| {
            EventKind::Replica(Replica { machine_time_ms, ..replica(1, applied, 10 * applied) })
        };
        let mut story = running();
        story.add(sample(6, 61_500)).pass_ms(200).add(sample(7, 63_700)).check(NAME, false);
        story.allow_lateness_ms(2_000).check(NAME, true);
    }
}
