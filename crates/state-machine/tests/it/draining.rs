//! A deleted queue stays until the messages that are on their way out have arrived, and its targets forget
//! it.

use phalanx_levels::{Feature, LEVEL};
use phalanx_state_machine::books::EndReason;
use phalanx_state_machine::catalog::{Catalog, Draining};
use phalanx_state_machine::command::{
    CommandKind, ConfirmQueue, CreateQueue, DeleteQueue, DeliveryOptions, DropQueue, ForgetSources,
    MoveMessages, NewMessage, ParkUndeliverable, PutQueue, QueueKind, QueueSettings, Receive, Seek, Send,
    Source, Tick, TopicPosition, TopicPositionKind, Transfer, TransferMessage, Transferred,
};
use phalanx_state_machine::limits::{FORWARD_WINDOW_MESSAGES, SOURCES_MAX, TOMBSTONES_MAX};
use phalanx_state_machine::machine::{BooksScope, MachineKind, TransferRoute};
use phalanx_state_machine::reply::{Effect, Rejection, Reply};

use crate::catalog::{confirm_dropped, create, create_with, delete, row, started};
use crate::support::{Driver, Rows, id};
use crate::targets::{raise, reload};

const TOPIC: u64 = 1;
const SOURCE: u64 = 2;
const TARGET: u64 = 3;
const SHARD: MachineKind = MachineKind::Shard(1);
const GONE: Reply = Reply::Rejected(Rejection::QueueGone);

/// A shard that restarts after each command.
struct Shard {
    driver: Driver,
    rows: Rows,
}

impl Shard {
    fn with_queue(uid: u64, settings: QueueSettings) -> Self {
        let mut shard = Self { driver: Driver::new(SHARD), rows: Rows::default() };
        shard.apply(CommandKind::PutQueue(PutQueue { uid, version: 1, settings, ..PutQueue::default() }));
        shard
    }

    fn with_binding(keep_scheduled: bool) -> Self {
        let mut shard = Self { driver: Driver::new(SHARD), rows: Rows::default() };
        let topic = PutQueue {
            uid: TOPIC,
            version: 1,
            kind: QueueKind::Topic.into(),
            settings: QueueSettings { keep_scheduled, ..QueueSettings::default() },
            ..PutQueue::default()
        };
        let source = Some(Source { topic: TOPIC, target: TARGET, ..Source::default() });
        let kind = QueueKind::Binding.into();
        for put in [topic, PutQueue { uid: SOURCE, version: 1, kind, source, ..PutQueue::default() }] {
            assert_eq!(shard.apply(CommandKind::PutQueue(put)), Reply::Done);
        }
        shard
    }

    fn apply(&mut self, kind: CommandKind) -> Reply {
        let reply = self.driver.one(kind);
        reload(&mut self.driver, &mut self.rows, SHARD);
        while self.driver.machine.next_due_ms() == Some(0) {
            self.driver.one(CommandKind::Tick(Tick {}));
            reload(&mut self.driver, &mut self.rows, SHARD);
        }
        reply
    }

    fn send(&mut self, uid: u64, count: usize, delay_ms: Option<u64>) -> Reply {
        let options = delay_ms.map(|_| Box::new(DeliveryOptions { delay_ms, ..DeliveryOptions::default() }));
        let messages = vec![NewMessage { options, ..NewMessage::default() }; count];
        self.apply(CommandKind::Send(Send { uid, messages, ..Send::default() }))
    }

    fn receive_one(&mut self) -> Reply {
        let receive =
            Receive { uid: SOURCE, consumer: id(1), request: id(2), messages_max: 1, ..Receive::default() };
        self.apply(CommandKind::Receive(receive))
    }

    fn move_out(&mut self, sequences: Vec<u64>) {
        self.apply(CommandKind::MoveMessages(MoveMessages { uid: SOURCE, target: TARGET, sequences }));
    }

    /// Confirms pages as a leader does, until none is left. Returns the sequences of their messages.
    fn transfer_all(&mut self) -> Vec<u64> {
        let mut sequences = Vec::new();
        let route = TransferRoute { source: SOURCE, target: TARGET };
        while self.driver.machine.is_route_pending(route) {
            let page = self.driver.machine.outbox_page(route, 1_000, u64::MAX).unwrap().messages;
            sequences.extend(page.iter().map(|message| message.sequence));
            let last = page.last().unwrap();
            let target = if last.transfer_info.is_some() { TARGET } else { 0 };
            self.apply(CommandKind::Transferred(Transferred { uid: SOURCE, through: last.number, target }));
        }
        sequences
    }

