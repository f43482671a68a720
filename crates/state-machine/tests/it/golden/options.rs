//! The fields that feature levels from 5 on added to commands and rows.

use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{
    Attach, CreateQueue, DeleteMessages, JournalChange, JournalStep, LateAck, Purge, Receive, SettleItem,
    Transaction,
};
use phalanx_state_machine::rows::{ConsumerRow, LostBody, OutboxRow, PastDelivery};

use super::{bytes, check};

/// Each switch has a file of its own, since two that are both set could change places unnoticed.
pub const NAMES: [&str; 23] = [
    "option-journal-keep-graces",
    "option-attach-resume-min",
    "option-consumer-resume-min",
    "option-attach-group-window",
    "option-attach-receipts",
    "option-consumer-group-window",
    "option-consumer-receipts",
    "option-attach-exclusive",
    "option-attach-keep-leases",
    "option-consumer-exclusive",
    "option-consumer-keep-leases",
    "option-consumer-prioritized",
    "option-create-owner",
    "option-entry-owner",
    "option-lost-body",
    "option-outbox-details",
    "option-outbox-holder",
    "option-purge-forget",
    "option-purge-keep",
    "option-past-first-delivery",
    "option-receive-remember",
    "option-settle",
    "option-transaction-takes",
];

#[test]
fn golden_options_decode_to_the_same_and_encode_to_the_same() {
    check("option-attach-exclusive", &Attach { exclusive: true, ..Attach::default() });
    check("option-attach-keep-leases", &Attach { keep_leases: true, ..Attach::default() });
    check("option-consumer-exclusive", &ConsumerRow { exclusive: true, ..ConsumerRow::default() });
    check("option-consumer-keep-leases", &ConsumerRow { keep_leases: true, ..ConsumerRow::default() });
    check("option-consumer-prioritized", &ConsumerRow { prioritized: true, ..ConsumerRow::default() });
    check("option-attach-group-window", &Attach { group_window: 3, ..Attach::default() });
    check("option-attach-receipts", &Attach { receipts: true, ..Attach::default() });
    check("option-consumer-group-window", &ConsumerRow { group_window: 3, ..ConsumerRow::default() });
    check("option-consumer-receipts", &ConsumerRow { confirmed_through: Some(7), ..ConsumerRow::default() });
    check("option-attach-resume-min", &Attach { resume_min_ms: 3, ..Attach::default() });
    check("option-consumer-resume-min", &ConsumerRow { resume_min_ms: 3, ..ConsumerRow::default() });
    check("option-journal-keep-graces", &JournalStep { change: Some(JournalChange::KeepGraces(3)) });
    check("option-create-owner", &CreateQueue { owner: "session".into(), ..CreateQueue::default() });
    check("option-entry-owner", &QueueEntry { owner: "session".into(), ..QueueEntry::default() });
    check("option-lost-body", &LostBody { hash: 1, bytes: 9, body_bytes: 7 });
    check("option-outbox-details", &OutboxRow { reject_details: bytes("why"), ..OutboxRow::default() });
    check("option-outbox-holder", &OutboxRow { last_holder: "ann".into(), ..OutboxRow::default() });
    check("option-purge-forget", &Purge { forget_dedup_ids: true, ..Purge::all(3) });
    check("option-purge-keep", &Purge { keep_in_flight: true, before: 70, ..Purge::all(3) });
    check("option-past-first-delivery", &PastDelivery { first_delivered_ms: 70, ..PastDelivery::default() });
    check("option-receive-remember", &Receive { remember_ms: 300_000, ..Receive::default() });
    let (late, reject_details) = (Some(LateAck { sequence: 70, attempt: 2 }), Some(bytes("why")));
    check("option-settle", &SettleItem { late, reject_details, ..SettleItem::default() });
    let takes = vec![DeleteMessages { uid: 3, sequences: vec![70, 72], end_reason: 0 }];
    check("option-transaction-takes", &Transaction { takes, ..Transaction::default() });
}
