//! `fair_by`: deliveries rotate between tenants with a backlog. Messages are told apart by their sequences.

use bytes::Bytes;
use phalanx_levels::Feature;
use phalanx_state_machine::command::{
    CommandKind, DeleteMessages, DeliveryOptions, NewMessage, ParkUndeliverable, QueueSettings, Redrive,
    Send, SettleAction,
};
use phalanx_state_machine::ids::{Sequence, Token};

use super::scenario::{Received, Scenario, UID};

const HEADER: &str = "tenant";

/// A message of `tenant` or `group:tenant`; of no tenant if the text is empty.
fn tenant_message(text: &str) -> NewMessage {
    let (group, tenant) = text.split_once(':').unwrap_or(("", text));
    let field = |tag: u8, bytes: &[u8]| [&[tag << 3 | 2, bytes.len() as u8], bytes].concat();
    let header = [field(1, HEADER.as_bytes()), field(2, tenant.as_bytes())].concat();
    let payload = if tenant.is_empty() { Bytes::new() } else { Bytes::from(field(2, &header)) };
    NewMessage { payload, group: Bytes::from(group.to_owned()), ..NewMessage::default() }
}

fn fair() -> Scenario {
    Scenario::with(QueueSettings { fair_by: HEADER.into(), ..QueueSettings::default() })
}

fn send(queue: &mut Scenario, texts: &[&str]) {
    let messages = texts.iter().map(|text| tenant_message(text)).collect();
    queue.at(0).send_as(Send { messages, ..Send::default() });
}

#[track_caller]
fn expect(received: Received, sequences: &[Sequence]) -> Vec<Token> {
    assert_eq!(received.0.iter().map(|delivery| delivery.sequence).collect::<Vec<_>>(), sequences);
    received.0.into_iter().map(|delivery| delivery.token).collect()
}

#[test]
fn deliveries_rotate_between_tenants_with_a_backlog() {
    let mut queue = fair();
    send(&mut queue, &["a", "a", "a", "a", "b", "b", "", ""]);
    expect(queue.at(1).receive("ann", 2), &[1, 5]);
    queue.restart();
    expect(queue.at(1).receive("ann", 9), &[7, 2, 6, 8, 3, 4]);
}

#[test]
fn one_who_comes_late_waits_for_one_round_and_not_for_the_backlog() {
    let mut queue = fair();
    send(&mut queue, &["a", "a", "a", "a"]);
    expect(queue.at(1).receive("ann", 2), &[1, 2]);
    send(&mut queue, &["b", "b"]);
    expect(queue.at(1).receive("ann", 9), &[3, 5, 4, 6]);
}

#[test]
fn one_who_always_sends_again_gets_no_more_than_the_others() {
    let mut queue = fair();
    send(&mut queue, &["a", "a", "a", "b"]);
    let mut turns = Vec::new();
    for _ in 0..5 {
        let delivery = queue.at(1).receive("ann", 1).0.remove(0);
        queue.at(1).ack("ann", &[delivery.token]);
        let is_b = !(1..=3).contains(&delivery.sequence);
        if is_b {
            queue.restart();
            send(&mut queue, &["b"]);
        }
        turns.push(if is_b { 'b' } else { 'a' });
    }
    assert_eq!(turns, ['a', 'b', 'a', 'b', 'a']);
}

#[test]
fn who_loses_messages_loses_no_turns() {
    let mut queue = fair();
    send(&mut queue, &["a", "a", "a", "g:a", "a"]);
    let deleted = DeleteMessages { uid: UID, sequences: vec![1, 2, 3], end_reason: 0 };
    queue.at(0).apply(CommandKind::DeleteMessages(deleted));
    send(&mut queue, &["b", "b", "b"]);
    queue.restart();
    expect(queue.at(1).receive("ann", 9), &[4, 6, 5, 7, 8]);
}

#[test]
fn the_turn_of_a_lost_message_goes_to_one_that_nobody_has_had() {
    let mut queue = fair();
    // All of b wait for their group.
    send(&mut queue, &["g:a", "g:b", "a", "g:b"]);
    let tokens = expect(queue.at(1).receive("ann", 1), &[1]);
    queue.at(1).apply(CommandKind::DeleteMessages(DeleteMessages {
        uid: UID,
        sequences: vec![2],
        end_reason: 0,
    }));
    queue.at(1).ack("ann", &tokens);
    expect(queue.at(2).receive("ann", 9), &[4, 3]);
}

#[test]
fn a_message_that_moves_up_passes_none_of_its_tenant() {
    // Below the level, this node must do what the older ones beside it do.
    for (level, order) in [(Feature::TenantOrder.level(), [3, 4]), (Feature::TenantOrder.level() - 1, [4, 3])]
    {
        let settings = QueueSettings { fair_by: HEADER.into(), ..QueueSettings::default() };
        let mut queue = Scenario::at_level(level, settings);
        send(&mut queue, &["g:a", "g:b", "g:b", "b", "a"]);
        let tokens = expect(queue.at(1).receive("ann", 1), &[1]);
        expect(queue.at(1).receive("bob", 1), &[5]);
        queue.at(1).apply(CommandKind::DeleteMessages(DeleteMessages {
            uid: UID,
            sequences: vec![2],
            end_reason: 0,
        }));
        queue.at(1).ack("ann", &tokens);
        queue.restart();
        expect(queue.at(2).receive("ann", 9), &order);
    }
}

