//! One sample of each command.

use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{
    Attach, Backoff, Batch, BeginRestore, CheckDigest, ChunkMatches, CommandKind, ConfirmQueue,
    ConsumerProgress, CreateQueue, DeleteAccess, DeleteMessages, DeleteQueue, DeliveryOptions, DependOn,
    Detach, DropQueue, DropSchedule, ForgetSources, Growth, Inbox, Mark, MoveMessages, NameRestored,
    NewMessage, Overflow, ParkUndeliverable, PauseSchedule, PlanSchedule, Purge, PutQueue, PutSchedule,
    QueueKind, QueueSettings, Receive, Redrive, Replay, Restore, RestoreNext, RestoredRow, RevokeAccessKeys,
    Seek, Send, SetWindow, Settle, SettleAction, SettleItem, Source, TermStart, Tick, TokenRange,
    TopicPosition, TopicPositionKind, Transaction, Transfer, TransferMessage, TransferTimes, Transferred,
    UpdateQueue,
};
use phalanx_state_machine::ids::Id128;

use super::catalog_commands::{
    access, annotated_samples, catalog_samples, member_samples, move_samples, new_access, policy_samples,
    record_samples,
};
use super::{bytes, check};

pub fn id(number: u64) -> Id128 {
    Id128 { hi: 0x1111_2222_3333_4444, lo: number }
}

pub fn settings() -> QueueSettings {
    QueueSettings {
        lease_ms: 30_001,
        strict: true,
        length_max: 30_002,
        bytes_max: 3_000_000,
        dedup_window_ms: 30_004,
        resume_ms: 30_005,
        body_bytes_max: 30_006,
        ..QueueSettings::default()
    }
}

fn name_of_put(put: &PutQueue) -> &'static str {
    match put {
        _ if put.kind() == QueueKind::Binding => "put-binding",
        _ if put.start.is_some() => "put-subscription-at",
        _ if put.source.is_some() => "put-subscription",
        _ if put.settings.retain_ms != 0 => "put-topic-retained",
        _ if put.settings.expires_ms != 0 => "put-queue-expires",
        _ if put.settings.delay_ms != 0 => "put-queue-delay",
        _ if put.settings.ttl_ms != 0 => "put-queue-ttl",
        _ if put.settings.max_deliveries != 0 => "put-queue-retries",
        _ if put.settings.single_active => "put-queue-consumers",
        _ if put.settings.auto_delete => "put-queue-temporary",
        _ if !put.settings.fair_by.is_empty() => "put-queue-fair",
        _ if put.settings.ttl_retroactive => "put-queue-retroactive",
        _ if put.settings.ready_max != 0 => "put-queue-ready-max",
        _ if put.settings.dead_letter_on != 0 => "put-queue-dead-letter-on",
        _ if put.settings.dead_letter_uid != 0 => "put-queue-dead-letter",
        _ if put.first_token == 0 => "put-queue",
        _ => "put-queue-tokens",
    }
}

