//! A move may fail under faults, but never because its copy differs from the queue.

use super::{Finding, Index};
use crate::history::{Function, Kind};

/// How the reason begins if a destination has refused what it was sent.
const REFUSAL: &str = "the copy was discarded:";

pub(super) fn check(index: &Index) -> Finding {
    let mut finding = Finding::new("exact-moves");
    for failed in index.noted(Function::Move).filter(|note| note.kind == Kind::Fail) {
        if let Some(why) = failed.facts.note.as_deref().filter(|why| why.contains(REFUSAL)) {
            finding.fault(format!("{}: {why}", failed.facts.queue.as_deref().unwrap_or_default()));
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
    fn only_a_copy_that_differs_is_a_fault() {
        let facts = |why: &str| Facts { note: Some(why.to_owned()), ..Facts::default() };
        let mut story = HistoryBuilder::of_class("plain");
        story.note(Function::Move, Kind::Fail, facts("the move was cancelled")).valid("exact-moves");
        story.note(Function::Move, Kind::Fail, facts(REFUSAL)).invalid("exact-moves");
    }
}