    fn reported(&self) -> Vec<u64> {
        self.driver.machine.all_expired().map(|(uid, ..)| uid).collect()
    }

    /// How many messages of the source are here, were moved, and were deleted with it.
    fn books(&self) -> [u64; 3] {
        let all = self.driver.machine.books_page(BooksScope::DeletedIn(""), SOURCE, 1, self.driver.now_ms).0;
        let count =
            |reason| all[0].ends.iter().filter(|end| end.reason() == reason).map(|end| end.count).sum();
        assert_ne!(all[0].deleted_ms, 0);
        [all[0].here, count(EndReason::Moved), count(EndReason::QueueDeleted)]
    }
}

fn drop_queue(uid: u64) -> CommandKind {
    CommandKind::DropQueue(DropQueue { uid, inboxes_digest: Some(0) })
}

fn give_up() -> CommandKind {
    CommandKind::ParkUndeliverable(ParkUndeliverable { uid: SOURCE, target: TARGET, ..Default::default() })
}

#[test]
fn a_deleted_queue_keeps_only_what_is_on_its_way_out_and_serves_nobody() {
    let mut shard = Shard::with_queue(SOURCE, QueueSettings::default());
    shard.send(SOURCE, 5, None);
    shard.send(SOURCE, 1, Some(60_000));
    shard.move_out(vec![2, 4]);
    shard.receive_one();
    let applied = shard.driver.apply(vec![drop_queue(SOURCE)]);
    assert_eq!(applied.replies, [Reply::Draining]);
    assert!(applied.effects.contains(&Effect::QueueGone { uid: SOURCE }));
    assert_eq!(shard.apply(drop_queue(SOURCE)), Reply::Draining);
    assert_eq!((shard.books(), shard.reported()), ([2, 0, 4], vec![]));
    assert_eq!([shard.send(SOURCE, 1, None), shard.receive_one()], [GONE, GONE]);
    assert_eq!(shard.apply(transfer(SOURCE, 9, 0)), GONE);
    assert_eq!((shard.transfer_all(), shard.reported()), (vec![2, 4], vec![SOURCE]));
    assert_eq!(shard.apply(drop_queue(SOURCE)), Reply::Done);
    assert_eq!((shard.books(), shard.reported()), ([0, 2, 4], vec![]));
}

#[test]
fn below_the_level_a_drop_is_applied_as_older_replicas_apply_it() {
    let mut shard = Shard { driver: Driver::new(SHARD), rows: Rows::default() };
    shard.driver.level = Feature::FinishedTransfers.level() - 1;
    shard.apply(CommandKind::PutQueue(PutQueue { uid: SOURCE, version: 1, ..PutQueue::default() }));
    shard.send(SOURCE, 1, None);
    shard.move_out(vec![1]);
    assert_eq!(shard.apply(drop_queue(SOURCE)), Reply::Done);
    assert_eq!(shard.apply(forget(vec![SOURCE])), Reply::Rejected(Rejection::Unsupported));
}

#[test]
fn a_seek_is_rejected_while_messages_are_leaving_the_subscription() {
    for (level, is_rejected) in
        [(Feature::FinishedTransfers.level() - 1, false), (Feature::FinishedTransfers.level(), true)]
    {
        let mut shard = Shard { driver: Driver::new(SHARD), rows: Rows::default() };
        shard.driver.level = level;
        let topic = PutQueue { uid: TOPIC, version: 1, kind: QueueKind::Topic.into(), ..PutQueue::default() };
        let subscription = PutQueue {
            uid: SOURCE,
            kind: QueueKind::Subscription.into(),
            source: Some(Source { topic: TOPIC, ..Source::default() }),
            ..topic.clone()
        };
        for put in [topic, subscription] {
            assert_eq!(shard.apply(CommandKind::PutQueue(put)), Reply::Done);
        }
        // Only a pulled message can be moved. With a priority, one receive pulls all of them.
        let options = Some(Box::new(DeliveryOptions { priority: 1, ..DeliveryOptions::default() }));
        let messages = vec![NewMessage { options, ..NewMessage::default() }; 2];
        shard.apply(CommandKind::Send(Send { uid: TOPIC, messages, ..Send::default() }));
        shard.receive_one();
        shard.move_out(vec![2]);
        let position = TopicPosition { kind: Some(TopicPositionKind::Latest(true)) };
        let seek = CommandKind::Seek(Seek { uid: SOURCE, position });
        assert_eq!(
            matches!(shard.apply(seek.clone()), Reply::Rejected(Rejection::QueueFull(_))),
            is_rejected
        );
        assert_eq!(shard.transfer_all().len(), usize::from(is_rejected));
        assert_eq!(shard.apply(seek), Reply::Position { sequence: 3 });
    }
}

