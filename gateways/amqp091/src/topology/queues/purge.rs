//! `queue.purge`.

use phalanx_client::{Error, MessageState, PurgeOptions, Selection, SelectionAction};

use super::{DeclaredQueue, Queues};
use crate::topology::errors::{Result, precondition_failed};
use crate::topology::routing::DELAYED_KIND;

impl Queues<'_> {
    /// Removes the messages that no consumer holds. Returns how many.
    ///
    /// Those that wait for their `x-delay` stay: in RabbitMQ they are still in their exchange.
    pub(crate) async fn purge(self, name: &str) -> Result<u32> {
        let host = &self.session.host;
        self.session.authorize_purge(name, "amqp/queue.purge")?;
        let info = self.usable(name).await?;
        // In RabbitMQ, messages beyond their delivery limit are gone already.
        let uncounted = if DeclaredQueue::of(&info.queue).is_some() { info.parked } else { 0 };
        // A delayed message may also arrive between this look and the purge.
        let has_delays =
            info.delayed > 0 || host.records.read().exchanges.values().any(|one| one.kind == DELAYED_KIND);
        if has_delays && DeclaredQueue::of(&info.queue).is_some() {
            match self.delete_undelayed(name, info.queue.uid).await {
                Err(error) if error.needs_feature_level() && info.delayed == 0 => {}
                Err(error) if error.needs_feature_level() => {
                    return Err(precondition_failed(error.to_string()));
                }
                deleted => return Ok(deleted?.saturating_sub(uncounted) as u32),
            }
        }
        let mut options = PurgeOptions::default();
        options.keep_in_flight = true;
        Ok(self.session.client().admin().purge_queue_with(name, options).await?.saturating_sub(uncounted)
            as u32)
    }

    async fn delete_undelayed(self, name: &str, uid: u64) -> Result<u64, Error> {
        let admin = self.session.own_client().admin().only_uid(uid);
        let mut count = 0;
        for state in [MessageState::Ready, MessageState::Parked] {
            let which = Selection { state: Some(state), ..Selection::default() };
            count += admin.run_on_selection(name, which, SelectionAction::Delete).await?.finish().await?.done;
        }
        Ok(count)
    }
}
