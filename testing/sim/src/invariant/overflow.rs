//! Overflow: a queue that drops its oldest messages drops only those that newer ones push out, and never
//! holds more than its limit.
//!
//! Apart from the skip of a fail-over, sequences have no gaps. So they tell how many messages were stored
//! after another one, whether their sends were answered or not.
//!
//! The client has no stream. So the queue never waits for it (ADR 0099), and the limit has no exception.

use std::collections::{BTreeMap, BTreeSet};

use super::Index;
use super::sequence_gap::events_without_gap;
use crate::history::{
    DROP_OLDEST_LENGTH_MAX, DROP_OLDEST_QUEUE, History, Outcome, ReceivedMessage, SingleClientEvent,
};

pub(super) fn check(history: &History, index: &Index) -> Result<(), String> {
    let events = events_without_gap(history, index, DROP_OLDEST_QUEUE);
    let events: Vec<_> = events.iter().collect();
    within_limit(&events)?;
    if index.drained { only_pushed_out(&events) } else { Ok(()) }
}

fn got(event: &SingleClientEvent) -> &[ReceivedMessage] {
    match event {
        SingleClientEvent::Received { end: Outcome::Known(got), .. } => got,
        _ => &[],
    }
}

fn confirmed(event: &SingleClientEvent) -> Option<u64> {
    match event {
        SingleClientEvent::Sent { end, .. } => end.known().copied(),
        _ => None,
    }
}

/// A message on its first delivery is the oldest one in the queue, so all later ones are still there.
fn within_limit(events: &[&SingleClientEvent]) -> Result<(), String> {
    let mut last = 0;
    for event in events {
        last = last.max(confirmed(event).unwrap_or(0));
        let too_old =
            got(event).iter().find(|got| !got.is_redelivery && got.sequence + DROP_OLDEST_LENGTH_MAX <= last);
        if let Some(got) = too_old {
            return Err(format!(
                "{got:?} was there beside all up to {last}, of which {DROP_OLDEST_LENGTH_MAX} have room"
            ));
        }
    }
    Ok(())
}

/// A confirmed message that never came was pushed out: at some time the queue was full of others.
fn only_pushed_out(events: &[&SingleClientEvent]) -> Result<(), String> {
    let seen: BTreeSet<u64> = events.iter().flat_map(|event| got(event)).map(|got| got.sequence).collect();
    let highest = events.iter().filter_map(|event| confirmed(event)).chain(seen.iter().copied()).max();
    let in_flight = in_flight(events);
    for (at, event) in events.iter().enumerate() {
        let Some(sequence) = confirmed(event).filter(|sequence| !seen.contains(sequence)) else { continue };
        let gone = gone_by(events, at, sequence);
        let others = (at..gone).map(|by| {
            // A send with an unknown outcome may have been stored by then, but not after the next confirmed
            // one.
            let next = events[by + 1..].iter().find_map(|event| confirmed(event));
            let newest = next.map(|next| next - 1).or(highest).unwrap_or(0);
            newest.saturating_sub(sequence) + in_flight[by].range(..sequence).count() as u64
        });
        let others = others.max().unwrap_or(0) + unseen_count_max(&events[..gone]);
        if others < DROP_OLDEST_LENGTH_MAX {
            return Err(format!(
                "{event:?} is gone: beside {others} others, with room for {DROP_OLDEST_LENGTH_MAX}"
            ));
        }
    }
    Ok(())
}

/// Position of the event by which a message was gone: a later one was delivered, and it was not.
fn gone_by(events: &[&SingleClientEvent], at: usize, sequence: u64) -> usize {
    let passed = |event: &&SingleClientEvent| got(event).iter().any(|got| got.sequence > sequence);
    let place = events[at..].iter().position(passed).map_or(events.len(), |place| at + place);
    // A receive without an answer may have leased it.
    if unseen_count_max(&events[..place]) > 0 { events.len() } else { place }
}

/// Messages that may be in flight because the answer to their receive was lost.
fn unseen_count_max(events: &[&SingleClientEvent]) -> u64 {
    let lost = events.iter().map(|event| match event {
        SingleClientEvent::Received { count_max: most, end: Outcome::Unknown(_) | Outcome::Refused(_) } => {
            *most
        }
        _ => 0,
    });
    lost.sum()
}

