//! Histories that the rule must accept, and those that it must reject.

use crate::history::{Attributes, EventKind, FanOutEvent, Outcome, PublishResult};
use crate::invariant::history_builder::HistoryBuilder;

const NAME: &str = "fan-out-complete";
/// Subscriptions 4 and 5 match it.
const LOOK: Attributes = Attributes { is_a: true, n: 1 };

fn made(subscription: u64) -> Vec<FanOutEvent> {
    vec![FanOutEvent::CreateRequested { subscription }, FanOutEvent::Created { subscription }]
}

fn published(message: u64, sequence: u64, matched: u64) -> FanOutEvent {
    FanOutEvent::Published {
        message,
        attributes: LOOK,
        end: Outcome::Known(PublishResult { sequence, matched }),
    }
}

fn unknown(message: u64) -> FanOutEvent {
    FanOutEvent::Published { message, attributes: LOOK, end: Outcome::Unknown("no answer".to_owned()) }
}

fn delivered(subscription: u64, message: u64, sequence: u64) -> FanOutEvent {
    FanOutEvent::Delivered { subscription, message, sequence }
}

/// Subscriptions 4, 5 and 6 exist. Then this happens, and everything is consumed.
fn history_with(events: &[FanOutEvent]) -> HistoryBuilder {
    let mut story = HistoryBuilder::new();
    for event in [made(4), made(5), made(6)].concat().iter().chain(events) {
        story.add(EventKind::FanOut(event.clone()));
    }
    story.add(EventKind::Drained);
    story
}

#[test]
fn a_publish_reaches_all_that_match() {
    history_with(&[published(1, 1, 2), delivered(4, 1, 1), delivered(5, 1, 1)]).check(NAME, true);
    history_with(&[published(1, 1, 2), delivered(4, 1, 1)]).check(NAME, false);
    history_with(&[published(1, 1, 2)]).check(NAME, false);
}

#[test]
fn and_no_other_one() {
    let reached = [published(1, 1, 2), delivered(4, 1, 1), delivered(5, 1, 1)];
    history_with(&[&reached[..], &[delivered(6, 1, 1)]].concat()).check(NAME, false);
    history_with(&[delivered(4, 1, 1)]).check(NAME, false);
}

#[test]
fn it_says_how_many_match() {
    history_with(&[published(1, 1, 3), delivered(4, 1, 1), delivered(5, 1, 1)]).check(NAME, false);
}

#[test]
fn an_unknown_one_reaches_all_or_none() {
    history_with(&[unknown(1)]).check(NAME, true);
    history_with(&[unknown(1), delivered(4, 1, 1), delivered(5, 1, 1)]).check(NAME, true);
    history_with(&[unknown(1), delivered(4, 1, 1)]).check(NAME, false);
}

#[test]
fn a_message_has_one_place() {
    let reached = [published(1, 1, 2), delivered(4, 1, 1), delivered(5, 1, 1)];
    history_with(&[&reached[..], &[delivered(4, 1, 1)]].concat()).check(NAME, true);
    history_with(&[&reached[..], &[delivered(4, 1, 2)]].concat()).check(NAME, false);
    let second = [published(2, 1, 2), delivered(4, 2, 1), delivered(5, 2, 1)];
    history_with(&[&reached[..], &second[..]].concat()).check(NAME, false);
}

#[test]
fn a_subscription_gets_nothing_from_before() {
    let reached = [published(1, 1, 2), delivered(4, 1, 1), delivered(5, 1, 1)];
    history_with(&[&reached[..], &made(8)].concat()).check(NAME, true);
    history_with(&[&reached[..], &made(8), &[delivered(8, 1, 1)]].concat()).check(NAME, false);
}

#[test]
fn one_that_goes_is_owed_nothing() {
    let gone = [published(1, 1, 2), delivered(4, 1, 1), FanOutEvent::DeleteRequested { subscription: 5 }];
    history_with(&gone).check(NAME, true);
}

#[test]
fn one_that_goes_back_is_owed_everything() {
    let reached = [published(1, 1, 2), delivered(4, 1, 1), delivered(5, 1, 1)];
    let late = [FanOutEvent::CreateRequested { subscription: 8 }, FanOutEvent::Rewinding { subscription: 8 }];
    let there = [FanOutEvent::Created { subscription: 8 }, FanOutEvent::Rewound { subscription: 8 }];
    let back = [&reached[..], &late, &there].concat();
    history_with(&[&back[..], &[delivered(8, 1, 1)]].concat()).check(NAME, true);
    history_with(&back).check(NAME, false);
    history_with(&[&back[..], &[delivered(8, 1, 2)]].concat()).check(NAME, false);
}

fn carried(message: u64, sequence: u64) -> FanOutEvent {
    FanOutEvent::Forwarded { binding: 100, message, sequence }
}

/// Binding 100 exists too. Messages 1 and 2 were published, and reached the subscriptions.
fn history_with_binding(events: &[FanOutEvent]) -> HistoryBuilder {
    let published = [published(1, 11, 3), published(2, 12, 3)];
    let delivered = [delivered(4, 1, 11), delivered(5, 1, 11), delivered(4, 2, 12), delivered(5, 2, 12)];
    history_with(&[&made(100)[..], &published[..], &delivered[..], events].concat())
}

#[test]
fn a_binding_carries_each_message_once_and_in_order() {
    history_with_binding(&[carried(1, 1), carried(2, 2)]).check(NAME, true);
    history_with_binding(&[carried(2, 2), carried(1, 1), carried(2, 2)]).check(NAME, true);
    history_with_binding(&[carried(1, 1)]).check(NAME, false);
    history_with_binding(&[carried(1, 1), carried(2, 2), carried(1, 3)]).check(NAME, false);
    history_with_binding(&[carried(2, 1), carried(1, 2)]).check(NAME, false);
    history_with_binding(&[carried(1, 1), carried(2, 2), carried(3, 3)]).check(NAME, false);
    history_with_binding(&[carried(1, 1), carried(2, 1)]).check(NAME, false);
}
