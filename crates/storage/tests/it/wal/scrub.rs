//! Damage to the log is found and retired while the log runs, so that the next start finds none. J7.

use super::driver::Driver;
use super::layout::{Region, regions};
use super::rig::*;
use phalanx_storage::Error;
use phalanx_storage::disk::{Disk, SimDisk};
use phalanx_storage::wal::Wal;

const GROUPS: [u64; 2] = [1, 2];

/// A running log of several segments.
fn running_log(disk: &SimDisk) -> Wal {
    let wal = open(disk);
    for index in 1..=24 {
        for group in GROUPS {
            wal.save_vote(group, body(group, index, 1, 10), expect_ok());
            wal.append(group, entries(group, index..=index, 1, 2_500), expect_ok()).unwrap();
        }
        commit_all(&wal);
    }
    wal.mark_idle().unwrap();
    wal
}

fn scrub(wal: &Wal, step_bytes: usize) -> Vec<String> {
    let repairs = wal.check_files().unwrap();
    let mut scrub = wal.begin_scrub();
    while scrub.bytes_left() > 0 {
        wal.scrub_step(&mut scrub, step_bytes).unwrap();
    }
    repairs
}

/// Does what the groups of a node would, until no damaged segment is left.
fn retire(wal: &Wal) -> Result<(), Error> {
    for _ in 0..4 {
        wal.retire_step()?;
        for group in GROUPS {
            wal.retire_through(group)
                .into_iter()
                .for_each(|index| wal.purge(group, (1, index), ignore_result()));
        }
        while wal.commit_pending()? {}
    }
    assert_eq!(wal.damaged_segments(), Vec::<String>::new());
    Ok(())
}

fn assert_sound_after_power_cut(disk: &SimDisk, wal: Wal, context: &str) {
    let states = GROUPS.map(|group| (wal.state(group), read_all(&wal, group)));
    drop(wal);
    disk.power_cut();
    let wal = open(disk);
    assert!(wal.quarantined().is_empty(), "{context}: {:?}", wal.quarantined());
    assert_eq!(GROUPS.map(|group| (wal.state(group), read_all(&wal, group))), states, "{context}");
}

#[test]
fn j7_a_flip_in_any_part_of_a_batch_is_found_and_its_segment_leaves_the_log() {
    let sample = SimDisk::new(1);
    drop(running_log(&sample));
    let mut flips = 0;
    for name in sample.list(dir()).unwrap().into_iter().filter(|name| name.ends_with(".seg")) {
        let contents = sample.contents(&file(&name)).unwrap();
        for region in regions(&contents).into_iter().step_by(5) {
            let offset = match region {
                Region::BatchHeader(range) | Region::RecordHeader(range) | Region::Body { range, .. } => {
                    range.end - 1
                }
                Region::Padding(_) => continue,
            };
            let disk = SimDisk::new(1);
            let wal = running_log(&disk);
            disk.flip_bit(&file(&name), offset as u64, 3);
            let context = format!("{name} at {offset}");
            let repairs = scrub(&wal, 4096 << (flips % 4));
            assert_eq!(repairs.len() + wal.damaged_segments().len(), 1, "{context}");
            retire(&wal).unwrap();
            assert!(disk.contents(&file(&name.replace(".seg", ".rotten"))).is_some(), "{context}");
            assert_sound_after_power_cut(&disk, wal, &context);
            flips += 1;
        }
    }
    assert!(flips > 20, "{flips}");
}

#[test]
fn j7_a_segment_that_is_cut_off_or_gone_and_a_damaged_inventory_are_repaired() {
    let damages: [fn(&SimDisk); 3] = [
        |disk| disk.truncate_file(&file("00000001.seg"), 5_000),
        |disk| disk.remove(&file("00000001.seg")).unwrap(),
        |disk| disk.flip_bit(&file("inventory"), 9, 0),
    ];
    for (number, damage) in damages.into_iter().enumerate() {
        let disk = SimDisk::new(2);
        let wal = running_log(&disk);
        damage(&disk);
        assert_eq!(scrub(&wal, 4096).len() + wal.damaged_segments().len(), 1, "damage {number}");
        retire(&wal).unwrap();
        assert_sound_after_power_cut(&disk, wal, &format!("damage {number}"));
    }
}

#[test]
fn a_sound_log_has_no_findings_while_its_segments_are_reused_under_the_scrubber() {
    for seed in 0..8 {
        let disk = SimDisk::new(seed);
        let mut driver = Driver::new(seed, 3, 2500);
        for _ in 0..2 {
            let wal = open(&disk);
            let mut pass = wal.begin_scrub();
            for step in 0..1_500 {
                driver.step(&wal).unwrap();
                if step % 20 == 0 {
                    wal.scrub_step(&mut pass, 4096).unwrap();
                }
                if pass.bytes_left() == 0 {
                    assert_eq!(wal.check_files().unwrap(), Vec::<String>::new(), "seed {seed}");
                    pass = wal.begin_scrub();
                }
            }
            driver.commit_all(&wal).unwrap();
            assert_eq!(wal.damaged_segments(), Vec::<String>::new(), "seed {seed}");
            assert!(wal.stats().rotations > 4, "seed {seed}");
        }
    }
}

#[test]
fn j7_a_damaged_entry_that_only_a_peer_needs_quarantines_nothing_unless_it_is_not_committed() {
    for committed in [24, 0] {
        let disk = SimDisk::new(3);
        let wal = running_log(&disk);
        wal.save_committed(1, (1, committed)).unwrap();
        let contents = disk.contents(&file("00000000.seg")).unwrap();
        let wanted = body(1, 2, 1, 2_500);
        let at = contents.windows(wanted.len()).position(|window| window == wanted).unwrap();
        disk.flip_bit(&file("00000000.seg"), at as u64 + 100, 0);
        let error = wal.read_for_peer(1, 1..5, usize::MAX).unwrap_err();
        assert_eq!(matches!(error, Error::Corrupt { .. }), committed > 0, "{error}");
        assert_eq!(wal.quarantined().is_empty(), committed > 0);
        assert_eq!(wal.damaged_segments().len(), usize::from(committed > 0));
    }
}
