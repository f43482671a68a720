//! Delayed messages: when they are delivered, who waits for them, and how they are found and cancelled.

use phalanx_state_machine::command::{
    CommandKind, DeleteMessages, DeliveryOptions, NewMessage, QueueSettings, Send,
};
use phalanx_state_machine::ids::Sequence;
use phalanx_state_machine::machine::{MessageState, PeekQuery};
use phalanx_state_machine::reply::{Rejection, Reply};

use super::scenario::{Received, Scenario, UID, grouped};

/// A message with that delay after it is sent.
fn delayed(text: &str, delay_ms: u64) -> NewMessage {
    let terms = DeliveryOptions { delay_ms: Some(delay_ms), ..DeliveryOptions::default() };
    NewMessage { options: Some(Box::new(terms)), ..grouped(text) }
}

/// A message that is not delivered before that time of day.
fn deliver_at(text: &str, deliver_at_ms: u64) -> NewMessage {
    NewMessage {
        options: Some(Box::new(DeliveryOptions { deliver_at_ms, ..DeliveryOptions::default() })),
        ..grouped(text)
    }
}

fn with_overtaking() -> Scenario {
    Scenario::with(QueueSettings { group_delay_skip: true, ..QueueSettings::default() })
}

impl Scenario {
    fn send_at(&mut self, now_ms: u64, messages: Vec<NewMessage>) {
        self.at(now_ms).send_as(Send { messages, ..Send::default() });
    }

    fn take(&mut self, now_ms: u64, who: &str) -> Received {
        self.at(now_ms).receive(who, 9)
    }

    fn delete(&mut self, now_ms: u64, sequences: &[Sequence]) -> (Vec<Sequence>, Vec<Sequence>) {
        let delete = DeleteMessages { uid: UID, sequences: sequences.to_vec(), end_reason: 0 };
        match self.at(now_ms).apply(CommandKind::DeleteMessages(delete)) {
            Reply::Deleted { removed, leased } => (removed, leased),
            other => panic!("a deletion was answered {other:?}"),
        }
    }

    fn look(&self, count_max: usize) -> PeekQuery<'static> {
        PeekQuery { from: 0, group: None, count_max, bytes_max: u64::MAX }
    }
}

#[test]
fn a_message_takes_its_own_place_when_it_is_due() {
    let mut queue = Scenario::new();
    queue.send_at(0, vec![delayed("m1", 100), grouped("m2"), deliver_at("m3", 50), grouped("m4")]);
    assert_eq!((queue.info().ready_count, queue.info().delayed_count), (4, 2));
    queue.restart();
    assert_eq!(queue.machine.next_due_ms(), Some(50));
    queue.at(49).receive("ann", 1).expect(&["m2"]);
    queue.at(100).tick();
    assert!(queue.has_woken_any());
    queue.take(100, "ann").expect(&["m1", "m3", "m4"]);
}

#[test]
fn a_wish_for_the_past_is_no_delay_and_of_two_the_later_counts() {
    let mut queue = Scenario::with(QueueSettings { delay_ms: 30, ..QueueSettings::default() });
    let both = DeliveryOptions { delay_ms: Some(10), deliver_at_ms: 1_020, ..DeliveryOptions::default() };
    let both = NewMessage { options: Some(Box::new(both)), ..grouped("both") };
    queue
        .send_at(1_000, vec![deliver_at("past", 999), delayed("now", 0), both, grouped("as the queue says")]);
    queue.take(1_000, "ann").expect(&["past", "now"]);
    queue.take(1_019, "ann").expect_empty();
    queue.take(1_020, "ann").expect(&["both"]);
    queue.take(1_029, "ann").expect_empty();
    queue.take(1_030, "ann").expect(&["as the queue says"]);
}

#[test]
fn a_group_waits_for_a_delayed_message_and_others_do_not() {
    let mut queue = Scenario::new();
    queue.at(0).attach("ann", 1, 9);
    queue.send_at(0, vec![grouped("a:a1"), delayed("a:a2", 100), grouped("a:a3"), grouped("b:b1")]);
    queue.delivered("ann").expect(&["a1", "b1"]);
    queue.at(100).tick();
    queue.delivered("ann").expect(&["a2", "a3"]);
}

