//! Crash recovery of the WAL: finds the newest segment, replays the segments that its *head* (first batch)
//! lists, and starts a new segment. A segment lives in a reusable file, its *slot*, and a higher
//! *incarnation* means a newer segment.
//!
//! Only the last batch can be torn, or written but never synced, and its existence proves that all earlier
//! batches are durable. So recovery never appends to an existing segment. It starts a new one, whose head
//! records where the previous one ends, and copies the last batch into that head. As a result, everything
//! that recovery reports is durable when it returns. The end of the log is also decided only once: the next
//! recovery finds the same end, and ignores whatever follows it.
//!
//! An invalid batch is corruption if something follows it: a later batch of the same incarnation, or a later
//! segment. Otherwise it is a torn write.

mod gaps;
mod replay;
mod scan;
mod tail_copy;

use super::Wal;
use super::committer::Committer;
use super::head::NodeQuarantine;
use super::inventory::{Inventory, SlotUse};
use super::log_state::LogState;
use super::newest::NewestFile;
use super::options::WalOptions;
use super::shared::Shared;
use super::slots::{Files, Slots, quarantined_name, released_name, slot_name, slot_of, slot_of_released};
use super::spares::slot_of_spare;
use crate::disk::{Disk, DiskFile, DiskLock};
use crate::error::Error;
use phalanx_canary::Canary;
use replay::Replayed;
use scan::{Head, SegmentProbe};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

/// Name of the lock file.
const LOCK_NAME: &str = "lock";

/// The files in the log's directory.
struct LogFiles {
    /// What each segment file was found to contain, by slot.
    probes: BTreeMap<u32, SegmentProbe>,
    files: BTreeMap<u32, Arc<dyn DiskFile>>,
    /// Slots whose files should exist but do not.
    missing: Vec<u32>,
    inventory: Inventory,
    /// Whether the inventory on disk equals `inventory`.
    inventory_is_current: bool,
    newest_file: NewestFile,
    /// An incarnation that the log is known to have reached.
    reached: u64,
}

/// Locks `dir`, recovers the log in it, and starts a new segment.
pub(super) fn open(disk: Arc<dyn Disk>, dir: &Path, mut options: WalOptions) -> Result<Wal, Error> {
    options.check()?;
    disk.create_dir_all(dir)?;
    let lock = disk.lock(&dir.join(LOCK_NAME))?;
    // A killed process may have renamed a spare file into place without syncing the directory. A power cut
    // must not undo that rename once the file holds entries.
    if !Canary::StartTrustsNames.is_planted() {
        disk.sync_dir(dir)?;
    }
    let found = scan_directory(&*disk, dir, &options)?;
    if found.inventory.segment_bytes != options.segment_bytes {
        let asked = options.segment_bytes;
        let kept = found.inventory.segment_bytes;
        tracing::warn!(asked, kept, "the log keeps the segment size it was created with");
        options.segment_bytes = kept;
        // The configured limits were chosen for another segment size.
        options.batch_bytes_max = options.batch_bytes_max.min(kept as usize / 4);
        options.budget_bytes = options.budget_bytes.max(super::options::SEGMENTS_MIN * kept);
        options.check()?;
    }
    let (mut replayed, damage) = match found.newest() {
        Ok(Some((slot, head))) => {
            let replayed = replay::replay(&found.files, slot, head, options.segment_bytes)?;
            (replayed, found.missing_file_error())
        }
        Ok(None) => (Replayed::default(), found.missing_file_error()),
        Err(why) => (found.replay_newest_valid(options.segment_bytes)?, Some(why)),
    };
    let (incarnation, number) = found.highest_numbers();
    replayed.last_number = replayed.last_number.max(number);
    if replayed.tail.is_none() || found.has_later_segment() {
        replayed.drop_entries();
    }
    if let Some(why) = damage.or_else(|| replayed.damage.take()) {
        tracing::error!(dir = %dir.display(), why, "the log is damaged: every group of this node is quarantined");
        replayed.quarantine_node(NodeQuarantine { why, before_incarnation: incarnation + 1 });
    }
    for (group, log) in &replayed.groups {
        if let Some(why) = &log.quarantined {
            tracing::warn!(group_id = group, why, "the log of the group is damaged: it is quarantined");
        }
    }
    start(disk, dir, options, lock, &found, replayed, incarnation + 1)
}

