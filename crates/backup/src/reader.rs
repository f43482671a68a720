//! Reads a backup: turns bytes into frames and checks each.

use bytes::{Buf as _, BytesMut};
use prost::Message as _;

use crate::frame::{Frame, StoredFrame};
use crate::{FRAME_BYTES_MAX, MAGIC};

/// Why the bytes are not a complete backup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The input does not begin with a backup's magic bytes.
    #[error("this is not a Phalanx backup")]
    NotABackup,
    /// The backup has another version of the format.
    #[error("the backup has format {found}, this program reads {}", MAGIC[7])]
    Version {
        /// The version found.
        found: u8,
    },
    /// Bytes have changed, are missing, or were added.
    #[error("the backup is damaged at byte {at}: {why}")]
    Damaged {
        /// Offset of the frame, bytes.
        at: u64,
        /// The check that failed.
        why: &'static str,
    },
    /// The end is missing. A damaged length that reaches past the end looks the same, because a frame's
    /// checksum can be compared only when the whole frame is there.
    #[error("the backup is cut after {at} bytes, or the length of a frame is damaged")]
    Truncated {
        /// The length of the input, in bytes.
        at: u64,
    },
}

/// The position in the order of frames, which says what may come next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReaderState {
    Magic,
    Begin,
    BetweenGroups,
    InGroup,
    End,
}

/// Reads one backup. Keeps at most one frame, and bytes that the caller has put in and not read yet.
#[derive(Debug)]
pub struct Reader {
    buffer: BytesMut,
    crc: u32,
    /// Number of bytes that were read and checked.
    offset: u64,
    state: ReaderState,
    group_rows: u64,
    all_rows: u64,
}

impl Default for Reader {
    fn default() -> Self {
        let buffer = BytesMut::new();
        let place = ReaderState::Magic;
        Self { buffer, crc: 0, offset: 0, state: place, group_rows: 0, all_rows: 0 }
    }
}

impl Reader {
    /// Adds the next bytes, in chunks of any size. Read all frames before you add more.
    pub fn put(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The next frame; `None` when more bytes are needed.
    ///
    /// # Errors
    /// See [`Error`]. Nothing more can be read after an error.
    pub fn next_frame(&mut self) -> Result<Option<Frame>, Error> {
        if self.state == ReaderState::Magic && !self.read_magic()? {
            return Ok(None);
        }
        let at = self.offset;
        let damaged = |why| Error::Damaged { at, why };
        if self.state == ReaderState::End {
            return if self.buffer.is_empty() {
                Ok(None)
            } else {
                Err(damaged("there are bytes after its end"))
            };
        }
        let Some(length) = self.buffer.first_chunk::<4>() else { return Ok(None) };
        let length = u32::from_le_bytes(*length) as usize;
        if length > FRAME_BYTES_MAX {
            return Err(damaged("a frame is longer than the format allows"));
        }
        if self.buffer.len() < length + 8 {
            return Ok(None);
        }
        let crc = crc32c::crc32c_append(self.crc, &self.buffer[..length + 4]);
        if crc.to_le_bytes()[..] != self.buffer[length + 4..length + 8] {
            return Err(damaged("its checksum does not match"));
        }
        let whole = self.buffer.split_to(length + 8).freeze();
        let stored = StoredFrame::decode(whole.slice(4..length + 4));
        let frame = stored.ok().and_then(|stored| stored.frame).ok_or(damaged("an unknown frame"))?;
        self.state = self.state_after(&frame).map_err(damaged)?;
        self.crc = crc;
        self.offset += whole.len() as u64;
        Ok(Some(frame))
    }

    fn read_magic(&mut self) -> Result<bool, Error> {
        let known = self.buffer.iter().zip(&MAGIC[..7]).all(|(found, expected)| found == expected);
        if !known {
            return Err(Error::NotABackup);
        }
        let Some(found) = self.buffer.get(7).copied() else { return Ok(false) };
        if found != MAGIC[7] {
            return Err(Error::Version { found });
        }
        self.crc = crc32c::crc32c(&MAGIC);
        self.buffer.advance(MAGIC.len());
        self.offset = MAGIC.len() as u64;
        self.state = ReaderState::Begin;
        Ok(true)
    }

    /// Checks that the frame may come here. Returns the position after it.
    fn state_after(&mut self, frame: &Frame) -> Result<ReaderState, &'static str> {
        match (self.state, frame) {
            (ReaderState::Begin, Frame::Begin(_)) => Ok(ReaderState::BetweenGroups),
            (ReaderState::BetweenGroups, Frame::Group(_)) => Ok(ReaderState::InGroup),
            (ReaderState::InGroup, Frame::Rows(rows)) => {
                self.group_rows += rows.rows.len() as u64;
                Ok(ReaderState::InGroup)
            }
            (ReaderState::InGroup, Frame::GroupEnd(end)) => {
                let rows = std::mem::take(&mut self.group_rows);
                self.all_rows += rows;
                if end.row_count == rows {
                    Ok(ReaderState::BetweenGroups)
                } else {
                    Err("rows of a group are missing")
                }
            }
            (ReaderState::BetweenGroups, Frame::End(end)) if end.row_count == self.all_rows => {
                Ok(ReaderState::End)
            }
            (ReaderState::BetweenGroups, Frame::End(_)) => Err("rows are missing"),
            _ => Err("its frames are out of order"),
        }
    }