/// A new kind of command does not compile without a name here, and the tests below then ask for its file.
#[expect(clippy::too_many_lines, reason = "a line for each kind")]
fn name(kind: &CommandKind) -> &'static str {
    match kind {
        CommandKind::Tick(_) => "tick",
        CommandKind::TermStart(_) => "term-start",
        CommandKind::PutQueue(put) => name_of_put(put),
        CommandKind::DropQueue(_) => "drop-queue",
        CommandKind::Purge(_) => "purge",
        CommandKind::DeleteMessages(_) => "delete-messages",
        CommandKind::Redrive(_) => "redrive",
        CommandKind::PutSchedule(_) => "put-schedule",
        CommandKind::PlanSchedule(_) => "plan-schedule",
        CommandKind::PauseSchedule(_) => "pause-schedule",
        CommandKind::DropSchedule(_) => "drop-schedule",
        CommandKind::Restore(_) => "restore",
        CommandKind::BeginRestore(_) => "begin-restore",
        CommandKind::NameRestored(named) if !named.records.is_empty() => "name-restored-records",
        CommandKind::NameRestored(named) if !named.access.is_empty() => "name-restored-rules",
        CommandKind::NameRestored(_) => "name-restored",
        CommandKind::Send(send) if send.mandatory => "send-mandatory",
        CommandKind::Send(send) if send.outbox_target != 0 => "send-onward",
        CommandKind::Send(send) => match send.messages.first().and_then(|message| message.options.as_ref()) {
            None => "send",
            Some(terms) if terms.ttl_ms != 0 => "send-ttl",
            Some(terms) if terms.priority != 0 => "send-priority",
            Some(_) => "send-delayed",
        },
        CommandKind::Receive(receive) if receive.remember_empty => "receive-last",
        CommandKind::Receive(receive) if receive.auto_ack => "receive-auto-ack",
        CommandKind::Receive(receive) if !receive.sequences.is_empty() => "receive-parked",
        CommandKind::Receive(_) => "receive",
        CommandKind::Attach(attach) if attach.progress.is_some() => "attach-progress",
        CommandKind::Attach(attach) if attach.auto_ack => "attach-auto-ack",
        CommandKind::Attach(_) => "attach",
        CommandKind::Detach(_) => "detach",
        CommandKind::SetWindow(_) => "set-window",
        CommandKind::Settle(settle) if settle.items.iter().any(|item| item.group_state.is_some()) => {
            "settle-state"
        }
        CommandKind::Settle(settle) if settle.items[0].action() == SettleAction::ParkDamaged => {
            "settle-damaged"
        }
        CommandKind::Settle(_) => "settle",
        CommandKind::Seek(seek) => match seek.position.kind {
            None | Some(TopicPositionKind::Earliest(_)) => "seek-earliest",
            Some(TopicPositionKind::Latest(_)) => "seek-latest",
            Some(TopicPositionKind::Sequence(_)) => "seek-sequence",
            Some(TopicPositionKind::Time(_)) => "seek-time",
            Some(TopicPositionKind::Mark(_)) => "seek-mark",
            Some(TopicPositionKind::Backlog(_)) => unreachable!("see `standalone`"),
        },
        CommandKind::Hold(_)
        | CommandKind::SetCredit(_)
        | CommandKind::CancelScheduled(_)
        | CommandKind::AssignSelected(_)
        | CommandKind::PullWaiting(_) => unreachable!("see `holds`"),
        CommandKind::EnqueueDue(_) => unreachable!("see `copies`"),
        CommandKind::Forget(_) => unreachable!("see `forgetting`"),
        CommandKind::Redeclare(_) | CommandKind::EndIf(_) => unreachable!("see `lifetime`"),
        CommandKind::Mark(_) => "mark",
        CommandKind::Replay(_) => "replay",
        CommandKind::Transfer(transfer) if transfer.messages.iter().any(|one| one.times != 0) => {
            "transfer-dated"
        }
        CommandKind::Transfer(transfer) if transfer.messages.iter().any(|one| one.deliver_at_ms != 0) => {
            "transfer-delayed"
        }
        CommandKind::Transfer(transfer) if transfer.messages.iter().any(|one| one.expires_ms != 0) => {
            "transfer-ttl"
        }
        CommandKind::Transfer(transfer) if transfer.from_queue => "transfer-letters",
        CommandKind::Transfer(transfer) if transfer.messages.iter().any(|one| one.priority != 0) => {
            "transfer-priority"
        }
        CommandKind::Transfer(_) => "transfer",
        CommandKind::Transferred(to) if to.target != 0 => "transferred-letters",
        CommandKind::Transferred(_) => "transferred",
        CommandKind::ParkUndeliverable(_) => "strand",
        CommandKind::MoveMessages(_) => "move-messages",
        CommandKind::Transaction(_) => "transaction",
        CommandKind::Append(_) => "append",
        CommandKind::TrimTopic(_) => "trim-topic",
        CommandKind::OpenInbox(_) => "open-inbox",
        CommandKind::CloseInbox(_) => "close-inbox",
        CommandKind::ForgetSources(_) => "forget-sources",
        CommandKind::ConfirmDraining(_) => "confirm-draining",
        CommandKind::CheckDigest(_) => "check-digest",
        CommandKind::Bootstrap(_) => "bootstrap",
        CommandKind::CreateQueue(create) if !create.target.is_empty() => "create-binding",
        CommandKind::CreateQueue(create) if !create.colocate_with.is_empty() => "create-queue-beside",
        CommandKind::CreateQueue(create) if create.start.is_some() => "create-subscription-at",
        CommandKind::CreateQueue(create) if create.kind != 0 => "create-subscription",
        CommandKind::CreateQueue(_) => "create-queue",
        CommandKind::UpdateQueue(update) if update.kind != 0 => "update-subscription",
        CommandKind::UpdateQueue(update) if update.uid != 0 => "update-queue-uid",
        CommandKind::UpdateQueue(_) => "update-queue",
        CommandKind::DeleteQueue(delete) if delete.kind != 0 => "delete-topic",
        CommandKind::DeleteQueue(delete) if delete.uid != 0 => "delete-queue-uid",
        CommandKind::DeleteQueue(_) => "delete-queue",
        CommandKind::CreateAnnotated(_) => "create-annotated",
        CommandKind::UpdateAnnotated(_) => "update-annotated",
        CommandKind::ConfirmQueue(_) => "confirm-queue",
        CommandKind::JoinNode(_) => "join-node",
        CommandKind::SetNode(_) => "set-node",
        CommandKind::PlaceGroup(_) => "place-group",
        CommandKind::ConfirmGroup(_) => "confirm-group",
        CommandKind::Balance(_) => "balance",
        CommandKind::AddShards(_) => "add-shards",
        CommandKind::OpenShard(_) => "open-shard",
        CommandKind::PutAccess(_) => "put-access",
        CommandKind::DeleteAccess(_) => "delete-access",
        CommandKind::PutNewAccess(_) => "put-new-access",
        CommandKind::RevokeAccessKeys(_) => "revoke-access-keys",
        CommandKind::CatchUp(_) => "catch-up",
        CommandKind::DependOn(_) => "depend-on",
        CommandKind::BalanceQueues(_) => "balance-queues",
        CommandKind::HandOver(_) => "hand-over",
        CommandKind::MoveQueue(_) => "move-queue",
        CommandKind::StepMove(_) => "step-move",
        CommandKind::RaiseLevel(_) => "raise-level",
        CommandKind::PutPolicy(_) => "put-policy",
        CommandKind::DeletePolicy(_) => "delete-policy",
        CommandKind::PutRecord(_) => "put-record",
        CommandKind::DeleteRecord(_) => "delete-record",
    }
}

