//! Entries that cannot be purged are moved out of the oldest segment, and no power cut loses them.

use super::rig::*;
use phalanx_storage::Error;
use phalanx_storage::disk::SimDisk;
use phalanx_storage::wal::{LogEntry, Wal};

const STUCK: u64 = 1;
const BUSY: u64 = 2;
const ALSO_STUCK: u64 = 3;

fn stuck_entries() -> Vec<LogEntry> {
    entries(STUCK, 4..=9, 1, 3_000)
}

fn with_stuck_group(disk: &SimDisk) -> Wal {
    let wal = open(disk);
    wal.append(STUCK, entries(STUCK, 1..=9, 1, 3_000), expect_ok()).unwrap();
    wal.purge(STUCK, (1, 3), expect_ok());
    commit_all(&wal);
    wal
}

/// Writes about three times what the log can hold. The busy group's purges lag by `kept` entries.
fn keep_busy(wal: &Wal, kept: u64) -> Result<(), Error> {
    for index in 1..=200 {
        wal.append(BUSY, entries(BUSY, index..=index, 1, 12_000), ignore_result())?;
        if index > kept {
            wal.purge(BUSY, (1, index - kept), ignore_result());
        }
        while wal.commit_pending()? {}
        if wal.pressure().is_some_and(|pressure| pressure.pinned_by.iter().any(|(group, _)| *group == STUCK))
        {
            assert!(wal.move_forward(STUCK)?);
        }
    }
    Ok(())
}

#[test]
fn moved_entries_let_the_log_go_on_and_survive_a_power_cut_at_every_write() {
    // With 18, the segment that they leave is still needed for the other group.
    for kept in [0, 18] {
        let whole = SimDisk::new(0);
        let wal = with_stuck_group(&whole);
        let before = whole.operations();
        keep_busy(&wal, kept).unwrap();
        assert_eq!(read_all(&wal, STUCK), stuck_entries());
        // The first third has two moves.
        for cut in 0..(whole.operations() - before) / 3 {
            let disk = SimDisk::new(cut);
            let wal = with_stuck_group(&disk);
            disk.cut_power_at(cut);
            assert!(keep_busy(&wal, kept).is_err());
            drop(wal);
            disk.power_cut();
            let wal = open(&disk);
            assert!(wal.quarantined().is_empty(), "cut {cut}: {:?}", wal.quarantined());
            assert_eq!(read_all(&wal, STUCK), stuck_entries(), "cut {cut}");
        }
    }
}

#[test]
fn entries_that_are_new_too_many_or_being_changed_are_not_moved() {
    let disk = SimDisk::new(0);
    let wal = with_stuck_group(&disk);
    assert!(!wal.move_forward(STUCK).unwrap(), "they are in the newest segment");
    wal.append(BUSY, entries(BUSY, 1..=9, 1, 12_000), expect_ok()).unwrap();
    commit_all(&wal);
    assert!(!wal.move_forward(BUSY).unwrap(), "they take more than half a segment");
    wal.truncate_after(STUCK, Some((1, 7)), expect_ok());
    assert!(!wal.move_forward(STUCK).unwrap(), "a truncation waits");
    commit_all(&wal);
    assert!(wal.move_forward(STUCK).unwrap());
    wal.append(STUCK, entries(STUCK, 8..=8, 2, 100), expect_ok()).unwrap();
    commit_all(&wal);
    drop(wal);
    let expected = [entries(STUCK, 4..=7, 1, 3_000), entries(STUCK, 8..=8, 2, 100)].concat();
    assert_eq!(read_all(&open(&disk), STUCK), expected);
}

/// Two groups keep the oldest segment of a log on a full disk, and a vote waits behind entries that find no
/// space.
fn with_blocked_vote(disk: &SimDisk) -> Wal {
    let wal = with_stuck_group(disk);
    wal.append(ALSO_STUCK, entries(ALSO_STUCK, 1..=2, 1, 100), expect_ok()).unwrap();
    for index in 1.. {
        wal.append(BUSY, entries(BUSY, index..=index, 1, 12_000), ignore_result()).unwrap();
        wal.purge(BUSY, (1, index), ignore_result());
        while matches!(wal.commit_pending(), Ok(true)) {}
        if wal.commit_pending().is_err() {
            break;
        }
    }
    disk.set_free_bytes(Some(0));
    wal.append(STUCK, entries(STUCK, 10..=13, 1, 24_000), ignore_result()).unwrap();
    wal.save_vote(STUCK, "vote".into(), ignore_result());
    while matches!(wal.commit_pending(), Ok(true)) {}
    assert!(matches!(wal.commit_pending(), Err(Error::DiskFull { .. })));
    wal
}

#[test]
fn a_vote_behind_a_full_log_is_written_after_a_move_that_survives_a_power_cut_at_every_write() {
    for cut in 0.. {
        let disk = SimDisk::new(cut);
        let wal = with_blocked_vote(&disk);
        disk.cut_power_at(cut);
        let outcome = wal.move_forward(STUCK).and_then(|has_moved| {
            assert!(has_moved);
            while wal.commit_pending()? {}
            Ok(())
        });
        assert!(outcome.is_ok() || disk.is_without_power(), "{outcome:?}");
        drop(wal);
        disk.power_cut();
        let wal = open(&disk);
        assert!(wal.quarantined().is_empty(), "cut {cut}: {:?}", wal.quarantined());
        assert!(read_all(&wal, STUCK).starts_with(&stuck_entries()), "cut {cut}");
        assert_eq!(read_all(&wal, ALSO_STUCK), entries(ALSO_STUCK, 1..=2, 1, 100), "cut {cut}");
        if outcome.is_ok() {
            assert_eq!(wal.state(STUCK).vote.as_deref(), Some(&b"vote"[..]));
            assert_eq!(wal.state(STUCK).last, Some((1, 13)));
            break;
        }
    }
}
