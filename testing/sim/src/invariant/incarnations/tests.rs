//! Histories that the rule must accept, and those that it must reject.

use crate::history::{Action, EventKind, IncarnationEvent, Outcome, RawSendResult, SettleResult};
use crate::invariant::history_builder::HistoryBuilder;

const NAME: &str = "lives-apart";

fn history(events: &[IncarnationEvent]) -> HistoryBuilder {
    let mut story = HistoryBuilder::new();
    for event in events {
        story.add(EventKind::Incarnation { name: 9, event: event.clone() });
    }
    story
}

fn sent(message: u64, sequence: u64) -> IncarnationEvent {
    stored(message, None, RawSendResult { sequence, duplicate: false, repeated: false })
}

fn stored(message: u64, dedup: Option<u64>, stored: RawSendResult) -> IncarnationEvent {
    IncarnationEvent::Sent { producer: 5, message, dedup, end: Outcome::Known(stored) }
}

fn unknown(message: u64) -> IncarnationEvent {
    IncarnationEvent::Sent {
        producer: 5,
        message,
        dedup: Some(1),
        end: Outcome::Unknown("no answer".to_owned()),
    }
}

fn delivered(token: u64, message: u64, sequence: u64) -> IncarnationEvent {
    IncarnationEvent::Delivered { token, sequence, message }
}

fn settled(token: u64, end: SettleResult) -> IncarnationEvent {
    IncarnationEvent::Settled { token, action: Action::Ack, end: Outcome::Known(end) }
}

/// A first incarnation with one message, and a second one with `events`.
fn second(events: &[IncarnationEvent]) -> HistoryBuilder {
    let mut all = vec![IncarnationEvent::Created { uid: 1 }, sent(1, 1), delivered(1, 1, 1)];
    all.extend([IncarnationEvent::Deleted, IncarnationEvent::Created { uid: 2 }]);
    all.extend_from_slice(events);
    history(&all)
}

#[test]
fn a_message_of_an_earlier_life_is_not_delivered_in_a_later_one() {
    second(&[sent(2, 1), delivered(2, 2, 1)]).check(NAME, true);
    second(&[sent(2, 1), delivered(2, 1, 1)]).check(NAME, false);
    // A send with an unknown outcome may take effect late.
    let late = [
        IncarnationEvent::Created { uid: 1 },
        unknown(3),
        IncarnationEvent::Deleted,
        IncarnationEvent::Created { uid: 2 },
    ];
    history(&[&late[..], &[delivered(1, 3, 1)]].concat()).check(NAME, true);
}

#[test]
fn a_token_of_an_earlier_life_settles_nothing() {
    let begun = [sent(2, 1), delivered(2, 2, 1)];
    second(&[&begun[..], &[settled(1, SettleResult::LeaseOver), settled(2, SettleResult::Done)]].concat())
        .check(NAME, true);
    second(&[&begun[..], &[settled(1, SettleResult::Done)]].concat()).check(NAME, false);
    second(&[settled(1, SettleResult::Done)]).check(NAME, false);
}

#[test]
fn a_token_of_an_earlier_life_is_not_given_again() {
    second(&[sent(2, 1), delivered(1, 2, 1)]).check(NAME, false);
}

#[test]
fn a_uid_is_not_given_again() {
    second(&[IncarnationEvent::Created { uid: 2 }]).check(NAME, true);
    second(&[IncarnationEvent::Deleted, IncarnationEvent::Created { uid: 2 }]).check(NAME, false);
}

#[test]
fn an_earlier_life_answers_for_no_send() {
    let answer = |duplicate, repeated| RawSendResult { sequence: 1, duplicate, repeated };
    second(&[stored(2, Some(1), answer(false, false)), stored(3, Some(1), answer(true, false))])
        .check(NAME, true);
    second(&[stored(2, Some(1), answer(true, false))]).check(NAME, false);
    second(&[stored(2, None, answer(false, true))]).check(NAME, false);
    // The send with the unknown outcome may be in this incarnation.
    let late = [
        IncarnationEvent::Created { uid: 1 },
        unknown(3),
        IncarnationEvent::Deleted,
        IncarnationEvent::Created { uid: 2 },
    ];
    history(&[&late[..], &[stored(4, Some(1), answer(true, true))]].concat()).check(NAME, true);
}

#[test]
fn what_a_life_confirmed_is_in_it() {
    second(&[sent(2, 1), delivered(2, 2, 1), settled(2, SettleResult::Done)]).drained().check(NAME, true);
    second(&[sent(2, 1), delivered(2, 2, 1), settled(2, SettleResult::LeaseOver)])
        .drained()
        .check(NAME, false);
    second(&[sent(2, 1)]).drained().check(NAME, false);
    second(&[sent(2, 1), IncarnationEvent::Deleted]).drained().check(NAME, true);
    // A late deletion removes the message, too.
    second(&[IncarnationEvent::OutcomeUnknown, sent(2, 1)]).drained().check(NAME, true);
}

#[test]
fn a_place_has_one_message_and_a_message_its_place() {
    second(&[sent(2, 1), sent(3, 2), delivered(2, 3, 2)]).check(NAME, true);
    second(&[sent(2, 1), sent(3, 1)]).check(NAME, false);
    second(&[sent(2, 1), sent(3, 2), delivered(2, 3, 1)]).check(NAME, false);
    second(&[sent(2, 1), delivered(2, 2, 2)]).check(NAME, false);
    second(&[delivered(2, 7, 1)]).check(NAME, false);
}