#[test]
fn a_deleted_queue_forwards_its_whole_backlog_in_order() {
    let settings =
        QueueSettings { forward_to: "target".into(), forward_to_uid: TARGET, ..Default::default() };
    let mut shard = Shard::with_queue(SOURCE, settings);
    (0..3).for_each(|_| _ = shard.send(SOURCE, 1_000, None));
    const { assert!(3_000 > FORWARD_WINDOW_MESSAGES) };
    shard.send(SOURCE, 1, Some(60_000));
    assert_eq!(shard.apply(drop_queue(SOURCE)), Reply::Draining);
    assert_eq!(shard.transfer_all(), Vec::from_iter(1..=3_000));
    assert_eq!(shard.apply(drop_queue(SOURCE)), Reply::Done);
    assert_eq!(shard.books(), [0, 3_000, 1]);
}

#[test]
fn what_a_deleted_target_has_not_taken_ends_with_a_source_that_follows_names() {
    let settings = QueueSettings {
        targets_by_name: true,
        dead_letter: "target".into(),
        dead_letter_uid: TARGET,
        ..QueueSettings::default()
    };
    let mut shard = Shard::with_queue(SOURCE, settings);
    shard.send(SOURCE, 2, None);
    shard.move_out(vec![1, 2]);
    assert_eq!(shard.apply(drop_queue(SOURCE)), Reply::Draining);
    shard.apply(CommandKind::Transferred(Transferred { uid: SOURCE, through: 1, target: TARGET }));
    assert_eq!(shard.apply(give_up()), Reply::Done);
    assert_eq!((shard.books(), shard.reported()), ([0, 1, 1], vec![SOURCE]));
}

#[test]
fn a_deleted_binding_delivers_its_backlog_and_takes_no_new_message() {
    for keep_scheduled in [false, true] {
        let mut shard = Shard::with_binding(keep_scheduled);
        shard.send(TOPIC, 2, None);
        assert_eq!(shard.apply(drop_queue(SOURCE)), Reply::Draining);
        assert!(matches!(shard.send(TOPIC, 3, None), Reply::Sent(_)));
        assert!(shard.driver.machine.holds_up_publishers(SOURCE));
        assert_eq!(shard.transfer_all(), [1, 2]);
        assert_eq!(shard.apply(drop_queue(SOURCE)), Reply::Done);
        assert_eq!(shard.books(), [0, 2, 0]);
    }
}

#[test]
fn a_deleted_binding_that_gives_up_counts_its_backlog_as_deleted() {
    for keep_scheduled in [false, true] {
        let mut shard = Shard::with_binding(keep_scheduled);
        shard.send(TOPIC, 2, None);
        shard.apply(drop_queue(SOURCE));
        shard.apply(give_up());
        assert_eq!((shard.books(), shard.reported()), ([0, 0, 2], vec![SOURCE]));
    }
}

#[test]
fn a_deleted_topic_stays_until_its_bindings_are_dropped() {
    let mut shard = Shard::with_binding(false);
    shard.send(TOPIC, 2, None);
    assert_eq!(shard.apply(drop_queue(TOPIC)), Reply::Draining);
    assert_eq!(shard.send(TOPIC, 1, None), GONE);
    assert!(!shard.driver.machine.holds_up_publishers(SOURCE));
    assert_eq!((shard.transfer_all(), shard.reported()), (vec![1, 2], vec![SOURCE]));
    assert_eq!(shard.apply(drop_queue(TOPIC)), Reply::Draining);
    assert_eq!(shard.apply(drop_queue(SOURCE)), Reply::Done);
    assert_eq!(shard.reported(), [TOPIC]);
    assert_eq!(shard.apply(drop_queue(TOPIC)), Reply::Done);
}

fn transfer(uid: u64, source: u64, inbox_epoch: u64) -> CommandKind {
    let messages = vec![TransferMessage { sequence: 1, ..TransferMessage::default() }];
    CommandKind::Transfer(Transfer {
        uid,
        source,
        messages,
        from_queue: true,
        inbox_epoch,
        ..Default::default()
    })
}

fn forget(sources: Vec<u64>) -> CommandKind {
    CommandKind::ForgetSources(ForgetSources { uid: TARGET, sources })
}

