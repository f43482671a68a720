//! The storage formats of this crate: entry bodies, votes and memberships.
//!
//! openraft's own types have no stable format, so everything that reaches a disk is encoded here. Fields are
//! only added, numbers are never reused, and `tests/golden/` has a golden file for each kind.
//!
//! Invariant: an entry's body has the same bytes in the log, on the wire and in memory, and is never copied
//! between them.

mod body;
#[cfg(test)]
mod golden;
mod membership;
mod vote;

pub use body::{Body, ENTRY_BYTES_MAX};
pub(crate) use body::{decode_entry, encode_payload};
pub(crate) use membership::{decode_membership, encode_membership};
pub(crate) use vote::{decode_vote, encode_vote, replica_of_vote};

/// Stored bytes could not be decoded: they have corruption that the checksum missed, or a newer version wrote
/// them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("stored {what} does not parse: {why}")]
pub struct CodecError {
    /// The kind of value that was expected.
    pub what: &'static str,
    /// Why decoding failed.
    pub why: String,
}

impl CodecError {
    fn new(what: &'static str, why: impl ToString) -> Self {
        Self { what, why: why.to_string() }
    }
}

impl From<CodecError> for std::io::Error {
    fn from(error: CodecError) -> Self {
        Self::new(std::io::ErrorKind::InvalidData, error)
    }
}
