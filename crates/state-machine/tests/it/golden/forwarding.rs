//! What `forward_to`, `requires_group` and `expires_counts_sends` added to commands and rows.

use phalanx_state_machine::catalog::{Arrival, Draining, QueueEntry};
use phalanx_state_machine::command::{
    DropQueue, MoveMessages, ParkUndeliverable, QueueSettings, Transaction, Transfer,
};
use phalanx_state_machine::reply::LeaveReason;
use phalanx_state_machine::rows::{InboxRow, OutboxRow, QueueRow};

use super::check;

pub const NAMES: [&str; 20] = [
    "entry-draining",
    "row-queue-draining",
    "transfer-inbox-epoch",
    "entry-with-arrivals",
    "park-is-full",
    "transfer-final-refusal",
    "drop-with-inboxes",
    "row-inbox-refused",
    "park-lacks-group",
    "transaction-staged",
    "settings-of-targets",
    "row-outbox-no-target",
    "setting-forward-dedup-by",
    "setting-message-ttl",
    "setting-forward-to",
    "setting-expires-counts-sends",
    "setting-requires-group",
    "row-outbox-forwarded",
    "row-outbox-not-forwarded",
    "row-outbox-no-group",
];

#[test]
fn golden_forwarding() {
    let unset = QueueSettings::default;
    check("setting-forward-to", &QueueSettings { forward_to: "orders".into(), forward_to_uid: 7, ..unset() });
    check("setting-expires-counts-sends", &QueueSettings { expires_counts_sends: true, ..unset() });
    check("setting-requires-group", &QueueSettings { requires_group: true, ..unset() });
    check("setting-forward-dedup-by", &QueueSettings { forward_dedup_by: "id".into(), ..unset() });
    check("setting-message-ttl", &QueueSettings { message_ttl_ms: 7, ..unset() });
    let of_targets =
        QueueSettings { targets_by_name: true, forward_paused: true, refuses_forwarded: true, ..unset() };
    check("settings-of-targets", &of_targets);
    check("park-lacks-group", &ParkUndeliverable { lacks_group: true, ..ParkUndeliverable::default() });
    check("park-is-full", &ParkUndeliverable { is_full: true, ..ParkUndeliverable::default() });
    check("transfer-final-refusal", &Transfer { refusal_is_final: true, ..Transfer::default() });
    check("drop-with-inboxes", &DropQueue { uid: 3, inboxes_digest: Some(0) });
    check("row-inbox-refused", &InboxRow { source: 3, through: 5, refused: 6 });
    let arrivals = vec![Arrival { target: 3, shard: 2, through: 5 }];
    check("entry-with-arrivals", &QueueEntry { arrivals, ..QueueEntry::default() });
    check("entry-draining", &QueueEntry { draining: Draining::Discards.into(), ..QueueEntry::default() });
    check("row-queue-draining", &QueueRow { draining_since_ms: 7, inbox_epoch: 3, ..QueueRow::default() });
    check("transfer-inbox-epoch", &Transfer { inbox_epoch: 3, ..Transfer::default() });
    let staged = vec![MoveMessages { uid: 3, target: 7, sequences: vec![1, 2] }];
    check("transaction-staged", &Transaction { uid: 7, staged, ..Transaction::default() });
    for reason in
        [LeaveReason::Forwarded, LeaveReason::NotForwarded, LeaveReason::NoGroup, LeaveReason::NoTarget]
    {
        let row = OutboxRow { reason: reason.into(), ..OutboxRow::default() };
        check(&format!("row-outbox-{}", reason.text()), &row);
    }
}