#[test]
fn a_group_that_skips_passes_a_delayed_message_which_then_comes_before_what_nobody_has() {
    let mut queue = with_overtaking();
    queue.send_at(0, vec![delayed("a:a1", 100), grouped("a:a2"), grouped("a:a3"), grouped("a:a4")]);
    queue.restart();
    let in_hand = queue.at(0).receive("ann", 2).expect(&["a2", "a3"]);
    queue.at(100).tick();
    queue.restart();
    // It comes before a4, but not while other messages of its group are leased.
    queue.take(100, "bob").expect_empty();
    queue.take(100, "ann").expect_empty();
    queue.at(101).ack("ann", &in_hand);
    let alone = queue.take(102, "bob").expect(&["a1"]);
    queue.restart();
    queue.take(103, "bob").expect_empty();
    queue.take(103, "ann").expect_empty();
    queue.at(104).nack("bob", &alone, 10);
    // Later messages may overtake it again while it waits.
    let last = queue.take(104, "ann").expect(&["a4"]);
    queue.at(114).tick();
    queue.take(114, "bob").expect_empty();
    queue.at(115).ack("ann", &last);
    let alone = queue.take(116, "ann").expect(&["a1"]);
    queue.at(117).ack("ann", &alone);
    assert_eq!((queue.info().group_count, queue.info().acked_total), (0, 4));
}

#[test]
fn a_strict_queue_takes_a_delay_of_its_own_and_of_single_messages_only_if_it_skips_them() {
    let strict = QueueSettings { strict: true, delay_ms: 10, ..QueueSettings::default() };
    let mut queue = Scenario::with(strict.clone());
    let send = Send { messages: vec![delayed("m1", 100)], ..Send::default() };
    let refused = queue.at(0).try_send(send).unwrap_err();
    assert!(matches!(&refused, Rejection::Invalid(text) if text.contains("group-delay-skip")), "{refused}");
    queue.send_at(0, vec![grouped("m1")]);
    queue.send_at(5, vec![grouped("m2")]);
    queue.take(10, "ann").expect(&["m1"]);
    queue.take(15, "ann").expect(&["m2"]);
    let mut queue = Scenario::with(QueueSettings { group_delay_skip: true, ..strict });
    queue.send_at(0, vec![delayed("m1", 100), delayed("m2", 0)]);
    let first = queue.take(0, "ann").expect(&["m2"]);
    queue.at(1).ack("ann", &first);
    queue.take(100, "ann").expect(&["m1"]);
}

#[test]
fn delayed_messages_are_listed_by_their_time_and_seen_in_their_place() {
    let mut queue = with_overtaking();
    queue.send_at(0, vec![delayed("a:m1", 300), grouped("a:m2"), delayed("b:m3", 100), delayed("a:m4", 200)]);
    let times = |standing: &MessageState| match standing {
        MessageState::Delayed { until_ms } => *until_ms,
        other => panic!("{other:?}"),
    };
    let mut listed = Vec::new();
    let mut after = Some((0, 0));
    while let Some(place) = after {
        let page = queue.machine.delayed_page(UID, place, &queue.look(1)).unwrap();
        assert!(page.messages.len() <= 1);
        listed.extend(page.messages.iter().map(|seen| (seen.sequence, times(&seen.state))));
        after = page.next;
    }
    assert_eq!(listed, [(3, 100), (4, 200), (1, 300)]);
    let of_group = PeekQuery { group: Some(b"a"), ..queue.look(9) };
    let page = queue.machine.delayed_page(UID, (0, 0), &of_group).unwrap();
    assert_eq!(page.messages.iter().map(|seen| seen.sequence).collect::<Vec<_>>(), [4, 1]);
    let page = queue.machine.peek(UID, &of_group).unwrap();
    assert_eq!(page.messages.iter().map(|seen| seen.sequence).collect::<Vec<_>>(), [1, 2, 4]);
    let page = queue.machine.peek(UID, &PeekQuery { from: 2, ..of_group }).unwrap();
    assert_eq!(page.messages.iter().map(|seen| seen.sequence).collect::<Vec<_>>(), [2, 4]);
}

#[test]
fn what_nobody_has_in_hand_is_deleted_by_sequence_and_its_group_goes_on() {
    let mut queue = Scenario::new();
    queue.send_at(0, vec![grouped("a:a1"), delayed("a:a2", 100), grouped("a:a3"), grouped("loose")]);
    let first = queue.at(0).receive("ann", 1).expect(&["a1"]);
    assert_eq!(queue.delete(1, &[4, 1, 2, 2, 99]), (vec![4, 2], vec![1]));
    queue.restart();
    queue.take(2, "ann").expect(&["a3"]);
    queue.at(3).ack("ann", &first);
    assert_eq!(queue.info().ready_count, 0);
}

#[test]
fn deleting_what_is_in_the_way_hands_out_what_is_behind_it() {
    let mut queue = with_overtaking();
    queue.at(0).attach("ann", 1, 1);
    queue.send_at(0, vec![delayed("a:a1", 10), grouped("a:a2")]);
    let tokens = queue.delivered("ann").expect(&["a2"]);
    queue.at(10).tick();
    assert_eq!(queue.delete(11, &[1]), (vec![1], vec![]));
    queue.at(12).ack("ann", &tokens);
    queue.delivered("ann").expect_empty();
    assert_eq!(queue.info().group_count, 0);
}
