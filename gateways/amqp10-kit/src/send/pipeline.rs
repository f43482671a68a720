//! The transfers of one link, from the first credit to the last disposition.

use std::convert::Infallible;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use phalanx_amqp10_wire::DeliveryState;
use phalanx_gateway::MemoryPool;
use phalanx_gateway::publish::Sender;
use tokio::sync::oneshot;

use super::{Intake, PendingTransfer, Recovery, refuse};
use crate::connection::{Incoming, Link, LinkEvent, LinkHandle, Path, Turn};
use crate::{Condition, Error};

/// Transfers that a client may have on their way. The connection's memory bounds those that have arrived.
const CREDIT: u32 = 4096;
/// The encoded messages of one link, so that a link whose queue is stuck leaves memory for others.
const LINK_BYTES_MAX: usize = 8 * 1024 * 1024;

/// A link as the handler that routes its transfers sees it.
pub struct Transfers<'a> {
    link: &'a Link,
    pipeline: Arc<Pipeline>,
    all_answered: oneshot::Receiver<Infallible>,
}

/// What all transfers of a link share. It is dropped when the link has ended, and all have their outcomes.
pub(super) struct Pipeline {
    pub(super) link: LinkHandle,
    pub(super) intake: Intake,
    pub(super) sender: Arc<Sender>,
    pub(super) memory: MemoryPool,
    /// Why a transfer has ended the link.
    refusal: OnceLock<Error>,
    /// The number of its turn. Its sender cannot tell which it was, so none behind it is stored.
    refused_number: AtomicU64,
    _in_use: oneshot::Sender<Infallible>,
}

impl<'a> Transfers<'a> {
    /// Starts the pipeline of a link that has no credit yet. Call this after [`Link::accept_ordered`].
    pub fn new(link: &'a Link, intake: &Intake, sender: Sender) -> Self {
        let (in_use, all_answered) = oneshot::channel();
        let pipeline = Pipeline {
            link: link.handle(),
            intake: intake.clone(),
            sender: Arc::new(sender),
            memory: MemoryPool::new(LINK_BYTES_MAX, None),
            refusal: OnceLock::new(),
            refused_number: AtomicU64::new(u64::MAX),
            _in_use: in_use,
        };
        Self { link, pipeline: Arc::new(pipeline), all_answered }
    }

    /// The transfers that have arrived; `None`: the link has ended. Keep each turn until its transfer is in
    /// its lanes or its transaction.
    pub async fn next(&self) -> Option<impl Iterator<Item = (Turn, PendingTransfer)> + use<>> {
        let credit = self.link.credit();
        if credit <= CREDIT / 2 {
            self.link.add_credit(CREDIT - credit);
        }
        let mut events = Vec::new();
        self.link.next_events(&mut events).await.then_some(())?;
        let pipeline = Arc::clone(&self.pipeline);
        Some(events.into_iter().filter_map(move |event| {
            let LinkEvent::Transfer(mut transfer) = event else { return None };
            let turn = transfer.turn.take().expect("the link was accepted with an order");
            if let Some(error) = pipeline.refusal_before(turn.number) {
                pipeline.refuse(&transfer, turn.number, error.clone());
                return None;
            }
            let pending = PendingTransfer::new(Arc::clone(&pipeline), transfer, turn.number);
            Some((turn, pending))
        }))
    }

    /// Waits until all transfers have their outcomes. A client may detach right after its last one, and take
    /// the response to mean that all are stored.
    pub async fn finish(self) {
        drop(self.pipeline);
        let _ = self.all_answered.await;
    }
}

impl Pipeline {
    pub(super) fn path(&self) -> Path {
        Path::Lanes(Arc::clone(self.sender.key()))
    }

    pub(super) fn refusal_before(&self, number: u64) -> Option<&Error> {
        self.refusal.get().filter(|_| self.refused_number.load(Ordering::Acquire) < number)
    }

    /// Whether the client would take a rejection with this error for more certain than it is.
    pub(super) fn is_unknown(&self, error: &Error) -> bool {
        error.condition == Condition::Timeout && self.intake.recovery == Recovery::Reconnect
    }

    pub(super) fn refuse(&self, transfer: &Incoming, number: u64, error: Error) {
        let is_unknown = self.is_unknown(&error);
        if !transfer.settled && !is_unknown {
            return refuse(&self.link, transfer, error);
        }
        let is_transactional = matches!(transfer.state, Some(DeliveryState::Transactional { .. }));
        // The commit fails, and tells the client.
        if is_transactional
            && !is_unknown
            && (may_pass(&error) || error.condition == Condition::TransactionRollback)
        {
            return;
        }
        self.refusal.get_or_init(|| error.clone());
        self.refused_number.fetch_min(number, Ordering::Release);
        // Also if the client has detached meanwhile: it would take a plain response for a confirmation.
        self.link.fail_detach(error);
    }
}

impl Drop for Pipeline {
    fn drop(&mut self) {
        if let Some(error) = self.refusal.take().filter(may_pass)
            && self.intake.recovery == Recovery::Reconnect
        {
            self.link.end_connection(error);
        }
    }
}

/// Whether the same transfer may succeed later, as one to a full queue does.
fn may_pass(error: &Error) -> bool {
    error.is_transient() || error.condition == Condition::ResourceLimitExceeded
}
