//! A copy takes only the rows that the receiver lacks, and goes on after any break.

use std::sync::Arc;

use bytes::Bytes;
use phalanx_storage::checkpoint::{CheckpointInstall, Engine, MemoryEngine, ReplicaCheckpoint, RowMark};
use phalanx_storage::disk::SimDisk;
use phalanx_storage::fail_point::{FailPoint, WriteKind, WriteStep};

use super::{all_rows, delete, fields, map, on_each_engine, put};

const SENDER: u64 = 1;
const RECEIVER: u64 = 2;
const ROWS: u8 = 40;

/// Empty, in the tree, in the value log, and of several pieces.
fn value(number: u8) -> Vec<u8> {
    vec![number; [0, 100, 5_000, 80_000][usize::from(number % 4)]]
}

fn filled(engine: Arc<dyn Engine>, replica: u64) -> ReplicaCheckpoint {
    let checkpoint = ReplicaCheckpoint::open(engine, replica, 0).unwrap();
    checkpoint
        .commit(fields(1), (0..ROWS).map(|number| put([number], value(number))).collect(), vec![])
        .unwrap();
    checkpoint
}

/// Copies one row after the other, at most `rows_max`. Returns the keys of those that had to be sent.
fn copy(from: &ReplicaCheckpoint, to: &mut CheckpointInstall, rows_max: usize) -> Vec<u8> {
    let mut stream = from.stream(0).unwrap();
    let mut sent = Vec::new();
    to.rewind();
    for _ in 0..rows_max {
        let marks = stream.next_marks(1).unwrap();
        let missing = to.compare(&marks, true).unwrap();
        if marks.is_empty() {
            break;
        }
        let rows = stream.read(missing.into_iter().map(|at| marks[at].key.clone())).unwrap();
        sent.extend(rows.iter().map(|(key, _)| key[0]));
        to.put(rows).unwrap();
    }
    sent
}

/// Opening verifies the totals of the manifest.
fn finish_and_compare(install: CheckpointInstall, from: &ReplicaCheckpoint, engine: Arc<dyn Engine>) {
    let manifest = install.finish(fields(9), from.manifest().unwrap().row_count).unwrap();
    let opened = ReplicaCheckpoint::open(engine, RECEIVER, manifest.batch).unwrap();
    assert!(all_rows(&opened) == all_rows(from));
}

#[test]
fn the_mark_of_a_stored_row_is_that_of_its_value_and_never_changes() {
    on_each_engine(|open| {
        let mut stream = filled(open(), SENDER).stream(0).unwrap();
        for number in 0..ROWS {
            assert_eq!(stream.next_marks(1).unwrap(), [RowMark::of(vec![number].into(), &value(number))]);
        }
    });
    let piece = crc32c::crc32c(b"\x01\x00value");
    assert_eq!(RowMark::of(Bytes::new(), b"value").checksum, crc32c::crc32c(&piece.to_le_bytes()));
}

#[test]
fn after_a_restart_only_rows_that_are_new_or_changed_are_sent() {
    let sender = || filled(Arc::new(MemoryEngine::new()), SENDER);
    on_each_engine(|open| {
        let from = sender();
        {
            let engine = open();
            let receiver = ReplicaCheckpoint::open(Arc::clone(&engine), RECEIVER, 0).unwrap();
            receiver.commit(fields(1), vec![put("old", "1")], vec![]).unwrap();
            assert_eq!(copy(&from, &mut receiver.begin_install().unwrap(), 36).len(), 36);
            // Of a later generation, but no copy.
            receiver.scratch().unwrap().write(&[put("entries", "1")]).unwrap();
            engine.flush().unwrap();
        }
        let changes =
            vec![put([2], [9; 5_000]), put([3], "short"), delete([7]), delete([35]), put([10, 0], "new")];
        from.commit(fields(2), changes, vec![]).unwrap();
        let engine = open();
        let receiver = ReplicaCheckpoint::open(Arc::clone(&engine), RECEIVER, 1).unwrap();
        let mut install = receiver.resume_install().unwrap();
        while receiver.collect_garbage(100).unwrap() > 0 {}
        assert_eq!(copy(&from, &mut install, usize::MAX), [2, 3, 10, 36, 37, 38, 39]);
        // Once more, for a state that ends earlier.
        from.commit(fields(3), (20..ROWS).map(|number| delete([number])).collect(), vec![]).unwrap();
        assert!(copy(&from, &mut install, usize::MAX).is_empty());
        finish_and_compare(install, &from, engine);
    });
}