/// Number of samples: one for each kind of command, and further ones for fields that were added later.
const KINDS: usize = 110;

fn samples() -> Vec<CommandKind> {
    let mut all = shard_samples();
    all.extend(delay_samples());
    all.extend(ttl_samples());
    all.extend(retry_samples());
    all.extend(letter_samples());
    all.extend(consumer_samples());
    all.extend(schedule_samples());
    all.extend(topic_samples());
    all.extend(binding_samples());
    all.extend(catalog_samples());
    all.extend(annotated_samples());
    all.extend(member_samples());
    all.extend(policy_samples());
    all.extend(record_samples());
    all.extend(super::logs::log_samples());
    all.extend([
        CommandKind::PutAccess(access()),
        CommandKind::DeleteAccess(DeleteAccess { name: "user:ann".into() }),
        CommandKind::PutNewAccess(new_access()),
        CommandKind::DependOn(DependOn { shard: 2, next_index: 300 }),
        CommandKind::Attach(Attach {
            progress: Some(Box::new(ConsumerProgress { first_incarnation: 4, last_token: 5 })),
            ..Attach::default()
        }),
        CommandKind::RevokeAccessKeys(RevokeAccessKeys { name: "user:ann".into() }),
        CommandKind::NameRestored(NameRestored {
            uids_above: 101,
            policies: vec![super::catalog_commands::policy()],
            access: vec![access()],
            ..NameRestored::default()
        }),
    ]);
    all.extend(restore_samples());
    all.extend(move_samples());
    all.push(damage_sample());
    all
}

fn window_sample() -> CommandKind {
    CommandKind::SetWindow(SetWindow {
        uid: 3,
        consumer: id(4),
        incarnation: 2,
        window_messages: 16,
        window_bytes: 17_000,
        retire: false,
    })
}

