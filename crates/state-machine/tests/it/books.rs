//! The reasons that the books give in topics and subscriptions, and how long the counts last. The model
//! compares the reasons of queues, and every check of the invariants asks whether the books balance.

use phalanx_state_machine::books::EndReason::{
    Aborted, Acked, AgedOut, Cancelled, Cycle, Damaged, Moved, NoRoute, Purged, QueueDeleted, Retention,
    Rewound, Routed, Skipped, Superseded,
};
use phalanx_state_machine::books::{
    DELETED_BOOKS_KEPT_MS, DELETED_BOOKS_MAX, DELETED_SUM_NAME, EndReason, QueueBooks, RECENT_PERIOD_MS,
};
use phalanx_state_machine::command::{
    Append, AppendBatch, CommandKind, DeleteMessages, DeliveryOptions, DropQueue, Marker, NewMessage, Purge,
    PutQueue, QueueKind, QueueSettings, Receive, Restore, RestoreNext, Seek, Send, Settle, SettleAction,
    SettleItem, Source, Tick, TopicPosition, TopicPositionKind, TrimTopic,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::machine::{BooksScope, MachineKind};
use phalanx_state_machine::reply::Reply;
use phalanx_state_machine::restore::Translator;
use phalanx_state_machine::rows::{self, QueueRow, Table};
use prost::Message as _;

use crate::logs::transactions::{marker, within};
use crate::logs::{batch, put_topic};
use crate::restore::{UIDS_ABOVE, backup_after};
use crate::support::{Driver, ENQUEUE_WHEN_DUE, Rows, enqueue_due, id, with_header};

const KIND: MachineKind = MachineKind::Shard(1);
const TOPIC: u64 = 1;
const SUBSCRIPTION: u64 = 2;
const QUEUE: u64 = 3;

struct BookedShard {
    driver: Driver,
    rows: Rows,
}

impl BookedShard {
    fn at(level: u32, commands: Vec<CommandKind>) -> Self {
        let mut shard = Self { driver: Driver { level, ..Driver::new(KIND) }, rows: Rows::default() };
        shard.apply(commands);
        shard
    }

    /// A second entry lets topics remove what nobody needs. The shard restarts after it.
    fn apply(&mut self, commands: Vec<CommandKind>) {
        let replies = self.driver.apply(commands).replies;
        assert!(!replies.iter().any(|reply| matches!(reply, Reply::Rejected(_))), "{replies:?}");
        self.driver.one(CommandKind::Tick(Tick {}));
        invariants::check(&self.driver.machine).unwrap();
        self.rows.checkpoint(&mut self.driver.machine, true);
        let loaded = self.rows.load(KIND).unwrap();
        assert_eq!(loaded.digest(), self.driver.machine.digest());
        self.driver.machine = loaded;
    }

    fn books(&self, uid: u64) -> Option<QueueBooks> {
        self.driver.machine.books(uid, self.driver.now_ms)
    }

    #[track_caller]
    fn expect(&self, uid: u64, accepted: u64, here: u64, ends: &[(EndReason, u64)]) {
        let books = self.books(uid).unwrap();
        let found: Vec<_> = books.ends.iter().map(|end| (end.reason(), end.count)).collect();
        assert_eq!((books.accepted, books.here, found.as_slice()), (accepted, here, ends));
    }
}

fn put_queue(uid: u64) -> CommandKind {
    CommandKind::PutQueue(PutQueue { uid, version: 1, ..PutQueue::default() })
}

fn put_log() -> CommandKind {
    put_topic(1, QueueSettings { retain_bytes: 1 << 30, ..QueueSettings::default() })
}

fn subscribe(latest_only: bool) -> CommandKind {
    CommandKind::PutQueue(PutQueue {
        uid: SUBSCRIPTION,
        version: 1,
        kind: QueueKind::Subscription.into(),
        source: Some(Source { topic: TOPIC, ..Source::default() }),
        settings: QueueSettings { latest_only, ..QueueSettings::default() },
        ..PutQueue::default()
    })
}

/// All messages have one key.
fn send(uid: u64, count: usize) -> CommandKind {
    let message = NewMessage { group: "key".into(), ..batch(&[1]).send.messages.remove(0) };
    CommandKind::Send(Send { uid, messages: vec![message; count], ..Send::default() })
}

fn append(batches: Vec<AppendBatch>) -> CommandKind {
    CommandKind::Append(Append { uid: TOPIC, batches })
}

fn trim(before: u64, unread_from: u64) -> CommandKind {
    CommandKind::TrimTopic(TrimTopic { uid: TOPIC, before, unread_from, unread_end: u64::MAX })
}

fn purge() -> CommandKind {
    CommandKind::Purge(Purge::all(QUEUE))
}

fn delete(uid: u64) -> CommandKind {
    CommandKind::DropQueue(DropQueue { uid, ..DropQueue::default() })
}

/// Four messages are sent. One is settled and one is deleted, each with its reason.
fn with_reasons(of_settle: EndReason, of_delete: EndReason) -> Vec<CommandKind> {
    let item = SettleItem {
        action: SettleAction::Ack.into(),
        up_to: u64::MAX,
        end_reason: of_settle.into(),
        ..SettleItem::default()
    };
    vec![
        put_queue(QUEUE),
        send(QUEUE, 4),
        CommandKind::Receive(Receive {
            uid: QUEUE,
            consumer: id(1),
            request: id(2),
            messages_max: 1,
            ..Receive::default()
        }),
        CommandKind::Settle(Settle { uid: QUEUE, consumer: id(1), items: vec![item] }),
        CommandKind::DeleteMessages(DeleteMessages {
            uid: QUEUE,
            sequences: vec![2],
            end_reason: of_delete.into(),
        }),
    ]
}

#[test]
fn a_gateway_names_the_reason_and_its_ack_stays_in_the_total_of_acks() {
    let shard = BookedShard::at(10, with_reasons(Cycle, Moved));
    shard.expect(QUEUE, 4, 2, &[(Moved, 1), (Cycle, 1)]);
    assert_eq!(shard.driver.machine.queue_info(QUEUE).unwrap().acked_total, 1);
}

#[test]
fn below_their_level_the_books_leave_no_trace_and_then_open_with_a_balance() {
    let mut shard = BookedShard::at(9, with_reasons(Cycle, Acked));
    let older = BookedShard::at(9, with_reasons(EndReason::Unspecified, EndReason::Unspecified));
    assert_eq!(shard.rows.rows, older.rows.rows);
    shard.driver.level = 10;
    shard.apply(vec![purge()]);
    shard.expect(QUEUE, 3, 0, &[(Acked, 1), (Purged, 2)]);
    assert_eq!(shard.books(QUEUE).unwrap().since_ms, shard.driver.now_ms);
}

#[test]
fn a_topic_tells_routed_messages_from_those_that_matched_nothing() {
    let mut shard = BookedShard::at(10, vec![put_topic(1, QueueSettings::default()), send(TOPIC, 2)]);
    shard.apply(vec![subscribe(false), send(TOPIC, 3)]);
    shard.expect(TOPIC, 5, 3, &[(NoRoute, 2)]);
    shard.apply(vec![delete(TOPIC)]);
    shard.expect(TOPIC, 5, 0, &[(Routed, 3), (NoRoute, 2)]);
    shard.expect(SUBSCRIPTION, 3, 0, &[(QueueDeleted, 3)]);
}

#[test]
fn a_seek_discards_only_what_it_passes() {
    let seek = |sequence| {
        let position = TopicPosition { kind: Some(TopicPositionKind::Sequence(sequence)) };
        CommandKind::Seek(Seek { uid: SUBSCRIPTION, position })
    };
    let mut shard = BookedShard::at(10, vec![put_log(), subscribe(false), send(TOPIC, 5)]);
    shard.apply(vec![seek(3)]);
    shard.expect(SUBSCRIPTION, 8, 3, &[(Rewound, 3), (Skipped, 2)]);
    shard.apply(vec![seek(1)]);
    shard.expect(SUBSCRIPTION, 13, 5, &[(Rewound, 6), (Skipped, 2)]);
}

#[test]
fn a_newer_message_of_a_key_supersedes_the_older_ones() {
    let compacted = put_topic(1, QueueSettings { compact: true, ..QueueSettings::default() });
    let mut shard = BookedShard::at(10, vec![compacted, subscribe(true)]);
    shard.apply(vec![send(TOPIC, 3)]);
    shard.expect(TOPIC, 3, 1, &[(Superseded, 2)]);
    shard.expect(SUBSCRIPTION, 3, 1, &[(Superseded, 2)]);
}

#[test]
fn a_scheduled_message_is_accepted_once() {
    let topic = put_topic(1, QueueSettings { keep_scheduled: true, ..QueueSettings::default() });
    let mut shard = BookedShard::at(10, vec![topic, subscribe(false), put_queue(QUEUE)]);
    for uid in [TOPIC, QUEUE] {
        let options = Some(Box::new(DeliveryOptions { delay_ms: Some(10), ..DeliveryOptions::default() }));
        let message =
            NewMessage { payload: with_header(&[], ENQUEUE_WHEN_DUE), options, ..NewMessage::default() };
        shard.apply(vec![CommandKind::Send(Send { uid, messages: vec![message; 2], ..Send::default() })]);
        shard.expect(uid, 2, 2, &[]);
        shard.apply(vec![CommandKind::CancelScheduled(DeleteMessages {
            uid,
            sequences: vec![1],
            end_reason: 0,
        })]);
        shard.driver.now_ms += 10;
        shard.apply(Vec::new());
        let enter = enqueue_due(&shard.driver.machine, uid);
        shard.apply(vec![enter]);
        shard.expect(uid, 2, 1, &[(Cancelled, 1)]);
    }
    shard.expect(SUBSCRIPTION, 1, 1, &[]);
}

#[test]
fn a_log_counts_records_and_each_missed_one_once() {
    let mut shard = BookedShard::at(10, vec![put_log()]);
    shard.apply(vec![append(vec![batch(&[200, 300])]), trim(250, 10), trim(250, 10)]);
    shard.expect(TOPIC, 500, 250, &[(AgedOut, 10), (Retention, 240)]);
    shard.apply(vec![trim(500, 10)]);
    shard.expect(TOPIC, 500, 0, &[(AgedOut, 10), (Retention, 490)]);
}

#[test]
fn a_missed_record_that_is_still_stored_is_counted_when_it_leaves() {
    let mut shard = BookedShard::at(10, vec![put_log(), subscribe(false), send(TOPIC, 5), trim(4, 1)]);
    shard.expect(TOPIC, 5, 5, &[]);
    shard.apply(vec![delete(SUBSCRIPTION)]);
    shard.expect(TOPIC, 5, 1, &[(AgedOut, 1), (Retention, 3)]);
}

#[test]
fn nobody_misses_a_marker_or_an_aborted_record() {
    let mut shard = BookedShard::at(10, vec![put_log()]);
    for (producer, end) in [(7, Marker::Commit), (8, Marker::Abort), (9, Marker::Commit)] {
        shard.apply(vec![append(vec![within(producer, 1, 0), marker(producer, 1, end)])]);
    }
    shard.expect(TOPIC, 3, 3, &[]);
    shard.apply(vec![trim(6, 1)]);
    shard.expect(TOPIC, 3, 0, &[(AgedOut, 1), (Aborted, 1), (Retention, 1)]);
}

#[test]
fn an_end_is_recent_in_its_period_and_in_the_next_one() {
    let shard = BookedShard::at(10, vec![put_queue(QUEUE), send(QUEUE, 2), purge()]);
    let purged = shard.books(QUEUE).unwrap().ends[0];
    assert_eq!(
        [0, 1, 2].map(|periods| purged.recent(shard.driver.now_ms + periods * RECENT_PERIOD_MS)),
        [2, 2, 0]
    );
}

#[test]
fn the_books_of_a_deleted_queue_last_a_day_and_harmless_ones_do_not_displace_them() {
    let mut shard =
        BookedShard::at(10, vec![put_queue(QUEUE), send(QUEUE, 2), purge(), send(QUEUE, 1), delete(QUEUE)]);
    let short_lived = |uid| {
        let ack = DeleteMessages { uid, sequences: vec![1], end_reason: Acked.into() };
        [put_queue(uid), send(uid, 1), CommandKind::DeleteMessages(ack), delete(uid)]
    };
    shard.apply((10_u64..).take(DELETED_BOOKS_MAX + 2).flat_map(short_lived).collect());
    shard.expect(QUEUE, 3, 0, &[(Purged, 2), (QueueDeleted, 1)]);
    let (page, next) = shard.driver.machine.books_page(BooksScope::DeletedIn(""), 0, 2, shard.driver.now_ms);
    assert_eq!((page[0].uid, page[1].name.as_str(), next), (QUEUE, DELETED_SUM_NAME, Some(13)));
    shard.expect(10, 3, 0, &[(Acked, 3)]);
    shard.driver.now_ms += DELETED_BOOKS_KEPT_MS + 1;
    assert_eq!(shard.books(QUEUE), None);
}

#[test]
fn a_restore_brings_the_books_unless_older_nodes_would_get_them() {
    let mut shard = BookedShard::at(10, with_reasons(Cycle, Moved));
    let key = rows::queue_row_key(QUEUE, Table::Queue, &[]);
    let older = Translator::new(UIDS_ABOVE).for_level(9).row(&key, &shard.rows.rows[&key]).unwrap().unwrap();
    assert_eq!(QueueRow::decode(older.value).unwrap().books, None);
    let restore = Restore {
        uids_above: UIDS_ABOVE,
        uids_through: UIDS_ABOVE + QUEUE,
        step: 1,
        rows: backup_after(shard.rows, &mut shard.driver.machine, shard.driver.now_ms),
        next: RestoreNext::Complete.into(),
        ..Restore::default()
    };
    let mut restored = BookedShard::at(10, vec![CommandKind::Restore(restore)]);
    restored.apply(vec![put_queue(UIDS_ABOVE + QUEUE)]);
    restored.expect(UIDS_ABOVE + QUEUE, 4, 2, &[(Moved, 1), (Cycle, 1)]);
}

#[test]
fn messages_that_a_salvage_does_not_find_count_as_damaged() {
    let mut shard = BookedShard::at(10, vec![put_queue(QUEUE), send(QUEUE, 2)]);
    shard.rows.rows.remove(&rows::page_key(QUEUE, 1)).unwrap();
    shard.driver.machine = shard.rows.load(KIND).unwrap();
    assert_eq!(shard.books(QUEUE).unwrap().unaccounted(), 2);
    shard.rows.rows.extend(shard.driver.machine.count_damage());
    assert_eq!(shard.rows.load(KIND).unwrap().digest(), shard.driver.machine.digest());
    shard.expect(QUEUE, 2, 0, &[(Damaged, 2)]);
}

#[test]
fn deleting_a_log_discards_only_what_a_reported_reader_had_not_read() {
    let shard = BookedShard::at(10, vec![put_log(), send(TOPIC, 5), delete(TOPIC)]);
    shard.expect(TOPIC, 5, 0, &[(AgedOut, 5)]);
    let mut shard = BookedShard::at(10, vec![put_log(), append(vec![batch(&[4, 5])])]);
    shard.apply(vec![append(vec![within(7, 1, 0), marker(7, 1, Marker::Commit)]), trim(0, 6)]);
    shard.apply(vec![delete(TOPIC)]);
    shard.expect(TOPIC, 10, 0, &[(AgedOut, 6), (QueueDeleted, 4)]);
}

#[test]
fn an_auto_acknowledged_reply_is_not_discarded_with_its_queue() {
    let receive = CommandKind::Receive(Receive {
        uid: QUEUE,
        consumer: id(1),
        request: id(2),
        messages_max: 1,
        auto_ack: true,
        ..Receive::default()
    });
    let shard = BookedShard::at(10, vec![put_queue(QUEUE), send(QUEUE, 2), receive, delete(QUEUE)]);
    shard.expect(QUEUE, 2, 0, &[(Acked, 1), (QueueDeleted, 1)]);
}

#[test]
fn a_search_for_unread_ends_looks_at_no_other_queue() {
    let shard = BookedShard::at(10, (1..9).map(put_queue).chain([send(QUEUE, 1), purge()]).collect());
    let (page, next) = shard.driver.machine.books_page(BooksScope::WithUnread, 0, 1, shard.driver.now_ms);
    assert_eq!((page[0].uid, next), (QUEUE, None));
}

#[test]
fn a_restore_brings_the_books_of_deleted_queues_once_unless_it_is_given_up() {
    let mut source = BookedShard::at(10, vec![put_queue(QUEUE), send(QUEUE, 2), delete(QUEUE)]);
    let mut translator = Translator::new(UIDS_ABOVE);
    let translated =
        source.rows.rows.iter().map(|(key, value)| translator.deleted_books(key, value).unwrap());
    let restore = Restore {
        uids_above: UIDS_ABOVE,
        uids_through: UIDS_ABOVE + QUEUE,
        step: 1,
        rows: translated.flatten().collect(),
        next: RestoreNext::Complete.into(),
        ..Restore::default()
    };
    source.apply(vec![CommandKind::Restore(restore.clone())]);
    assert_eq!(source.books(UIDS_ABOVE + QUEUE), None);
    let mut restored = BookedShard::at(10, vec![CommandKind::Restore(restore.clone())]);
    restored.expect(UIDS_ABOVE + QUEUE, 2, 0, &[(QueueDeleted, 2)]);
    let give_up = Restore { step: 2, rows: Vec::new(), next: RestoreNext::GiveUp.into(), ..restore };
    restored.apply(vec![CommandKind::Restore(give_up)]);
    assert_eq!(restored.books(UIDS_ABOVE + QUEUE), None);
}
