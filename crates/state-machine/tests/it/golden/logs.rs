//! Commands and rows of topics that are logs of records.

use phalanx_state_machine::command::{
    Append, AppendBatch, CommandKind, IfLatest, Marker, MessageRecords, NewMessage, ProducerSequence,
    QueueSettings, Send, TrimTopic,
};
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::rows::{
    AppendedBatchRow, PageMessage, QueueRow, RecordLogRow, RecordProducerRow, RecordSpan, SendResultRow,
};

use super::commands::id;
use super::{bytes, check, checkpoint};
use crate::logs::transactions::{marker, within};
use crate::logs::{batch, put_topic};
use crate::support::{Driver, Rows};

/// The files of this module, without those of commands.
pub const NAMES: [&str; 14] = [
    "checkpoint-shard-log-books",
    "row-topic-postponed",
    "batch-of-transaction",
    "checkpoint-shard-log-transactions",
    "records-keeping-key",
    "row-topic-compacted-late",
    "batch-ignoring-limits",
    "row-topic-key-cursors",
    "row-topic-key-settings",
    "checkpoint-shard-offsets",
    "row-page-span",
    "row-record-producer",
    "row-result-offset",
    "row-topic-log",
];

pub fn log_samples() -> Vec<CommandKind> {
    let messages = vec![NewMessage { payload: bytes("records"), ..NewMessage::default() }];
    let batch = AppendBatch {
        send: Send { request: Some(id(4)), messages, ..Send::default() },
        contents: vec![MessageRecords { count: 5, time_ms: Some(1_700_000_000_006), ..Default::default() }],
        producer: Some(ProducerSequence { id: 7, epoch: 8, first: 9 }),
        if_latest: vec![IfLatest { key: bytes("key"), offset: Some(10) }],
        if_no_subscriptions: true,
        largest_body_bytes: 11,
        resumes_producer: true,
        ..AppendBatch::default()
    };
    vec![
        CommandKind::Append(Append { uid: 3, batches: vec![batch] }),
        CommandKind::TrimTopic(TrimTopic { uid: 3, before: 70, ..TrimTopic::default() }),
    ]
}

#[test]
fn golden_rows_of_records() {
    let span = Some(Box::new(RecordSpan {
        extra_before: 70,
        extra: 4,
        time_ms: Some(1_700_000_000_006),
        ..Default::default()
    }));
    check("row-page-span", &PageMessage { span, ..PageMessage::default() });
    let batches = vec![AppendedBatchRow { record_count: 5, first_offset: 70, first_sequence: 9 }];
    let producer = RecordProducerRow {
        epoch: 2,
        record_count: 40,
        active_ms: 1_700_000_000_000,
        batches,
        first_number: 6,
        ended_transaction: 0,
    };
    check("row-record-producer", &producer);
    check("row-result-offset", &SendResultRow { first_offset: Some(70), ..SendResultRow::default() });
    let record_log =
        Some(RecordLogRow { extra_records: 70, start_offset: 30, retain_from: 4, ..RecordLogRow::default() });
    check("row-topic-log", &QueueRow { record_log, ..QueueRow::default() });
}

#[test]
fn golden_checkpoint_of_a_topic_with_offsets_loads() {
    let (mut driver, mut rows) = (Driver { level: 7, ..Driver::new(MachineKind::Shard(2)) }, Rows::default());
    let producer = Some(ProducerSequence { id: 7, epoch: 2, first: 0 });
    let mut with_request = batch(&[4]);
    (with_request.send.request, with_request.contents[0].time_ms) = (Some(id(4)), Some(900_000));
    driver.apply(vec![
        put_topic(1, QueueSettings { retain_ms: 60_000, ..QueueSettings::default() }),
        CommandKind::Append(Append {
            uid: 1,
            batches: vec![AppendBatch { producer, ..batch(&[2, 3]) }, with_request],
        }),
        CommandKind::Send(Send { uid: 1, ..batch(&[1]).send }),
        CommandKind::TrimTopic(TrimTopic { uid: 1, before: 3, ..TrimTopic::default() }),
    ]);
    rows.checkpoint(&mut driver.machine, true);
    checkpoint::check("checkpoint-shard-offsets", &[], MachineKind::Shard(2), (driver, rows));
}

#[test]
fn golden_fields_of_level_9() {
    check("records-keeping-key", &MessageRecords { keeps_key: true, ..MessageRecords::default() });
    check("batch-ignoring-limits", &AppendBatch { ignores_limits: true, ..AppendBatch::default() });
    let record_log = Some(RecordLogRow { keys_from: 4, tombstones_from: 5, ..RecordLogRow::default() });
    check("row-topic-key-cursors", &QueueRow { record_log, ..QueueRow::default() });
    let record_log = Some(RecordLogRow { compacted_from: 6, ..RecordLogRow::default() });
    check("row-topic-compacted-late", &QueueRow { record_log, ..QueueRow::default() });
    let settings =
        QueueSettings { tombstone_ms: 1, key_ttl_ms: 2, compacted_bytes: 3, ..QueueSettings::default() };
    check("row-topic-key-settings", &QueueRow { settings, ..QueueRow::default() });
}

#[test]
fn golden_checkpoint_with_committed_aborted_and_open_transactions_loads() {
    let record_log = Some(RecordLogRow { postponed_ms: 4, postponed_end: 5, ..RecordLogRow::default() });
    check("row-topic-postponed", &QueueRow { record_log, ..QueueRow::default() });
    let mut last = AppendBatch { is_continued: true, ..within(7, 3, 2) };
    last.contents[0].deletes_key = true;
    last.contents[0].extra_retention_ms = 6;
    check("batch-of-transaction", &AppendBatch { marker: Marker::Abort.into(), ..last.clone() });
    let mut batches = vec![
        within(7, 1, 0),
        marker(7, 1, Marker::Commit),
        within(7, 2, 1),
        marker(7, 2, Marker::Abort),
        last,
    ];
    batches.iter_mut().flat_map(|batch| &mut batch.producer).for_each(|producer| producer.epoch = 4);
    let mut driver = Driver { level: 10, ..Driver::new(MachineKind::Shard(2)) };
    driver.apply(vec![
        put_topic(1, QueueSettings { retain_bytes: 60_000, ..QueueSettings::default() }),
        CommandKind::Append(Append { uid: 1, batches }),
    ]);
    let mut rows = Rows::default();
    rows.checkpoint(&mut driver.machine, true);
    checkpoint::check(
        "checkpoint-shard-log-books",
        &["checkpoint-shard-log-transactions"],
        MachineKind::Shard(2),
        (driver, rows),
    );
}
