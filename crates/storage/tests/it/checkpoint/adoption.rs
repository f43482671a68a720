//! The value log keeps segments of the log in place of copies of their large bodies.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use bytes::Bytes;
use phalanx_storage::Error;
use phalanx_storage::checkpoint::{
    Engine, LoggedBody, ReplicaCheckpoint, SimStore, SplitRow, ValueLogLimits, open_redb,
};
use phalanx_storage::disk::{Disk, RealDisk, SimDisk};
use phalanx_storage::wal::{LogEntry, Wal, WalOptions};

use super::{delete, fields, put};

pub(super) const GROUP: u64 = 1;
/// Four entries of this size fill a small segment.
pub(super) const ENTRY_BYTES: usize = 12_000;
/// What an entry has before its payload, bytes.
const COMMAND_BYTES: usize = 20;
const WAL: &str = "/wal";
const VALUES: &str = "/values";

pub(super) struct AdoptingMachine {
    pub(super) disk: SimDisk,
    pub(super) store: SimStore,
}

pub(super) struct AdoptingProcess {
    pub(super) wal: Arc<Wal>,
    pub(super) engine: Arc<dyn Engine>,
    rows: ReplicaCheckpoint,
}

/// No part of an entry repeats elsewhere, so a wrong offset shows.
pub(super) fn entry_body(index: u64, bytes: usize) -> Bytes {
    let words: Vec<[u8; 8]> = (0..bytes as u64 / 8).map(|word| (index << 32 | word).to_le_bytes()).collect();
    words.into_flattened().into()
}

fn page(entry: &[u8]) -> Vec<u8> {
    [b"head", &entry[COMMAND_BYTES..], b"tail"].concat()
}

impl AdoptingMachine {
    pub(super) fn new(seed: u64) -> Self {
        let disk = SimDisk::new(seed);
        let limits =
            ValueLogLimits { value_bytes_min: 2_048, file_bytes_max: u64::MAX, adopts_every_segment: false };
        Self { store: SimStore::new(disk.clone(), Path::new(VALUES), limits), disk }
    }

    pub(super) fn start(&self) -> AdoptingProcess {
        self.start_with(WalOptions::small())
    }

    fn start_with(&self, options: WalOptions) -> AdoptingProcess {
        let wal = Wal::open(Arc::new(self.disk.clone()), Path::new(WAL), options).unwrap();
        AdoptingProcess::new(wal, self.store.open().unwrap())
    }

    pub(super) fn spare_count(&self) -> usize {
        self.disk.list(Path::new(WAL)).unwrap().iter().filter(|name| name.ends_with(".spare")).count()
    }
}

impl AdoptingProcess {
    fn new(wal: Wal, engine: Arc<dyn Engine>) -> Self {
        assert!(wal.quarantined().is_empty(), "{:?}", wal.quarantined());
        while wal.prepare_step().unwrap() {}
        let wal = Arc::new(wal);
        engine.enable_value_log(16 * 1024);
        engine.adopt_segments_of(&wal);
        Self { wal, rows: ReplicaCheckpoint::open(Arc::clone(&engine), GROUP, 0).unwrap(), engine }
    }

    pub(super) fn last_index(&self) -> u64 {
        self.wal.state(GROUP).last.map_or(0, |(_, index)| index)
    }

    /// Makes the next entry durable, and purges the others. Returns its index.
    pub(super) fn append(&self, bytes: usize) -> Result<u64, Error> {
        let index = self.last_index() + 1;
        self.wal.append(
            GROUP,
            vec![LogEntry { index, term: 1, body: entry_body(index, bytes) }],
            Box::new(drop),
        )?;
        self.wal.purge(GROUP, (1, index - 1), Box::new(drop));
        while self.wal.commit_pending()? {}
        Ok(index)
    }

    pub(super) fn store(&self, index: u64, bytes: usize) -> Result<(), Error> {
        let entry = entry_body(index, bytes);
        self.store_row((1, index), &entry, &page(&entry))
    }

    /// The row shares the memory of the entry, unless its payload differs.
    fn store_row(&self, position: (u64, u64), entry: &Bytes, row: &[u8]) -> Result<(), Error> {
        let (key, row) = put(position.1.to_be_bytes(), row);
        let mut tail = row.unwrap();
        let head = tail.split_to(b"head".len());
        let shared = entry.slice(COMMAND_BYTES..);
        let own = tail.split_to(shared.len());
        let payload = if own == shared { shared } else { own };
        let row = (key, Some(SplitRow::new(head, payload, tail)));
        let body = LoggedBody::within(GROUP, position, entry, &entry[COMMAND_BYTES..]).unwrap();
        let bodies = BTreeMap::from([(row.0.clone(), body)]);
        self.rows.commit_logged(fields(position.1), vec![row], Vec::new(), &bodies).map(drop)
    }

    fn send(&self, bytes: usize) -> u64 {
        let index = self.append(bytes).unwrap();
        self.store(index, bytes).unwrap();
        index
    }

