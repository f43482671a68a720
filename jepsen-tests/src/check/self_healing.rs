//! A node that is ill heals while it runs and clients go on: it repairs damage, hands its leaderships over
//! when its disk hangs, keeps descriptors for its files, and catches up. The nemesis watches each of these,
//! and notes how it ended.

use super::Finding;
use crate::history::{Function, Index, Kind};

/// What a node is expected to do by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cure {
    /// What was damaged is intact again.
    Repair,
    /// Other nodes lead all groups.
    HandOver,
    /// Connections leave it file descriptors for its own files.
    Headroom,
    /// All replicas are healthy, and keep up with their leaders.
    CatchUp,
}

impl Cure {
    const ALL: [Self; 4] = [Self::Repair, Self::HandOver, Self::Headroom, Self::CatchUp];

    /// Its name in histories.
    pub fn name(self) -> &'static str {
        match self {
            Self::Repair => "repair",
            Self::HandOver => "hand-over",
            Self::Headroom => "headroom",
            Self::CatchUp => "catch-up",
        }
    }

    /// The name of its longest duration among the figures.
    fn figure(self) -> &'static str {
        match self {
            Self::Repair => "repair-ms",
            Self::HandOver => "hand-over-ms",
            Self::Headroom => "headroom-ms",
            Self::CatchUp => "catch-up-ms",
        }
    }
}

pub(super) fn check(index: &Index) -> Finding {
    let mut finding = Finding::new("self-healing");
    for cure in Cure::ALL {
        let mut longest_ms = None;
        for note in index.noted(Function::Cure).filter(|note| note.facts.note.as_deref() == Some(cure.name()))
        {
            let node = note.facts.node.unwrap_or_default();
            let why = note.facts.error.as_deref().unwrap_or_default();
            let took_ms = note.facts.took_ms.unwrap_or_default();
            match note.kind {
                Kind::Ok => {
                    finding.count(cure.name(), 1);
                    longest_ms = longest_ms.max(Some(took_ms));
                }
                Kind::Fail => {
                    finding.fault(format!("node {node}: no {} in {took_ms} ms: {why}", cure.name()))
                }
                Kind::Info | Kind::Invoke => finding.unknown(format!("no {} was tested: {why}", cure.name())),
            }
        }
        if let Some(longest_ms) = longest_ms {
            finding.count(cure.figure(), longest_ms as usize);
        }
    }
    finding
}

#[cfg(test)]
mod tests {
    use super::super::Verdict;
    use super::super::history_builder::HistoryBuilder;
    use super::*;
    use crate::history::Facts;

    #[test]
    fn a_cure_that_fails_is_a_fault_and_one_that_was_not_tried_shows_nothing() {
        for cure in Cure::ALL {
            let facts = || Facts { note: Some(cure.name().to_owned()), ..Facts::default() };
            let mut story = HistoryBuilder::of_class("plain");
            story.note(Function::Cure, Kind::Ok, facts()).valid("self-healing");
            story.note(Function::Cure, Kind::Info, facts()).expect("self-healing", Verdict::Unknown);
            story.note(Function::Cure, Kind::Fail, facts()).invalid("self-healing");
        }
    }
}
