//! A snapshot shows one state, whatever is committed while it is read.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use phalanx_storage::Error;
use phalanx_storage::checkpoint::{Engine as _, MemoryEngine, ReplicaCheckpoint, RowStream, STREAMS_MAX};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::{all_rows, delete, fields, on_each_engine, put};

const SAVED_BYTES_MAX: usize = 1 << 20;

fn read(stream: &mut RowStream, bytes_max: usize) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut rows = BTreeMap::new();
    loop {
        let step = stream.next(bytes_max).unwrap();
        if step.is_empty() {
            return rows;
        }
        take(&mut rows, step);
    }
}

fn take(rows: &mut BTreeMap<Vec<u8>, Vec<u8>>, step: Vec<(Bytes, Bytes)>) {
    for (key, value) in step {
        assert!(rows.last_key_value().is_none_or(|(last, _)| last[..] < key[..]), "rows come in order");
        rows.insert(key.to_vec(), value.to_vec());
    }
}

#[test]
fn commits_during_a_snapshot_do_not_change_it() {
    on_each_engine(|open| {
        let checkpoint = ReplicaCheckpoint::open(open(), 1, 0).unwrap();
        for seed in 0..6_u64 {
            let mut random = SmallRng::seed_from_u64(seed);
            let mut change = |most: u32| {
                let key = format!("{:03}", random.random_range(0..120));
                let bytes = if random.random_bool(0.1) { 80_000 } else { random.random_range(0..300) };
                let value = vec![random.random::<u8>(); bytes];
                if random.random_range(0..most) < 2 { delete(key) } else { put(key, value) }
            };
            checkpoint.commit(fields(1), (0..80).map(|_| change(9)).collect(), vec![]).unwrap();
            let before = all_rows(&checkpoint);
            let mut stream = checkpoint.stream([64 << 20, 20_000, 0][seed as usize % 3]).unwrap();
            assert_eq!(stream.manifest(), &checkpoint.manifest().unwrap());
            let mut rows = BTreeMap::new();
            loop {
                checkpoint.commit(fields(2), (0..30).map(|_| change(4)).collect(), vec![]).unwrap();
                let step = stream.next(2_000).unwrap();
                if step.is_empty() {
                    break;
                }
                take(&mut rows, step);
            }
            assert!(rows == before, "seed {seed}");
        }
    });
}

#[test]
fn rows_deleted_before_the_snapshot_reaches_them_come_in_bounded_steps() {
    on_each_engine(|open| {
        let checkpoint = ReplicaCheckpoint::open(open(), 1, 0).unwrap();
        let rows = (0..200_u8).map(|number| put([number], [number; 100])).collect();
        checkpoint.commit(fields(1), rows, vec![]).unwrap();
        let before = all_rows(&checkpoint);
        let mut stream = checkpoint.stream(SAVED_BYTES_MAX).unwrap();
        checkpoint.commit(fields(2), (0..200_u8).map(|number| delete([number])).collect(), vec![]).unwrap();
        let mut rows = BTreeMap::new();
        loop {
            let step = stream.next(1_000).unwrap();
            assert!(step.len() <= 10);
            if step.is_empty() {
                break;
            }
            take(&mut rows, step);
        }
        assert_eq!(rows, before);
    });
}

#[test]
fn snapshots_outlast_more_changes_than_their_memory_holds_and_leave_nothing_behind() {
    on_each_engine(|open| {
        let engine = open();
        let checkpoint = ReplicaCheckpoint::open(Arc::clone(&engine), 1, 0).unwrap();
        // More rows than one scan reads, of which half are new each time and a third is deleted.
        let changes = |round: u16| {
            let key = |number: u16| (number * 2 + number % 2 * round).to_be_bytes();
            let change = |number| {
                if number % 3 == round { delete(key(number)) } else { put(key(number), [round as u8; 20]) }
            };
            (0..2_400).map(change).collect()
        };
        let mut begun = Vec::new();
        for (round, saved_bytes_max) in [(0, 5_000), (1, SAVED_BYTES_MAX), (2, 0)] {
            checkpoint.commit(fields(1), changes(round), vec![]).unwrap();
            begun.push((checkpoint.stream(saved_bytes_max).unwrap(), all_rows(&checkpoint)));
        }
        let all = all_rows(&checkpoint).into_keys().map(delete).collect();
        checkpoint.commit(fields(2), all, vec![]).unwrap();
        for (mut stream, before) in begun {
            assert!(read(&mut stream, 10_000) == before);
        }
        while checkpoint.collect_garbage(5_000).unwrap() > 0 {}
        assert!(engine.scan(b"R", b"S", 1, 1).unwrap().is_empty());
    });
}

