//! The dispositions of a link. Those that arrive during one call go with the next, and each is answered with
//! what happened.

use std::time::Duration;

use futures::future::BoxFuture;
use phalanx_amqp10_wire::{Delivery, DeliveryState};
use tokio::time::{Instant, sleep_until};

use super::Settlement;
use crate::connection::{Disposition, Link, LinkEvent};

/// With so much waiting, the link's events are not read.
const WAITING_BYTES_MAX: usize = 128 * 1024;
/// Outcomes that nobody waits for gather for so long, or until they are so many. A log entry for each would
/// hold up the sends between them.
const LINGER: Duration = Duration::from_millis(5);
const LINGERING_COUNT_MAX: usize = 64;

/// What a gateway makes of the dispositions of one link.
pub trait Outcomes: Sync {
    /// Names the lease of a delivery.
    type Lock: Send + Sync;

    /// `None`: nothing is left to do, because it has no outcome, was refused, or went into a transaction.
    fn read(
        &self,
        disposition: &Disposition,
    ) -> impl Future<Output = Option<(Self::Lock, Settlement)>> + Send;

    /// Carries them out. Returns the answer to each, if it gets one.
    fn settle(
        &self,
        settlements: &[(Self::Lock, Settlement)],
    ) -> impl Future<Output = Vec<Option<DeliveryState>>> + Send;
}

pub(super) struct Settler<'a, O: Outcomes> {
    link: &'a Link,
    outcomes: &'a O,
    waiting: Batch<O>,
    running: Option<Call<'a>>,
    /// [`Batch::overlaps`] of the last call.
    overlapped: bool,
}

struct Batch<O: Outcomes> {
    settlements: Vec<(O::Lock, Settlement)>,
    /// For each of them, unless the client takes no answer.
    unsettled: Vec<Option<Delivery>>,
    bytes: usize,
    returns_messages: bool,
    /// One of them came before earlier ones were carried out. So deliveries do not wait for outcomes, as
    /// they do in a strict queue.
    overlaps: bool,
    linger_until: Option<Instant>,
}

struct Call<'a> {
    answered: BoxFuture<'a, ()>,
    returns_messages: bool,
}

impl Disposition {
    pub fn transaction_and_outcome(&self) -> (Option<&[u8]>, Option<&DeliveryState>) {
        match &self.state {
            Some(DeliveryState::Transactional { txn_id, outcome }) => (Some(txn_id), outcome.as_deref()),
            None | Some(DeliveryState::Received { .. }) => (None, None),
            outcome => (None, outcome.as_ref()),
        }
    }
}

impl<'a, O: Outcomes> Settler<'a, O> {
    pub(super) fn new(link: &'a Link, outcomes: &'a O) -> Self {
        Self { link, outcomes, waiting: Batch::new(), running: None, overlapped: false }
    }

    pub(super) fn has_room(&self) -> bool {
        self.waiting.bytes < WAITING_BYTES_MAX
    }

    pub(super) fn has_work(&self) -> bool {
        self.running.is_some() || !self.waiting.settlements.is_empty()
    }

    pub(super) fn is_returning(&self) -> bool {
        self.waiting.returns_messages || self.running.as_ref().is_some_and(|call| call.returns_messages)
    }

    pub(super) async fn add(&mut self, events: Vec<LinkEvent>) {
        let overlaps = self.has_work();
        for event in events {
            let LinkEvent::Disposition(disposition) = event else { continue };
            let Some((lock, settlement)) = self.outcomes.read(&disposition).await else { continue };
            self.waiting.overlaps |= overlaps;
            self.waiting.bytes += settlement.bytes();
            self.waiting.returns_messages |= settlement.action.returns();
            self.waiting.unsettled.push((!disposition.settled).then_some(disposition.delivery));
            self.waiting.settlements.push((lock, settlement));
        }
    }

    /// Carries out what waits. Cancel safe.
    pub(super) async fn work(&mut self) {
        if self.running.is_none() {
            if self.overlapped && self.waiting.may_linger() {
                sleep_until(*self.waiting.linger_until.get_or_insert_with(|| Instant::now() + LINGER)).await;
            }
            self.overlapped = self.waiting.overlaps;
        }
        let call = self.running.get_or_insert_with(|| Call {
            returns_messages: self.waiting.returns_messages,
            answered: Box::pin(
                std::mem::replace(&mut self.waiting, Batch::new()).settle(self.link, self.outcomes),
            ),
        });
        call.answered.as_mut().await;
        self.running = None;
    }
}

impl<O: Outcomes> Batch<O> {
    fn new() -> Self {
        Self {
            settlements: Vec::new(),
            unsettled: Vec::new(),
            bytes: 0,
            returns_messages: false,
            overlaps: false,
            linger_until: None,
        }
    }

    fn may_linger(&self) -> bool {
        self.settlements.len() < LINGERING_COUNT_MAX
            && !self.returns_messages
            && self.unsettled.iter().all(Option::is_none)
    }

    async fn settle(self, link: &Link, outcomes: &O) {
        let states = outcomes.settle(&self.settlements).await;
        if self.unsettled.iter().any(Option::is_some) {
            link.settle_all(
                self.unsettled.into_iter().zip(states).filter_map(|(delivery, state)| delivery.zip(state)),
            );
        }
    }
}
