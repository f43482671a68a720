//! Loads a queue's idempotency state from the rows of a checkpoint: producers with their results,
//! deduplication ids and request ids. Each row is validated against the rows before it.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Idempotency;
use super::id_window::{IDS_PER_ROW, IdWindow};
use super::producers::{Producer, RESULTS_PER_ROW, RecordedResult};
use super::values::WindowValue;
use crate::ids::Id128;
use crate::invariants::ensure;
use crate::limits::{COUNTER_END, PRODUCER_RESULTS_MAX};
use crate::machine::LoadError;
use crate::queue::persist::rows::{decode, parse_number, split_id};
use crate::rows::{IdWindowRow, ProducerRow, QueueRow, SendResultsRow, Table};

/// The idempotency state while it is being loaded.
pub(in crate::queue) struct IdempotencyLoader {
    loaded: Idempotency,
    /// Each producer with the results loaded so far, and the sequence of its oldest remembered result.
    producers: BTreeMap<Id128, (Producer, u64)>,
}

impl IdempotencyLoader {
    /// Starts with the counters in the queue's row.
    pub(in crate::queue) fn new(row: &QueueRow) -> Result<Self, LoadError> {
        let first_ids = [row.dedup_first, row.send_requests_first, row.receive_requests_first];
        ensure(first_ids.iter().all(|first| *first < COUNTER_END), "a counter beyond all bounds")?;
        Ok(Self { loaded: Idempotency::starting_at(first_ids), producers: BTreeMap::new() })
    }

    /// Loads one row. `id` is the suffix of its key.
    pub(in crate::queue) fn load_row(
        &mut self,
        table: Table,
        id: &[u8],
        value: &Bytes,
    ) -> Result<(), LoadError> {
        match table {
            Table::Producers => self.load_producer(id, &decode(value, "producer row")?),
            Table::SendResults => self.load_results(id, decode(value, "results row")?),
            Table::Dedup => self.loaded.dedup.load_row(parse_number(id)?, decode(value, "dedup row")?),
            Table::SendRequests => {
                self.loaded.send_requests.load_row(parse_number(id)?, decode(value, "request row")?)
            }
            Table::ReceiveRequests => {
                self.loaded.receive_requests.load_row(parse_number(id)?, decode(value, "request row")?)
            }
            _ => Err("a row of another table".into()),
        }
    }

    fn load_producer(&mut self, id: &[u8], row: &ProducerRow) -> Result<(), LoadError> {
        let (id, rest) = split_id(id)?;
        ensure(rest.is_empty(), "a key of the wrong length")?;
        ensure(row.first_result >= 1 && row.first_result <= row.last_sequence, "a producer without results")?;
        ensure(
            row.last_sequence - row.first_result < PRODUCER_RESULTS_MAX,
            "a producer with too many results",
        )?;
        ensure(row.last_sequence < COUNTER_END, "a counter beyond all bounds")?;
        let producer = Producer {
            active_ms: row.active_ms,
            clean_below: row.last_sequence + 1,
            rows: row.first_result / RESULTS_PER_ROW..row.last_sequence / RESULTS_PER_ROW + 1,
            written: true,
            last: row.last_sequence,
            ..Producer::default()
        };
        self.producers.insert(id, (producer, row.first_result));
        Ok(())
    }

    fn load_results(&mut self, id: &[u8], row: SendResultsRow) -> Result<(), LoadError> {
        let (id, rest) = split_id(id)?;
        let run = parse_number(rest)?;
        let known = self.producers.get_mut(&id);
        let (producer, first_result) = known.ok_or("results without their producer")?;
        ensure(row.first / RESULTS_PER_ROW == run && producer.rows.contains(&run), "results of a wrong run")?;
        ensure(
            row.first % RESULTS_PER_ROW + row.results.len() as u64 <= RESULTS_PER_ROW,
            "too many results in one run",
        )?;
        for (sequence, result) in (row.first..).zip(row.results) {
            if sequence < *first_result {
                continue; // it was forgotten after this row was written
            }
            let expected = *first_result + producer.results.len() as u64;
            ensure(sequence == expected && sequence <= producer.last, "results with a gap")?;
            producer.results.push_back(RecordedResult::of_row(result));
        }
        Ok(())
    }

    /// Completes the load after the last row, and checks that no result is missing.
    pub(in crate::queue) fn finish(mut self) -> Result<Idempotency, LoadError> {
        for (id, (producer, first_result)) in self.producers {
            let count = producer.results.len() as u64;
            ensure(first_result + count == producer.last + 1, "a producer with missing results")?;
            self.loaded.producers.load(id, producer);
        }
        Ok(self.loaded)
    }
}

impl<V: WindowValue> IdWindow<V> {
    fn load_row(&mut self, run: u64, row: IdWindowRow) -> Result<(), LoadError> {
        ensure(run == self.rows.end, "remembered ids with a gap")?;
        let fits =
            row.first / IDS_PER_ROW == run && row.first % IDS_PER_ROW + row.items.len() as u64 <= IDS_PER_ROW;
        ensure(fits, "remembered ids of a wrong run")?;
        self.rows.end += 1;
        for (ordinal, item) in (row.first..).zip(row.items) {
            if ordinal < self.first {
                continue; // it was forgotten after this row was written
            }
            ensure(ordinal == self.next(), "remembered ids with a gap")?;
            let value = V::from_row(item.value).ok_or("a remembered id without its value")?;
            self.push(item.id, item.expires_ms, &value);
        }
        self.clean_below = self.next();
        Ok(())
    }
}
