//! Applies the dispositions of a link, and responds to each with the actual outcome.

use phalanx_amqp10_wire::{Delivery, DeliveryState};
use phalanx_gateway::deliver::{Feed, Settler, Urgency};
use tokio::time::Instant;

use super::Settlement;
use crate::connection::{Disposition, Link, LinkEvent};

/// What a gateway makes of the dispositions of one link.
pub trait Outcomes: Sync {
    /// Names the lease of a delivery.
    type Lock: Send + Sync;

    /// `None`: nothing is left to do, because it has no outcome, was refused, or went into a transaction.
    fn read(
        &self,
        disposition: &Disposition,
    ) -> impl Future<Output = Option<(Self::Lock, Settlement)>> + Send;

    /// Applies the settlements. Returns the response to each, if it gets one.
    fn settle(
        &self,
        settlements: &[(Self::Lock, Settlement)],
    ) -> impl Future<Output = Vec<Option<DeliveryState>>> + Send;
}

pub(super) struct Dispositions<'a, O: Outcomes> {
    link: &'a Link,
    feed: &'a Feed,
    outcomes: &'a O,
    pub(super) settler: Settler<'a, Pending<O::Lock>, ()>,
}

/// A settlement, and its delivery unless the client expects no response.
type Pending<L> = ((L, Settlement), Option<(Delivery, Instant)>);

impl Disposition {
    pub fn transaction_and_outcome(&self) -> (Option<&[u8]>, Option<&DeliveryState>) {
        match &self.state {
            Some(DeliveryState::Transactional { txn_id, outcome }) => (Some(txn_id), outcome.as_deref()),
            None | Some(DeliveryState::Received { .. }) => (None, None),
            outcome => (None, outcome.as_ref()),
        }
    }
}

impl<'a, O: Outcomes> Dispositions<'a, O> {
    pub(super) fn new(link: &'a Link, feed: &'a Feed, outcomes: &'a O) -> Self {
        Self { link, feed, outcomes, settler: Settler::default() }
    }

    pub(super) async fn add(&mut self, events: Vec<LinkEvent>) {
        let mut pending = Vec::new();
        let mut bytes = 0;
        let mut urgency = Urgency::Unawaited;
        for event in events {
            let LinkEvent::Disposition(disposition) = event else { continue };
            self.feed.memory().note_settled();
            let Some((lock, settlement)) = self.outcomes.read(&disposition).await else { continue };
            if settlement.action.returns() {
                urgency = Urgency::Returning;
            } else if !disposition.settled {
                urgency = urgency.max(Urgency::Awaited);
            }
            bytes += settlement.bytes();
            let awaited = (!disposition.settled).then_some((disposition.delivery, disposition.arrived_at));
            pending.push(((lock, settlement), awaited));
        }
        self.settler.add(pending, bytes, urgency);
    }

    /// Carries out what waits. Cancel safe.
    pub(super) async fn work(&mut self) {
        self.settler.work(|pending| Box::pin(settle(self.link, self.outcomes, pending))).await;
    }
}

async fn settle<O: Outcomes>(link: &Link, outcomes: &O, pending: Vec<Pending<O::Lock>>) {
    let (settlements, unsettled): (Vec<_>, Vec<_>) = pending.into_iter().unzip();
    let states = outcomes.settle(&settlements).await;
    if unsettled.iter().any(Option::is_some) {
        let awaited = unsettled.into_iter().zip(states).filter_map(|(awaited, state)| awaited.zip(state));
        link.settle_awaited(awaited.map(|((delivery, arrived_at), state)| (delivery, arrived_at, state)));
    }
}
