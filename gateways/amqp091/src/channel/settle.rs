//! `basic.ack`, `basic.nack`, `basic.reject` and `basic.recover`.

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{Delivery, Settlement};
use tokio::time::Instant;

use super::consumer_set::Credit;
use super::{Channel, not_implemented, precondition_failed};
use crate::error::ReplyError;
use crate::events::Event;
use crate::topology::DeclaredTimeout;

/// A delivery that the client holds. The gateway keeps its lease, not its message.
pub(super) struct Unacked {
    pub(super) delivery: Delivery,
    pub(super) queue: Arc<str>,
    pub(super) origin: Origin,
    pub(super) delivered_at: Instant,
    pub(super) timeout: Option<DeclaredTimeout>,
}

/// How the client got a delivery.
#[derive(Clone, Copy)]
pub(super) enum Origin {
    Consumer(Credit),
    /// `basic.get`, with this delivery tag.
    Get(u64),
}

/// What the client wants for a delivery.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Disposition {
    Ack,
    Requeue,
    Reject,
}

impl Disposition {
    pub(super) fn refusal(requeue: bool) -> Self {
        if requeue { Self::Requeue } else { Self::Reject }
    }

    pub(super) fn apply(self, delivery: Delivery) -> Settlement {
        match self {
            Self::Ack => delivery.ack(),
            Self::Requeue => delivery.nack(Duration::ZERO),
            Self::Reject => delivery.reject(),
        }
    }
}

impl Channel {
    /// With `multiple`, settles all deliveries up to the tag, and with the tag 0 all.
    pub(super) fn settle(
        &mut self,
        tag: u64,
        multiple: bool,
        disposition: Disposition,
    ) -> Result<(), ReplyError> {
        let unknown = || precondition_failed(format!("unknown delivery tag {tag}"));
        if !multiple {
            let unacked = self.unacked.remove(&tag).ok_or_else(unknown)?;
            self.settle_one(tag, unacked, disposition);
            return Ok(());
        }
        if tag != 0 && !self.unacked.contains_key(&tag) {
            return Err(unknown());
        }
        while let Some(oldest) = self.unacked.first_entry().filter(|oldest| tag == 0 || *oldest.key() <= tag)
        {
            let (tag, unacked) = oldest.remove_entry();
            self.settle_one(tag, unacked, disposition);
        }
        Ok(())
    }

    pub(super) fn recover(&mut self, requeue: bool) -> Result<(), ReplyError> {
        if !requeue {
            return Err(not_implemented("requeue=false"));
        }
        self.requeue_all();
        Ok(())
    }

    /// Ends all consumers and returns all deliveries. Those that the client got count as attempts, so that a
    /// message that crashes its consumers reaches the delivery limit.
    pub(super) async fn return_everything(&mut self) {
        self.reply_consumer = None;
        self.discard_transaction();
        self.consumers.cancel_all();
        self.requeue_all();
        self.receivers.flush().await;
        self.consumers.flush().await;
    }

    pub(super) fn settle_now(&mut self, Unacked { delivery, origin, .. }: Unacked, disposition: Disposition) {
        self.end_delivery(origin, || Some(disposition.apply(delivery)));
    }

    /// Makes room for the next delivery. `settle` returns what a flush must wait for.
    pub(super) fn end_delivery(&mut self, origin: Origin, settle: impl FnOnce() -> Option<Settlement>) {
        match origin {
            Origin::Consumer(credit) => self.consumers.settle(credit, settle),
            Origin::Get(tag) => self.receivers.settled(tag, settle()),
        }
    }

    fn settle_one(&mut self, tag: u64, unacked: Unacked, disposition: Disposition) {
        self.connection.count(Event::Acknowledged, (disposition == Disposition::Ack).into());
        match &mut self.transaction {
            Some(transaction) => transaction.settles.push((tag, unacked, disposition)),
            None => self.settle_now(unacked, disposition),
        }
    }

    fn requeue_all(&mut self) {
        for unacked in std::mem::take(&mut self.unacked).into_values() {
            self.settle_now(unacked, Disposition::Requeue);
        }
    }
}
