//! A consumer with a selector gets only the messages that it has selected, and none of those is passed over.

use std::collections::BTreeMap;

use super::Finding;
use crate::history::{Function, Index};

/// One of so many messages has the colour that nobody selects.
const GREY_EVERY: u64 = 11;

/// The header `colour` of the message with this number.
pub fn colour_of(value: u64) -> &'static str {
    match value {
        _ if value.is_multiple_of(GREY_EVERY) => "grey",
        _ if value.is_multiple_of(2) => "red",
        _ => "blue",
    }
}

pub(super) fn check(index: &Index) -> Finding {
    let mut finding = Finding::new("selectors");
    for selection in index.noted(Function::Selection).map(|note| &note.facts) {
        let queue = selection.queue.as_deref().unwrap_or_default();
        let colour = selection.note.as_deref().unwrap_or_default();
        let deliveries = index.deliveries(queue).filter(|op| op.facts.holder == selection.holder);
        for value in deliveries.filter_map(|op| op.value) {
            finding.count("selected", 1);
            if colour_of(value) != colour {
                finding
                    .fault(format!("{queue}: a consumer of {colour} got {value}, which it did not select"));
            }
        }
    }
    for queue in index.queues_of(&["selected"]) {
        check_order(index, queue, &mut finding);
    }
    finding
}

/// A queue is emptied without a selector, so a message that its selector has missed is late, but not lost.
fn check_order(index: &Index, queue: &str, finding: &mut Finding) {
    let first = index.deliveries(queue).filter(|op| op.facts.attempt == Some(1) && op.facts.again.is_none());
    let mut offered: Vec<_> =
        first.filter_map(|op| Some((op.facts.token?, op.facts.sequence?, colour_of(op.value?)))).collect();
    offered.sort_unstable();
    let mut latest = BTreeMap::new();
    for (_, sequence, colour) in offered {
        if let Some(later) = latest.insert(colour, sequence).filter(|later| *later > sequence) {
            finding.fault(format!("{queue}: sequence {sequence} was passed over for {later}, both {colour}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::{HistoryBuilder, QUEUE, queue_facts};
    use crate::history::{Facts, Function, Kind};

    /// Consumer 1 selects the even ones of three messages.
    fn story() -> HistoryBuilder {
        let facts = Facts { holder: Some(1), note: Some("red".to_owned()), ..queue_facts(QUEUE) };
        let mut story = HistoryBuilder::of_class("selected");
        story.note(Function::Selection, Kind::Info, facts).sent(1, 1).sent(2, 2).sent(4, 3);
        story
    }

    #[test]
    fn a_consumer_gets_what_it_selects_in_order_and_nothing_else() {
        story().delivered(2, 2, 1, 1).delivered(4, 3, 2, 1).delivered(1, 1, 3, 9).valid("selectors");
        story().delivered(1, 1, 1, 1).finds("selectors", "did not select");
        story().delivered(4, 3, 1, 1).delivered(2, 2, 2, 9).finds("selectors", "passed over");
    }

    #[test]
    fn a_message_that_nobody_selects_is_kept() {
        let mut story = story();
        story.delivered(2, 2, 1, 1).acked(2, 1).delivered(4, 3, 2, 1).acked(4, 2);
        story.drained(QUEUE).finds("total-queue", "lost: 1");
    }
}