/// Opens and probes all segment files, and compares them with the inventory, which lists the files that must
/// exist.
fn scan_directory(disk: &dyn Disk, dir: &Path, options: &WalOptions) -> Result<LogFiles, Error> {
    let names = disk.list(dir)?;
    let is_there = |name: String| names.contains(&name);
    let loaded = Inventory::load(disk, dir, &names)?;
    let mut files: BTreeMap<u32, Arc<dyn DiskFile>> = BTreeMap::new();
    for slot in names.iter().filter_map(|name| slot_of(name)) {
        files.insert(slot, disk.open(&dir.join(slot_name(slot)))?);
    }
    let mut inventory = match &loaded {
        Some(inventory) => inventory.clone(),
        None => {
            let mut bytes = 0;
            for file in files.values() {
                bytes = file.len()?.max(bytes);
            }
            let segment_bytes = if bytes == 0 { options.segment_bytes } else { bytes };
            let has_lent = names.iter().any(|name| slot_of_spare(name).is_some());
            Inventory { segment_bytes, slots: Vec::new(), has_lent }
        }
    };
    // A file that the inventory does not list was created but never used. Without an inventory, every file is
    // added here.
    let named = inventory.slots.len() as u32;
    let released = names.iter().filter_map(|name| slot_of_released(name));
    let count = files.keys().copied().chain(released).max().map_or(0, |last| last + 1).max(named);
    for slot in named..count {
        let has_left = is_there(quarantined_name(slot)) || is_there(released_name(slot));
        let is_out_of_service = !files.contains_key(&slot) && has_left;
        inventory.slots.push(if is_out_of_service { SlotUse::OutOfService } else { SlotUse::InService });
    }
    files.retain(|slot, _| inventory.slots[*slot as usize] == SlotUse::InService);
    let in_service = (0..count).filter(|slot| inventory.slots[*slot as usize] == SlotUse::InService);
    let missing = in_service.filter(|slot| !files.contains_key(slot)).collect();
    let mut probes = BTreeMap::new();
    for (slot, file) in &files {
        probes.insert(*slot, scan::probe(&**file, *slot, inventory.segment_bytes)?);
    }
    let newest_file = NewestFile::open(disk, dir, &names)?;
    let reached = newest_file.read()?;
    if probes.values().all(|probe| probe.newest().0 < reached) {
        for (slot, probe) in &mut probes {
            probe.look_behind_head(&*files[slot])?;
        }
    }
    let inventory_is_current = loaded.as_ref() == Some(&inventory);
    Ok(LogFiles { probes, files, missing, inventory, inventory_is_current, newest_file, reached })
}

impl LogFiles {
    fn heads(&self) -> impl Iterator<Item = (u32, &Head)> {
        self.probes.iter().filter_map(|(slot, probe)| match probe {
            SegmentProbe::Head(head) => Some((*slot, head)),
            SegmentProbe::Blank | SegmentProbe::Torn { .. } | SegmentProbe::Damaged { .. } => None,
        })
    }

    fn newest_head(&self) -> Option<(u32, &Head)> {
        self.heads().max_by_key(|(_, head)| head.incarnation)
    }

    /// The slots that must not be overwritten until the new head is durable. A head with no batch after it
    /// may be readable although its sync failed. A power cut could then remove it, which would make the
    /// previous head the newest again.
    fn protected_slots(&self) -> BTreeSet<u32> {
        let mut heads: Vec<_> = self.heads().collect();
        heads.sort_unstable_by_key(|(_, head)| Reverse(head.incarnation));
        let mut protected_slots = BTreeSet::new();
        for (slot, head) in heads {
            protected_slots.insert(slot);
            protected_slots.extend(head.manifest.segments.iter().map(|sealed| sealed.slot));
            if head.is_proven {
                break;
            }
        }
        protected_slots
    }

