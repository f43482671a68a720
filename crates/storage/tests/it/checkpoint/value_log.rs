//! Large values are in files beside the tree, and give their space back.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use phalanx_storage::Error;
use phalanx_storage::checkpoint::{Engine, ReplicaCheckpoint, maintain, open_redb, open_sled};

use super::{all_rows, delete, fields, put};

const PAGE_BYTES: u64 = 10_000;
const PAGES_PER_FILE: u16 = 10;

pub(super) fn open(dir: &Path) -> Arc<dyn Engine> {
    with_small_files(open_sled(dir).unwrap())
}

pub(super) fn with_small_files(engine: Arc<dyn Engine>) -> Arc<dyn Engine> {
    engine.enable_value_log(PAGE_BYTES * u64::from(PAGES_PER_FILE));
    engine
}

pub(super) fn body(number: u16) -> Vec<u8> {
    number.to_be_bytes().repeat(PAGE_BYTES as usize / 2)
}

/// Commits the pages from 0 on, so that they fill this many files.
pub(super) fn fill(checkpoint: &ReplicaCheckpoint, files: u16) {
    for file in 0..files {
        let pages = (file * PAGES_PER_FILE..).take(PAGES_PER_FILE.into());
        let rows = pages.map(|number| put(number.to_be_bytes(), body(number))).collect();
        checkpoint.commit(fields(file.into()), rows, vec![]).unwrap();
    }
}

pub(super) fn remove(checkpoint: &ReplicaCheckpoint, pages: impl Iterator<Item = u16>) {
    checkpoint
        .commit(fields(99), pages.map(|number| delete(number.to_be_bytes())).collect(), vec![])
        .unwrap();
}

pub(super) fn tidy(engine: &dyn Engine) {
    while maintain(engine, 100).unwrap() {}
}

pub(super) fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir.join("values")).into_iter().flatten();
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

#[test]
fn a_store_is_as_older_versions_read_it_until_the_value_log_is_enabled() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open_sled(dir.path()).unwrap();
    let checkpoint = ReplicaCheckpoint::open(Arc::clone(&engine), 1, 0).unwrap();
    fill(&checkpoint, 2);
    assert!(!dir.path().join("values").exists());
    engine.enable_value_log(PAGE_BYTES);
    fill(&checkpoint, 1);
    let expected = all_rows(&checkpoint);
    assert_eq!((expected.len(), files(dir.path()).len()), (20, 1));
    drop((checkpoint, engine));
    assert_eq!(all_rows(&ReplicaCheckpoint::open(open_sled(dir.path()).unwrap(), 1, 3).unwrap()), expected);
}

#[test]
fn files_of_a_backlog_that_is_taken_in_order_are_removed_without_copying() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let checkpoint = ReplicaCheckpoint::open(Arc::clone(&engine), 1, 0).unwrap();
    fill(&checkpoint, 20);
    let before = files(dir.path());
    remove(&checkpoint, 0..175);
    tidy(&*engine);
    assert_eq!((before.len(), &files(dir.path())[..]), (20, &before[17..]));
    // A later process counts what is live anew.
    drop((checkpoint, engine));
    let engine = open(dir.path());
    tidy(&*engine);
    assert_eq!(files(dir.path()), before[17..]);
    remove(&ReplicaCheckpoint::open(Arc::clone(&engine), 1, 0).unwrap(), 175..200);
    tidy(&*engine);
    assert!(files(dir.path()).is_empty());
}

#[test]
fn a_few_values_in_many_files_are_moved_together_while_they_are_read() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let checkpoint = ReplicaCheckpoint::open(Arc::clone(&engine), 1, 0).unwrap();
    fill(&checkpoint, 30);
    let is_kept = |number: &u16| number.is_multiple_of(PAGES_PER_FILE);
    remove(&checkpoint, (0..300).filter(|number| !is_kept(number)));
    let (expected, is_tidy) = (all_rows(&checkpoint), AtomicBool::new(false));
    std::thread::scope(|threads| {
        threads.spawn(|| {
            while !is_tidy.load(Ordering::Relaxed) {
                assert!(all_rows(&checkpoint) == expected);
            }
        });
        tidy(&*engine);
        is_tidy.store(true, Ordering::Relaxed);
    });
    let bytes = log_bytes(dir.path());
    assert!(bytes < 31 * PAGE_BYTES, "{bytes} bytes for 30 pages");
    drop((checkpoint, engine));
    assert!(all_rows(&ReplicaCheckpoint::open(open(dir.path()), 1, 31).unwrap()) == expected);
}

fn log_bytes(dir: &Path) -> u64 {
    files(dir).iter().map(|path| fs::metadata(path).unwrap().len()).sum()
}

#[test]
fn files_take_at_most_one_and_a_half_times_their_live_values() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let checkpoint = ReplicaCheckpoint::open(Arc::clone(&engine), 1, 0).unwrap();
    fill(&checkpoint, 30);
    remove(&checkpoint, (0..300).filter(|number| number % PAGES_PER_FILE < 4));
    tidy(&*engine);
    assert!(log_bytes(dir.path()) <= 181 * PAGE_BYTES * 3 / 2, "{} bytes", log_bytes(dir.path()));
    assert_eq!(all_rows(&checkpoint).len(), 180);
}

