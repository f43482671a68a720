//! Applies the dispositions of a link, and responds to each with the actual outcome.

use std::sync::Arc;

use phalanx_amqp10_wire::DeliveryState;
use phalanx_gateway_amqp10_kit::delivery::Outcomes;
use phalanx_gateway_amqp10_kit::send::provisional;

use crate::connection::{Disposition, Link};
use crate::entity::Entity;
use crate::locks::{self, LockToken, Settlement, settlement};
use crate::{Error, Scope, transactions};

pub(super) struct LinkOutcomes<'a> {
    pub(super) scope: &'a Scope,
    pub(super) link: &'a Link,
    pub(super) entity: &'a Arc<Entity>,
}

impl LinkOutcomes<'_> {
    async fn try_read(&self, disposition: &Disposition) -> Result<Option<(LockToken, Settlement)>, Error> {
        let (txn_id, outcome) = disposition.transaction_and_outcome();
        // Without an outcome, the lock stays.
        let Some(settlement) = outcome.and_then(settlement::of_outcome).transpose()? else { return Ok(None) };
        let lock = LockToken::from_tag(&disposition.tag).ok_or_else(|| locks::lock_lost(self.entity))?;
        let Some(txn_id) = txn_id else { return Ok(Some((lock, settlement))) };
        let state = provisional(txn_id, settlement.action.state());
        Box::pin(locks::check(self.scope, self.entity, &settlement)).await?;
        Box::pin(transactions::checks::locks(self.scope, txn_id, self.entity, &[lock])).await?;
        let delivery = Some((self.link.handle(), disposition.delivery));
        let step = transactions::settle_step(self.entity, lock, settlement, delivery);
        transactions::enlist(self.scope, txn_id, vec![step])?;
        // The commit settles it. After a rollback, the client settles it again on this link.
        self.link.update(disposition.delivery, state);
        Ok(None)
    }
}

impl Outcomes for LinkOutcomes<'_> {
    type Lock = LockToken;

    async fn read(&self, disposition: &Disposition) -> Option<(LockToken, Settlement)> {
        self.try_read(disposition).await.unwrap_or_else(|error| {
            transactions::note_refusal(self.scope, disposition.transaction_and_outcome().0, &error);
            self.link.settle(disposition.delivery, self.link.rejection(error));
            None
        })
    }

    async fn settle(&self, settlements: &[(LockToken, Settlement)]) -> Vec<Option<DeliveryState>> {
        let results = locks::settle(self.scope, self.entity, settlements).await;
        let states = results.into_iter().zip(settlements).map(|(result, (_, settlement))| match result {
            Ok(()) => settlement.action.state(),
            Err(error) => self.link.rejection(error),
        });
        states.map(Some).collect()
    }
}