fn damage_sample() -> CommandKind {
    let item = SettleItem {
        action: SettleAction::ParkDamaged.into(),
        tokens: vec![TokenRange { first: 5, last: 15 }, TokenRange { first: 105, last: 115 }],
        up_to: 305,
        delay_ms: 1_500,
        lease_ms: 2_500,
        ..SettleItem::default()
    };
    CommandKind::Settle(Settle { uid: 3, consumer: id(4), items: vec![item] })
}

fn restore_samples() -> Vec<CommandKind> {
    let row = RestoredRow { key: bytes("key"), value: bytes("value") };
    let entry = QueueEntry { uid: 104, name: "orders".into(), group: 2, version: 5, ..QueueEntry::default() };
    vec![
        CommandKind::Restore(Restore {
            uids_above: 101,
            uids_through: 202,
            step: 3,
            rows: vec![row],
            next: RestoreNext::Complete.into(),
            dropped: vec![105, 106],
            by_wall_clock: false,
            gap_ms: 0,
        }),
        CommandKind::BeginRestore(BeginRestore { uid_count: 1_001 }),
        CommandKind::NameRestored(NameRestored {
            uids_above: 101,
            entries: vec![entry],
            is_last: true,
            ..NameRestored::default()
        }),
    ]
}

fn place(kind: TopicPositionKind) -> TopicPosition {
    TopicPosition { kind: Some(kind) }
}

fn topic_samples() -> Vec<CommandKind> {
    vec![
        CommandKind::PutQueue(PutQueue {
            uid: 5,
            version: 6,
            kind: QueueKind::Subscription.into(),
            source: Some(Source { topic: 4, pattern: "*.eu".into(), filter: "n >= 2".into(), target: 0 }),
            ..PutQueue::default()
        }),
        CommandKind::Send(Send { uid: 4, mandatory: true, ..Send::default() }),
        CommandKind::Receive(Receive { uid: 3, remember_empty: true, ..Receive::default() }),
        CommandKind::PutQueue(PutQueue {
            uid: 5,
            version: 6,
            kind: QueueKind::Subscription.into(),
            start: Some(place(TopicPositionKind::Time(1_700_000_000_001))),
            ..PutQueue::default()
        }),
        CommandKind::PutQueue(PutQueue {
            uid: 4,
            version: 7,
            settings: QueueSettings {
                retain_ms: 3_600_000,
                retain_bytes: 70_000,
                ..QueueSettings::default()
            },
            kind: QueueKind::Topic.into(),
            ..PutQueue::default()
        }),
        CommandKind::PutQueue(PutQueue {
            uid: 4,
            version: 8,
            settings: QueueSettings {
                compact: true,
                latest_only: true,
                expires_ms: 60_007,
                exclusive: true,
                ..QueueSettings::default()
            },
            ..PutQueue::default()
        }),
        CommandKind::DeleteQueue(DeleteQueue { name: "reply".into(), uid: 9, ..DeleteQueue::default() }),
        CommandKind::UpdateQueue(UpdateQueue { name: "reply".into(), uid: 9, ..UpdateQueue::default() }),
        CommandKind::CreateQueue(CreateQueue {
            name: "prices/eu".into(),
            kind: QueueKind::Subscription.into(),
            start: Some(place(TopicPositionKind::Sequence(77))),
            ..CreateQueue::default()
        }),
        CommandKind::Seek(Seek { uid: 5, position: place(TopicPositionKind::Earliest(true)) }),
        CommandKind::Seek(Seek { uid: 5, position: place(TopicPositionKind::Latest(true)) }),
        CommandKind::Seek(Seek { uid: 5, position: place(TopicPositionKind::Sequence(78)) }),
        CommandKind::Seek(Seek { uid: 5, position: place(TopicPositionKind::Time(1_700_000_000_002)) }),
        CommandKind::Seek(Seek { uid: 5, position: place(TopicPositionKind::Mark("before".into())) }),
        CommandKind::Mark(Mark { uid: 5, name: "before".into(), remove: true }),
        CommandKind::Replay(Replay {
            uid: 5,
            version: 6,
            from: 100,
            end: 164,
            matches: vec![ChunkMatches { chunk: 2, bits: 0x8000_0000_0000_0001 }],
        }),
    ]
}

