//! Links on which clients send. Each transfer is answered when it is on disk on a majority.

mod batcher;
mod pending;

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use phalanx_amqp10_wire::DeliveryState;
use phalanx_client::{Client, Message};
use phalanx_gateway::metrics::IntCounter;
use phalanx_gateway::{Caller, MemoryPool};
use tokio::sync::oneshot;

use crate::connection::{Incoming, Link, LinkHandle};
use crate::{Condition, Error};
pub use batcher::Batcher;
pub use pending::PendingTransfer;

/// Transfers that a client may have on their way. The connection's memory bounds those that have arrived.
const CREDIT: u32 = 4096;
/// The decoded copies of one link, so that a link whose queue is stuck leaves memory for others.
const LINK_COPIES_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The client that sends to a queue. It must be the same for all links of one caller.
pub type ClientFor = Box<dyn Fn(&str) -> Client + Send + Sync>;

/// Decodes a transfer when its turn has come.
pub trait Decoder: Send + Sync {
    /// At least one message. They are stored together.
    fn decode(&self, transfer: &Incoming) -> Result<Vec<Message>, Error>;
}

/// How a sender learns that a transfer may or may not be stored.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum UnknownOutcome {
    /// For clients that know the condition of a timeout.
    Reject,
    /// To all others, `rejected` means that nothing was stored.
    EndLink,
}

/// What all transfers of a link share.
pub struct Pipeline {
    link: LinkHandle,
    client_for: ClientFor,
    /// The same for links that may share a call.
    caller_key: Arc<str>,
    sent: IntCounter,
    memory: MemoryPool,
    unknown_outcome: UnknownOutcome,
    /// Why a transfer has ended the link. Its sender cannot tell which, so none behind it is stored.
    refusal: OnceLock<Error>,
    _in_use: oneshot::Sender<Infallible>,
}

impl Pipeline {
    /// The receiver resolves when the pipeline is dropped, and all its transfers are answered.
    pub fn new(
        link: &Link,
        namespace: &str,
        caller: &Caller,
        client_for: ClientFor,
        sent: &IntCounter,
        unknown_outcome: UnknownOutcome,
    ) -> (Arc<Self>, oneshot::Receiver<Infallible>) {
        let (in_use, dropped) = oneshot::channel();
        let pipeline = Self {
            link: link.handle(),
            client_for,
            caller_key: format!("{namespace}\n{}", caller.name.as_deref().unwrap_or_default()).into(),
            sent: sent.clone(),
            memory: MemoryPool::new(LINK_COPIES_BYTES_MAX, None),
            unknown_outcome,
            refusal: OnceLock::new(),
            _in_use: in_use,
        };
        (Arc::new(pipeline), dropped)
    }

    fn refuse(&self, transfer: &Incoming, error: Error) {
        let is_unknown = error.condition == Condition::Timeout;
        if transfer.settled || is_unknown && self.unknown_outcome == UnknownOutcome::EndLink {
            self.refusal.get_or_init(|| error.clone());
            self.link.end(error);
        } else {
            refuse(&self.link, transfer, error);
        }
    }
}

/// Gives the first credit, or more when half of it is used.
pub fn renew_credit(link: &LinkHandle) {
    let credit = link.credit();
    if credit <= CREDIT / 2 {
        link.add_credit(CREDIT - credit);
    }
}

pub fn refuse(link: &LinkHandle, transfer: &Incoming, error: Error) {
    if transfer.settled {
        // It takes no answer, so only the end of the link can tell its sender.
        link.end(error);
    } else {
        link.settle(transfer.delivery, link.rejection(error));
    }
}

/// The answer to a transfer or disposition that a transaction has taken.
pub fn provisional(txn_id: &[u8], outcome: DeliveryState) -> DeliveryState {
    // The discharge waits until the frame's own id is dropped.
    DeliveryState::Transactional { txn_id: Bytes::copy_from_slice(txn_id), outcome: Some(Box::new(outcome)) }
}