    /// The newest head and its slot, or `None` for a new log. Fails with the reason if a corrupt file may
    /// hide a newer head or needed data.
    fn newest(&self) -> Result<Option<(u32, &Head)>, String> {
        let newest = self.newest_head();
        let incarnation = newest.map_or(0, |(_, head)| head.incarnation);
        let listed = newest.map_or(&[][..], |(_, head)| &head.manifest.segments);
        for (slot, probe) in &self.probes {
            // If the newest batch of a file is of the segment that the head expects there, the replay finds
            // out what is left of it.
            match listed.iter().find(|sealed| sealed.slot == *slot) {
                Some(sealed) if sealed.incarnation == probe.newest().0 => continue,
                Some(_) => return Err(format!("segment file {} has been overwritten", slot_name(*slot))),
                None => {}
            }
            let SegmentProbe::Damaged { newest_batch, why, harmless } = probe else {
                continue;
            };
            let is_newer = newest_batch.is_some_and(|(batch, _)| batch > incarnation);
            if is_newer || !harmless {
                return Err(format!("segment file {}: {why}", slot_name(*slot)));
            }
        }
        Ok(newest)
    }

    /// Whether a damaged file has batches of a later segment than the newest valid head. Otherwise that
    /// head's entries are probably all, and `cluster recover` needs them.
    fn has_later_segment(&self) -> bool {
        let incarnation = self.newest_head().map_or(0, |(_, head)| head.incarnation);
        let mut damaged = self.probes.values().filter(|probe| matches!(probe, SegmentProbe::Damaged { .. }));
        damaged.any(|probe| probe.newest().0 > incarnation)
    }

    /// Replays the segments that the newest valid head lists, although it may not be the newest of all.
    fn replay_newest_valid(&self, segment_bytes: u64) -> Result<Replayed, Error> {
        match self.newest_head() {
            Some((slot, head)) => replay::replay(&self.files, slot, head, segment_bytes),
            None => Ok(Replayed::default()),
        }
    }

    fn missing_file_error(&self) -> Option<String> {
        if let Some(slot) = self.missing.first() {
            return Some(format!("segment file {} is missing", slot_name(*slot)));
        }
        let is_lost = self.probes.values().all(|probe| probe.newest().0 < self.reached);
        (is_lost && self.reached > 0).then(|| "no file holds the newest segment".to_owned())
    }

    /// The highest incarnation and the highest batch number on this disk.
    fn highest_numbers(&self) -> (u64, u64) {
        let seen = || self.probes.values().map(SegmentProbe::newest);
        (seen().map(|(i, _)| i).fold(self.reached, u64::max), seen().map(|(_, n)| n).max().unwrap_or(0))
    }

    /// The slots to take out of service during a node-wide quarantine: files from before the quarantine,
    /// corrupt files and missing files.
    fn unusable_slots(&self, log_state: &LogState) -> Vec<u32> {
        let Some(node) = &log_state.node_quarantine else {
            return Vec::new();
        };
        let live = |slot: u32| log_state.segments.iter().any(|segment| segment.slot == slot);
        let old = self.probes.iter().filter(|(slot, probe)| match probe {
            SegmentProbe::Blank => false,
            SegmentProbe::Head(head) => head.incarnation < node.before_incarnation && !live(**slot),
            SegmentProbe::Torn { incarnation, .. } => *incarnation < node.before_incarnation,
            SegmentProbe::Damaged { .. } => !live(**slot),
        });
        old.map(|(slot, _)| *slot).chain(self.missing.iter().copied()).collect()
    }
}

