//! Disks of a fixed size. The simulated disk only counts down what is free, so this gives back what was
//! deleted.

use std::path::Path;

use phalanx_storage::disk::Disk as _;

use super::host::VALUES;
use super::{SimMachine, World};

fn bytes_in(machine: &SimMachine, dir: &str) -> u64 {
    let (disk, dir) = (&machine.disk, Path::new(dir));
    let names = disk.list(dir).unwrap_or_default();
    names.iter().filter_map(|name| disk.open(&dir.join(name)).and_then(|file| file.len()).ok()).sum()
}

impl World {
    /// From now on, each member has `bytes` for its value log and what is free, beside its log; `None`: the
    /// disks have no size any more.
    pub fn size_disks(&mut self, bytes: Option<u64>) {
        self.disk_bytes = bytes;
        self.limited_disks.clear();
        self.members().iter().for_each(|machine| machine.disk.set_free_bytes(None));
        self.measure_disks();
    }

    /// Sets what is free, whatever the members have stored.
    pub fn set_free_bytes_of_members(&self, bytes: u64) {
        self.members().iter().for_each(|machine| machine.disk.set_free_bytes(Some(bytes)));
    }

    /// As if another program took space: the size changes, and a disk that a fault has filled stays full.
    pub fn shrink_disks(&mut self, by_bytes: u64) {
        self.adopted_before_shrinking =
            self.members().iter().map(|machine| machine.store.counts().segments_adopted).sum();
        self.disk_bytes = self.disk_bytes.map(|bytes| bytes.saturating_sub(by_bytes));
        self.measure_disks();
    }

    pub(super) fn measure_disks(&mut self) {
        let Some(bytes) = self.disk_bytes else { return };
        for (node, machine) in (1..).zip(self.members()) {
            if !self.limited_disks.contains(&node) {
                // The log may grow to twice its budget, so it has room of its own.
                machine.disk.set_free_bytes(Some(bytes.saturating_sub(bytes_in(machine, VALUES))));
            }
        }
    }
}