#[test]
fn who_sends_more_than_can_be_taken_does_not_starve() {
    let terms = DeliveryOptions { ttl_ms: 40, ..DeliveryOptions::default() };
    let passing = |tenant: &str| NewMessage { options: Some(Box::new(terms)), ..tenant_message(tenant) };
    let mut queue = fair();
    let mut delivered = [0; 2];
    for now_ms in 0..400 {
        let messages = ["a", "a", "a", "b", "b"].map(passing).to_vec();
        queue.at(now_ms).send_as(Send { messages, ..Send::default() });
        let delivery = queue.at(now_ms).receive("ann", 1).0.remove(0);
        queue.at(now_ms).ack("ann", &[delivery.token]);
        delivered[usize::from((delivery.sequence - 1) % 5 >= 3)] += 1;
    }
    assert_eq!(delivered, [200, 200]);
}

#[test]
fn groups_keep_their_order_and_their_heads_take_turns() {
    let mut queue = fair();
    send(&mut queue, &["g:a", "g:b", "h:a", "h:b", "b"]);
    // The second message of each group may be delivered once the same consumer has the first.
    expect(queue.at(1).receive("ann", 9), &[1, 2, 3, 4, 5]);
    send(&mut queue, &["g:a", "a", "a", "k:b"]);
    expect(queue.at(1).receive("bob", 9), &[9, 7, 8]);
}

#[test]
fn what_waits_for_a_time_has_no_turn_yet() {
    let mut queue = fair();
    let terms = DeliveryOptions { delay_ms: Some(10), ..DeliveryOptions::default() };
    let later = NewMessage { options: Some(Box::new(terms)), ..tenant_message("a") };
    queue.at(0).send_as(Send { messages: vec![later.clone(), later.clone(), later], ..Send::default() });
    send(&mut queue, &["b", "b", "a"]);
    expect(queue.at(1).receive("ann", 2), &[4, 6]);
    queue.restart();
    expect(queue.at(10).receive("ann", 9), &[1, 5, 2, 3]);
}

#[test]
fn a_returned_message_has_its_turn_still() {
    let mut queue = fair();
    send(&mut queue, &["a", "a", "b", "b"]);
    let tokens = expect(queue.at(1).receive("ann", 2), &[1, 3]);
    queue.at(1).nack("ann", &tokens[1..], 0);
    queue.restart();
    expect(queue.at(2).receive("ann", 9), &[3, 2, 4]);
}

#[test]
fn a_queue_becomes_fair_and_stops_while_messages_wait() {
    let mut queue = Scenario::new();
    send(&mut queue, &["a", "a"]);
    queue.change(|settings| settings.fair_by = HEADER.into());
    send(&mut queue, &["a", "a", "b"]);
    queue.restart();
    expect(queue.at(1).receive("ann", 3), &[1, 2, 3]);
    queue.change(|settings| settings.fair_by.clear());
    // New messages are of one tenant from now on. They get rounds as long as others have some.
    send(&mut queue, &["a", "b"]);
    queue.restart();
    let tokens = expect(queue.at(1).receive("ann", 9), &[5, 4, 6, 7]);
    assert_eq!(queue.at(1).ack("ann", &tokens).len(), 4);
}

#[test]
fn what_is_redriven_waits_in_line() {
    let mut queue = Scenario::with(QueueSettings {
        fair_by: HEADER.into(),
        dead_letter_uid: 9,
        max_deliveries: 1,
        ..QueueSettings::default()
    });
    send(&mut queue, &["a", "a", "a", "a", "a"]);
    let tokens = expect(queue.at(1).receive("ann", 4), &[1, 2, 3, 4]);
    // They leave for a dead-letter target that does not exist.
    queue.at(1).settle("ann", SettleAction::Reject, &tokens);
    queue.restart();
    queue.at(1).apply(CommandKind::ParkUndeliverable(ParkUndeliverable {
        uid: UID,
        target: 9,
        numbers: Vec::new(),
        lacks_group: false,
        is_full: false,
    }));
    queue.change(|settings| settings.dead_letter_uid = 0);
    // These have had all their attempts.
    let last = expect(queue.at(1).receive("ann", 9), &[5]);
    queue.at(1).nack("ann", &last, 0);
    assert_eq!(queue.info().parked_count, 5);
    send(&mut queue, &["a", "b"]);
    queue.at(1).apply(CommandKind::Redrive(Redrive { uid: UID, sequences: Vec::new() }));
    queue.restart();
    expect(queue.at(2).receive("ann", 9), &[6, 7, 1, 2, 3, 4, 5]);
}

#[test]
fn a_parked_message_does_not_keep_a_queue_fair() {
    let mut queue = Scenario::with(QueueSettings {
        fair_by: HEADER.into(),
        max_deliveries: 1,
        ..QueueSettings::default()
    });
    send(&mut queue, &["a"]);
    let tokens = expect(queue.at(1).receive("ann", 1), &[1]);
    queue.at(1).nack("ann", &tokens, 0);
    queue.change(|settings| settings.fair_by.clear());
    let terms = DeliveryOptions { delay_ms: Some(10), ..DeliveryOptions::default() };
    let later = NewMessage { options: Some(Box::new(terms)), ..tenant_message("a") };
    queue.at(1).send_as(Send { messages: vec![later], ..Send::default() });
    send(&mut queue, &["a", "b"]);
    queue.at(2).apply(CommandKind::Redrive(Redrive { uid: UID, sequences: Vec::new() }));
    queue.restart();
    // All messages are back in their positions.
    expect(queue.at(11).receive("ann", 9), &[1, 2, 3, 4]);
}
