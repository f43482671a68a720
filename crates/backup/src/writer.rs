//! Writes a backup: turns frames into bytes.

use bytes::{BufMut as _, Bytes, BytesMut};
use prost::Message as _;

use crate::frame::{End, Frame, GroupEnd, StoredFrame};
use crate::{MAGIC, Row, Rows};

/// Writes one backup, and counts its rows.
#[derive(Debug, Default)]
pub struct Writer {
    /// The running checksum over all bytes so far. It excludes the checksums themselves, because a CRC over
    /// data and its own CRC is a constant.
    crc: u32,
    has_begun: bool,
    group_rows: u64,
    all_rows: u64,
}

impl Writer {
    /// The bytes of the next frame. The caller passes frames in the order that the format requires.
    pub fn frame(&mut self, frame: Frame) -> Bytes {
        let stored = StoredFrame { frame: Some(frame) };
        let length = stored.encoded_len();
        let mut bytes = BytesMut::with_capacity(MAGIC.len() + length + 8);
        if !std::mem::replace(&mut self.has_begun, true) {
            bytes.put_slice(&MAGIC);
        }
        bytes.put_u32_le(u32::try_from(length).expect("a part of a checkpoint is far smaller"));
        bytes.put_slice(&stored.encode_to_vec());
        self.crc = crc32c::crc32c_append(self.crc, &bytes);
        bytes.put_u32_le(self.crc);
        bytes.freeze()
    }

    /// Encodes rows of the current group.
    pub fn rows(&mut self, rows: Vec<Row>) -> Bytes {
        self.group_rows += rows.len() as u64;
        self.frame(Frame::Rows(Rows { rows }))
    }

    /// Encodes the end of the current group. `is_complete` says whether all of its rows were written.
    pub fn group_end(&mut self, is_complete: bool) -> Bytes {
        let rows = std::mem::take(&mut self.group_rows);
        self.all_rows += rows;
        self.frame(Frame::GroupEnd(GroupEnd { row_count: rows, is_complete }))
    }

    /// Encodes the last frame of the backup.
    pub fn end(mut self) -> Bytes {
        let rows = self.all_rows;
        self.frame(Frame::End(End { row_count: rows }))
    }
}
