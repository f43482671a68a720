//! Transaction markers and producer state in a topic's log.

use std::time::SystemTime;

use phalanx_proto::v1;

use crate::admin::system_time;

/// A control message that ends a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogMarker {
    /// Commits the transaction, which makes its messages visible.
    Commit,
    /// Aborts the transaction, so that its messages stay hidden.
    Abort,
}

impl LogMarker {
    pub(super) fn to_wire(self) -> v1::LogMarker {
        match self {
            Self::Commit => v1::LogMarker::Commit,
            Self::Abort => v1::LogMarker::Abort,
        }
    }
}

/// The transaction that a message belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MessageTransaction {
    /// The id of the transaction's producer.
    pub producer_id: u64,
    /// The producer epoch in which the message was appended.
    pub producer_epoch: u32,
    /// The marker, if this message ends the transaction.
    pub marker: Option<LogMarker>,
    /// The first offset of the transaction, if it was aborted.
    pub aborted_from: Option<u64>,
}

impl MessageTransaction {
    pub(super) fn from_wire(wire: v1::MessageTransaction) -> Self {
        Self {
            producer_id: wire.producer_id,
            producer_epoch: wire.producer_epoch,
            marker: match wire.marker() {
                v1::LogMarker::None => None,
                v1::LogMarker::Commit => Some(LogMarker::Commit),
                v1::LogMarker::Abort => Some(LogMarker::Abort),
            },
            aborted_from: wire.aborted_from,
        }
    }
}

/// The state that a topic keeps for an idempotent producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogProducer {
    /// The id of the producer.
    pub id: u64,
    /// The producer's highest epoch.
    pub epoch: u32,
    /// The sequence number that the producer's next record must have, or `None` if it has appended nothing in
    /// this epoch.
    pub next_number: Option<u32>,
    /// When the producer last appended, by the cluster's clock.
    pub active: SystemTime,
    /// The number of the producer's open transaction, or 0 if it has none.
    pub transaction: u64,
    /// The first offset of the open transaction.
    pub transaction_offset: u64,
}

impl LogProducer {
    pub(super) fn from_wire(wire: v1::LogProducer) -> Self {
        let v1::LogProducer { id, epoch, next_number, active_ms, transaction, transaction_offset } = wire;
        Self { id, epoch, next_number, active: system_time(active_ms), transaction, transaction_offset }
    }
}
