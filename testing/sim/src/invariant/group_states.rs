//! Group states: a delivery carries the state that was kept with the last acknowledged message of its group.
//!
//! Groups are in order and the client takes one message at a time. So all earlier messages of the group were
//! acknowledged, under their last tokens, whether those acks were answered or not.

use std::collections::{BTreeMap, BTreeSet};

use super::Index;
use crate::history::{GROUP_STATES_QUEUE, History, Outcome, ReceivedMessage, SingleClientEvent, group_of};

/// Messages of a group by sequence. The outer option says whether the last token was acknowledged, the inner
/// one is the state that was kept with it.
type Group = BTreeMap<u64, Option<Option<u64>>>;

pub(super) fn check(history: &History, index: &Index) -> Result<(), String> {
    let events = history.single_client_events(GROUP_STATES_QUEUE);
    let mut groups: BTreeMap<u64, Group> = BTreeMap::new();
    let mut tokens = BTreeMap::new();
    for event in &events {
        match event {
            SingleClientEvent::Received { end: Outcome::Known(got), .. } => {
                for got in got {
                    let group = groups.entry(group_of(got.message)).or_default();
                    carries_the_last(group, got)?;
                    group.insert(got.sequence, None);
                    tokens.insert(got.token, *got);
                }
            }
            SingleClientEvent::Acked { token, state, .. } => {
                let Some(got) = tokens.get(token) else { continue };
                groups.entry(group_of(got.message)).or_default().insert(got.sequence, Some(*state));
            }
            SingleClientEvent::Received { .. }
            | SingleClientEvent::Sent { .. }
            | SingleClientEvent::ScheduleRead(_) => {}
        }
    }
    if index.drained { all_acked(&events, &groups) } else { Ok(()) }
}

fn carries_the_last(group: &Group, got: &ReceivedMessage) -> Result<(), String> {
    if let Some((later, _)) = group.range(got.sequence + 1..).next() {
        return Err(format!("{got:?} came after {later} of its group"));
    }
    let mut state = 0;
    for (earlier, acked) in group.range(..got.sequence) {
        let Some(kept) = acked else {
            return Err(format!("{got:?} came, and nobody had acknowledged {earlier} of its group"));
        };
        state = kept.unwrap_or(state);
    }
    if got.state == state { Ok(()) } else { Err(format!("{got:?} should carry state {state}")) }
}

fn all_acked(events: &[&SingleClientEvent], groups: &BTreeMap<u64, Group>) -> Result<(), String> {
    let acked: BTreeSet<u64> = groups
        .values()
        .flatten()
        .filter_map(|(sequence, acked)| acked.is_some().then_some(*sequence))
        .collect();
    let lost = events.iter().find(
        |event| matches!(event, SingleClientEvent::Sent { end: Outcome::Known(sequence), .. } if !acked.contains(sequence)),
    );
    lost.map_or(Ok(()), |lost| Err(format!("{lost:?}, and the queue is empty, but nobody acknowledged it")))
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::HistoryBuilder;
    use super::*;

    const NAME: &str = "states-of-groups";

    /// Messages 3, 6, 9, ... are of one group.
    fn got(token: u64, sequence: u64, state: u64) -> ReceivedMessage {
        ReceivedMessage { token, sequence, message: sequence * 3, state, ..ReceivedMessage::default() }
    }

    /// The first message was acknowledged with state 7. Then the second one comes with `state`.
    fn second(state: u64) -> HistoryBuilder {
        let mut story = HistoryBuilder::new();
        story
            .single_client_received(GROUP_STATES_QUEUE, got(1, 1, 0))
            .single_client_acked(GROUP_STATES_QUEUE, 1, Some(7))
            .single_client_received(GROUP_STATES_QUEUE, got(2, 2, state));
        story
    }

    #[test]
    fn a_delivery_carries_what_was_kept_last() {
        second(7).check(NAME, true);
        second(0).check(NAME, false);
        second(8).check(NAME, false);
        // An ack without a state keeps the old one, and an empty state clears it.
        let third = |kept, state| {
            let mut story = second(7);
            story
                .single_client_acked(GROUP_STATES_QUEUE, 2, kept)
                .single_client_received(GROUP_STATES_QUEUE, got(3, 3, state));
            story
        };
        third(None, 7).check(NAME, true);
        third(None, 0).check(NAME, false);
        third(Some(0), 0).check(NAME, true);
        third(Some(0), 7).check(NAME, false);
    }

    #[test]
    fn a_message_that_comes_again_changed_nothing() {
        let mut story = second(7);
        story.single_client_acked(GROUP_STATES_QUEUE, 2, Some(8));
        story.clone().single_client_received(GROUP_STATES_QUEUE, got(3, 2, 7)).check(NAME, true);
        story.clone().single_client_received(GROUP_STATES_QUEUE, got(3, 2, 8)).check(NAME, false);
        story
            .single_client_received(GROUP_STATES_QUEUE, got(3, 3, 8))
            .single_client_received(GROUP_STATES_QUEUE, got(4, 2, 8))
            .check(NAME, false);
    }

    #[test]
    fn no_message_of_a_group_is_passed_over() {
        let mut story = second(7);
        story.single_client_sent(GROUP_STATES_QUEUE, 6, 2).clone().drained().check(NAME, false);
        story.clone().single_client_received(GROUP_STATES_QUEUE, got(3, 3, 7)).check(NAME, false);
        story.single_client_acked(GROUP_STATES_QUEUE, 2, None).drained().check(NAME, true);
    }
}
