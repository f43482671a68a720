//! Encodes a queue's checkpoint rows, and parses their keys and values.

use bytes::Bytes;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};

use crate::ids::{Id128, QueueUid};
use crate::limits::LARGE_PAYLOAD_BYTES_MIN;
use crate::machine::{Changes, LoadError, RowChange, SplitPage};
use crate::rows::{PageMessage, PageRow, Table, queue_row_key};

/// The field number of [`PageRow::messages`].
const MESSAGES_TAG: u32 = 1;
/// The field number of [`PageMessage::payload`].
const PAYLOAD_TAG: u32 = 2;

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
    pub(in crate::queue) fn put(&mut self, table: Table, id: &[&[u8]], row: &impl Message) {
        let value = Some(Bytes::from(row.encode_to_vec()));
        self.changes.rows.push(RowChange { key: queue_row_key(self.row_uid, table, id), value });
    }

    pub(in crate::queue) fn delete(&mut self, table: Table, id: &[&[u8]]) {
        self.changes.rows.push(RowChange { key: queue_row_key(self.row_uid, table, id), value: None });
    }

    /// Writes a row whose id is a number.
    pub(in crate::queue) fn put_numbered(&mut self, table: Table, number: u64, row: &impl Message) {
        self.put(table, &[&number.to_be_bytes()], row);
    }

    /// Writes a new page.
    pub(in crate::queue) fn put_page(&mut self, page: &PageRow) {
        if let Some(split) = split_page(page) {
            let key = queue_row_key(self.row_uid, Table::Pages, &[&page.first.to_be_bytes()]);
            self.changes.split_pages.insert(key, split);
        } else {
            self.put_numbered(Table::Pages, page.first, page);
        }
    }

    pub(in crate::queue) fn delete_numbered(&mut self, table: Table, number: u64) {
        self.delete(table, &[&number.to_be_bytes()]);
    }
}

/// Encodes a page around its payload, if it has only one and that is large.
fn split_page(page: &PageRow) -> Option<SplitPage> {
    let [message] = &page.messages[..] else { return None };
    // Fields are encoded in the order of their numbers, and defaults are left out: the payload comes first.
    if message.offset != 0 || message.payload.len() < LARGE_PAYLOAD_BYTES_MIN {
        return None;
    }
    let mut head: Vec<u8> = Vec::new();
    for (tag, bytes) in [(MESSAGES_TAG, message.encoded_len()), (PAYLOAD_TAG, message.payload.len())] {
        encode_key(tag, WireType::LengthDelimited, &mut head);
        encode_varint(bytes as u64, &mut head);
    }
    let message_rest = PageMessage { payload: Bytes::new(), ..message.clone() };
    let page_rest = PageRow { messages: Vec::new(), first: page.first };
    let tail = [message_rest.encode_to_vec(), page_rest.encode_to_vec()].concat();
    Some(SplitPage { head: head.into(), payload: message.payload.clone(), tail: tail.into() })
}

pub(in crate::queue) fn decode<T: Message + Default>(value: &Bytes, what: &str) -> Result<T, LoadError> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_page_shares_its_payload_and_has_the_bytes_of_a_whole_one() {
        for bytes in [LARGE_PAYLOAD_BYTES_MIN, 16_383, 16_384, 300_000] {
            let payload = Bytes::from(vec![7_u8; bytes]);
            let message = PageMessage {
                payload: payload.clone(),
                group: "key".into(),
                enqueued_ms: 1_000,
                priority: 3,
                span: Some(Box::default()),
                ..PageMessage::default()
            };
            let page = PageRow { messages: vec![message], first: 300 };
            let mut split = Changes::default();
            RowWriter::new(1, &mut split).put_page(&page);
            assert_eq!(split.split_pages.values().next().unwrap().payload.as_ptr(), payload.as_ptr());
            let mut whole = Changes::default();
            RowWriter::new(1, &mut whole).put_numbered(Table::Pages, page.first, &page);
            assert!(split.joined().rows == whole.rows, "{bytes}");
        }
    }
}