#[test]
fn a_rejected_checkpoint_gives_its_sound_rows_and_stays_as_it_is() {
    let from = filled(Arc::new(MemoryEngine::new()), SENDER);
    let engine = Arc::new(MemoryEngine::new());
    filled(engine.clone(), RECEIVER);
    // The manifest and rows 0 and 1 come before row 2.
    assert!(engine.flip_bit(3, 4_000));
    let before = engine.scan(b"A", b"Z", usize::MAX, usize::MAX).unwrap();
    let rejected = ReplicaCheckpoint::open_rejected(engine.clone(), RECEIVER, 1).unwrap();
    assert!(rejected.resume_install().is_none());
    let mut install = rejected.begin_install().unwrap();
    assert_eq!(copy(&from, &mut install, usize::MAX), [2]);
    assert!(engine.scan(b"A", b"Z", before.len(), usize::MAX).unwrap() == before);
    finish_and_compare(install, &from, engine);
}

#[test]
fn nothing_is_resumed_of_a_replica_that_was_destroyed_or_whose_garbage_is_being_collected() {
    let from = filled(Arc::new(MemoryEngine::new()), SENDER);
    for is_destroyed in [true, false] {
        let engine = Arc::new(MemoryEngine::new());
        let open = || ReplicaCheckpoint::open(engine.clone(), RECEIVER, 0).unwrap();
        copy(&from, &mut open().begin_install().unwrap(), 9);
        if is_destroyed {
            open().destroy().unwrap();
        }
        let receiver = open();
        if !is_destroyed {
            receiver.collect_garbage(1).unwrap();
        }
        assert!(receiver.resume_install().is_none());
    }
}

#[test]
fn a_power_cut_at_any_step_of_a_copy_leaves_the_old_checkpoint_and_rows_to_go_on_with() {
    let from = filled(Arc::new(MemoryEngine::new()), SENDER);
    for flushed in 0..usize::from(ROWS) {
        let disk = SimDisk::new(1);
        let engine = Arc::new(MemoryEngine::on_machine_of(disk.clone()));
        let open = || ReplicaCheckpoint::open(engine.clone(), RECEIVER, 0).unwrap();
        let receiver = open();
        receiver.commit(fields(1), vec![put("old", "1")], vec![]).unwrap();
        let mut install = receiver.begin_install().unwrap();
        copy(&from, &mut install, flushed);
        // Any commit of the node makes the rows so far durable.
        engine.flush().unwrap();
        copy(&from, &mut install, flushed + 3);
        engine.power_cut();
        let receiver = open();
        assert_eq!(all_rows(&receiver), map([("old", "1")]));
        drop(install);
        let mut install = receiver.resume_install().unwrap_or_else(|| receiver.begin_install().unwrap());
        assert_eq!(copy(&from, &mut install, usize::MAX).len(), usize::from(ROWS) - flushed);
        disk.end_process_at(FailPoint::new(WriteKind::Flip, WriteStep::Written), 0);
        assert!(install.finish(fields(9), ROWS.into()).is_err());
        disk.power_cut();
        engine.power_cut();
        let receiver = open();
        assert_eq!(all_rows(&receiver), map([("old", "1")]));
        let mut install = receiver.resume_install().unwrap();
        assert!(copy(&from, &mut install, usize::MAX).is_empty());
        finish_and_compare(install, &from, engine.clone());
    }
}
