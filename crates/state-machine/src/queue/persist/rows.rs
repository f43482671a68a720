//! Writes rows of a queue, and reads their keys and values.

use bytes::Bytes;

use crate::ids::{Id128, QueueUid};
use crate::limits::LARGE_PAYLOAD_BYTES_MIN;
use crate::machine::{Changes, LoadError, RowChange};
use crate::rows::{PageRow, Table, queue_row_key};

/// Collects the changed rows of one queue. Deletions come before writes of the same key.
pub(in crate::queue) struct RowWriter<'a> {
    /// The uid in their keys.
    row_uid: QueueUid,
    changes: &'a mut Changes,
}

impl<'a> RowWriter<'a> {
    pub(in crate::queue) fn new(row_uid: QueueUid, changes: &'a mut Changes) -> Self {
        Self { row_uid, changes }
    }

    /// Writes a row; `id` is the end of its key, in parts.
    pub(in crate::queue) fn put(&mut self, table: Table, id: &[&[u8]], row: &impl prost::Message) {
        let value = Some(Bytes::from(row.encode_to_vec()));
        self.changes.rows.push(RowChange { key: queue_row_key(self.row_uid, table, id), value });
    }

    pub(in crate::queue) fn delete(&mut self, table: Table, id: &[&[u8]]) {
        self.changes.rows.push(RowChange { key: queue_row_key(self.row_uid, table, id), value: None });
    }

    /// Writes a row whose id is a number.
    pub(in crate::queue) fn put_numbered(&mut self, table: Table, number: u64, row: &impl prost::Message) {
        self.put(table, &[&number.to_be_bytes()], row);
    }

    /// Writes a new page.
    pub(in crate::queue) fn put_page(&mut self, page: &PageRow) {
        self.put_numbered(Table::Pages, page.first, page);
        if let [message] = &page.messages[..]
            && message.payload.len() >= LARGE_PAYLOAD_BYTES_MIN
            && let Some(row) = self.changes.rows.last()
        {
            self.changes.large_payloads.push((row.key.clone(), message.payload.clone()));
        }
    }

    pub(in crate::queue) fn delete_numbered(&mut self, table: Table, number: u64) {
        self.delete(table, &[&number.to_be_bytes()]);
    }
}

pub(in crate::queue) fn decode<T: prost::Message + Default>(
    value: &Bytes,
    what: &str,
) -> Result<T, LoadError> {
    T::decode(value.clone()).map_err(|cause| LoadError(format!("{what}: {cause}")))
}

/// Reads an id that is one number.
pub(in crate::queue) fn parse_number(id: &[u8]) -> Result<u64, LoadError> {
    id.try_into().map(u64::from_be_bytes).map_err(|_| "a key of the wrong length".into())
}

/// Reads an id that begins with a number. Also returns what follows it.
pub(in crate::queue) fn split_number(id: &[u8]) -> Result<(u64, &[u8]), LoadError> {
    let (number, rest) = id.split_first_chunk().ok_or("a key of the wrong length")?;
    Ok((u64::from_be_bytes(*number), rest))
}

/// Reads an id that begins with that of a client. Also returns what follows it.
pub(in crate::queue) fn split_id(id: &[u8]) -> Result<(Id128, &[u8]), LoadError> {
    let (client, rest) = id.split_first_chunk().ok_or("a key of the wrong length")?;
    Ok((Id128::from_bytes(*client), rest))
}
