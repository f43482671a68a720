//! A transfer that another gateway stores.

use std::sync::Arc;

use phalanx_amqp10_wire::DeliveryState;

use super::Pipeline;
use crate::connection::Incoming;
use crate::{Condition, Error};

/// Its link does not finish before this is dropped.
pub struct PendingTransfer {
    pub pipeline: Arc<Pipeline>,
    pub transfer: Incoming,
    /// The link is attached to one queue, and ends with it.
    pub is_for_queue: bool,
}

impl PendingTransfer {
    pub fn accept(&self) {
        self.pipeline.sent.inc();
        self.pipeline.link.settle(self.transfer.delivery, DeliveryState::Accepted);
    }

    /// There is no queue for it.
    pub fn release(&self) {
        let link = &self.pipeline.link;
        link.settle(self.transfer.delivery, DeliveryState::Released);
        if self.is_for_queue {
            link.end(Error::new(Condition::ResourceDeleted, "The target of the link was deleted."));
        }
    }

    pub fn refuse(&self, error: Error) {
        self.pipeline.refuse(&self.transfer, error);
    }

    /// Fails if an earlier transfer has ended the link.
    pub fn check_link(&self) -> Result<(), Error> {
        self.pipeline.refusal.get().cloned().map_or(Ok(()), Err)
    }
}