    /// Number of bytes read so far.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.offset
    }

    /// Call this after the last bytes: checks that they were a complete backup.
    ///
    /// # Errors
    /// [`Error::Truncated`].
    pub fn finish(&self) -> Result<(), Error> {
        if self.state == ReaderState::End && self.buffer.is_empty() {
            return Ok(());
        }
        Err(Error::Truncated { at: self.offset + self.buffer.len() as u64 })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{Begin, Group, Row, Writer};

    const GOLDEN: &[u8] = include_bytes!("../tests/golden/backup-1.phx");

    /// All frames of a backup that is in memory.
    fn read(data: &[u8]) -> Result<Vec<Frame>, Error> {
        let mut reader = Reader::default();
        reader.put(data);
        let mut frames = Vec::new();
        while let Some(frame) = reader.next_frame()? {
            frames.push(frame);
        }
        reader.finish().map(|()| frames)
    }

    /// A small backup.
    fn sample() -> Vec<u8> {
        let mut writer = Writer::default();
        let row = |key: &'static str, value: &'static str| Row {
            key: Bytes::from_static(key.as_bytes()),
            value: Bytes::from_static(value.as_bytes()),
        };
        let group = |group| {
            let term = 3;
            let index = 41;
            let machine_time_ms = 1_700_000_000_001;
            let digest = 7;
            Frame::Group(Group { group, term, index, machine_time_ms, digest })
        };
        let cluster = Bytes::from_static(&[5; 16]);
        let begin = Begin { cluster, version: "0.1.0".to_owned(), begun_ms: 1_700_000_000_002, uid_max: 104 };
        let parts = [
            writer.frame(Frame::Begin(begin)),
            writer.frame(group(1)),
            writer.rows(vec![row("a", "one"), row("b", "two")]),
            writer.rows(vec![row("c", "")]),
            writer.group_end(true),
            writer.frame(group(0)),
            writer.rows(vec![row("d", "four")]),
            writer.group_end(false),
            writer.end(),
        ];
        parts.concat()
    }

    #[test]
    fn a_backup_of_the_first_version_is_read_and_written_as_ever() {
        assert_eq!(read(GOLDEN).unwrap().len(), 9);
        assert_eq!(sample(), GOLDEN);
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_found() {
        let whole = sample();
        for cut in 0..whole.len() {
            assert!(matches!(read(&whole[..cut]), Err(Error::Truncated { .. })), "cut at {cut}");
        }
        for bit in 0..whole.len() * 8 {
            let mut flipped = whole.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(read(&flipped).is_err(), "bit {bit}");
        }
        assert!(read(&[&whole[..], b"x"].concat()).is_err(), "something behind it");
    }

    #[test]
    fn a_frame_that_is_left_out_is_missed() {
        let mut reader = Reader::default();
        let whole = sample();
        reader.put(&whole);
        let mut ends = vec![MAGIC.len()];
        while reader.next_frame().unwrap().is_some() {
            ends.push(usize::try_from(reader.bytes()).unwrap());
        }
        for pair in ends.windows(2) {
            let without = [&whole[..pair[0]], &whole[pair[1]..]].concat();
            assert!(read(&without).is_err(), "{pair:?}");
        }
    }

    #[test]
    fn frames_come_however_the_bytes_are_cut() {
        let whole = sample();
        let mut reader = Reader::default();
        let mut frames = Vec::new();
        for byte in &whole {
            reader.put(&[*byte]);
            frames.extend(reader.next_frame().unwrap());
        }
        reader.finish().unwrap();
        assert_eq!(frames, read(&whole).unwrap());
    }
}
