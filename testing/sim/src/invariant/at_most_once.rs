//! At most once: no message is delivered twice, and one that is never delivered was lost with an answer.

use std::collections::BTreeMap;

use super::Index;
use crate::history::{AT_MOST_ONCE_QUEUE, History, Outcome, SingleClientEvent};

pub(super) fn check(history: &History, index: &Index) -> Result<(), String> {
    let events = history.single_client_events(AT_MOST_ONCE_QUEUE);
    let mut seen = BTreeMap::new();
    let mut lost = 0_u64;
    for event in &events {
        match event {
            SingleClientEvent::Received { end: Outcome::Known(got), .. } => {
                for got in got {
                    if let Some(before) = seen.insert(got.message, *got) {
                        return Err(format!("delivered twice: {before:?} and {got:?}"));
                    }
                }
            }
            SingleClientEvent::Received { count_max: most, .. } => lost = lost.saturating_add(*most),
            SingleClientEvent::Sent { .. }
            | SingleClientEvent::Acked { .. }
            | SingleClientEvent::ScheduleRead(_) => {}
        }
    }
    let missing = events.iter().filter_map(|event| match event {
        SingleClientEvent::Sent { message, end: Outcome::Known(_) } if !seen.contains_key(message) => {
            Some(*message)
        }
        _ => None,
    });
    let missing: Vec<u64> = missing.collect();
    if index.drained && missing.len() as u64 > lost {
        return Err(format!(
            "messages {missing:?} were never delivered, and at most {lost} went with lost answers"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history_builder::HistoryBuilder;
    use super::*;
    use crate::history::{EventKind, ReceivedMessage};

    const NAME: &str = "at-most-once";

    fn got(token: u64, message: u64) -> ReceivedMessage {
        ReceivedMessage { token, sequence: message, message, ..ReceivedMessage::default() }
    }

    #[test]
    fn a_message_that_was_delivered_never_comes_again() {
        let mut story = HistoryBuilder::new();
        story
            .single_client_sent(AT_MOST_ONCE_QUEUE, 1, 1)
            .single_client_received(AT_MOST_ONCE_QUEUE, got(1, 1))
            .drained()
            .check(NAME, true);
        story.single_client_received(AT_MOST_ONCE_QUEUE, got(2, 1)).check(NAME, false);
    }

    #[test]
    fn only_a_lost_answer_takes_messages_with_it() {
        let mut story = HistoryBuilder::new();
        story
            .single_client_sent(AT_MOST_ONCE_QUEUE, 1, 1)
            .single_client_sent(AT_MOST_ONCE_QUEUE, 2, 2)
            .single_client_received(AT_MOST_ONCE_QUEUE, got(1, 2));
        story.clone().drained().check(NAME, false);
        let event = SingleClientEvent::Received { count_max: 1, end: Outcome::Unknown("no answer".into()) };
        story.add(EventKind::SingleClient { queue: AT_MOST_ONCE_QUEUE, event }).drained().check(NAME, true);
    }
}