fn receive() -> Receive {
    Receive {
        uid: 3,
        consumer: id(4),
        request: id(5),
        messages_max: 6,
        bytes_max: 7_000,
        lease_ms: 8_000,
        ..Receive::default()
    }
}

fn shard_samples() -> Vec<CommandKind> {
    let range = |first| TokenRange { first, last: first + 10 };
    let message = |payload, group, dedup| NewMessage {
        payload: bytes(payload),
        group: bytes(group),
        dedup_hash: dedup,
        options: None,
    };
    let item = |action: SettleAction, first| SettleItem {
        action: action.into(),
        tokens: vec![range(first), range(first + 100)],
        up_to: first + 300,
        delay_ms: 1_500,
        lease_ms: 2_500,
        ..SettleItem::default()
    };
    vec![
        CommandKind::Tick(Tick {}),
        CommandKind::TermStart(TermStart { term: 7, leader: 12 }),
        CommandKind::PutQueue(PutQueue {
            uid: 3,
            version: 4,
            namespace: "default".into(),
            name: "orders".into(),
            settings: settings(),
            first_token: 0,
            ..PutQueue::default()
        }),
        CommandKind::PutQueue(PutQueue { uid: 3, version: 1, first_token: 2 << 40, ..Default::default() }),
        CommandKind::DropQueue(DropQueue { uid: 3, inboxes_digest: None }),
        CommandKind::Purge(Purge::all(3)),
        CommandKind::Send(Send {
            uid: 3,
            producer: Some(id(1)),
            producer_sequence: 8,
            request: Some(id(2)),
            messages: vec![message("first", "customer-1", Some(id(3))), message("second", "", None)],
            ..Send::default()
        }),
        CommandKind::Receive(receive()),
        CommandKind::Attach(Attach {
            uid: 3,
            consumer: id(4),
            incarnation: 2,
            name: "worker".into(),
            window_messages: 256,
            window_bytes: 8_000_000,
            lease_ms: 9_000,
            in_flight: vec![range(20), range(40)],
            ..Attach::default()
        }),
        CommandKind::Detach(Detach {
            uid: 3,
            consumer: id(4),
            incarnation: 2,
            clean: true,
            ..Detach::default()
        }),
        window_sample(),
        CommandKind::Settle(Settle {
            uid: 3,
            consumer: id(4),
            items: vec![
                item(SettleAction::Ack, 1),
                item(SettleAction::Nack, 2),
                item(SettleAction::Reject, 3),
                item(SettleAction::Extend, 4),
            ],
        }),
        CommandKind::CheckDigest(CheckDigest { index: 99, digest: 0x0102_0304_0506_0708 }),
    ]
}

fn delay_samples() -> Vec<CommandKind> {
    let settings = QueueSettings { delay_ms: 60_008, group_delay_skip: true, ..QueueSettings::default() };
    let terms = DeliveryOptions {
        delay_ms: Some(60_009),
        deliver_at_ms: 1_700_000_000_010,
        ..DeliveryOptions::default()
    };
    let delayed = NewMessage { options: Some(Box::new(terms)), ..NewMessage::default() };
    vec![
        CommandKind::PutQueue(PutQueue { uid: 3, version: 5, settings, ..PutQueue::default() }),
        CommandKind::Send(Send { uid: 3, messages: vec![delayed], ..Send::default() }),
        CommandKind::DeleteMessages(DeleteMessages { uid: 3, sequences: vec![70, 72], end_reason: 0 }),
    ]
}

fn retry_samples() -> Vec<CommandKind> {
    let backoff = Backoff {
        delay_ms: 1_016,
        growth: Growth::Exponential.into(),
        delay_max_ms: 60_017,
        jitter_percent: 18,
    };
    let settings = QueueSettings {
        backoff: Some(backoff),
        max_deliveries: 19,
        exhausted_block: true,
        ..QueueSettings::default()
    };
    vec![
        CommandKind::PutQueue(PutQueue { uid: 3, version: 5, settings, ..PutQueue::default() }),
        CommandKind::Redrive(Redrive { uid: 3, sequences: vec![71, 73] }),
    ]
}

