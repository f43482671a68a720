//! A disk confirms a write to the newest segment, and keeps the bytes that were there before. J3.

use super::layout::incarnation;
use super::rig::*;
use phalanx_storage::disk::{Disk, SimDisk};
use std::path::PathBuf;

/// Starts the log and appends entry `index`. Returns the file of the new segment, and its earlier bytes.
fn start_and_append(disk: &SimDisk, index: u64) -> (PathBuf, Option<Vec<u8>>) {
    let before = disk.fork(0);
    let wal = open(disk);
    // Each start copies all entries into its head, so a head is longer than the one that it overwrites.
    wal.append(1, entries(1, index..=index, 1, 2500), expect_ok()).unwrap();
    commit_all(&wal);
    while wal.prepare_step().unwrap() {}
    let names = disk.list(dir()).unwrap().into_iter().filter(|name| name.ends_with(".seg"));
    let newest = names.map(|name| file(&name)).max_by_key(|path| incarnation(&disk.contents(path).unwrap()));
    let newest = newest.unwrap();
    let earlier = before.contents(&newest);
    (newest, earlier)
}

#[test]
fn j3_a_lost_write_at_the_start_of_the_newest_segment_is_never_a_shorter_log() {
    let disk = SimDisk::new(1);
    start_and_append(&disk, 0);
    let mut was_used = Vec::new();
    for index in 1..10 {
        let (path, earlier) = start_and_append(&disk, index);
        let earlier = earlier.unwrap();
        was_used.push(incarnation(&earlier) > 0);
        for lost_bytes in [512].into_iter().chain((4096..=earlier.len()).step_by(4096)) {
            let fork = disk.fork(index + lost_bytes as u64);
            fork.power_cut();
            fork.write_durably(&path, 0, &earlier[..lost_bytes]);
            for _ in 0..2 {
                assert!(open(&fork).quarantined().node.is_some(), "entry {index}, {lost_bytes} bytes");
            }
        }
    }
    assert!(was_used.contains(&true) && was_used.contains(&false));
}

#[test]
fn j3_the_name_of_the_newest_segment_may_lag_or_be_damaged() {
    let disk = SimDisk::new(1);
    start_and_append(&disk, 0);
    let lagging = disk.contents(&file("newest")).unwrap();
    start_and_append(&disk, 1);
    for bytes in [lagging, vec![0xFF; 12], vec![7; 3], Vec::new()] {
        let fork = disk.fork(0);
        fork.lose_file(&file("newest"));
        fork.write_durably(&file("newest"), 0, &bytes);
        assert_eq!(read_all(&open(&fork), 1), entries(1, 0..=1, 1, 2500));
    }
}