/// Sequences that may be in flight after each event.
fn in_flight(events: &[&SingleClientEvent]) -> Vec<BTreeSet<u64>> {
    let mut tokens = BTreeMap::new();
    let mut sequences = BTreeSet::new();
    let after = events.iter().map(|event| {
        for got in got(event) {
            tokens.insert(got.token, got.sequence);
            sequences.insert(got.sequence);
        }
        if let SingleClientEvent::Acked { token, end: Outcome::Known(()), .. } = event
            && let Some(sequence) = tokens.get(token)
        {
            sequences.remove(sequence);
        }
        sequences.clone()
    });
    after.collect()
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::HistoryBuilder;
    use super::super::sequence_gap::SKIP_MIN;
    use super::*;
    use crate::history::{CopyKind, EventKind};

    const NAME: &str = "newest-kept";

    fn sent(count: u64) -> HistoryBuilder {
        let mut story = HistoryBuilder::new();
        (1..=count).for_each(|sequence| _ = story.single_client_sent(DROP_OLDEST_QUEUE, sequence, sequence));
        story
    }

    fn consume(story: &mut HistoryBuilder, sequences: impl IntoIterator<Item = u64>) {
        for sequence in sequences {
            let got = ReceivedMessage {
                token: 100 + sequence,
                sequence,
                message: sequence,
                ..ReceivedMessage::default()
            };
            story.single_client_received(DROP_OLDEST_QUEUE, got).single_client_acked(
                DROP_OLDEST_QUEUE,
                got.token,
                None,
            );
        }
    }

    #[test]
    fn the_oldest_make_room_and_no_others() {
        let check = |rest: &[u64], is_sound| {
            let mut story = sent(6);
            consume(&mut story, rest.iter().copied());
            story.drained().check(NAME, is_sound);
        };
        check(&[3, 4, 5, 6], true);
        check(&[4, 5, 6], false);
        check(&[3, 5, 6], false);
        check(&[2, 3, 4, 5, 6], false);
    }

    #[test]
    fn sequences_that_a_copy_skips_take_no_room_and_excuse_no_drop() {
        let (fifth, sixth) = (SKIP_MIN + 5, SKIP_MIN + 6);
        let check = |fails_over, rest: &[u64], is_sound| {
            let mut story = sent(4);
            if fails_over {
                story.add(EventKind::FailOver(CopyKind::Backup));
            }
            story.single_client_sent(DROP_OLDEST_QUEUE, fifth, fifth);
            story.single_client_sent(DROP_OLDEST_QUEUE, sixth, sixth);
            consume(&mut story, rest.iter().copied());
            story.drained().check(NAME, is_sound);
        };
        check(true, &[3, 4, fifth, sixth], true);
        check(true, &[4, fifth, sixth], false);
        check(true, &[2, 3, 4, fifth, sixth], false);
        check(false, &[3, 4, fifth, sixth], false);
    }

    #[test]
    fn a_message_in_hand_takes_the_room_of_another() {
        let history = |is_acked| {
            let mut story = sent(2);
            let first = ReceivedMessage { token: 1, sequence: 1, message: 1, ..ReceivedMessage::default() };
            story.single_client_received(DROP_OLDEST_QUEUE, first);
            if is_acked {
                story.single_client_acked(DROP_OLDEST_QUEUE, 1, None);
            }
            (3..=5).for_each(|sequence| _ = story.single_client_sent(DROP_OLDEST_QUEUE, sequence, sequence));
            consume(&mut story, 3..=5);
            story.drained();
            story
        };
        history(false).check(NAME, true);
        history(true).check(NAME, false);
    }

    #[test]
    fn a_receive_without_an_answer_may_have_had_it_in_hand() {
        let mut story = sent(2);
        let mut known = story.clone();
        story.add(EventKind::SingleClient {
            queue: DROP_OLDEST_QUEUE,
            event: SingleClientEvent::Received { count_max: 3, end: Outcome::Unknown("no answer".into()) },
        });
        for story in [&mut story, &mut known] {
            consume(story, [2]);
            story.drained();
        }
        story.check(NAME, true);
        known.check(NAME, false);
    }
}
