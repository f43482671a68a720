//! A message, an ordering group and a deduplication id each have one part.
//!
//! Within a part, all promises of an ordinary queue hold. So the other checkers get each part as a queue.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_client::SEQUENCES_PER_PART;

use super::Finding;
use crate::history::{Function, Index, Op};

/// Parts of each partitioned queue of a run.
pub const PARTS: u32 = 8;
/// The class of a partitioned queue is this, and the class of its parts.
pub const CLASS_PREFIX: &str = "parts of ";
const NAME: &str = "parts";

pub(super) fn check(index: &Index) -> Finding {
    let mut finding = Finding::new(NAME);
    for (queue, _) in partitioned(index) {
        let mut homes = BTreeMap::new();
        for op in index.ops.iter().filter(|op| op.queue() == queue) {
            let Some(part) = part_of(op) else { continue };
            if !(1..=u64::from(PARTS)).contains(&part) {
                finding.fault(format!("{queue}: sequence {:?} is in no part", op.facts.sequence));
            }
            for key in keys_of(op) {
                let home = *homes.entry(key).or_insert(part);
                if home != part {
                    finding.fault(format!("{queue}: {} {} is in parts {home} and {part}", key.0, key.1));
                }
            }
        }
        let delivering: BTreeSet<u64> = index.deliveries(&queue).filter_map(part_of).collect();
        finding.count("parts-that-delivered", delivering.len());
    }
    finding
}

/// The same history with parts in place of partitioned queues.
pub(super) fn split(mut index: Index) -> Index {
    for (queue, class) in partitioned(&index) {
        let name = |part: u64| format!("{queue}~{part}of{PARTS}");
        let all = 1..=u64::from(PARTS);
        index.queues.remove(&queue);
        index.queues.extend(all.clone().map(|part| (name(part), class.clone())));
        let placed =
            index.ops.iter().filter(|op| op.queue() == queue).filter_map(|op| Some((op, part_of(op)?)));
        let homes: BTreeMap<_, _> =
            placed.flat_map(|(op, part)| keys_of(op).map(move |key| (key, part))).collect();
        for op in std::mem::take(&mut index.ops) {
            if op.queue() != queue {
                index.ops.push(op);
                continue;
            }
            // An empty receive is about all parts, and one without an answer may be about any.
            let home = part_of(&op).or_else(|| keys_of(&op).find_map(|key| homes.get(&key).copied()));
            for part in home.map_or(all.clone(), |part| part..=part) {
                let mut op = op.clone();
                op.facts.queue = Some(name(part));
                index.ops.push(op);
            }
        }
        for (place, mut note) in std::mem::take(&mut index.notes) {
            if note.f != Function::Drain || note.facts.queue.as_ref() != Some(&queue) {
                index.notes.push((place, note));
                continue;
            }
            for part in all.clone() {
                note.facts.queue = Some(name(part));
                index.notes.push((place, note.clone()));
            }
        }
    }
    index
}

/// The partitioned queues, each with the class of its parts.
fn partitioned(index: &Index) -> Vec<(String, String)> {
    let queues = index.queues.iter();
    queues
        .filter_map(|(queue, class)| Some((queue.clone(), class.strip_prefix(CLASS_PREFIX)?.to_owned())))
        .collect()
}

fn part_of(op: &Op) -> Option<u64> {
    op.facts.sequence.map(|sequence| sequence / SEQUENCES_PER_PART)
}

fn keys_of(op: &Op) -> impl Iterator<Item = (&'static str, u64)> + use<> {
    let keys = [("message", op.value), ("group", op.facts.group), ("deduplication id", op.facts.dedup)];
    keys.into_iter().filter_map(|(what, number)| Some((what, number?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::history_builder::{HistoryBuilder, QUEUE};
    use crate::history::Facts;

    const FIRST: u64 = SEQUENCES_PER_PART + 1;
    const SECOND: u64 = 2 * SEQUENCES_PER_PART + 1;

    #[test]
    fn a_group_in_two_parts_is_a_fault() {
        let at = |sequence| Facts { sequence: Some(sequence), group: Some(7), ..Facts::default() };
        let mut story = HistoryBuilder::of_class("parts of groups");
        story.sent_as(1, at(FIRST)).sent_as(2, at(FIRST + 1)).valid(NAME);
        story.sent_as(3, at(SECOND)).finds(NAME, "group 7 is in parts 1 and 2");
    }

    #[test]
    fn parts_have_no_order_between_them_and_must_lose_nothing() {
        let mut story = HistoryBuilder::of_class("parts of plain");
        story.sent(1, SECOND).sent(2, FIRST).delivered(2, FIRST, 1, 1).acked(2, 1).valid("exactly-once-send");
        story.clone().drained(QUEUE).invalid("total-queue");
        story.delivered(1, SECOND, 2, 1).acked(1, 2).drained(QUEUE).valid("total-queue");
    }
}
