//! In a partitioned queue, a group's messages are in one part, each once and in order, and all come out.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_client::SEQUENCES_PER_PART;

use super::Index;
use crate::history::{EventKind, History};

pub(super) fn check(history: &History, _: &Index) -> Result<(), String> {
    let mut sequences = BTreeMap::new();
    let mut delivered = BTreeSet::new();
    for event in &history.events {
        let EventKind::InPart { group, number, sequence, is_delivered } = event.kind else { continue };
        let first = *sequences.entry((group, number)).or_insert(sequence);
        if first != sequence {
            return Err(format!("message {number} of group {group} is at {first} and at {sequence}"));
        }
        delivered.extend(is_delivered.then_some((group, number)));
    }
    let is_drained = history.events.iter().any(|event| event.kind == EventKind::Drained);
    for (&(group, number), sequence) in &sequences {
        let follows =
            |before: &u64| before < sequence && before / SEQUENCES_PER_PART == sequence / SEQUENCES_PER_PART;
        if number > 1 && !sequences.get(&(group, number - 1)).is_some_and(follows) {
            return Err(format!(
                "message {number} of group {group}, at {sequence}, follows none in its part"
            ));
        }
        if is_drained && !delivered.contains(&(group, number)) {
            return Err(format!("message {number} of group {group} was confirmed and never delivered"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariant::history_builder::HistoryBuilder;

    #[test]
    fn a_message_that_is_doubled_misplaced_or_lost_breaks_the_rule() {
        let seen = |number, part, position, is_delivered| EventKind::InPart {
            group: 0,
            number,
            sequence: part * SEQUENCES_PER_PART + position,
            is_delivered,
        };
        for (second, is_sound) in [
            (seen(2, 1, 2, true), true),
            (seen(1, 1, 2, true), false),
            (seen(2, 2, 1, true), false),
            (seen(2, 1, 2, false), false),
        ] {
            HistoryBuilder::new()
                .add(seen(1, 1, 1, true))
                .add(second)
                .drained()
                .check("groups-keep-their-part", is_sound);
        }
    }
}
