//! Checks the decoders of the state machine. What they accept must not change when it is encoded again.

use bytes::Bytes;
use phalanx_state_machine::books::QueueBooks;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::catalog::records::RecordRow;
use phalanx_state_machine::command::{Batch, CommandKind, GroupRow, NodeRow, PutQueue};
use phalanx_state_machine::machine::{Entry, Machine, MachineKind};
use phalanx_state_machine::rows::{
    ConsumerRow, IdWindowRow, LeaseRow, MachineRow, MatchRow, PageRow, PageStateRow, ProducerRow, QueueRow,
    RecordProducerRow, SendResultsRow, SettleResultsRow,
};
use prost::Message;

/// Whether the bytes decode as such a message. One that does must not change when it is encoded again.
fn message<T: Message + Default + PartialEq + std::fmt::Debug>(data: &[u8]) -> bool {
    let Ok(decoded) = T::decode(data) else { return false };
    let again = T::decode(decoded.encode_to_vec().as_slice());
    assert!(again.as_ref() == Ok(&decoded), "a message changes when it is stored: {decoded:?}");
    true
}

/// A batch of commands, as in an entry of the log. Both kinds of machine apply it.
pub fn batch(data: &[u8]) -> bool {
    let accepted = message::<Batch>(data);
    if let Ok(batch) = Batch::decode(data) {
        for kind in [MachineKind::Catalog, MachineKind::Shard(1)] {
            let mut machine = Machine::new(kind);
            let put = CommandKind::PutQueue(PutQueue { uid: 1, version: 1, ..PutQueue::default() });
            let first = Batch::new(1, vec![put.into()]);
            machine.apply(Entry { index: 1, term: 1, batch: first });
            let count = batch.commands.len();
            let applied = machine.apply(Entry { index: 2, term: 1, batch: batch.clone() });
            assert_eq!(applied.replies.len(), count, "one reply for each command");
            phalanx_state_machine::invariants::check(&machine).unwrap_or_else(|why| panic!("{why}"));
        }
    }
    accepted
}

/// The value of a checkpoint row, of any kind.
pub fn row(data: &[u8]) -> bool {
    let readers: [fn(&[u8]) -> bool; 17] = [
        message::<MachineRow>,
        message::<QueueRow>,
        message::<QueueBooks>,
        message::<ConsumerRow>,
        message::<PageRow>,
        message::<PageStateRow>,
        message::<LeaseRow>,
        message::<SettleResultsRow>,
        message::<ProducerRow>,
        message::<RecordProducerRow>,
        message::<SendResultsRow>,
        message::<IdWindowRow>,
        message::<QueueEntry>,
        message::<NodeRow>,
        message::<GroupRow>,
        message::<RecordRow>,
        message::<MatchRow>,
    ];
    // A panic here would end the task that reads the payload of a delivery.
    let _ = Machine::payloads_in_page(&Bytes::copy_from_slice(data));
    readers.into_iter().filter(|read| read(data)).count() > 0
}

/// A whole checkpoint: rows as [`write_rows`] writes them, loaded as the catalog and as two shards.
pub fn checkpoint(data: &[u8]) -> bool {
    let rows = read_rows(data);
    let load = |kind| Machine::load(kind, rows.iter().cloned());
    let kinds = [MachineKind::Catalog, MachineKind::Shard(1), MachineKind::Shard(2)];
    let machines: Vec<Machine> = kinds.into_iter().filter_map(|kind| load(kind).ok()).collect();
    for machine in &machines {
        let again = load(machine.kind()).unwrap_or_else(|why| panic!("loaded once and not twice: {why}"));
        assert_eq!(again.digest(), machine.digest(), "the same rows make two machines");
    }
    !machines.is_empty()
}

/// Rows in the form that [`checkpoint`] reads: the lengths of key and value, two bytes each, then both.
#[must_use]
pub fn write_rows(rows: &[(Bytes, Bytes)]) -> Vec<u8> {
    let mut data = Vec::new();
    for (key, value) in rows {
        data.extend_from_slice(&(key.len() as u16).to_le_bytes());
        data.extend_from_slice(&(value.len() as u16).to_le_bytes());
        data.extend_from_slice(key);
        data.extend_from_slice(value);
    }
    data
}

fn read_rows(mut data: &[u8]) -> Vec<(Bytes, Bytes)> {
    let mut rows = Vec::new();
    while let Some((lengths, rest)) = data.split_first_chunk::<4>() {
        let length = |at: usize| usize::from(u16::from_le_bytes([lengths[at], lengths[at + 1]]));
        let (key, rest) = rest.split_at(length(0).min(rest.len()));
        let (value, rest) = rest.split_at(length(2).min(rest.len()));
        rows.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        data = rest;
    }
    rows
}
