//! Schedules: each firing sends one message, none is left out and none is early, whichever node leads.
//!
//! The schedule fires every second and nobody else sends to its queue. So firings and seconds rise together,
//! and the sequence of a message, less the skip of a fail-over, is the number of its firing. That does not
//! hold when clocks are set: `phalanx-state-machine` has tests for it.

use std::collections::BTreeSet;

use super::Index;
use super::sequence_gap::events_without_gap;
use crate::history::{History, Outcome, ReceivedMessage, SCHEDULED_QUEUE, ScheduleTotals, SingleClientEvent};

pub(super) fn check(history: &History, index: &Index) -> Result<(), String> {
    let events = events_without_gap(history, index, SCHEDULED_QUEUE);
    let counts: Vec<ScheduleTotals> = events
        .iter()
        .filter_map(
            |event| if let SingleClientEvent::ScheduleRead(count) = event { Some(*count) } else { None },
        )
        .collect();
    let got: Vec<&ReceivedMessage> = events
        .iter()
        .filter_map(|event| match event {
            SingleClientEvent::Received { end: Outcome::Known(got), .. } => Some(got),
            _ => None,
        })
        .flatten()
        .collect();
    if index.clock_was_set {
        return Ok(());
    }
    each_second(&counts)?;
    let Some(last) = counts.last().filter(|last| last.fired > 0) else { return Ok(()) };
    // The second in which a firing 0 would have been due.
    let zero_s = last.last_s.saturating_sub(last.fired);
    if let Some(early) = got.iter().find(|got| got.sent_ms < (zero_s + got.sequence) * 1_000) {
        return Err(format!("{early:?} was sent before its firing in second {}", zero_s + early.sequence));
    }
    let seen: BTreeSet<u64> = got.iter().map(|got| got.sequence).collect();
    if index.drained && !seen.iter().copied().eq(1..=last.fired) {
        return Err(format!("{} firings, and the messages that came are {seen:?}", last.fired));
    }
    Ok(())
}

/// Between two reads there are as many firings as seconds.
fn each_second(counts: &[ScheduleTotals]) -> Result<(), String> {
    let fired = counts.iter().filter(|count| count.fired > 0).collect::<Vec<_>>();
    for pair in fired.windows(2) {
        let (before, after) = (pair[0], pair[1]);
        if after.fired < before.fired || after.last_s + before.fired != before.last_s + after.fired {
            return Err(format!("{before:?} and then {after:?}"));
        }
    }
    match counts.iter().find(|count| count.skipped > 0) {
        Some(count) => Err(format!("a firing was skipped although the queue had room: {count:?}")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::HistoryBuilder;
    use super::super::sequence_gap::SKIP_MIN;
    use super::*;
    use crate::history::{CopyKind, EventKind};

    const NAME: &str = "one-message-per-firing";

    impl HistoryBuilder {
        fn counted(&mut self, fired: u64, last_s: u64) -> &mut Self {
            let event = SingleClientEvent::ScheduleRead(ScheduleTotals { fired, skipped: 0, last_s });
            self.add(EventKind::SingleClient { queue: SCHEDULED_QUEUE, event })
        }

        fn tick(&mut self, sequence: u64, sent_ms: u64) -> &mut Self {
            let got = ReceivedMessage {
                token: sequence,
                sequence,
                message: 1,
                sent_ms,
                ..ReceivedMessage::default()
            };
            self.single_client_received(SCHEDULED_QUEUE, got)
        }
    }

    #[test]
    fn firings_and_seconds_go_up_together() {
        HistoryBuilder::new().counted(0, 0).counted(1, 11).counted(3, 13).check(NAME, true);
        HistoryBuilder::new().counted(1, 11).counted(3, 12).check(NAME, false);
        HistoryBuilder::new().counted(1, 11).counted(2, 13).check(NAME, false);
        HistoryBuilder::new().counted(2, 12).counted(1, 11).check(NAME, false);
    }

    #[test]
    fn a_copy_skips_sequences_but_no_firing() {
        let history = |firing, sent_ms| {
            let mut story = HistoryBuilder::new();
            story.tick(1, 11_000).add(EventKind::FailOver(CopyKind::Standby));
            story.tick(SKIP_MIN + firing, sent_ms).counted(firing, 10 + firing).drained();
            story
        };
        history(2, 12_000).check(NAME, true);
        history(2, 11_999).check(NAME, false);
        history(3, 13_000).check(NAME, false);
    }

    #[test]
    fn each_firing_has_its_message_not_before_its_second() {
        HistoryBuilder::new().tick(1, 11_000).tick(2, 12_003).counted(2, 12).drained().check(NAME, true);
        HistoryBuilder::new().tick(1, 11_000).tick(2, 11_999).counted(2, 12).check(NAME, false);
        HistoryBuilder::new().tick(1, 11_000).counted(2, 12).drained().check(NAME, false);
        HistoryBuilder::new()
            .tick(1, 11_000)
            .tick(2, 12_000)
            .tick(3, 13_000)
            .counted(2, 12)
            .drained()
            .check(NAME, false);
    }
}
