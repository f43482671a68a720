//! Links on which clients send. Each transfer is accepted once it is on disk on a majority.

mod pending;
mod pipeline;

use bytes::Bytes;
use phalanx_amqp10_wire::DeliveryState;
use phalanx_gateway::MemoryPool;
use phalanx_gateway::metrics::IntCounter;
use phalanx_gateway::publish::Publisher;

use crate::Error;
use crate::connection::{Incoming, LinkHandle};
pub use pending::{IfUnroutable, PendingTransfer, encoded_bytes};
pub use pipeline::Transfers;

/// What the sending links of one gateway share.
#[derive(Clone)]
pub struct Intake {
    pub publisher: Publisher,
    /// Memory for encoded messages that wait in their lanes.
    pub memory: MemoryPool,
    /// Counts the messages that are stored.
    pub sent: IntCounter,
    pub recovery: Recovery,
}

/// What the clients of a gateway do on their own after a failure.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Recovery {
    /// Clients retry a send after a timeout, know the error condition for an unknown outcome, and reattach a
    /// lost link. So a transfer that waits too long is rejected: it would be stored in addition to its
    /// retries.
    Retry,
    /// Clients only replace a lost connection, and take `rejected` to mean that nothing was stored. So
    /// transfers wait, and a transient failure that no outcome can express closes the connection, not just
    /// the link.
    Reconnect,
}

pub fn refuse(link: &LinkHandle, transfer: &Incoming, error: Error) {
    if transfer.settled {
        // It takes no answer, so only the end of the link can tell its sender.
        link.end(error);
    } else {
        link.settle(transfer.delivery, link.rejection(error));
    }
}

/// The response to a transfer or disposition that a transaction has taken.
pub fn provisional(txn_id: &[u8], outcome: DeliveryState) -> DeliveryState {
    // The discharge waits until the frame's own id is dropped.
    DeliveryState::Transactional { txn_id: Bytes::copy_from_slice(txn_id), outcome: Some(Box::new(outcome)) }
}
