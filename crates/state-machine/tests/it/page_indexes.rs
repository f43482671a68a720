//! A machine that is loaded from page indexes is the one that their pages give. The models restart from
//! indexes, too.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use phalanx_state_machine::command::{
    Append, AppendBatch, CommandKind, MessageRecords, NewMessage, PutQueue, QueueKind, QueueSettings,
    Receive, Send, Settle, SettleAction, SettleItem, TokenRange,
};
use phalanx_state_machine::invariants;
use phalanx_state_machine::machine::{LoadError, Machine, MachineKind, MachineLoader, PageRangeSearch};
use phalanx_state_machine::rows::parse_page_key;

use crate::support::{Driver, Rows, id};

const KIND: MachineKind = MachineKind::Shard(1);
const UID: u64 = 1;

/// The indexes that a checkpoint store would hold: first key and contents, by the end of their keys.
#[derive(Clone, Debug, Default)]
pub struct PageIndexes(BTreeMap<Bytes, (Bytes, Bytes)>);

impl PageIndexes {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn only(&self) -> Bytes {
        assert_eq!(self.0.len(), 1);
        self.0.values().next().unwrap().1.clone()
    }

    pub fn invalidate(&mut self, key: &Bytes) {
        if let Some((_, end)) = self.first_from(key).filter(|(start, _)| start <= key) {
            self.0.remove(&end);
        }
    }

    fn first_from(&self, key: &[u8]) -> Option<(Bytes, Bytes)> {
        let mut later = self.0.range::<[u8], _>((Bound::Excluded(key), Bound::Unbounded));
        later.next().map(|(end, (start, _))| (start.clone(), end.clone()))
    }
}

impl Rows {
    /// Stores all indexes that the machine of these rows can make, in the smallest steps.
    pub fn add_indexes(&mut self, machine: &Machine) {
        let mut search = PageRangeSearch::default();
        while !search.is_done() {
            let ranges = search.step(machine, 2, &|key| self.indexes.first_from(key));
            for range in ranges {
                let (start, end) = range.keys();
                let stored = self.rows.range(start.clone()..end.clone()).count() as u64;
                if let Some(index) = machine.page_index(&range).filter(|_| stored == range.page_count()) {
                    self.indexes.0.insert(end, (start, index));
                }
            }
        }
    }

    /// Loads as a start does. Also returns how many pages it has read.
    pub fn load_indexed(&self, kind: MachineKind) -> Result<(Machine, usize), LoadError> {
        let mut loader = MachineLoader::new(kind, 0);
        let mut pages_read = 0;
        for (key, value) in &self.rows {
            match self.indexes.first_from(key) {
                Some((start, end)) if start == key => loader.load_page_index(key, &self.indexes.0[&end].1)?,
                Some((start, _)) if start < key => {}
                _ => {
                    pages_read += usize::from(parse_page_key(key).is_some());
                    loader.load(std::iter::once((key.clone(), value.clone())))?;
                }
            }
        }
        Ok((loader.finish()?, pages_read))
    }

    /// Loads the machine that has written these rows: from indexes, unless payloads are to be in memory.
    pub fn restart(&mut self, writer: &Machine, resident_bytes_max: u64) -> Result<Machine, LoadError> {
        if resident_bytes_max > 0 {
            return self.load_within(writer.kind(), resident_bytes_max);
        }
        self.add_indexes(writer);
        self.load_indexed(writer.kind()).map(|(machine, _)| machine)
    }
}

fn create(kind: QueueKind, settings: QueueSettings) -> (Driver, Rows) {
    let mut driver = Driver::new(KIND);
    let put = PutQueue { uid: UID, version: 1, kind: kind.into(), settings, ..PutQueue::default() };
    driver.one(CommandKind::PutQueue(put));
    (driver, Rows::default())
}

/// A topic with four pages, whose index has all fields.
pub fn small_log() -> (Driver, Rows) {
    let retained = QueueSettings { retain_ms: 3_600_000, ..QueueSettings::default() };
    let (mut driver, mut rows) = create(QueueKind::Topic, retained);
    for number in 0..4_u8 {
        driver.now_ms += 7;
        let payload = [&[0x0a, number][..], &vec![7; usize::from(2 * number)]].concat().into();
        let message = NewMessage { payload, group: vec![b'a' + number % 2].into(), ..NewMessage::default() };
        let send = Send { uid: UID, messages: vec![message], ..Send::default() };
        let contents =
            vec![MessageRecords { count: 2 + u32::from(number), time_ms: Some(99), ..Default::default() }];
        let batches = vec![AppendBatch { send, contents, ..AppendBatch::default() }];
        driver.one(CommandKind::Append(Append { uid: UID, batches }));
        rows.checkpoint(&mut driver.machine, true);
    }
    rows.add_indexes(&driver.machine);
    (driver, rows)
}

/// Returns the pages that were read.
fn assert_loads(rows: &Rows) -> usize {
    let (machine, pages_read) = rows.load_indexed(KIND).unwrap();
    invariants::check(&machine).unwrap();
    assert_eq!(machine.digest(), rows.load(KIND).unwrap().digest());
    pages_read
}

#[test]
fn no_index_leaves_out_a_message_whose_ack_is_not_in_the_checkpoint() {
    let (mut driver, mut rows) = create(QueueKind::Queue, QueueSettings::default());
    let message = |number: usize| NewMessage { payload: vec![7; number % 3].into(), ..NewMessage::default() };
    driver.one(CommandKind::Send(Send {
        uid: UID,
        messages: (0..300).map(message).collect(),
        ..Send::default()
    }));
    rows.checkpoint(&mut driver.machine, true);
    let (uid, consumer) = (UID, id(1));
    let receive =
        Receive { uid, consumer, request: id(2), messages_max: 9, bytes_max: 999, ..Receive::default() };
    let tokens = vec![TokenRange { first: 2, last: 4 }];
    let items = vec![SettleItem { action: SettleAction::Ack.into(), tokens, ..SettleItem::default() }];
    driver.apply(vec![CommandKind::Receive(receive), CommandKind::Settle(Settle { uid, consumer, items })]);
    rows.add_indexes(&driver.machine);
    assert_eq!(assert_loads(&rows), 5);
    rows.checkpoint(&mut driver.machine, true);
    rows.add_indexes(&driver.machine);
    assert_eq!(assert_loads(&rows), 0);
}

#[test]
fn no_flipped_bit_of_an_index_makes_a_load_panic_and_the_digest_covers_its_hashes() {
    let (driver, mut rows) = small_log();
    assert_eq!(assert_loads(&rows), 0);
    let index = rows.indexes.only();
    let mut other_digests = 0;
    for bit in 0..index.len() * 8 {
        let mut flipped = index.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        rows.indexes.0.values_mut().next().unwrap().1 = flipped.into();
        if let Ok((machine, _)) = rows.load_indexed(KIND) {
            other_digests += usize::from(machine.digest() != driver.machine.digest());
        }
    }
    assert!(other_digests >= 4 * 64, "{other_digests}");
}
