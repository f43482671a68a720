//! What live moves and the balancer added to commands and rows.

use phalanx_state_machine::catalog::{Migration, QueueEntry};
use phalanx_state_machine::command::{
    BalanceAction, BalanceQueues, Bootstrap, CatchUp, Command, CommandKind, HandOver, HandOverStep,
    JournalChange, JournalEntry, JournalResult, JournalStep, JournalSubscription, JournalSweep, MoveProof,
    MoveStep, Purge, PutQueue, Send, StepMove, Transaction,
};
use phalanx_state_machine::machine::MachineKind;
use phalanx_state_machine::rows::{CopyState, MigrationRow, RestoreRow, SendResultRow};

use super::{bytes, check, from_hex, path};
use crate::catalog::plan;
use crate::support::{Driver, Rows};

pub const NAMES: [&str; 9] = [
    "live-move-copy",
    "row-migration-copying",
    "catalog-header-balance",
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
        &JournalEntry {
            now_ms: 13,
            level: 14,
            wall_offset_ms: -15,
            wall_stepped_ms: 16,
            steps,
            memory_bytes_max: 0,
        },
    );
}

#[test]
fn golden_copying() {
    let step = HandOverStep::Copy.into();
    check("live-move-copy", &HandOver { uid: 1, migration_id: 2, step, colocated: vec![3] });
    check("row-migration-copying", &MigrationRow { migration_id: 2, phase: 4 });
}

/// The header's type is private, so the file has only these fields of the row.
#[test]
fn golden_balance_in_the_catalog_header() {
    let mut driver = Driver::new(MachineKind::Catalog);
    driver.one(CommandKind::Bootstrap(Bootstrap { level: 9, ..plan(3) }));
    driver.one(CommandKind::BalanceQueues(BalanceAction::SwitchOff.into()));
    let record = BalanceQueues { loads: [(2, 500)].into(), ..BalanceAction::RecordLoads.into() };
    driver.one(CommandKind::BalanceQueues(record.clone()));
    let mut stored = Rows::default();
    stored.checkpoint(&mut driver.machine, true);
    let old = from_hex(&std::fs::read_to_string(path("catalog-header-balance")).unwrap());
    assert!(stored.rows.values().any(|row| row.ends_with(&old)));
    let loaded = stored.load(MachineKind::Catalog).unwrap();
    let catalog = loaded.catalog_state().unwrap();
    assert!(!catalog.balances_queues());
    assert_eq!(catalog.shard_loads(), &record.loads);
}