#[test]
fn a_damaged_row_that_changes_ends_the_snapshot_and_not_the_commit_unless_it_is_restored() {
    for (value, is_restored) in [([7; 5_000], true), ([8; 5_000], false)] {
        let dir = tempfile::tempdir().unwrap();
        let engine = super::with_value_log(phalanx_storage::checkpoint::open_redb(dir.path()).unwrap());
        let checkpoint = ReplicaCheckpoint::open(engine, 1, 0).unwrap();
        checkpoint.commit(fields(1), vec![put("a", [7; 5_000])], vec![]).unwrap();
        let mut stream = checkpoint.stream(SAVED_BYTES_MAX).unwrap();
        std::fs::write(dir.path().join("values/00000001.values"), [0; 8_192]).unwrap();
        assert!(matches!(stream.next(1), Err(Error::Corrupt { .. })));
        checkpoint.commit(fields(2), vec![put("a", value)], vec![]).unwrap();
        match stream.next(1) {
            Ok(rows) => assert!(is_restored && rows[0].1 == value[..]),
            Err(error) => assert!(!is_restored && matches!(error, Error::StreamEnded { .. }), "{error}"),
        }
    }
}

#[test]
fn a_snapshot_notices_a_row_that_is_lost() {
    let engine = Arc::new(MemoryEngine::new());
    let checkpoint = ReplicaCheckpoint::open(engine.clone(), 1, 0).unwrap();
    checkpoint.commit(fields(1), vec![put("a", "1"), put("b", "2")], vec![]).unwrap();
    let (lost, _) = engine.scan(b"R", b"S", 1, 1).unwrap().remove(0);
    engine.write(vec![(lost, None)]).unwrap();
    let mut stream = checkpoint.stream(SAVED_BYTES_MAX).unwrap();
    assert_eq!(stream.next(1_000).unwrap().len(), 1);
    assert!(matches!(stream.next(1_000), Err(Error::Corrupt { .. })));
}

#[test]
fn the_snapshots_of_one_replica_are_limited() {
    on_each_engine(|open| {
        let engine = open();
        let checkpoint = ReplicaCheckpoint::open(Arc::clone(&engine), 1, 0).unwrap();
        assert!(matches!(checkpoint.stream(SAVED_BYTES_MAX), Err(Error::StreamEnded { .. })));
        checkpoint.commit(fields(1), vec![put("a", "1")], vec![]).unwrap();
        let mut streams: Vec<_> =
            (0..STREAMS_MAX).map(|_| checkpoint.stream(SAVED_BYTES_MAX).unwrap()).collect();
        assert!(matches!(checkpoint.stream(SAVED_BYTES_MAX), Err(Error::StreamBusy { replica: 1 })));
        let other = ReplicaCheckpoint::open(engine, 2, 0).unwrap();
        other.commit(fields(1), vec![put("a", "1")], vec![]).unwrap();
        other.stream(SAVED_BYTES_MAX).unwrap();
        streams.pop();
        checkpoint.stream(SAVED_BYTES_MAX).unwrap();
    });
}

#[test]
fn a_received_checkpoint_and_a_destroyed_replica_end_the_snapshot() {
    on_each_engine(|open| {
        let checkpoint = ReplicaCheckpoint::open(open(), 1, 0).unwrap();
        checkpoint.commit(fields(1), vec![put("a", "1")], vec![]).unwrap();
        let mut stream = checkpoint.stream(SAVED_BYTES_MAX).unwrap();
        checkpoint.begin_install().unwrap().finish(fields(2), 0).unwrap();
        assert!(matches!(stream.next(1_000), Err(Error::StreamEnded { .. })));
        drop(stream);
        let mut stream = checkpoint.stream(SAVED_BYTES_MAX).unwrap();
        checkpoint.destroy().unwrap();
        assert!(matches!(stream.next(1_000), Err(Error::StreamEnded { .. })));
    });
}

#[test]
fn garbage_waits_for_the_snapshot() {
    on_each_engine(|open| {
        let checkpoint = ReplicaCheckpoint::open(open(), 1, 0).unwrap();
        checkpoint.commit(fields(1), vec![put("a", "1"), put("b", "1")], vec![]).unwrap();
        let range = (Bytes::from_static(b"a"), Bytes::from_static(b"b"));
        checkpoint.commit(fields(2), vec![], vec![range]).unwrap();
        let mut stream = checkpoint.stream(SAVED_BYTES_MAX).unwrap();
        assert_eq!(checkpoint.collect_garbage(10).unwrap(), 0);
        assert_eq!(read(&mut stream, 1_000).len(), 2);
        drop(stream);
        assert_eq!(checkpoint.collect_garbage(10).unwrap(), 1);
    });
}