/// Writes the head of a new segment, including the copied tail of the log, and returns the running log.
fn start(
    disk: Arc<dyn Disk>,
    dir: &Path,
    options: WalOptions,
    lock: DiskLock,
    found: &LogFiles,
    replayed: Replayed,
    incarnation: u64,
) -> Result<Wal, Error> {
    let Replayed { mut log_state, mut groups, tail, last_number, damaged_segments, damage: _ } = replayed;
    let mut files: Files = vec![None; found.inventory.slots.len()];
    for (slot, file) in &found.files {
        files[*slot as usize] = Some(file.clone());
    }
    let mut slots = Slots::new(disk.clone(), dir, found.inventory.clone(), files, &options);
    if !found.inventory_is_current {
        slots.save_inventory()?;
    }
    let mut unusable = found.unusable_slots(&log_state);
    let protected_slots = found.protected_slots();
    let unused = |slot: &u32| !protected_slots.contains(slot) && !unusable.contains(slot);
    slots.free = found.files.keys().copied().filter(unused).collect();
    slots.find_released()?;
    slots.spares.find()?;
    if slots.free.is_empty() {
        slots.create_now()?;
    }
    let slot = slots.take_free()?;

    let moved = tail_copy::take_tail(&mut log_state, &groups, tail.as_ref(), options.segment_bytes);
    let file = slots.files[slot as usize].clone().expect("a free slot has a file");
    let newest_file = found.newest_file.clone();
    let mut committer = Committer::new(log_state, file, newest_file, last_number + 1, incarnation, &options);
    tail_copy::write_head(&mut committer, slot, &moved, tail.as_ref(), &mut groups);
    let mut shared = Shared::new(groups, committer.log_state.node_quarantine.as_ref());
    shared.files.clone_from(&slots.files);
    shared.first_incarnation = incarnation;
    shared.incarnations = vec![0; slots.files.len()];
    for (slot, head) in found.heads() {
        shared.incarnations[slot as usize] = head.incarnation;
    }
    for segment in &committer.log_state.segments {
        shared.incarnations[segment.slot as usize] = segment.incarnation;
    }
    let wal = Wal::assemble(options, dir, disk, shared, committer, slots, lock);
    {
        let mut committer = wal.committer.lock();
        wal.sync_in_flight(&mut committer)?;
        tail_copy::add_copied(&mut committer.log_state, &moved);
        // An empty batch after the head proves to the next recovery that the head was synced.
        wal.mark_step(&mut committer)?;
        unusable.extend(wal.schedule_retirement(&committer, damaged_segments));
        wal.free_unneeded(&committer, &unusable);
        // The corrupt files are renamed last. Until the new head is durable, they are the only sign of the
        // corruption.
        let mut slots = wal.slots.lock();
        if !unusable.is_empty() {
            slots.quarantine(&unusable)?;
        }
        wal.shared.lock().files.clone_from(&slots.files);
    }
    Ok(wal)
}

impl Wal {
    /// Schedules the damaged segments that the new head lists for [`Wal::retire_step`]. Returns the slots of
    /// the others.
    fn schedule_retirement(&self, committer: &Committer, damaged: BTreeMap<u32, (u64, String)>) -> Vec<u32> {
        let mut unneeded = Vec::new();
        for (slot, (incarnation, why)) in damaged {
            tracing::warn!(file = slot_name(slot), why, "a segment of the log is damaged");
            if committer.log_state.segments.iter().any(|segment| segment.slot == slot) {
                self.shared.lock().record_damage(slot, incarnation, why);
            } else {
                unneeded.push(slot);
            }
        }
        unneeded
    }

    /// Frees every slot that the new, durable head does not list, except for the `unusable` ones.
    fn free_unneeded(&self, committer: &Committer, unusable: &[u32]) {
        let live = |slot: u32| committer.log_state.segments.iter().any(|segment| segment.slot == slot);
        let mut slots = self.slots.lock();
        let free: Vec<u32> = (0..slots.files.len() as u32)
            .filter(|slot| slots.files[*slot as usize].is_some() && !live(*slot) && !unusable.contains(slot))
            .collect();
        slots.free = free.into();
    }
}
