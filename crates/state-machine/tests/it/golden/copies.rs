//! What filters with `copy` store. Every replica makes the copies itself, so their bytes must never change.

use phalanx_state_machine::command::{
    Command, CommandKind, DueMessage, EnqueueDue, NewMessage, PutQueue, QueueKind, Send, Source, Transfer,
    TransferMessage,
};
use phalanx_state_machine::machine::{MachineKind, PeekQuery};
use phalanx_state_machine::reply::{LeaveReason, Payload};
use phalanx_state_machine::rows::{
    CopyRow, IdWindowValue, MatchRow, MessageStateRow, OutboxRow, ScheduleMark,
};

use super::{bytes, check, checkpoint};
use crate::support::{Driver, Rows};

pub const NAMES: [&str; 11] = [
    "row-match-failed",
    "row-outbox-filter-failed",
    "enqueue-due",
    "row-scheduled-copy",
    "row-id-options",
    "row-id-scope",
    "row-state-scheduled",
    "row-state-due",
    "checkpoint-moved-copy",
    "row-copy",
    "copied-payload",
];

fn put(uid: u64, kind: QueueKind) -> PutQueue {
    PutQueue {
        uid,
        version: 1,
        first_token: 1,
        namespace: "default".into(),
        name: format!("t{uid}"),
        kind: kind.into(),
        ..PutQueue::default()
    }
}

#[test]
fn golden_copies() {
    check("row-copy", &CopyRow { original: 7, recipient: 0 });

    let filter =
        "false; copy if true set $id = uuid() set $n = 2 / 3.0 set $at = @sent_at set @group = -7 / 2";
    let source = Some(Source { topic: 1, filter: filter.into(), ..Source::default() });
    let messages = vec![NewMessage { payload: bytes("\x0a\x04body"), ..NewMessage::default() }];
    let mut driver = Driver::new(MachineKind::Shard(1));
    driver.apply(vec![
        CommandKind::PutQueue(put(1, QueueKind::Topic)),
        CommandKind::PutQueue(PutQueue { source, ..put(2, QueueKind::Subscription) }),
        CommandKind::Send(Send { uid: 1, messages, ..Send::default() }),
    ]);
    let page =
        driver.machine.peek(2, &PeekQuery { from: 0, group: None, count_max: 1, bytes_max: 1_024 }).unwrap();
    let Payload::Resident(payload) = &page.messages[0].payload else { panic!() };
    check("copied-payload", payload);
}

#[test]
fn golden_checkpoint_with_a_message_that_was_moved_to_a_subscription() {
    let source = Some(Source { topic: 1, ..Source::default() });
    let moved = TransferMessage { sequence: 5, payload: bytes("\x0a\x04body"), ..TransferMessage::default() };
    // The file has the level at which it was written.
    let mut driver = Driver { level: 9, ..Driver::new(MachineKind::Shard(1)) };
    driver.apply(vec![
        CommandKind::PutQueue(put(1, QueueKind::Topic)),
        CommandKind::PutQueue(PutQueue { source, ..put(2, QueueKind::Subscription) }),
        CommandKind::Transfer(Transfer {
            uid: 2,
            source: 9,
            messages: vec![moved],
            from_queue: true,
            refusal_is_final: false,
            inbox_epoch: 0,
        }),
    ]);
    assert_eq!(driver.machine.queue_info(2).unwrap().ready_count, 1);
    let mut rows = Rows::default();
    rows.checkpoint(&mut driver.machine, true);
    checkpoint::check("checkpoint-moved-copy", &[], MachineKind::Shard(1), (driver, rows));
}

#[test]
fn golden_scheduled_messages() {
    let messages = vec![DueMessage { sequence: 7, payload: bytes("\x0a\x04body") }];
    check("enqueue-due", &Command::from(CommandKind::EnqueueDue(EnqueueDue { uid: 1, messages })));
    check("row-scheduled-copy", &CopyRow { original: 7, recipient: 2 });
    for (name, mark) in
        [("row-state-scheduled", ScheduleMark::Scheduled), ("row-state-due", ScheduleMark::Due)]
    {
        check(name, &MessageStateRow { due_ms: Some(9), schedule_mark: mark.into(), ..Default::default() });
    }
}

#[test]
fn golden_id_in_a_scope() {
    check(
        "row-id-scope",
        &IdWindowValue { retention: 2, scope: 3, number_in_scope: 4, ..IdWindowValue::default() },
    );
}

#[test]
fn golden_id_of_a_relayed_copy() {
    check(
        "row-id-options",
        &IdWindowValue { first: 7, retention: 1, sent_ms: 9, ..IdWindowValue::default() },
    );
}

#[test]
fn golden_failed_filters() {
    check("row-match-failed", &MatchRow { bits: 3, failed: 2 });
    let row = OutboxRow { reason: LeaveReason::FilterFailed.into(), ..OutboxRow::default() };
    check("row-outbox-filter-failed", &row);
}
