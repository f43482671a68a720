//! What holds, credit, selectors, changed headers and cancelling added to commands and rows.

use phalanx_state_machine::command::{
    AssignSelected, Attach, Command, CommandKind, Credit, DeleteMessages, HeaderChange, HeaderChanges,
    HeldState, Hold, HoldAction, PullWaiting, QueueSettings, Receive, SelectedMessages, SetCredit,
    SettleItem, Transaction, TransferMessage,
};
use phalanx_state_machine::reply::{Rejection, Reply};
use phalanx_state_machine::rows::{
    ConsumerRow, CreditRow, GroupStateRow, HoldRow, MessageStateRow, ScheduleMark, SendResultRow,
};

use super::{bytes, check};
use crate::support::id;

pub const NAMES: [&str; 20] = [
    "row-lease-keeps-deferred",
    "assign-selected",
    "attach-selective",
    "row-consumer-selective",
    "transfer-dedup",
    "hold",
    "set-credit",
    "cancel-scheduled",
    "pull-waiting",
    "attach-credit",
    "receive-held",
    "receive-keep-deferred",
    "receive-include-ready",
    "settle-header-changes",
    "transaction-held",
    "setting-keep-scheduled",
    "row-consumer-hold",
    "row-held-state",
    "row-message-notes",
    "row-result-hold-lost",
];

const CREDIT: Credit = Credit { messages: 11, bytes: 12 };

fn changes() -> Option<Box<HeaderChanges>> {
    let change = |name: &str, value| HeaderChange { name: name.into(), value };
    Some(Box::new(HeaderChanges {
        changes: vec![
            change("set", Some(vec![7])),
            change("empty", Some(Vec::new())),
            change("removed", None),
        ],
    }))
}

#[test]
fn golden_commands_of_holds_and_credit() {
    let (uid, consumer) = (3, id(4));
    let hold = Hold {
        uid,
        consumer,
        action: HoldAction::Renew.into(),
        group: bytes("cart"),
        lease_ms: 5,
        name: "ann".into(),
    };
    let credit = SetCredit { uid, consumer, incarnation: 6, credit: CREDIT, drain: true };
    let cancel = DeleteMessages { uid, sequences: vec![7, 8], end_reason: 0 };
    let held_states = vec![HeldState { uid, consumer, state: bytes("paid") }];
    check("hold", &Command::from(CommandKind::Hold(hold)));
    check("set-credit", &Command::from(CommandKind::SetCredit(credit)));
    check("cancel-scheduled", &Command::from(CommandKind::CancelScheduled(cancel.clone())));
    check("pull-waiting", &Command::from(CommandKind::PullWaiting(PullWaiting { uid })));
    check(
        "attach-credit",
        &Attach { held: true, credit: Some(CREDIT), received_through: 9, ..Attach::default() },
    );
    check("receive-held", &Receive { held: true, ..Receive::default() });
    check("receive-keep-deferred", &Receive { keep_deferred: true, ..Receive::default() });
    check("receive-include-ready", &Receive { include_ready: true, ..Receive::default() });
    check("settle-header-changes", &SettleItem { header_changes: changes(), ..SettleItem::default() });
    check("transaction-held", &Transaction { held_states, cancels: vec![cancel], ..Transaction::default() });
    check("transfer-dedup", &TransferMessage { dedup_hash: Some(id(5)), ..TransferMessage::default() });
    check("setting-keep-scheduled", &QueueSettings { keep_scheduled: true, ..QueueSettings::default() });
}

#[test]
fn golden_rows_of_holds_and_credit() {
    let hold = Some(Box::new(HoldRow { group: bytes("cart"), deadline_ms: 2, lease_ms: 3 }));
    let credit = Some(Box::new(CreditRow { limit: CREDIT, used: Credit { messages: 4, bytes: 5 } }));
    let schedule_mark = ScheduleMark::Cancelled.into();
    check("row-consumer-hold", &ConsumerRow { hold, credit, ..ConsumerRow::default() });
    check("row-lease-keeps-deferred", &crate::holds::stored_lease_of_deferred_message());
    check("row-held-state", &GroupStateRow { state: bytes("paid"), updated_ms: 6 });
    check(
        "row-message-notes",
        &MessageStateRow { header_changes: changes(), schedule_mark, ..Default::default() },
    );
    check("row-result-hold-lost", &SendResultRow::from_reply(&Reply::Rejected(Rejection::HoldLost)).unwrap());
}

#[test]
fn golden_forms_of_selectors() {
    let streams = vec![SelectedMessages { consumer: id(4), incarnation: 5, sequences: vec![7, 6] }];
    let selected = AssignSelected { uid: 3, streams, unseen_from: 8 };
    check("assign-selected", &Command::from(CommandKind::AssignSelected(selected)));
    check("attach-selective", &Attach { selective: true, ..Attach::default() });
    check("row-consumer-selective", &ConsumerRow { selective: true, ..ConsumerRow::default() });
}
