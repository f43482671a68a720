//! What frees a full log does not need the log: votes, truncations, purges and checkpoint numbers are written
//! while entries are refused, for however long.

use super::rig::*;
use phalanx_storage::Error;
use phalanx_storage::disk::{Disk, SimDisk};
use phalanx_storage::wal::Wal;

/// Its entries fill the log.
const BUSY: u64 = 1;
const OTHER: u64 = 2;
/// Several times the number of batches that all segments of the log can hold.
const ROUNDS: u64 = 600;

/// Writes all that has room.
fn commit_what_fits(wal: &Wal) -> Result<(), Error> {
    // A step that finds no room for entries may have made some by the records that it has let pass.
    for _ in 0..2 {
        let ended = std::iter::repeat_with(|| wal.commit_pending()).find(|step| !matches!(step, Ok(true)));
        match ended.unwrap() {
            Ok(_) | Err(Error::DiskFull { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// A log that is at its limit, or on a full disk. A committed entry waits for room. Returns its index.
fn full_log(disk: &SimDisk, is_disk_full: bool) -> (Wal, u64) {
    let wal = open(disk);
    while wal.prepare_step().unwrap() {}
    disk.set_free_bytes(is_disk_full.then_some(0));
    for index in 1.. {
        wal.append(BUSY, entries(BUSY, index..=index, 1, 3_000), ignore_result()).unwrap();
        wal.save_committed(BUSY, (1, index)).unwrap();
        commit_what_fits(&wal).unwrap();
        if !wal.is_idle() {
            assert!(wal.is_full());
            return (wal, index);
        }
    }
    unreachable!("the log has a limit")
}

fn vote_of(round: u64) -> String {
    format!("vote {round:04}")
}

fn assert_purge_makes_room(wal: &Wal) {
    let last = wal.state(BUSY).last.unwrap();
    let results = Results::default();
    wal.purge(BUSY, last, results.done(1));
    wal.append(BUSY, entries(BUSY, last.1 + 1..=last.1 + 1, 1, 3_000), results.done(2)).unwrap();
    commit_what_fits(wal).unwrap();
    assert_eq!(results.take(), [(1, Ok(())), (2, Ok(()))]);
    assert!(!wal.is_full());
}

#[test]
fn votes_and_checkpoint_numbers_never_use_up_the_room_for_a_purge() {
    for is_disk_full in [false, true] {
        let disk = SimDisk::new(1);
        let (wal, _) = full_log(&disk, is_disk_full);
        let results = Results::default();
        for round in 1..=ROUNDS {
            wal.save_checkpoint_batch(BUSY, round, results.done(1));
            wal.save_vote(OTHER, vote_of(round).into(), results.done(2));
            commit_what_fits(&wal).unwrap();
            assert_eq!(results.take(), [(1, Ok(())), (2, Ok(()))], "round {round}");
        }
        assert_purge_makes_room(&wal);
        drop(wal);
        disk.power_cut();
        assert_eq!(open(&disk).state(OTHER).vote, Some(vote_of(ROUNDS).into()));
    }
}

#[test]
fn a_purge_is_written_after_a_restart_has_put_entries_into_the_reserve() {
    for is_disk_full in [false, true] {
        let disk = SimDisk::new(1);
        let (wal, _) = full_log(&disk, is_disk_full);
        drop(wal);
        let wal = open(&disk);
        for round in 1..=ROUNDS {
            wal.save_checkpoint_batch(BUSY, round, ignore_result());
            commit_what_fits(&wal).unwrap();
        }
        assert_purge_makes_room(&wal);
    }
}

#[test]
fn a_power_cut_at_every_write_of_a_full_log_loses_no_vote_and_no_entry() {
    let full = SimDisk::new(1);
    let (_, waiting) = full_log(&full, false);
    // These are the writes of four segments.
    for cut in 0..130 {
        let disk = SimDisk::new(cut);
        let (wal, _) = full_log(&disk, false);
        disk.cut_power_at(cut);
        let results = Results::default();
        for round in 1.. {
            wal.save_vote(OTHER, vote_of(round).into(), results.done(round));
            if commit_what_fits(&wal).is_err() {
                break;
            }
            assert!(round < ROUNDS, "cut {cut}: nothing is written any more");
        }
        drop(wal);
        disk.power_cut();
        let wal = open(&disk);
        assert!(wal.quarantined().is_empty(), "cut {cut}: {:?}", wal.quarantined());
        let promised = results.take().into_iter().rfind(|(_, result)| result.is_ok());
        assert!(wal.state(OTHER).vote >= promised.map(|(round, _)| vote_of(round).into()), "cut {cut}");
        assert!(read_all(&wal, BUSY) == entries(BUSY, 1..=waiting - 1, 1, 3_000), "cut {cut}");
    }
}

#[test]
fn a_truncation_passes_the_waiting_entries_of_another_group() {
    let disk = SimDisk::new(1);
    let wal = open(&disk);
    wal.append(OTHER, entries(OTHER, 1..=2, 1, 100), expect_ok()).unwrap();
    commit_all(&wal);
    drop(wal);
    let (wal, _) = full_log(&disk, true);
    let results = Results::default();
    wal.truncate_after(OTHER, Some((1, 1)), results.done(1));
    commit_what_fits(&wal).unwrap();
    assert_eq!(results.take(), [(1, Ok(()))]);
    drop(wal);
    assert_eq!(open(&disk).state(OTHER).last, Some((1, 1)));
}

#[test]
fn a_vote_does_not_wait_for_a_purge_while_the_disk_has_room_for_the_entries_before_it() {
    let disk = SimDisk::new(1);
    let (wal, waiting) = full_log(&disk, false);
    let results = Results::default();
    wal.save_vote(BUSY, vote_of(1).into(), results.done(1));
    commit_what_fits(&wal).unwrap();
    assert_eq!(results.take(), [(1, Ok(()))]);
    drop(wal);
    disk.power_cut();
    assert!(read_all(&open(&disk), BUSY) == entries(BUSY, 1..=waiting, 1, 3_000));
}

#[test]
fn only_a_group_whose_uncommitted_entries_keep_the_oldest_segment_gets_room_beyond_the_limit() {
    let disk = SimDisk::new(1);
    let wal = open(&disk);
    wal.append(OTHER, entries(OTHER, 1..=20, 1, 3_000), expect_ok()).unwrap();
    commit_all(&wal);
    drop(wal);
    let (wal, _) = full_log(&disk, false);
    assert!(!wal.move_forward(OTHER).unwrap(), "they take more than half a segment");
    assert!(wal.takes_entries_of(OTHER) && !wal.takes_entries_of(BUSY));
    // A new leader needs this entry in order to commit the others.
    let results = Results::default();
    wal.append(OTHER, entries(OTHER, 21..=21, 2, 0), results.done(1)).unwrap();
    commit_what_fits(&wal).unwrap();
    assert_eq!(results.take(), [(1, Ok(()))]);
    wal.append(OTHER, entries(OTHER, 22..=1_000, 2, 3_000), ignore_result()).unwrap();
    commit_what_fits(&wal).unwrap();
    assert!(!wal.is_idle(), "that room has a limit, too");
    wal.save_committed(OTHER, (2, 21)).unwrap();
    assert!(!wal.takes_entries_of(OTHER));
}

fn file_count(disk: &SimDisk) -> usize {
    disk.list(dir()).unwrap().iter().filter(|name| name.ends_with(".seg")).count()
}

/// Purges all but two entries, and deletes the files that the log no longer needs.
fn purge_and_shrink(wal: &Wal) -> Result<(), Error> {
    let (term, last) = wal.state(BUSY).last.unwrap();
    wal.purge(BUSY, (term, last - 2), ignore_result());
    commit_what_fits(wal)?;
    while wal.shrink_step()? {
        while wal.prepare_step()? {}
    }
    Ok(())
}

#[test]
fn the_log_is_back_at_its_budget_after_each_burst_and_uses_the_same_slots_again() {
    let disk = SimDisk::new(1);
    let (mut wal, _) = full_log(&disk, false);
    for _ in 0..3 {
        assert!(!wal.shrink_step().unwrap() && file_count(&disk) == 16);
        purge_and_shrink(&wal).unwrap();
        assert_eq!(file_count(&disk), 8);
        assert_eq!(disk.list(dir()).unwrap().iter().filter(|name| name.starts_with('0')).count(), 16);
        drop(wal);
        // The deleted files must not look like lost ones.
        disk.lose_file(&file("inventory"));
        wal = open(&disk);
        while !wal.is_full() {
            let next = wal.state(BUSY).last.unwrap().1 + 1;
            wal.append(BUSY, entries(BUSY, next..=next, 1, 3_000), ignore_result()).unwrap();
            wal.save_committed(BUSY, (1, next)).unwrap();
            commit_what_fits(&wal).unwrap();
        }
    }
}

#[test]
fn a_power_cut_at_every_write_of_a_shrinking_log_loses_no_entry_and_leaves_no_file() {
    for cut in 0.. {
        let disk = SimDisk::new(cut);
        let (wal, waiting) = full_log(&disk, false);
        disk.cut_power_at(cut);
        let has_ended = purge_and_shrink(&wal).is_ok();
        drop(wal);
        disk.power_cut();
        let wal = open(&disk);
        assert!(wal.quarantined().is_empty(), "cut {cut}: {:?}", wal.quarantined());
        assert!(read_all(&wal, BUSY).contains(&entry(BUSY, waiting - 1, 1, 3_000)), "cut {cut}");
        purge_and_shrink(&wal).unwrap();
        assert_eq!(file_count(&disk), 8, "cut {cut}");
        if has_ended {
            break;
        }
    }
}
