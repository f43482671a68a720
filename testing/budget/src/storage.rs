//! Operations of the log and of checkpoints.

use std::sync::Arc;

use bytes::Bytes;
use phalanx_storage::checkpoint::{ManifestFields, MemoryEngine, ReplicaCheckpoint};
use phalanx_storage::disk::RealDisk;
use phalanx_storage::wal::{LogEntry, Wal, WalOptions};

use crate::machine::Driver;
use crate::{BODY_BYTES, ROUND_MESSAGES, ROUNDS_MAX, Round};

const GROUP: u64 = 1;
const REPLICA: u64 = 1;
/// Small, because the segments are written before anything is counted.
const SEGMENT_BYTES: u64 = 4 * 1024 * 1024;
/// Rounds whose messages are in one checkpoint.
const ROUNDS_A_CHECKPOINT: usize = 1;

/// This uses a real disk, because callgrind does not count the kernel's instructions.
pub(crate) fn append() -> Round {
    let dir = tempfile::tempdir().expect("a temporary directory can be made");
    let options = WalOptions {
        segment_bytes: SEGMENT_BYTES,
        budget_bytes: 5 * SEGMENT_BYTES,
        batch_bytes_max: SEGMENT_BYTES as usize / 4,
        ..WalOptions::default()
    };
    let wal = Wal::open(Arc::new(RealDisk), dir.path(), options).expect("a log can be made");
    while wal.prepare_step().expect("segments can be written") {}
    let body = Bytes::from(vec![7; ROUND_MESSAGES * BODY_BYTES]);
    let mut index = 0;
    Box::new(move || {
        let _held = &dir;
        index += 1;
        let entry = LogEntry { index, term: 1, body: body.clone() };
        let done = Box::new(|result: Result<(), _>| result.expect("the disk takes it"));
        wal.append(GROUP, vec![entry], done).expect("the log takes it");
        while wal.commit_pending().expect("the disk takes it") {}
    })
}

pub(crate) fn checkpoint() -> Round {
    let mut ready: Vec<_> = (0..ROUNDS_MAX)
        .map(|_| {
            let mut driver = Driver::new();
            driver.fill(ROUNDS_A_CHECKPOINT);
            let engine = Arc::new(MemoryEngine::new());
            let store = ReplicaCheckpoint::open(engine, REPLICA, 0).expect("an empty engine");
            (driver, store)
        })
        .collect();
    let mut done = Vec::with_capacity(ROUNDS_MAX);
    Box::new(move || {
        let (mut driver, store) = ready.pop().expect("no more rounds than were prepared");
        let fields = ManifestFields {
            term: 1,
            index: driver.machine.applied_index(),
            membership: Bytes::new(),
            machine_time_ms: driver.machine.now_ms(),
            digest: driver.machine.digest(),
        };
        let changes = driver.machine.take_changes();
        let rows = changes.rows.into_iter().map(|row| (row.key, row.value)).collect();
        store.commit(fields, rows, changes.garbage).expect("memory takes it");
        driver.machine.checkpoint_done(false);
        done.push((driver, store));
    })
}
