//! What a topic's log tells of transactions and their producers.

use std::time::SystemTime;

use phalanx_proto::v1;

use crate::admin::system_time;

/// How a message ends a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogMarker {
    /// The messages of the transaction become visible.
    Commit,
    /// The messages of the transaction stay hidden.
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
    /// Its producer.
    pub producer_id: u64,
    /// The epoch in which the message was appended.
    pub producer_epoch: u32,
    /// Set if the message ends the transaction.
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

/// What a topic remembers of a producer that numbers its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogProducer {
    /// The producer.
    pub id: u64,
    /// Its highest epoch.
    pub epoch: u32,
    /// The number that its next record must have. `None`: it has appended none in this epoch.
    pub next_number: Option<u32>,
    /// When it last appended, by the cluster's clock.
    pub active: SystemTime,
    /// The number of its open transaction; 0: it has none.
    pub transaction: u64,
    /// The first offset of that transaction.
    pub transaction_offset: u64,
}

impl LogProducer {
    pub(super) fn from_wire(wire: v1::LogProducer) -> Self {
        let v1::LogProducer { id, epoch, next_number, active_ms, transaction, transaction_offset } = wire;
        Self { id, epoch, next_number, active: system_time(active_ms), transaction, transaction_offset }
    }
}
