//! The target of a queue that forwards gets each of its messages once and in order, and nothing else. That is
//! also the promise of a binding, so the rules are those of [`super::fan_out`].

use super::Finding;
use super::fan_out::check_sources;
use crate::history::Index;

pub(super) fn check(index: &Index) -> Finding {
    check_sources(index, "forwarding", "forwarded", Finding::new("forwarding"))
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::{HistoryBuilder, queue_facts};

    const TARGET: &str = "all-0-of-q";

    fn arrived(values: &[u64]) -> HistoryBuilder {
        let mut story = HistoryBuilder::of_class("forwarding");
        story.queue(TARGET, "forwarded").sent(1, 1).sent(2, 2);
        for (sequence, value) in (1..).zip(values) {
            story.delivered_as(*value, sequence, sequence, 1, queue_facts(TARGET));
        }
        story.drained(TARGET).clone()
    }

    #[test]
    fn each_message_arrives_once_and_in_order() {
        arrived(&[1, 2]).valid("forwarding");
        arrived(&[1]).finds("forwarding", "lost");
        arrived(&[1, 2, 2]).finds("forwarding", "twice");
        arrived(&[2, 1]).finds("forwarding", "before it");
        arrived(&[1, 2, 3]).finds("forwarding", "unexpected");
    }
}
