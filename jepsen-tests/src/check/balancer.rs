//! A run that has waited in vain for the balancer has not tested it.

use super::Finding;
use crate::history::{Function, Index, Kind};

pub(super) fn check(index: &Index) -> Finding {
    let mut finding = Finding::new("balancer");
    for note in index.noted(Function::Balanced) {
        finding.count("waited-ms", note.facts.took_ms.unwrap_or_default() as usize);
        match note.kind {
            Kind::Ok => finding.count("moved", 1),
            _ => finding.unknown("the balancer moved no queue"),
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
    fn a_run_in_which_the_balancer_moved_nothing_is_no_pass() {
        for (kind, verdict) in [(Kind::Ok, Verdict::Valid), (Kind::Fail, Verdict::Unknown)] {
            let mut story = HistoryBuilder::of_class("plain");
            story.note(Function::Balanced, kind, Facts::default()).expect("balancer", verdict);
        }
    }
}
