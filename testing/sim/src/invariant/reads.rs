//! Reads are linearizable: totals include everything that was over before the read began, and nothing that
//! began after it ended.

use super::Index;
use crate::history::{Action, History, Outcome, SettleResult};

pub(super) fn check(_: &History, index: &Index) -> Result<(), String> {
    for read in &index.reads {
        let Some(totals) = read.known() else { continue };
        let mut least = std::collections::BTreeSet::new();
        let mut most = std::collections::BTreeSet::new();
        for send in index.sends.iter().filter(|send| send.call.queue == read.call) {
            for (at, message) in send.call.messages.iter().enumerate() {
                if send.span.began < read.span.ended && !matches!(send.end, Outcome::Refused(_)) {
                    most.insert(message.message);
                }
                let placed = send.known().and_then(|placed| placed.get(at));
                if send.span.ended < read.span.began && placed.is_some_and(|placed| !placed.duplicate) {
                    least.insert(message.message);
                }
            }
        }
        // After a jump of machine time a request id may be forgotten, and its message stored twice.
        let most = if index.time_jumps.is_empty() { most.len() as u64 } else { u64::MAX };
        if !(least.len() as u64..=most).contains(&totals.sent) {
            return Err(format!(
                "op {} of queue {} read {totals:?}: between {} and {most} were sent",
                read.op,
                read.call,
                least.len()
            ));
        }
        let acked = index.settles.iter().filter(|settle| {
            settle.call.queue == read.call
                && settle.call.action == Action::Ack
                && settle.end == Outcome::Known(SettleResult::Done)
                && settle.span.ended < read.span.began
        });
        let tokens: std::collections::BTreeSet<u64> = acked.map(|settle| settle.call.token).collect();
        if (tokens.len() as u64) > totals.acked {
            return Err(format!(
                "op {} of queue {} read {totals:?}: {} were acknowledged before",
                read.op,
                read.call,
                tokens.len()
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::HistoryBuilder;
    use crate::history::{EventKind, Outcome, Totals};

    const NAME: &str = "reads-are-linearizable";

    fn history(sent: u64, acked: u64) -> HistoryBuilder {
        let mut story = HistoryBuilder::new();
        story.ungrouped(1, 1).ungrouped(2, 2).delivered(1, 1, 1, 1).acked(1, 1);
        let op = story.begin(|op| EventKind::Read { op, queue: 1 });
        story.ungrouped(3, 3);
        story.add(EventKind::ReadEnd { op, end: Outcome::Known(Totals { sent, acked }) });
        story.ungrouped(4, 4);
        story
    }

    #[test]
    fn a_read_shows_what_was_over_and_may_show_what_was_under_way() {
        history(2, 1).check(NAME, true);
        history(3, 1).check(NAME, true);
    }

    #[test]
    fn a_stale_read_and_one_of_the_future_are_rejected() {
        history(1, 1).check(NAME, false);
        history(2, 0).check(NAME, false);
        history(4, 1).check(NAME, false);
    }
}
