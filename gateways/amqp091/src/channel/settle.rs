//! Settles a client's unacknowledged deliveries: `basic.ack`, and the settlements of a transaction.

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{Delivery, SettleItem, Settlement};
use tokio::time::Instant;

use super::consumer_set::Credit;
use super::{Channel, precondition_failed};
use crate::error::ReplyError;
use crate::statistics::Event;
use crate::topology::{DeclaredTimeout, DelayedRetry};

/// A delivery that the client holds. The gateway keeps its lease, not its message.
pub(super) struct Unacked {
    pub(super) queue: Arc<str>,
    /// Tells its queue from a later one of that name. `None`: it is not known.
    pub(super) queue_uid: Option<u64>,
    pub(super) origin: Origin,
    pub(super) delivered_at: Instant,
    pub(super) timeout: Option<DeclaredTimeout>,
    pub(super) retry: Option<DelayedRetry>,
    /// 1 for the first delivery of its message.
    pub(super) attempt: u32,
    /// The earlier returns that were no attempts. `None`: every return of this delivery is one.
    pub(super) retry_count: Option<u32>,
    /// Set with each requeue: whether a delayed retry takes that for a failure.
    pub(super) has_failed: bool,
}

/// How the client got a delivery.
pub(super) enum Origin {
    Consumer(Credit),
    /// `basic.get`, with this delivery tag.
    Get(u64, Box<Delivery>),
    /// The consumer of a stream with this id.
    Stream(u64),
}

/// What the client wants for a delivery.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Disposition {
    Ack,
    Requeue,
    Reject,
    /// A reject of a message that its queue would drop, although a policy says otherwise.
    Park,
}

impl Disposition {
    pub(super) fn refusal(requeue: bool) -> Self {
        if requeue { Self::Requeue } else { Self::Reject }
    }

    pub(super) fn item(self, token: u64) -> SettleItem {
        match self {
            Self::Ack => SettleItem::ack(token),
            Self::Requeue => SettleItem::nack(token, None),
            Self::Reject => SettleItem::reject(token),
            Self::Park => SettleItem::defer(token),
        }
    }

    pub(super) fn apply(self, delivery: Delivery) -> Settlement {
        match self {
            Self::Ack => delivery.ack(),
            Self::Requeue => delivery.nack(Duration::ZERO),
            Self::Reject => delivery.reject(),
            Self::Park => delivery.defer(),
        }
    }
}

impl Channel {
    /// Settles a delivery. With `multiple`, settles all deliveries up to the tag, or all of them if the tag
    /// is 0.
    pub(super) fn settle(
        &mut self,
        tag: u64,
        multiple: bool,
        disposition: Disposition,
    ) -> Result<(), ReplyError> {
        if !multiple {
            let unacked = self.unacked.remove(tag).ok_or_else(|| unknown_tag(tag))?;
            self.settle_one(tag, unacked, disposition);
            return Ok(());
        }
        let last_tag = self.last_of_multiple(tag)?;
        while let Some((tag, unacked)) = self.unacked.pop_up_to(last_tag) {
            self.settle_one(tag, unacked, disposition);
        }
        Ok(())
    }

    /// The highest tag that a method with `multiple` settles.
    pub(super) fn last_of_multiple(&self, tag: u64) -> Result<u64, ReplyError> {
        match tag {
            0 => Ok(u64::MAX),
            _ if self.unacked.contains(tag) => Ok(tag),
            _ => Err(unknown_tag(tag)),
        }
    }

    pub(super) fn settle_now(&mut self, unacked: Unacked, disposition: Disposition) {
        match unacked.origin {
            Origin::Consumer(credit) => self.consumers.settle(credit, Some(disposition.item(credit.token))),
            Origin::Get(tag, delivery) => self.receivers.settled(tag, Some(disposition.apply(*delivery))),
            Origin::Stream(id) => self.streams.iter_mut().for_each(|streams| streams.settle(id)),
        }
    }

    /// Settles a delivery if it is from a stream, where all dispositions are alike. Returns whether it is.
    pub(super) fn settle_in_stream(&mut self, unacked: &Unacked) -> bool {
        self.streams.as_mut().is_some_and(|streams| streams.try_settle(unacked))
    }

    fn settle_one(&mut self, tag: u64, unacked: Unacked, disposition: Disposition) {
        self.count(Event::Acknowledged, (disposition == Disposition::Ack).into());
        match &mut self.transaction {
            Some(transaction) => transaction.settles.push((tag, unacked, disposition)),
            None => self.settle_now(unacked, disposition),
        }
    }
}

pub(super) fn unknown_tag(tag: u64) -> ReplyError {
    precondition_failed(format!("unknown delivery tag {tag}"))
}
