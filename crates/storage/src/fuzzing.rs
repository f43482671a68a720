//! Checks that the decoders of stored bytes must pass with any input, one function for each decoder. The
//! property tests and the fuzz targets call them.
//!
//! Each returns whether the decoder accepted the bytes. It panics when the decoder breaks a rule: a decoder
//! must not panic, and what it accepts must survive encoding and decoding. Not part of the public API.

use bytes::Bytes;

use crate::checkpoint::fuzzing as checkpoint;
use crate::wal::fuzzing as wal;

pub use checkpoint::{checkpoint_key, checkpoint_manifest, checkpoint_row, write_checkpoint_row};
pub use wal::{wal_batch, wal_head, wal_inventory};

/// Asserts that an accepted value survives encoding and decoding. The first round may normalise it, for
/// example truncate a string that is too long.
pub(crate) fn assert_round_trip<T: PartialEq + std::fmt::Debug>(
    value: &T,
    encode: impl Fn(&T) -> Bytes,
    decode: impl Fn(&Bytes) -> Option<T>,
) {
    let once = decode(&encode(value)).expect("what was encoded decodes");
    let twice = decode(&encode(&once)).expect("what was encoded decodes");
    assert_eq!(once, twice, "a value changes each time that it is stored");
}