fn letter_samples() -> Vec<CommandKind> {
    let settings =
        QueueSettings { dead_letter: "failed".into(), dead_letter_uid: 11, ..QueueSettings::default() };
    let chosen = QueueSettings { dead_letter_on: 0b110, count_all_deliveries: true, ..settings.clone() };
    vec![
        CommandKind::PutQueue(PutQueue { uid: 3, version: 5, settings: chosen, ..PutQueue::default() }),
        CommandKind::PutQueue(PutQueue { uid: 3, version: 5, settings, ..PutQueue::default() }),
        CommandKind::Transfer(Transfer { uid: 11, source: 3, from_queue: true, ..Transfer::default() }),
        CommandKind::Transferred(Transferred { uid: 3, through: 74, target: 11 }),
        CommandKind::ParkUndeliverable(ParkUndeliverable {
            uid: 3,
            target: 11,
            numbers: vec![75, 77],
            lacks_group: false,
            is_full: false,
        }),
        CommandKind::MoveMessages(MoveMessages { uid: 3, target: 11, sequences: vec![78, 79] }),
        CommandKind::Transaction(Transaction {
            uid: 3,
            producer: Some(id(1)),
            producer_sequence: 8,
            request: Some(id(2)),
            settles: vec![Settle { uid: 3, consumer: id(4), items: Vec::new() }],
            sends: vec![Send { uid: 11, mandatory: true, ..Send::default() }],
            takes: Vec::new(),
            ..Transaction::default()
        }),
        CommandKind::CreateQueue(CreateQueue { colocate_with: "orders".into(), ..CreateQueue::default() }),
        CommandKind::Send(Send { uid: 3, outbox_target: 11, ..Send::default() }),
    ]
}

fn schedule_samples() -> Vec<CommandKind> {
    let (uid, name) = (3, String::from("daily"));
    let message = NewMessage { payload: bytes("report"), ..NewMessage::default() };
    let (cron, time_zone) = (String::from("30 9 * * *"), String::from("Europe/Berlin"));
    let (after_ms, next_ms) = (1_700_000_000_021, 1_700_000_000_022);
    vec![
        CommandKind::PutSchedule(PutSchedule { uid, name: name.clone(), cron, time_zone, message }),
        CommandKind::PlanSchedule(PlanSchedule { uid, name: name.clone(), after_ms, next_ms }),
        CommandKind::PauseSchedule(PauseSchedule { uid, name: name.clone(), paused: true }),
        CommandKind::DropSchedule(DropSchedule { uid, name }),
    ]
}

fn consumer_samples() -> Vec<CommandKind> {
    let overflow = Overflow::DropOldest.into();
    let settings = QueueSettings { overflow, single_active: true, ..QueueSettings::default() };
    let keeping = SettleItem { group_state: Some(bytes("paid")), ..SettleItem::default() };
    let temporary = QueueSettings { auto_delete: true, ..QueueSettings::default() };
    let retroactive = QueueSettings {
        ttl_retroactive: true,
        ready_bytes_max: 30_029,
        batch_by_group: true,
        ..QueueSettings::default()
    };
    let limited = QueueSettings { ready_max: 30_023, ..QueueSettings::default() };
    let fair = QueueSettings { fair_by: "tenant".into(), ..QueueSettings::default() };
    vec![
        CommandKind::PutQueue(PutQueue { uid: 3, version: 5, settings, ..PutQueue::default() }),
        CommandKind::PutQueue(PutQueue { uid: 3, settings: retroactive, ..PutQueue::default() }),
        CommandKind::Receive(Receive { uid: 3, auto_ack: true, ..Receive::default() }),
        CommandKind::Settle(Settle { uid: 3, consumer: id(2), items: vec![keeping] }),
        CommandKind::Receive(Receive { uid: 3, sequences: vec![30_021, 30_022], ..Receive::default() }),
        CommandKind::PutQueue(PutQueue { uid: 3, version: 5, settings: temporary, ..PutQueue::default() }),
        CommandKind::PutQueue(PutQueue { uid: 3, version: 5, settings: fair, ..PutQueue::default() }),
        CommandKind::PutQueue(PutQueue { uid: 3, version: 5, settings: limited, ..PutQueue::default() }),
        CommandKind::Attach(Attach { uid: 3, priority: 20, auto_ack: true, ..Attach::default() }),
    ]
}

