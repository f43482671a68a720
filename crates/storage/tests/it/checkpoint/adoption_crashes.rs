//! Ends a process at each disk operation while segments are lent, replaced, swept and given back.

use std::collections::BTreeSet;
use std::path::Path;

use phalanx_storage::Error;
use phalanx_storage::disk::Disk as _;

use super::adoption::{AdoptingMachine, AdoptingProcess, ENTRY_BYTES, GROUP, entry_body};

/// Enough to come back to slots that are lent, and to slots that were given back.
const ENTRIES: u64 = 48;

#[derive(Clone, Copy, PartialEq, Eq)]
enum AdoptionFault {
    PowerCut,
    /// The next process sees what was never synced, builds on it, and loses power.
    Kill,
    /// As `Kill`, after a sync has failed.
    FailedSync,
}

/// What was reported as durable.
#[derive(Default)]
struct DurableBodies {
    last_entry: u64,
    rows: BTreeSet<u64>,
}

impl DurableBodies {
    fn work(&mut self, process: &AdoptingProcess) -> Result<(), Error> {
        for index in 1..=ENTRIES {
            self.last_entry = process.append(ENTRY_BYTES)?;
            process.store(index, ENTRY_BYTES)?;
            self.rows.insert(index);
            // The first empties a segment that is still written to. The others leave sparse ones.
            if index == 1 || (13..40).contains(&index) && index % 4 != 1 {
                self.rows.remove(&index);
                process.settle(index)?;
            }
            process.tidy()?;
            process.wal.prepare_step()?;
        }
        Ok(())
    }

    fn check(&self, process: &AdoptingProcess) {
        let last = process.last_index();
        assert!(last >= self.last_entry, "entry {} is lost", self.last_entry);
        if last > 0 {
            let entries = process.wal.read(GROUP, last..last + 1, usize::MAX).unwrap();
            assert!(entries[0].body == entry_body(last, ENTRY_BYTES), "entry {last} has changed");
        }
        for index in &self.rows {
            assert!(process.has(*index, ENTRY_BYTES), "row {index} is lost");
        }
    }
}

/// Returns `false` if the work has ended before that step.
fn crash_at(step: u64, fault: AdoptionFault, seed: u64) -> bool {
    let machine = AdoptingMachine::new(seed << 32 | step);
    let process = machine.start();
    match fault {
        AdoptionFault::FailedSync => machine.disk.fail_sync_at(step),
        AdoptionFault::PowerCut | AdoptionFault::Kill => machine.disk.cut_power_at(step),
    }
    let mut durable = DurableBodies::default();
    let has_crashed = durable.work(&process).is_err();
    if !has_crashed {
        let counts = machine.store.counts();
        assert!(counts.segments_adopted > 8 && counts.values_swept > 0, "{counts:?}");
        assert!(process.append(ENTRY_BYTES).is_err(), "the fault at step {step} went unnoticed");
    }
    machine.disk.heal();
    machine.disk.kill();
    // An engine may flush at any time.
    if seed.is_multiple_of(2) {
        process.engine.flush().unwrap();
    }
    if fault != AdoptionFault::PowerCut {
        let process = machine.start();
        durable.check(&process);
        durable.last_entry = process.append(ENTRY_BYTES).unwrap();
    }
    machine.disk.power_cut();
    machine.store.tree().power_cut();
    // Acknowledgements need the log, whatever has filled the disk.
    machine.disk.set_free_bytes(Some(0));
    let process = machine.start();
    durable.check(&process);
    process.go_round();
    durable.check(&process);
    assert_eq!(machine.store.find_lost_value().unwrap(), None);
    assert_eq!(machine.spare_count(), 0);
    has_crashed
}

#[test]
fn no_crash_costs_an_entry_or_a_row_or_stops_the_log() {
    for seed in 0..4 {
        for fault in [AdoptionFault::PowerCut, AdoptionFault::Kill, AdoptionFault::FailedSync] {
            let mut step = 0;
            while crash_at(step, fault, seed) {
                step += 1;
            }
        }
    }
}

#[test]
fn segments_that_were_given_back_stay_usable_after_a_power_cut_on_a_full_disk() {
    for seed in 0..32 {
        let machine = AdoptingMachine::new(seed);
        let process = machine.start();
        for _ in 0..ENTRIES {
            process.store(process.append(ENTRY_BYTES).unwrap(), ENTRY_BYTES).unwrap();
        }
        (1..=ENTRIES).try_for_each(|index| process.settle(index)).unwrap();
        process.tidy().unwrap();
        // A start makes the removal of the spares durable.
        machine.disk.kill();
        drop(machine.start());
        machine.disk.power_cut();
        machine.disk.set_free_bytes(Some(0));
        machine.start().go_round();
    }
}

#[test]
fn lent_segments_are_replaced_after_a_power_cut_on_a_full_disk() {
    for seed in 0..32 {
        let machine = AdoptingMachine::new(seed);
        let process = machine.start();
        for _ in 0..8 {
            process.store(process.append(ENTRY_BYTES).unwrap(), ENTRY_BYTES).unwrap();
        }
        machine.disk.power_cut();
        machine.disk.set_free_bytes(Some(0));
        machine.start().go_round();
        for segment in ["/wal/00000000.seg", "/wal/00000001.seg"] {
            assert_eq!(machine.disk.link_count(Path::new(segment)).unwrap(), 1, "{segment} is out of use");
        }
    }
}

/// A canary is planted for the whole process, so this test must run alone.
#[cfg(phalanx_test)]
#[test]
fn each_planted_bug_is_caught() {
    for canary in phalanx_canary::Canary::ALL.into_iter().filter(|canary| canary.needs_crash_at_each_step()) {
        canary.plant();
        let outcome = std::panic::catch_unwind(|| {
            lent_segments_are_replaced_after_a_power_cut_on_a_full_disk();
            segments_that_were_given_back_stay_usable_after_a_power_cut_on_a_full_disk();
            no_crash_costs_an_entry_or_a_row_or_stops_the_log();
        });
        assert!(outcome.is_err(), "{} was not caught", canary.name());
    }
}