    pub(super) fn settle(&self, index: u64) -> Result<(), Error> {
        self.rows.commit(fields(index), vec![delete(index.to_be_bytes())], Vec::new()).map(drop)
    }

    pub(super) fn tidy(&self) -> Result<(), Error> {
        while self.engine.rewrite_step(u64::MAX)? {}
        Ok(())
    }

    /// Takes the log through all its small segments.
    pub(super) fn go_round(&self) {
        for _ in 0..40 {
            self.append(ENTRY_BYTES).unwrap();
        }
    }

    pub(super) fn has(&self, index: u64, bytes: usize) -> bool {
        let row = self.rows.get(&index.to_be_bytes());
        row.is_ok_and(|row| row.is_some_and(|row| row == page(&entry_body(index, bytes))))
    }
}

#[test]
fn bodies_are_written_once_and_all_their_space_comes_back() {
    let machine = AdoptingMachine::new(1);
    let process = machine.start();
    for _ in 0..50 {
        process.send(ENTRY_BYTES);
        process.tidy().unwrap();
    }
    assert_eq!(process.engine.adopted_bytes(), 50 * (ENTRY_BYTES - COMMAND_BYTES) as u64);
    assert_eq!(machine.store.counts().files_created, 0);
    for index in 1..=50 {
        assert!(process.has(index, ENTRY_BYTES));
        process.settle(index).unwrap();
    }
    process.tidy().unwrap();
    assert_eq!((machine.disk.list(Path::new(VALUES)).unwrap().len(), machine.spare_count()), (0, 0));
}

#[test]
fn rows_of_several_pieces_survive_in_real_files_and_in_a_copy_of_them() {
    // The last piece has a few bytes of the body, only the tail, or much of the body.
    const SIZES: [usize; 4] = [200_000, 73_752, 73_744, 16_000];
    let start = |dir: &Path| {
        let options = WalOptions { segment_bytes: 1 << 20, budget_bytes: 5 << 20, ..WalOptions::small() };
        let wal = Wal::open(Arc::new(RealDisk), &dir.join("wal"), options).unwrap();
        AdoptingProcess::new(wal, open_redb(&dir.join("store")).unwrap())
    };
    let root = tempfile::tempdir().unwrap();
    let dirs = ["original", "copy"].map(|name| root.path().join(name));
    let process = start(&dirs[0]);
    let sent = SIZES.map(|bytes| (process.send(bytes), bytes));
    // Other systems cannot allocate a spare.
    assert!(process.engine.adopted_bytes() > 363_000 || cfg!(not(target_os = "linux")));
    drop(process);
    assert!(Command::new("cp").arg("-R").args(&dirs).status().unwrap().success());
    for dir in dirs {
        let process = start(&dir);
        for _ in 0..30 {
            process.append(SIZES[0]).unwrap();
        }
        assert!(sent.iter().all(|(index, bytes)| process.has(*index, *bytes)));
        assert!(!RealDisk.list(&dir.join("wal")).unwrap().iter().any(|name| name.ends_with(".spare")));
    }
}

#[test]
fn bodies_are_copied_without_links_without_space_and_from_a_sparse_log() {
    for case in ["links", "space", "sparse"] {
        let machine = AdoptingMachine::new(1);
        let options =
            WalOptions { is_sparse: case == "sparse", free_bytes_min: 1 << 30, ..WalOptions::small() };
        let process = machine.start_with(options);
        match case {
            "links" => machine.disk.refuse_links(),
            "space" => machine.disk.set_free_bytes(Some(1 << 30)),
            _ => {}
        }
        let index = process.send(ENTRY_BYTES);
        assert_eq!((process.engine.adopted_bytes(), machine.spare_count()), (0, 0), "{case}");
        process.tidy().unwrap();
        process.go_round();
        assert!(process.has(index, ENTRY_BYTES), "{case}");
    }
}

#[test]
fn a_spare_does_not_take_the_space_that_its_checkpoint_needs() {
    const TREE_HEADROOM_BYTES: u64 = 8 << 20;
    let needed_bytes = TREE_HEADROOM_BYTES + 3 * ENTRY_BYTES as u64;
    for spares in [0, 1] {
        let machine = AdoptingMachine::new(1);
        let process = machine.start();
        machine.disk.set_free_bytes(Some(needed_bytes + spares * WalOptions::small().segment_bytes));
        let index = process.send(ENTRY_BYTES);
        assert_eq!(machine.spare_count() as u64, spares);
        assert!(process.has(index, ENTRY_BYTES));
    }
}

#[test]
fn a_few_bodies_among_other_entries_are_copied() {
    let process = AdoptingMachine::new(1).start();
    for _ in 0..20 {
        process.send(7_000);
        process.append(ENTRY_BYTES).unwrap();
    }
    assert_eq!(process.engine.adopted_bytes(), 0);
}

