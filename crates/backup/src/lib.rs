//! The format of backups. It does not depend on what the rows mean.
//!
//! ```text
//! "PHXBKUP" version:u8
//! { length:u32le  frame (protobuf)  crc32c:u32le (of all magic, lengths and frames up to here) }...
//! ```
//! Frames come in this order: [`Begin`]; for each group [`Group`], any number of [`Rows`], [`GroupEnd`];
//! [`End`]. The checksum continues from frame to frame, so a frame that is missing, repeated or from another
//! backup is detected like a flipped bit. Reader and writer do no input or output themselves: the caller
//! passes bytes in and gets frames out, and at most one frame is kept in memory. Invariant: a reader reports
//! an error unless it has seen a complete backup. This crate does not know queues, Raft, files or networks.
#![deny(missing_docs)]

mod frame;
mod reader;
mod writer;

pub use frame::{Begin, End, Frame, Group, GroupEnd, Row, Rows};
pub use reader::{Error, Reader};
pub use writer::Writer;

/// The first bytes of a backup; the last one is the version of the format.
pub const MAGIC: [u8; 8] = *b"PHXBKUP\x01";
/// Longest frame, bytes: it must hold the rows of one part of a checkpoint, even with a message of the
/// largest size.
pub const FRAME_BYTES_MAX: usize = 24 * 1024 * 1024;
