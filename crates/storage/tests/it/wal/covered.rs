//! Damage costs only entries, and nothing if a checkpoint covers them. Whatever a damaged log returns is what
//! was written. J7.

use super::driver::cases;
use super::layout::{Region, regions};
use super::model::{Group, State, observe};
use super::rig::*;
use phalanx_storage::disk::{Disk, SimDisk};
use phalanx_storage::wal::{LogEntry, LogPosition, Wal};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng};
use std::path::PathBuf;

const GROUPS: [u64; 3] = [1, 2, 3];

/// One step of a follower, which never truncates what is committed.
fn follow(wal: &Wal, group: u64, term: &mut u64, rng: &mut SmallRng) {
    let state = wal.state(group);
    let next = state.last.map_or(0, |(_, index)| index + 1);
    match (rng.random_range(0..10), state.committed, state.last) {
        (0 | 1, Some((_, committed)), _) => {
            *term += 1;
            wal.save_vote(group, format!("vote {term}").into(), expect_ok());
            let kept = rng.random_range(committed..next);
            wal.truncate_after(group, Some((wal.term_of(group, kept).unwrap(), kept)), expect_ok());
            wal.append(group, entries(group, kept + 1..=kept + 2, *term, 700), expect_ok()).unwrap();
        }
        (2 | 3, _, Some(last)) => wal.save_committed(group, last).unwrap(),
        (4, Some(committed), _) if group != 3 => wal.purge(group, committed, expect_ok()),
        _ => wal.append(group, entries(group, next..=next + 1, *term, 700), expect_ok()).unwrap(),
    }
}

/// A log of several segments, in which groups share batches. It ends with a summary.
fn stopped_log(seed: u64) -> (SimDisk, State) {
    let disk = SimDisk::new(seed);
    let wal = open(&disk);
    wal.enable_summaries();
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut term = 1;
    while wal.stats().written_bytes < 160 * 1024 {
        GROUPS.into_iter().for_each(|group| follow(&wal, group, &mut term, &mut rng));
        commit_all(&wal);
    }
    wal.save_checkpoint_batch(1, 7, expect_ok());
    commit_all(&wal);
    wal.mark_idle().unwrap();
    (disk, observe(&wal))
}

/// Each segment, and the offsets of its headers and bodies. Not those of the newest head, without which the
/// log's segments are unknown, nor those of the summary.
fn places(disk: &SimDisk) -> Vec<(PathBuf, usize)> {
    let names = disk.list(dir()).unwrap().into_iter().filter(|name| name.ends_with(".seg"));
    let mut segments: Vec<_> =
        names.map(|name| (disk.contents(&file(&name)).unwrap(), file(&name))).collect();
    segments.retain(|(contents, _)| super::layout::incarnation(contents) > 0);
    segments.sort_by_key(|(contents, _)| super::layout::incarnation(contents));
    let mut places = Vec::new();
    for (at, (contents, path)) in segments.iter().enumerate() {
        let mut starts = Vec::new();
        let mut last_batch = 0;
        for region in regions(contents) {
            match region {
                Region::BatchHeader(range) => {
                    last_batch = range.start;
                    starts.push(range.start);
                }
                Region::RecordHeader(range) | Region::Body { range, .. } => starts.push(range.start),
                Region::Padding(_) => {}
            }
        }
        if at + 1 == segments.len() {
            starts.retain(|start| (4096..last_batch).contains(start));
        }
        places.extend(starts.into_iter().map(|start| (path.clone(), start)));
    }
    places
}

/// Two flipped bits are more than can be corrected.
pub fn flip_two_bits(disk: &SimDisk, path: &std::path::Path, offset: usize) {
    disk.flip_bit(path, offset as u64, 0);
    disk.flip_bit(path, offset as u64, 5);
}

fn position(entry: &LogEntry) -> LogPosition {
    (entry.term, entry.index)
}

/// Tries each checkpoint, oldest first, until one ends the quarantine. Returns the entries after it.
fn purge_damage<'a>(wal: &Wal, group: u64, wanted: &'a Group) -> Option<&'a [LogEntry]> {
    if wal.quarantine_of(group).is_none() {
        return Some(&wanted.entries);
    }
    let ends_it = |entry: &LogEntry| wal.purge_damage(group, position(entry), expect_ok());
    Some(&wanted.entries[wanted.entries.iter().position(ends_it)? + 1..])
}

