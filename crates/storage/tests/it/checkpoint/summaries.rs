//! A summary stands for its rows at a start, and never outlives one of them.

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use phalanx_storage::Error;
use phalanx_storage::checkpoint::{
    CheckpointItem, Engine, MemoryEngine, NewSummary, ReplicaCheckpoint, open_redb,
};

use super::value_log::{body, files, fill, open, remove, tidy, with_small_files};
use super::{all_rows, fields, put};

fn key(number: u16) -> Bytes {
    number.to_be_bytes().to_vec().into()
}

fn summary(pages: Range<u16>) -> NewSummary {
    let row_count = pages.len() as u64;
    NewSummary { start: key(pages.start), end: key(pages.end), row_count, contents: "contents".into() }
}

/// 30 rows in three files, with summaries of all but the first two and the last one.
fn summarized(engine: &Arc<dyn Engine>) -> ReplicaCheckpoint {
    let checkpoint = ReplicaCheckpoint::open(Arc::clone(engine), 1, 0).unwrap();
    fill(&checkpoint, 3);
    assert_eq!(checkpoint.add_summaries(vec![summary(2..5), summary(5..29)]).unwrap(), 2);
    checkpoint
}

/// Also returns what was read: the numbers of rows, and those of summaries in brackets.
fn start(engine: &Arc<dyn Engine>) -> Result<(ReplicaCheckpoint, String), Error> {
    let name = |item| match item {
        CheckpointItem::Row(key, _) => key[1].to_string(),
        CheckpointItem::Summary(key, _) => format!("[{}]", key[1]),
    };
    ReplicaCheckpoint::open_reading(Arc::clone(engine), 1, 0, true, |items| {
        items.map(name).collect::<Vec<_>>().join(" ")
    })
}

fn stored(engine: &Arc<dyn Engine>, kind: u8) -> Vec<(Vec<u8>, Bytes)> {
    engine.scan(&[kind], &[kind + 1], 100, usize::MAX).unwrap()
}

fn memory() -> Arc<dyn Engine> {
    Arc::new(MemoryEngine::new())
}

#[test]
fn a_summary_ends_with_any_change_of_its_rows_and_streams_do_not_see_it() {
    let engine = memory();
    drop(summarized(&engine));
    let (checkpoint, read) = start(&engine).unwrap();
    assert_eq!(read, "0 1 [2] [5] 29");
    assert_eq!(checkpoint.stream(0).unwrap().next(usize::MAX).unwrap().len(), 30);
    remove(&checkpoint, [1, 4, 29].into_iter());
    assert_eq!(start(&engine).unwrap().1, "0 2 3 [5]");
    assert_eq!(checkpoint.add_summaries(vec![summary(2..5), summary(6..8)]).unwrap(), 0, "neither fits");
    checkpoint.commit(fields(100), vec![], vec![(key(5), key(28))]).unwrap();
    while checkpoint.collect_garbage(5).unwrap() > 0 {}
    assert_eq!((&start(&engine).unwrap().1[..], checkpoint.summarized_bytes()), ("0 2 3 28", 0));
}

#[test]
fn summaries_go_with_their_generation_and_with_their_replica() {
    let engine = memory();
    summarized(&engine).begin_install().unwrap().finish(fields(9), 0).unwrap();
    assert_eq!(stored(&engine, b'S'), []);
    drop(summarized(&engine));
    ReplicaCheckpoint::open_rejected(Arc::clone(&engine), 1, 0).unwrap().destroy().unwrap();
    assert_eq!(stored(&engine, b'S'), []);
}

#[test]
fn a_damaged_summary_costs_only_reading_its_rows() {
    let engine = memory();
    let checkpoint = summarized(&engine);
    engine.write(vec![(stored(&engine, b'S').remove(0).0, Some("damage".into()))]).unwrap();
    assert_eq!(start(&engine).unwrap().1, "0 1 2 3 4 [5] 29");
    assert_eq!(checkpoint.check_summary(&[]).unwrap().unwrap().bytes, None);
    assert_eq!(stored(&engine, b'S').len(), 1);
}

#[test]
fn the_manifest_reveals_a_summary_that_is_out_of_date() {
    let engine = memory();
    let checkpoint = summarized(&engine);
    let (stored_key, old) = stored(&engine, b'S').remove(0);
    checkpoint.commit(fields(9), vec![put(key(3), body(4))], vec![]).unwrap();
    engine.write(vec![(stored_key, Some(old))]).unwrap();
    assert!(matches!(start(&engine), Err(Error::Corrupt { .. })));
    assert!(ReplicaCheckpoint::delete_summaries(Arc::clone(&engine), 1).unwrap());
    assert!(start(&engine).is_ok());
}

#[test]
fn a_row_that_vanishes_under_a_summary_is_found_after_the_start() {
    let engine = memory();
    drop(summarized(&engine));
    engine.write(vec![(stored(&engine, b'R').remove(7).0, None)]).unwrap();
    let (checkpoint, _) = start(&engine).unwrap();
    let first = checkpoint.check_summary(&[]).unwrap().unwrap();
    assert!(matches!(checkpoint.check_summary(&first.end), Err(Error::Corrupt { .. })));
}

#[test]
fn values_that_a_start_has_not_counted_keep_their_files_and_give_them_back() {
    check_uncounted_values(open);
}

#[test]
fn redb_starts_from_summaries_and_keeps_the_files_under_them() {
    check_uncounted_values(|dir| with_small_files(open_redb(dir).unwrap()));
}

fn check_uncounted_values(open: fn(&Path) -> Arc<dyn Engine>) {
    let dir = tempfile::tempdir().unwrap();
    drop(summarized(&open(dir.path())));
    let engine = open(dir.path());
    let (checkpoint, read) = start(&engine).unwrap();
    assert_eq!(read, "0 1 [2] [5] 29");
    // The first file keeps only values that the start has counted, and the second only others.
    remove(&checkpoint, 2..10);
    let replaced = (20..30).map(|number| put(key(number), body(0))).collect();
    checkpoint.commit(fields(100), replaced, vec![]).unwrap();
    tidy(&*engine);
    assert_eq!((all_rows(&checkpoint).len(), files(dir.path()).len()), (22, 3));
    remove(&checkpoint, 0..30);
    tidy(&*engine);
    assert!(files(dir.path()).is_empty());
}

#[test]
fn a_start_needs_no_file_under_a_summary_and_does_not_use_its_number_again() {
    let dir = tempfile::tempdir().unwrap();
    remove(&summarized(&open(dir.path())), 29..30);
    let newest = files(dir.path()).pop().unwrap();
    fs::remove_file(&newest).unwrap();
    let (checkpoint, read) = start(&open(dir.path())).unwrap();
    assert_eq!(read, "0 1 [2] [5]");
    checkpoint.commit(fields(100), vec![put(key(40), body(40))], vec![]).unwrap();
    assert!(!newest.exists());
    assert!(matches!(checkpoint.get(&key(20)), Err(Error::Corrupt { .. })));
}
