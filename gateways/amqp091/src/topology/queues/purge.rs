//! `queue.purge`.

use phalanx_client::{Admin, Error, MessageState, Peek, PurgeOptions, QueueInfo, Selection, SelectionAction};
use phalanx_gateway_amqp10_kit::rabbitmq::retries;
use phalanx_levels::Feature;

use super::{DeclaredQueue, QueueStatus, Queues};
use crate::topology::errors::{Result, precondition_failed};
use crate::topology::routing::DELAYED_KIND;

/// The most that a page and a selection can have.
const PAGE_MESSAGES_MAX: u32 = 1_000;

impl Queues<'_> {
    /// Removes the messages that no consumer holds. Returns how many.
    ///
    /// Those that wait for their `x-delay` stay: in RabbitMQ they are still in their exchange.
    pub(crate) async fn purge(self, name: &str) -> Result<u32> {
        let host = &self.session.host;
        self.session.authorize_purge(name, "amqp/queue.purge")?;
        let info = self.usable(name).await?;
        self.refuse_stream(&QueueStatus::of(&info), "queue.purge")?;
        // In RabbitMQ, messages beyond their delivery limit are gone already.
        let uncounted = if DeclaredQueue::of(&info.queue).is_some() { info.parked } else { 0 };
        // A delayed message may also arrive between this look and the purge.
        let has_delays =
            info.delayed > 0 || host.records.read().exchanges.values().any(|one| one.kind == DELAYED_KIND);
        if has_delays && DeclaredQueue::of(&info.queue).is_some() {
            if host.features.has(Feature::Take) {
                return Ok(self.delete_undelayed(name, &info).await?.saturating_sub(uncounted) as u32);
            }
            if info.delayed > 0 {
                return Err(precondition_failed(format!(
                    "a purge with delayed messages needs feature level {}: run `phalanx cluster upgrade`",
                    Feature::Take.level()
                )));
            }
        }
        let mut options = PurgeOptions::default();
        options.keep_in_flight = true;
        Ok(self.session.client().admin().purge_queue_with(name, options).await?.saturating_sub(uncounted)
            as u32)
    }

    async fn delete_undelayed(self, name: &str, info: &QueueInfo) -> Result<u64, Error> {
        let admin = self.session.own_client().admin().only_uid(info.queue.uid);
        // First, so that a retry that becomes due meanwhile is among the ready ones.
        let mut count = if info.delayed > 0 { Box::pin(delete_retries(&admin, name)).await? } else { 0 };
        for state in [MessageState::Ready, MessageState::Parked] {
            let which = Selection { state: Some(state), ..Selection::default() };
            count += admin.run_on_selection(name, which, SelectionAction::Delete).await?.finish().await?.done;
        }
        Ok(count)
    }
}

/// Removes the delayed messages that have been delivered before, and so have left their exchange.
async fn delete_retries(admin: &Admin, name: &str) -> Result<u64, Error> {
    let state = Some(MessageState::Delayed);
    let mut count = 0;
    let mut next = Some(0);
    while let Some(from_sequence) = next {
        let query = Peek {
            from_sequence,
            max_messages: PAGE_MESSAGES_MAX,
            state,
            body_bytes_max: Some(0),
            ..Peek::default()
        };
        let page = admin.peek(name, query).await?;
        let returned =
            page.messages.iter().filter(|one| one.attempts > 0 || retries::count(&one.message) > 0);
        let sequences: Vec<_> = returned.map(|one| one.sequence).collect();
        // An empty list would select all.
        if !sequences.is_empty() {
            let which = Selection { sequences, state, ..Selection::default() };
            count += admin.run_on_selection(name, which, SelectionAction::Delete).await?.finish().await?.done;
        }
        next = page.next_sequence;
    }
    Ok(count)
}
