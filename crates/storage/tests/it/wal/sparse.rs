//! A log whose segments are not pre-written.

use super::driver::{Driver, cases};
use super::rig::*;
use phalanx_local_cluster::SmallDisk;
use phalanx_storage::Error;
use phalanx_storage::disk::{RealDisk, SimDisk};
use phalanx_storage::wal::{Wal, WalOptions};
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;

const MIB: u64 = 1024 * 1024;

fn open_simulated(disk: &SimDisk, is_sparse: bool) -> Result<Wal, Error> {
    Wal::open(Arc::new(disk.clone()), dir(), WalOptions { is_sparse, ..WalOptions::small() })
}

#[test]
fn power_cuts_lose_nothing_acknowledged_also_when_the_option_changes() {
    for seed in 0..cases(100) {
        let disk = SimDisk::new(seed);
        let mut driver = Driver::new(seed, 3, 3000);
        for life in 0..6 {
            // The first life ends at each of the operations that create the files.
            disk.cut_power_at(if life == 0 { seed } else { driver.random(300) });
            let ran =
                open_simulated(&disk, true).and_then(|wal| (0..150).try_for_each(|_| driver.step(&wal)));
            assert!(ran.is_ok() || disk.is_without_power(), "{ran:?}");
            disk.power_cut();
            disk.heal();
            let wal = open_simulated(&disk, life % 2 == 0).unwrap();
            driver.model.check_recovered(&wal, &format!("seed {seed}, life {life}"));
        }
    }
}

#[test]
fn it_stays_small_while_it_is_purged_and_still_takes_the_largest_entry() {
    let place = tempfile::tempdir().unwrap();
    let options = WalOptions {
        segment_bytes: 4 * MIB,
        budget_bytes: 20 * MIB,
        batch_bytes_max: MIB as usize,
        is_sparse: true,
        ..WalOptions::default()
    };
    let open = || Wal::open(Arc::new(RealDisk), place.path(), options.clone()).unwrap();
    let wal = open();
    for index in 1..=100 {
        wal.append(1, vec![entry(1, index, 1, 60_000)], expect_ok()).unwrap();
        commit_all(&wal);
        while wal.prepare_step().unwrap() {}
        if wal.pressure().is_some() {
            wal.purge(1, (1, index), expect_ok());
            commit_all(&wal);
        }
    }
    let files = std::fs::read_dir(place.path()).unwrap();
    let disk_bytes: u64 = files.map(|file| file.unwrap().metadata().unwrap().blocks() * 512).sum();
    assert!(disk_bytes < 2 * MIB, "{disk_bytes}");

    let largest = entry(1, 101, 1, options.record_bytes_max() as usize);
    wal.append(1, vec![largest.clone()], expect_ok()).unwrap();
    commit_all(&wal);
    drop(wal);
    assert!(read_all(&open(), 1).last() == Some(&largest));
}

#[test]
#[ignore = "needs the right to mount: `.ci/run full-disk`"]
fn an_entry_that_finds_no_space_in_a_hole_is_acknowledged_only_once_there_is_some() {
    let place = tempfile::tempdir().unwrap();
    let disk = SmallDisk::mount(place.path(), 64 * MIB);
    let options =
        WalOptions { segment_bytes: 4 * MIB, budget_bytes: 20 * MIB, is_sparse: true, ..WalOptions::small() };
    let open = || Wal::open(Arc::new(RealDisk), &place.path().join("wal"), options.clone()).unwrap();
    let wal = open();
    while wal.prepare_step().unwrap() {}
    // The first fails in the segment in use, the second in the next one.
    for index in 1..=2 {
        let results = Results::default();
        disk.fill();
        wal.append(1, vec![entry(1, index, 1, 500_000)], results.done(index)).unwrap();
        assert!(matches!(wal.commit_pending(), Err(Error::DiskFull { .. })));
        assert_eq!(results.take(), []);
        disk.free();
        commit_all(&wal);
        assert_eq!(results.take(), [(index, Ok(()))]);
    }
    drop(wal);
    assert!(read_all(&open(), 1) == entries(1, 1..=2, 1, 500_000));
}
