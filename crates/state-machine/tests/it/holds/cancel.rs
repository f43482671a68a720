//! What was cancelled reaches nobody, and what is due cannot be cancelled.

use phalanx_state_machine::command::{
    Inbox, Seek, TopicPosition, TopicPositionKind, Transfer, TransferMessage,
};
use phalanx_state_machine::machine::TransferRoute;
use phalanx_state_machine::restore::Translator;
use phalanx_state_machine::rows::{InboxRow, QueueRow, Table, queue_row_key};
use prost::Message as _;

use super::*;
use crate::restore::UIDS_ABOVE;

const BINDING: u64 = 3;

impl World {
    /// From now on messages are sent to the topic, and a binding brings them to the queue.
    pub(super) fn bind(&mut self, filter: &str) {
        self.target = TOPIC;
        self.apply(CommandKind::OpenInbox(Inbox { uid: UID, binding: BINDING })).unwrap();
        let source = Source { topic: TOPIC, target: UID, filter: filter.into(), ..Source::default() };
        self.put(BINDING, QueueKind::Binding, QueueSettings::default(), Some(source));
    }

    /// Transfers what waits in the binding, twice, as a leader may.
    pub(super) fn transfer(&mut self) {
        let route = TransferRoute { source: BINDING, target: UID };
        if !self.machine().is_route_pending(route) {
            return;
        }
        let page = self.machine().outbox_page(route, 100, u64::MAX).unwrap().messages.into_iter();
        let messages =
            page.map(|one| TransferMessage { sequence: one.number, group: one.group, ..Default::default() });
        let transfer = Transfer {
            uid: UID,
            source: BINDING,
            messages: messages.collect(),
            from_queue: false,
            refusal_is_final: false,
            inbox_epoch: 0,
        };
        for _ in 0..2 {
            self.apply(CommandKind::Transfer(transfer.clone())).unwrap();
        }
    }
}

#[test]
fn only_a_message_that_waits_for_its_first_delivery_is_cancelled() {
    for mut world in both() {
        world.send_all([0, 10, 11, 11].map(|delay_ms| message("", delay_ms)).into());
        let nack = item(SettleAction::Nack, world.receive(ANN)[0].token);
        world.settle(ANN, SettleItem { delay_ms: 11, ..nack }).unwrap();
        world.pass(10);
        assert_eq!(world.cancel(&[1, 2, 3, 3, 9]), Ok(vec![3]));
        world.pass(1);
        assert_eq!(sequences(&world.receive(ANN)), [1, 2, 4]);
    }
}

#[test]
fn a_binding_passes_a_scheduled_message_on_once_when_it_is_due_and_later_ones_at_once() {
    for filter in ["", "not exists(x)"] {
        let mut world = World::new(false, QueueSettings::default());
        world.bind(filter);
        world.send_all(vec![message("a", 10), message("cancelled", 10), message("a", 0)]);
        assert_eq!(world.peek().len(), 1);
        assert_eq!(world.cancel(&[2]), Ok(vec![2]));
        world.pass(10);
        world.send(&["b"]);
        world.transfer();
        assert!(world.receive(ANN).iter().map(|one| &one.group).eq(["a", "a", "b"]));
        world.pass(0);
        assert_eq!(world.machine().queue_info(TOPIC).unwrap().bytes, 0);
    }
}

#[test]
fn a_topic_without_subscriptions_lists_what_is_scheduled_until_it_is_due() {
    let mut world = World { target: TOPIC, ..World::new(false, QueueSettings::default()) };
    world.send_all([20, 0, 10, 30].map(|delay_ms| message("", delay_ms)).into());
    world.cancel(&[4]).unwrap();
    for expected in [&[3, 1][..], &[1], &[]] {
        let page = world.machine().delayed_page(TOPIC, (0, 0), &ALL).unwrap();
        assert!(page.messages.iter().map(|one| &one.sequence).eq(expected));
        world.pass(10);
    }
    assert_eq!(world.machine().queue_info(TOPIC).unwrap().bytes, 0);
}

#[test]
fn a_cancelled_message_does_not_come_back_with_a_seek() {
    let mut world = World::new(true, QueueSettings::default());
    world.put(TOPIC, QueueKind::Topic, QueueSettings { retain_ms: 9_000, ..QueueSettings::default() }, None);
    world.send_all(vec![message("", 10); 2]);
    world.cancel(&[1]).unwrap();
    world.pass(10);
    let position = TopicPosition { kind: Some(TopicPositionKind::Earliest(true)) };
    world.apply(CommandKind::Seek(Seek { uid: UID, position })).unwrap();
    assert_eq!(world.peek().len(), 1);
    assert_eq!(world.machine().log_page(TOPIC, &ALL).unwrap().0.messages.len(), 1);
    assert_eq!(sequences(&world.receive(ANN)), [2]);
}

#[test]
fn the_copies_of_a_message_are_cancelled_with_it() {
    let mut world = World::new(true, QueueSettings::default());
    let filter = "false; copy if not exists(x) set $y = 1".into();
    let source = Source { topic: TOPIC, filter, ..Source::default() };
    world.put(UID, QueueKind::Subscription, QueueSettings::default(), Some(source));
    world.send_all(vec![message("a", 10), message("b", 10)]);
    assert_eq!(world.machine().queue_info(TOPIC).unwrap().delayed_count, 2);
    assert_eq!(world.cancel(&[1]), Ok(vec![1]));
    world.pass(10);
    assert!(world.receive(ANN).iter().map(|one| &one.group).eq(["b"]));
}

#[test]
fn a_transaction_cancels_all_or_nothing() {
    for mut world in both() {
        world.send_all(vec![message("", 10), message("", 0)]);
        let uid = world.target;
        let cancel = |sequences| Transaction {
            cancels: vec![DeleteMessages { uid, sequences, end_reason: 0 }],
            ..Default::default()
        };
        assert!(is_invalid(world.transact(cancel(vec![1, 2]))));
        assert_eq!(world.peek().len(), 2);
        world.transact(cancel(vec![1])).unwrap();
        assert_eq!(world.peek().len(), 1);
    }
}

#[test]
fn a_topic_that_does_not_keep_scheduled_messages_refuses_to_cancel() {
    let mut world = World { target: 9, ..World::new(false, QueueSettings::default()) };
    world.put(9, QueueKind::Topic, QueueSettings::default(), None);
    assert!(is_invalid(world.cancel(&[1])));
}

#[test]
fn a_restored_target_still_knows_what_it_took_under_numbers_beyond_the_end_of_the_topic() {
    let settings = QueueSettings { keep_scheduled: true, ..QueueSettings::default() };
    let source = Some(Source { topic: TOPIC, target: UID, ..Source::default() });
    // An earlier restore has raised the numbers.
    let inboxes = vec![InboxRow { source: BINDING, through: 900, refused: 0 }];
    let rows = [
        (
            TOPIC,
            QueueRow { kind: QueueKind::Topic.into(), next_sequence: 5, settings, ..QueueRow::default() },
        ),
        (BINDING, QueueRow { kind: QueueKind::Binding.into(), source, ..QueueRow::default() }),
        (UID, QueueRow { inboxes, ..QueueRow::default() }),
    ];
    let mut translator = Translator::new(UIDS_ABOVE);
    let [_, _, target] = rows.map(|(uid, row)| {
        translator.row(&queue_row_key(uid, Table::Queue, &[]), &row.encode_to_vec().into())
    });
    assert_eq!(QueueRow::decode(target.unwrap().unwrap().value).unwrap().inboxes[0].through, 900);
}