/// Returns the number of groups that needed a checkpoint.
fn check_only_entries_are_lost(disk: &SimDisk, state: &State, context: &str) -> usize {
    // A start may end before it opens the replicas.
    let started_before = disk.fork(1);
    let quarantined_count = open(&started_before).quarantined().groups.len();
    for disk in [&disk.fork(2), &started_before] {
        let wal = open(disk);
        let kept: Vec<_> = state.iter().map(|(group, wanted)| purge_damage(&wal, *group, wanted)).collect();
        assert!(wal.quarantined().is_empty(), "{context}: {:?}", wal.quarantined());
        commit_all(&wal);
        let check = |wal: &Wal| {
            for ((group, wanted), kept) in state.iter().zip(&kept) {
                assert_eq!(wal.state(*group).vote, wanted.vote, "{context}: group {group}");
                assert_eq!(wal.state(*group).last, wanted.last(), "{context}: group {group}");
                assert!(Some(&read_all(wal, *group)[..]) == *kept, "{context}: entries of group {group}");
            }
        };
        check(&wal);
        drop(wal);
        disk.power_cut();
        check(&open(disk));
    }
    quarantined_count
}

#[test]
fn j7_damage_before_a_head_or_a_summary_costs_no_vote_and_no_entry_after_a_checkpoint_that_covers_it() {
    let mut needed_checkpoints = 0;
    for seed in 0..cases(2) {
        let (disk, state) = stopped_log(seed);
        for (path, offset) in places(&disk) {
            let context = format!("seed {seed}, {} at {offset}", path.display());
            let fork = disk.fork(0);
            flip_two_bits(&fork, &path, offset + 1);
            needed_checkpoints += check_only_entries_are_lost(&fork, &state, &context);
            if offset % 4096 == 0 {
                fork.write_durably(&path, offset as u64, &[0; 4096]);
                check_only_entries_are_lost(&fork, &state, &format!("{context}, zeros"));
            }
        }
    }
    assert!(needed_checkpoints > 100, "{needed_checkpoints}");
}

#[test]
fn j7_a_sealed_segment_that_is_cut_off_costs_only_entries_and_is_never_used_again() {
    let (disk, state) = stopped_log(1);
    let path = file("00000000.seg");
    disk.truncate_file(&path, 20_000);
    assert!(check_only_entries_are_lost(&disk, &state, "cut off") > 0);
    let wal = open(&disk);
    for (group, wanted) in &state {
        purge_damage(&wal, *group, wanted).unwrap();
        wal.purge(*group, wanted.last().unwrap(), expect_ok());
    }
    for index in 1..=40 {
        wal.append(9, entries(9, index..=index, 1, 12_000), expect_ok()).unwrap();
        wal.purge(9, (1, index), expect_ok());
        commit_all(&wal);
    }
    assert!(disk.contents(&path).is_none() && disk.contents(&path.with_extension("rotten")).is_some());
}

/// Entries 0 to 8 of group 1, each in its own batch. Returns where entry 5 has its body.
fn nine_entries(disk: &SimDisk) -> (Wal, usize) {
    let wal = open(disk);
    for index in 0..=8 {
        wal.append(1, entries(1, index..=index, 1, 100), expect_ok()).unwrap();
        commit_all(&wal);
    }
    let contents = disk.contents(&file("00000000.seg")).unwrap();
    (wal, contents.windows(100).position(|window| window == body(1, 5, 1, 100)).unwrap())
}

#[test]
fn j7_a_needed_entry_keeps_its_group_quarantined_and_those_before_it_can_be_salvaged() {
    // With a damaged header and no summary, the log may also have lost a vote or later entries.
    for (before_body, last) in [(0, Some(8)), (20, None), (60, None)] {
        let disk = SimDisk::new(1);
        let (_, offset) = nine_entries(&disk);
        flip_two_bits(&disk, &file("00000000.seg"), offset - before_body);
        for _ in 0..3 {
            let wal = open(&disk);
            assert!(!wal.purge_damage(1, (1, 4), expect_ok()));
            assert!(last.is_some() || !wal.purge_damage(1, (1, 8), expect_ok()));
            let missing = wal.salvage(1, Some((1, 2))).unwrap();
            assert_eq!((missing.first, missing.last), (5, last));
            assert_eq!(read_all(&wal, 1), entries(1, 3..=4, 1, 100));
        }
    }
}

