//! The error type for malformed record batches.

/// The reason why a record batch is rejected. The message is meant for the user of the producer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BatchError {
    /// The batch may have been corrupted in transit, so a retry can help.
    #[error("{0}")]
    Corrupt(&'static str),
    /// The producer built an invalid batch, so a retry does not help.
    #[error("{0}")]
    Invalid(String),
    /// The records are larger than [`OPENED_BYTES_MAX`](crate::OPENED_BYTES_MAX) after decompression.
    #[error("the records have more than {} bytes without compression", crate::OPENED_BYTES_MAX)]
    TooLarge,
}
