//! What live moves and the balancer added to commands and rows.

use phalanx_state_machine::catalog::{Migration, QueueEntry};
use phalanx_state_machine::command::{
    BalanceAction, BalanceQueues, CatchUp, Command, CommandKind, JournalChange, JournalEntry, JournalResult,
    JournalStep, JournalSubscription, JournalSweep, MoveProof, MoveStep, Purge, PutQueue, Send, StepMove,
    Transaction,
};
use phalanx_state_machine::rows::{CopyState, RestoreRow, SendResultRow};

use super::{bytes, check};

pub const NAMES: [&str; 6] = [
    "command-catch-up",
    "command-balance-queues",
    "live-move-progress",
    "live-move-entry",
    "live-move-journal",
    "row-restore-proved",
];

#[test]
fn golden_live_moves() {
    let catch_up = CatchUp {
        migration_id: 900,
        step: 2,
        entries: vec![bytes("entry")],
        shift_ms: -3,
        proof: Some(MoveProof { digest: 4, counters: 5 }),
        only_prepares: true,
    };
    check("command-catch-up", &Command::from(CommandKind::CatchUp(catch_up)));
    let balance = BalanceQueues { uid: 6, shard: 7, loads: [(8, 9)].into(), ..BalanceAction::Move.into() };
    check("command-balance-queues", &Command::from(CommandKind::BalanceQueues(balance)));
    let step = MoveStep::Progress.into();
    check("live-move-progress", &StepMove { step, copied_bytes: 10, ..StepMove::default() });
    let flags = Migration { is_live: true, is_automatic: true, is_outdated: true, ..Migration::default() };
    let migration = Some(Migration { attempts: 11, copied_bytes: 12, ..flags });
    check("live-move-entry", &QueueEntry { migration, is_balanced: true, ..QueueEntry::default() });
    check(
        "row-restore-proved",
        &RestoreRow { copy_state: CopyState::Proved.into(), ..RestoreRow::default() },
    );
}

#[test]
fn golden_journal() {
    let send = |uid| Send { uid, ..Send::default() };
    let put = PutQueue { uid: 6, ..PutQueue::default() };
    let result = SendResultRow { first: 12, ..SendResultRow::default() };
    let changes = [
        JournalChange::Command(CommandKind::Purge(Purge::all(1)).into()),
        JournalChange::Sweep(JournalSweep { uid: 2, timers_max: 3, forgotten_max: 4 }),
        JournalChange::DetachAll(5),
        JournalChange::Subscribe(JournalSubscription { put, row_uid: 7 }),
        JournalChange::MakeRoom(send(8)),
        JournalChange::Plan(send(9)),
        JournalChange::Execute(Transaction { uid: 10, ..Transaction::default() }),
        JournalChange::Remember(JournalResult { key: send(11), result }),
    ];
    let steps = changes.map(|change| JournalStep { change: Some(change) }).to_vec();
    check(
        "live-move-journal",
        &JournalEntry { now_ms: 13, level: 14, wall_offset_ms: -15, wall_stepped_ms: 16, steps },
    );
}