#[test]
fn a_late_transfer_of_a_forgotten_source_is_no_duplicate_even_without_its_tombstone() {
    let mut shard = Shard::with_queue(TARGET, QueueSettings::default());
    let arrived = Reply::Transferred { through: 1 };
    let outdated = Reply::Rejected(Rejection::VersionMismatch { actual: 1 });
    assert_eq!(shard.apply(transfer(TARGET, SOURCE, 0)), arrived);
    assert_eq!(shard.apply(transfer(TARGET, 4, 0)), arrived);
    shard.apply(forget(vec![SOURCE]));
    let later: Vec<u64> = (100..).take(TOMBSTONES_MAX).collect();
    shard.driver.apply(later.chunks(SOURCES_MAX).map(|some| forget(some.to_vec())).collect());
    assert_eq!(shard.apply(transfer(TARGET, SOURCE, 0)), outdated);
    assert_eq!(shard.driver.one(transfer(TARGET, 4, 0)), arrived, "an open inbox needs no epoch");
    assert_eq!(shard.driver.one(transfer(TARGET, 5, 1)), arrived);
    assert_eq!(shard.driver.machine.ready_count(TARGET), 3);
    assert_eq!(shard.driver.machine.next_target(0), Some((TARGET, vec![4, 5])));
}

fn catalog(driver: &Driver) -> &Catalog {
    driver.machine.catalog_state().unwrap()
}

fn confirm_draining(driver: &mut Driver, uid: u64, version: u64) {
    let confirm = CommandKind::ConfirmDraining(ConfirmQueue { uid, version, dropped: false });
    assert_eq!(driver.one(confirm), Reply::Done);
}

#[test]
fn a_draining_row_frees_its_name_and_is_pending_only_after_a_report_of_its_shard() {
    let mut driver = started(1);
    let mut rows = Rows::default();
    raise(&mut driver, LEVEL);
    let uid = row(driver.one(create("orders"))).uid;
    let namesake = row(driver.one(create(&format!("~draining.{uid}"))));
    driver.one(delete("orders"));
    let CommandKind::DeleteQueue(by_name) = delete("orders") else { unreachable!() };
    let report = CommandKind::DeleteQueue(DeleteQueue { uid, ..by_name });
    driver.one(report.clone());
    confirm_draining(&mut driver, uid, 1);
    assert!(catalog(&driver).is_pending(uid), "the report has overtaken the confirmation");
    confirm_draining(&mut driver, uid, 2);
    reload(&mut driver, &mut rows, MachineKind::Catalog);
    assert!(!catalog(&driver).is_pending(uid));
    assert_eq!(catalog(&driver).list(QueueKind::Queue, "default", "", 9), [&namesake]);
    let successor = row(driver.one(create("orders")));
    assert_eq!(row(driver.one(report)).draining(), Draining::Delivers);
    assert!(catalog(&driver).is_pending(uid));
    assert_eq!(row(driver.one(delete(&format!("~draining.{uid}.2")))).draining(), Draining::Discards);
    driver.one(confirm_dropped(uid));
    reload(&mut driver, &mut rows, MachineKind::Catalog);
    assert_eq!(catalog(&driver).lookup("default", "orders"), Some(&successor));
}

#[test]
fn the_subscriptions_of_a_draining_topic_and_draining_parts_belong_to_no_successor() {
    let mut driver = started(2);
    raise(&mut driver, LEVEL);
    let CommandKind::CreateQueue(plain) = create("news") else { unreachable!() };
    let topic = CreateQueue { kind: QueueKind::Topic.into(), ..plain.clone() };
    let kind = QueueKind::Subscription.into();
    let member = CreateQueue { kind, name: "news/all".into(), topic: "news".into(), ..plain };
    let whole = create_with("wide", QueueSettings { parts: 2, ..QueueSettings::default() });
    let creations = [CommandKind::CreateQueue(topic), CommandKind::CreateQueue(member), whole];
    let old = creations.clone().map(|creation| row(driver.one(creation)).uid);
    let CommandKind::DeleteQueue(by_name) = delete("news") else { unreachable!() };
    driver.one(CommandKind::DeleteQueue(DeleteQueue { kind: QueueKind::Topic.into(), ..by_name }));
    driver.apply(vec![delete("wide"), confirm_dropped(old[2]), confirm_dropped(old[2] + 2)]);
    confirm_draining(&mut driver, old[0], 1);
    confirm_draining(&mut driver, old[2] + 1, 1);
    let new = creations.map(|creation| row(driver.one(creation)).uid);
    reload(&mut driver, &mut Rows::default(), MachineKind::Catalog);
    let catalog = catalog(&driver);
    for [topic, member, _] in [old, new] {
        let members: Vec<u64> =
            catalog.subscriptions(catalog.queue(topic).unwrap()).map(|row| row.uid).collect();
        assert_eq!(members, [member]);
    }
    assert!(catalog.is_pending(old[1]) && !catalog.queue(old[2] + 1).unwrap().is_partitioned());
}