fn ttl_samples() -> Vec<CommandKind> {
    let settings = QueueSettings { ttl_ms: 60_012, ..QueueSettings::default() };
    let terms =
        DeliveryOptions { ttl_ms: 60_013, expires_ms: 1_700_000_000_014, ..DeliveryOptions::default() };
    let passing = NewMessage { options: Some(Box::new(terms)), ..NewMessage::default() };
    let terms = DeliveryOptions { priority: 29, ..DeliveryOptions::default() };
    let ranked = NewMessage { options: Some(Box::new(terms)), ..NewMessage::default() };
    vec![
        CommandKind::Send(Send { uid: 3, messages: vec![ranked], ..Send::default() }),
        CommandKind::PutQueue(PutQueue { uid: 3, version: 5, settings, ..PutQueue::default() }),
        CommandKind::Send(Send { uid: 3, messages: vec![passing], ..Send::default() }),
    ]
}

fn binding_samples() -> Vec<CommandKind> {
    let kind = QueueKind::Binding.into();
    let source = Source { topic: 4, pattern: "*.eu".into(), filter: "n >= 2".into(), target: 11 };
    let payload = bytes::Bytes::from_static(b"body");
    let message = TransferMessage { sequence: 70, payload, group: "g".into(), ..TransferMessage::default() };
    let ranked = TransferMessage { priority: 30, ..message.clone() };
    let later = TransferMessage { deliver_at_ms: 1_700_000_000_009, ..message.clone() };
    let dated = TransferMessage { times: TransferTimes::TimeOfDay.into(), ..later.clone() };
    let passing = TransferMessage { expires_ms: 1_700_000_000_011, ..message.clone() };
    let inbox = Inbox { uid: 11, binding: 5 };
    vec![
        CommandKind::PutQueue(PutQueue {
            uid: 5,
            version: 6,
            kind,
            source: Some(source),
            ..PutQueue::default()
        }),
        CommandKind::CreateQueue(CreateQueue {
            name: "orders/archive".into(),
            kind,
            topic: "orders".into(),
            pattern: "*.eu".into(),
            filter: "n >= 2".into(),
            target: "archive".into(),
            ..CreateQueue::default()
        }),
        CommandKind::Transfer(Transfer { uid: 11, source: 5, messages: vec![message], ..Default::default() }),
        CommandKind::Transfer(Transfer { uid: 11, source: 5, messages: vec![later], ..Default::default() }),
        CommandKind::Transfer(Transfer { uid: 11, source: 5, messages: vec![passing], ..Default::default() }),
        CommandKind::Transfer(Transfer { uid: 11, source: 5, messages: vec![dated], ..Default::default() }),
        CommandKind::Transfer(Transfer { uid: 11, source: 5, messages: vec![ranked], ..Default::default() }),
        CommandKind::Transferred(Transferred { uid: 5, through: 70, target: 0 }),
        CommandKind::OpenInbox(inbox),
        CommandKind::CloseInbox(inbox),
        CommandKind::ForgetSources(ForgetSources { uid: 11, sources: vec![3, 5] }),
        CommandKind::ConfirmDraining(ConfirmQueue { uid: 3, version: 4, dropped: false }),
    ]
}

pub fn names() -> Vec<String> {
    samples().iter().map(|kind| format!("command-{}", name(kind))).collect()
}

#[test]
fn golden_commands_decode_to_the_same_and_encode_to_the_same() {
    let samples = samples();
    let distinct: std::collections::BTreeSet<_> = samples.iter().map(name).collect();
    assert_eq!((samples.len(), distinct.len()), (KINDS, KINDS), "one sample of each kind");
    for kind in samples {
        let file = format!("command-{}", name(&kind));
        check(&file, &Batch::new(1_700_000_000_000, vec![kind.into()]));
    }
}