#[test]
fn no_pointer_names_an_entry_that_differs_or_is_not_durable() {
    let process = AdoptingMachine::new(1).start();
    process.send(ENTRY_BYTES);
    let adopted_bytes = process.engine.adopted_bytes();
    process.append(ENTRY_BYTES).unwrap();
    let [purged, durable, waiting] = [1, 2, 3].map(|index| entry_body(index, ENTRY_BYTES));
    process
        .wal
        .append(GROUP, vec![LogEntry { index: 3, term: 1, body: waiting.clone() }], Box::new(drop))
        .unwrap();
    let mut changed = page(&durable);
    changed[9_000] ^= 1;
    for (position, entry, row) in [
        ((1, 1), &purged, page(&purged)),
        ((1, 3), &waiting, page(&waiting)),
        ((2, 2), &waiting, page(&waiting)),
        ((1, 2), &durable, changed),
        ((1, 2), &durable, [page(&durable), vec![0; 300]].concat()),
    ] {
        process.store_row(position, entry, &row).unwrap();
        assert!(process.rows.get(&position.1.to_be_bytes()).unwrap().unwrap() == row, "{position:?}");
        assert_eq!(process.engine.adopted_bytes(), adopted_bytes, "{position:?}");
    }
}

#[test]
fn damage_shows_in_the_log_and_in_one_row_and_the_other_rows_outlive_the_segment() {
    let machine = AdoptingMachine::new(1);
    let process = machine.start();
    let [damaged, sound] = [ENTRY_BYTES; 2].map(|bytes| process.send(bytes));
    let later = process.append(ENTRY_BYTES).unwrap();
    machine.disk.flip_bit(Path::new("/wal/00000000.seg"), 10_000, 0);
    let mut scrub = process.wal.begin_scrub();
    process.wal.scrub_step(&mut scrub, 1 << 20).unwrap();
    let adopted_bytes = process.engine.adopted_bytes();
    process.store(later, ENTRY_BYTES).unwrap();
    assert_eq!(process.engine.adopted_bytes(), adopted_bytes, "a damaged segment got a new pointer");
    process.wal.retire_step().unwrap();
    process.append(ENTRY_BYTES).unwrap();
    assert_eq!((process.wal.retire_step().unwrap().len(), machine.spare_count()), (1, 0));
    process.go_round();
    process.tidy().unwrap();
    assert_eq!(process.engine.condition().damaged_values, 1, "the sweep has not noticed the damage");
    assert!(matches!(process.rows.get(&damaged.to_be_bytes()), Err(Error::Corrupt { .. })));
    assert!(process.has(sound, ENTRY_BYTES) && process.has(later, ENTRY_BYTES));
}

#[test]
fn a_segment_is_kept_although_the_log_has_lost_its_name_or_its_spare() {
    for lost in ["/wal/00000000.seg", "/wal/00000000.spare"] {
        let machine = AdoptingMachine::new(1);
        let process = machine.start();
        let index = process.send(ENTRY_BYTES);
        machine.disk.lose_file(Path::new(lost));
        process.go_round();
        assert!(process.has(index, ENTRY_BYTES), "{lost}");
    }
}

#[test]
fn a_spare_is_pre_written_only_after_many_small_batches() {
    let process = AdoptingMachine::new(1).start();
    let index = process.send(ENTRY_BYTES);
    assert!(!process.wal.prepare_step().unwrap());
    for _ in 0..10 {
        process.append(8).unwrap();
    }
    assert_eq!([(); 3].map(|()| process.wal.prepare_step().unwrap()), [true, true, false]);
    process.go_round();
    assert!(process.has(index, ENTRY_BYTES));
}

#[test]
fn the_inventory_of_a_log_that_has_lent_stays_the_same_and_keeps_older_releases_out() {
    let golden = include_bytes!("../../golden/wal-v1-inventory-lent");
    let path = Path::new("/wal/inventory");
    let machine = AdoptingMachine::new(1);
    machine.start().send(ENTRY_BYTES);
    assert_eq!(machine.disk.contents(path).unwrap(), golden);
    machine.disk.lose_file(path);
    drop(machine.start());
    assert_eq!(machine.disk.contents(path).unwrap(), golden);
    // Older releases read this as the size of segments, and check it as this one does.
    let segment_bytes = u64::from_le_bytes(golden[8..16].try_into().unwrap());
    let opened = Wal::open(
        Arc::new(SimDisk::new(1)),
        Path::new(WAL),
        WalOptions { segment_bytes, ..WalOptions::small() },
    );
    assert!(matches!(opened, Err(Error::InvalidOption { .. })));
}

#[test]
fn the_stored_form_of_a_pointer_into_a_segment_stays_the_same() {
    let dir = tempfile::tempdir().unwrap();
    let pointer = Bytes::from_static(include_bytes!("golden/value-pointer-2"));
    let engine = open_redb(dir.path()).unwrap();
    engine.write(vec![(b"key".to_vec(), Some(pointer))]).unwrap();
    fs::create_dir(dir.path().join("values")).unwrap();
    fs::write(dir.path().join("values/00000003.values"), [&[0; 4_184][..], b"a body..."].concat()).unwrap();
    assert_eq!(engine.get(b"key").unwrap().unwrap(), "the head, a body, the tail");
    assert_eq!(engine.get_head(b"key").unwrap().unwrap().bytes, 26);
}
