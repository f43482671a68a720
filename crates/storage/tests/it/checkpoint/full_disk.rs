//! Checkpoints on a disk that other files have filled. These tests mount a small file system.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use phalanx_local_cluster::SmallDisk;
use phalanx_storage::Error;
use phalanx_storage::checkpoint::{Engine, ReplicaCheckpoint, maintain, open_redb, open_sled};

use super::{all_rows, delete, fields, put, with_value_log};

const MIB: u64 = 1024 * 1024;
const DISK_BYTES: u64 = 256 * MIB;
const RESERVE_BYTES: u64 = 48 * MIB;

type Open = fn(&Path) -> Result<Arc<dyn Engine>, Error>;

fn on_a_small_disk(test: impl Fn(&SmallDisk, &dyn Fn() -> Arc<dyn Engine>)) {
    for open in [open_sled as Open, open_redb] {
        for prepare in [std::convert::identity, with_value_log] {
            let dir = tempfile::tempdir().unwrap();
            let disk = SmallDisk::mount(dir.path(), DISK_BYTES);
            test(&disk, &|| prepare(open(&dir.path().join("store")).unwrap()));
        }
    }
}

fn message(number: u32) -> (Bytes, Option<Bytes>) {
    put(number.to_be_bytes(), vec![number as u8; 4_000])
}

#[test]
#[ignore = "needs the right to mount: `.ci/run full-disk`"]
fn acknowledgements_reach_the_checkpoint_when_others_have_filled_the_disk_at_once() {
    on_a_small_disk(|disk, open| {
        let engine = open();
        while !engine.reserve_space(RESERVE_BYTES).unwrap() {}
        let replica = ReplicaCheckpoint::open(Arc::clone(&engine), 1, 0).unwrap();
        for batch in 0..20 {
            let messages = (0..200).map(|number| message(batch * 200 + number)).collect();
            replica.commit(fields(batch.into()), messages, vec![]).unwrap();
        }
        disk.fill();
        for batch in 0..20 {
            let acknowledged = (0..100_u32).map(|number| delete((batch * 200 + number).to_be_bytes()));
            replica.commit(fields(100 + u64::from(batch)), acknowledged.collect(), vec![]).unwrap();
        }
        let left = all_rows(&replica);
        assert_eq!(left.len(), 2_000);
        // A process that starts on the full disk finds all rows and can commit more.
        drop((replica, engine));
        let engine = open();
        let replica = ReplicaCheckpoint::open(Arc::clone(&engine), 1, 40).unwrap();
        assert_eq!(all_rows(&replica), left);
        replica.commit(fields(200), vec![delete(100_u32.to_be_bytes())], vec![]).unwrap();
        disk.free();
        while !engine.reserve_space(RESERVE_BYTES).unwrap() {}
        assert!(!engine.is_short_of_space());
    });
}

#[test]
#[ignore = "needs the right to mount: `.ci/run full-disk`"]
fn what_finds_no_space_is_put_off_and_written_by_the_same_process_when_there_is_some() {
    on_a_small_disk(|disk, open| {
        let engine = open();
        while !engine.reserve_space(RESERVE_BYTES).unwrap() {}
        let replica = ReplicaCheckpoint::open(Arc::clone(&engine), 1, 0).unwrap();
        replica.commit(fields(1), vec![message(0)], vec![]).unwrap();
        disk.fill();
        let batch = |number: u32| (number * 500..(number + 1) * 500).map(message).collect::<Vec<_>>();
        let refused = (0..1_000).find(|number| {
            match replica.commit(fields(2 + u64::from(*number)), batch(*number), vec![]) {
                Ok(_) => false,
                Err(Error::DiskFull { .. }) => true,
                Err(error) => panic!("{error}"),
            }
        });
        let refused = refused.expect("the reserve has an end");
        let mut install = replica.begin_install().unwrap();
        let refusal = install.put(vec![(Bytes::from_static(b"k"), Bytes::from_static(b"v"))]);
        assert!(matches!(refusal, Err(Error::DiskFull { .. })), "a copy from elsewhere can wait");
        disk.free();
        replica.commit(fields(9_999), batch(refused), vec![]).unwrap();
        assert_eq!(all_rows(&replica).len() as u32, (refused + 1) * 500);
    });
}

#[test]
#[ignore = "needs the right to mount: `.ci/run full-disk`"]
fn deletions_free_the_value_log_after_it_has_found_no_space() {
    for open in [open_sled as Open, open_redb] {
        let dir = tempfile::tempdir().unwrap();
        let disk = SmallDisk::mount(dir.path(), DISK_BYTES);
        let engine = with_value_log(open(&dir.path().join("store")).unwrap());
        while !engine.reserve_space(RESERVE_BYTES).unwrap() {}
        let replica = ReplicaCheckpoint::open(Arc::clone(&engine), 1, 0).unwrap();
        let commit = |number: u32| {
            replica.commit(fields(1), (number * 500..).take(500).map(message).collect(), vec![])
        };
        commit(0).unwrap();
        disk.fill();
        let refused = (1..1_000).find(|number| commit(*number).is_err()).expect("the reserve has an end");
        for _ in 0..10 {
            assert!(matches!(commit(refused), Err(Error::DiskFull { .. })));
        }
        let all = (0..refused * 500).map(|number| delete(number.to_be_bytes()));
        replica.commit(fields(2), all.collect(), vec![]).unwrap();
        while maintain(&*engine, 100).unwrap() {}
        commit(refused).unwrap();
    }
}