#[test]
fn small_cold_rows_go_to_the_log_and_so_do_those_that_an_earlier_version_left_in_the_tree() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open_sled(dir.path()).unwrap();
    let checkpoint = ReplicaCheckpoint::open(Arc::clone(&engine), 1, 0).unwrap();
    let rows = vec![put("cold 1", [1; 500]), put("hot 1", [2; 1_900]), put("large", [3; 3_000])];
    checkpoint.commit(fields(1), rows, vec![]).unwrap();
    engine.enable_value_log(PAGE_BYTES);
    engine.set_cold_rows(|key| key.starts_with(b"cold"));
    tidy(&*engine);
    assert!((3_500..=4_096).contains(&log_bytes(dir.path())), "{} bytes", log_bytes(dir.path()));
    checkpoint.commit(fields(2), vec![put("cold 2", [4; 500]), put("hot 2", [5; 1_900])], vec![]).unwrap();
    let log = fs::read(&files(dir.path())[0]).unwrap();
    let is_in_log = |byte| log.windows(500).any(|bytes| bytes == [byte; 500]);
    assert_eq!([1, 2, 3, 4, 5].map(is_in_log), [true, false, true, true, false]);
    let expected = all_rows(&checkpoint);
    drop((checkpoint, engine));
    assert_eq!(all_rows(&ReplicaCheckpoint::open(open(dir.path()), 1, 2).unwrap()), expected);
}

#[test]
fn a_lost_short_or_changed_file_rejects_only_its_replica_which_can_be_refilled() {
    let damages: [fn(&Path); 3] = [
        |path| fs::remove_file(path).unwrap(),
        |path| fs::write(path, &fs::read(path).unwrap()[..50_000]).unwrap(),
        |path| fs::write(path, fs::read(path).unwrap().into_iter().rev().collect::<Vec<_>>()).unwrap(),
    ];
    for damage in damages {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path());
        for replica in [1, 2] {
            fill(&ReplicaCheckpoint::open(Arc::clone(&engine), replica, 0).unwrap(), 1);
        }
        drop(engine);
        let before = files(dir.path());
        damage(&before[1]);
        let engine = open(dir.path());
        assert!(matches!(ReplicaCheckpoint::open(Arc::clone(&engine), 2, 1), Err(Error::Corrupt { .. })));
        let refilled = ReplicaCheckpoint::open_rejected(Arc::clone(&engine), 2, 1).unwrap();
        let mut install = refilled.begin_install().unwrap();
        install.put(vec![(Bytes::from("key"), body(7).into())]).unwrap();
        install.finish(fields(5), 1).unwrap();
        while refilled.collect_garbage(100).unwrap() > 0 {}
        tidy(&*engine);
        assert!(!before[1].exists());
        assert_eq!(refilled.get(b"key").unwrap().unwrap(), body(7));
        assert_eq!(all_rows(&ReplicaCheckpoint::open(engine, 1, 1).unwrap()).len(), 10);
    }
}

#[test]
fn a_sweep_leaves_a_damaged_file_as_it_is_and_comes_to_an_end() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path());
    let checkpoint = ReplicaCheckpoint::open(Arc::clone(&engine), 1, 0).unwrap();
    fill(&checkpoint, 10);
    remove(&checkpoint, (0..100_u16).filter(|number| !number.is_multiple_of(PAGES_PER_FILE)));
    let damaged = files(dir.path()).remove(0);
    let whole = fs::read(&damaged).unwrap();
    fs::write(&damaged, vec![0; whole.len()]).unwrap();
    tidy(&*engine);
    assert_eq!(files(dir.path()).len(), 2);
    fs::write(&damaged, whole).unwrap();
    assert_eq!(all_rows(&checkpoint).len(), 10);
}

#[test]
fn values_are_set_aside_with_a_store_that_has_lost_its_mark() {
    let dir = tempfile::tempdir().unwrap();
    fill(&ReplicaCheckpoint::open(open(dir.path()), 1, 0).unwrap(), 1);
    fs::remove_file(dir.path().join("store-00000001/complete")).unwrap();
    tidy(&*open(dir.path()));
    assert!(dir.path().join("values.damaged-1/00000001.values").exists());
}

#[test]
fn the_stored_form_of_pointers_and_files_stays_the_same() {
    let (dir, value) = (tempfile::tempdir().unwrap(), Bytes::from(body(7)));
    // It is small, so it goes into the tree as it is.
    let pointer = Bytes::from_static(include_bytes!("golden/value-pointer-1"));
    let engine = open_redb(dir.path()).unwrap();
    engine.write(vec![(b"key".to_vec(), Some(pointer))]).and_then(|()| engine.flush()).unwrap();
    drop(engine);
    fs::create_dir(dir.path().join("values")).unwrap();
    fs::write(dir.path().join("values/00000003.values"), [&[0; 4096][..], &value].concat()).unwrap();
    assert_eq!(open_redb(dir.path()).unwrap().get(b"key").unwrap(), Some(value));
}
