//! Figures only: how often each fault struck, and how the operations ended.

use super::Finding;
use crate::history::{Function, Index, Kind};
use crate::nemesis::Fault;

/// Operations, and what their figures are called: `:ok`, `:fail`, `:info`.
const OPERATIONS: [(Function, [&str; 3]); 8] = [
    (Function::Enqueue, ["enqueue-ok", "enqueue-fail", "enqueue-info"]),
    (Function::Dequeue, ["dequeue-ok", "dequeue-fail", "dequeue-info"]),
    (Function::Ack, ["ack-ok", "ack-fail", "ack-info"]),
    (Function::Nack, ["nack-ok", "nack-fail", "nack-info"]),
    (Function::Create, ["create-ok", "create-fail", "create-info"]),
    (Function::Delete, ["delete-ok", "delete-fail", "delete-info"]),
    (Function::Read, ["read-ok", "read-fail", "read-info"]),
    (Function::Peek, ["peek-ok", "peek-fail", "peek-info"]),
];

/// How often each fault struck. A flip only counts if it flipped something.
pub(super) fn strikes(index: &Index) -> Finding {
    let mut finding = Finding::new("strikes");
    for note in index.noted(Function::Fault) {
        // Kind, name, victims.
        let name = note.facts.note.as_deref().and_then(|note| note.split_whitespace().nth(1));
        let fault = name.and_then(|name| Fault::parse(name).ok()).and_then(|faults| faults.first().copied());
        if let Some(fault) = fault.filter(|fault| *fault != Fault::Flip) {
            finding.count(fault.name(), 1);
        }
    }
    let flips = index.noted(Function::Damage).filter(|note| note.facts.flips.is_some_and(|flips| flips > 0));
    // Flips under a node that runs name that node, and were counted as strikes.
    let flips = flips.filter(|note| note.facts.node.is_none());
    finding.count(Fault::Flip.name(), flips.count());
    for (f, name) in [(Function::Move, "moved"), (Function::Rejoined, "rejoined")] {
        let done = index.noted(f).filter(|note| note.kind == Kind::Ok).count();
        if done > 0 {
            finding.count(name, done);
        }
    }
    finding
}

pub(super) fn operations(index: &Index) -> Finding {
    let mut finding = Finding::new("operations");
    for (f, names) in OPERATIONS {
        for (kind, name) in [Kind::Ok, Kind::Fail, Kind::Info].into_iter().zip(names) {
            let count = index.ops.iter().filter(|op| op.f == f && op.kind == kind).count();
            if count > 0 {
                finding.count(name, count);
            }
        }
    }
    finding
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::HistoryBuilder;
    use super::*;
    use crate::history::Facts;

    #[test]
    fn a_flip_counts_when_something_flipped() {
        let mut story = HistoryBuilder::of_class("plain");
        let note = |text: &str| Facts { note: Some(text.to_owned()), ..Facts::default() };
        story.note(Function::Fault, Kind::Info, note("power-cut power-cut-all [1, 2, 3] leader"));
        story.note(Function::Fault, Kind::Info, note("flip flip [2]")).note(
            Function::Heal,
            Kind::Info,
            Facts::default(),
        );
        let index = |story: &HistoryBuilder| Index::new(story.events()).unwrap();
        assert_eq!(strikes(&index(&story)).counts, [("power-cut-all", 1), ("flip", 0)]);
        story.note(Function::Damage, Kind::Info, Facts { flips: Some(2), ..Facts::default() });
        assert_eq!(strikes(&index(&story)).counts, [("power-cut-all", 1), ("flip", 1)]);
    }

    #[test]
    fn every_outcome_is_counted_by_itself() {
        let mut story = HistoryBuilder::of_class("plain");
        story.sent(1, 1).delivered(1, 1, 1, 1).settled(Function::Ack, 1, 1, Kind::Info).empty();
        let index = Index::new(story.events()).unwrap();
        assert_eq!(operations(&index).counts, [("enqueue-ok", 1), ("dequeue-ok", 2), ("ack-info", 1)]);
    }
}