#[test]
fn j7_a_checkpoint_does_not_make_up_for_a_vote_or_for_entries_of_another_history() {
    let disk = SimDisk::new(1);
    let (wal, offset) = nine_entries(&disk);
    wal.save_vote(1, "the last vote".into(), expect_ok());
    commit_all(&wal);
    wal.mark_idle().unwrap();
    drop(wal);
    let path = file("00000000.seg");
    flip_two_bits(&disk, &path, offset);
    assert!(!open(&disk.fork(1)).purge_damage(1, (2, 6), expect_ok()));
    let vote = disk.contents(&path).unwrap().windows(13).position(|window| window == b"the last vote");
    flip_two_bits(&disk, &path, vote.unwrap());
    for _ in 0..3 {
        assert!(!open(&disk).purge_damage(1, (1, 8), expect_ok()));
    }
}

#[test]
fn j7_damage_among_the_entries_that_a_start_has_copied_costs_only_entries() {
    let disk = SimDisk::new(1);
    drop(nine_entries(&disk));
    let wal = open(&disk);
    wal.enable_summaries();
    wal.save_checkpoint_batch(1, 7, expect_ok());
    commit_all(&wal);
    wal.mark_idle().unwrap();
    let state = observe(&wal);
    drop(wal);
    let path = file("00000001.seg");
    let copy = disk.contents(&path).unwrap().windows(100).position(|window| window == body(1, 5, 1, 100));
    disk.write_durably(&path, copy.unwrap() as u64 - 60, &[0; 200]);
    assert_eq!(check_only_entries_are_lost(&disk, &state, "the head"), 1);
}

fn segment_count(disk: &SimDisk) -> usize {
    disk.list(dir()).unwrap().iter().filter(|name| name.ends_with(".seg")).count()
}

#[test]
fn j7_damage_to_an_unused_file_leaves_every_entry_to_be_salvaged() {
    let disk = SimDisk::new(1);
    let (wal, _) = nine_entries(&disk);
    while wal.prepare_step().unwrap() {}
    drop(wal);
    disk.write_durably(&file("00000001.seg"), 0, &[0; 4096]);
    for _ in 0..3 {
        let wal = open(&disk);
        assert_eq!(wal.salvage(1, Some((1, 2))).unwrap().first, 9);
        assert_eq!(read_all(&wal, 1), entries(1, 3..=8, 1, 100));
    }
}

#[test]
fn j7_starts_that_fail_on_a_damaged_log_take_no_further_files() {
    let disk = SimDisk::new(1);
    let (_, offset) = nine_entries(&disk);
    flip_two_bits(&disk, &file("00000000.seg"), offset);
    for index in 0..20 {
        let wal = open(&disk);
        wal.append(2, entries(2, index..=index, 1, 100), expect_ok()).unwrap();
        commit_all(&wal);
        assert_eq!(read_all(&wal, 2), entries(2, 0..=index, 1, 100));
        assert_eq!(wal.salvage(1, Some((1, 2))).unwrap().first, 5);
    }
    assert!(segment_count(&disk) <= 5, "{}", segment_count(&disk));
}

#[test]
fn j7_a_group_that_is_cut_at_its_damage_lets_the_log_go_on_and_stays_quarantined() {
    for before_body in [0, 20] {
        let disk = SimDisk::new(1);
        let (_, offset) = nine_entries(&disk);
        flip_two_bits(&disk, &file("00000000.seg"), offset - before_body);
        let wal = open(&disk);
        wal.forget(2, expect_ok());
        for index in 0..200 {
            wal.append(2, entries(2, index..=index, 1, 12_000), expect_ok()).unwrap();
            wal.purge(2, (1, index), expect_ok());
            commit_all(&wal);
            if wal.pressure().is_some() {
                wal.cut_at_damage(1, Some((1, 2)));
                wal.move_forward(1).unwrap();
            }
            let after_power_cut = disk.fork(index);
            after_power_cut.power_cut();
            let restarted = open(&after_power_cut);
            assert!(!restarted.purge_damage(1, (1, 4), expect_ok()));
            assert_eq!(restarted.salvage(1, Some((1, 2))).unwrap().first, 5);
            assert_eq!(read_all(&restarted, 1), entries(1, 3..=4, 1, 100));
        }
    }
}
