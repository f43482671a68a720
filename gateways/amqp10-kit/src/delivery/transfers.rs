//! Writes the deliveries of a feed to a link, within its credit.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use phalanx_amqp10_wire::{SendError, SenderSettleMode};
use phalanx_client::{Client, EncodedDelivery, EndReason, ReceivedMessage, SettleItem, SettleOutcome};
use phalanx_gateway::Features;
use phalanx_gateway::deliver::{Feed, outlast_outage};
use phalanx_gateway::metrics::IntCounter;
use phalanx_levels::Feature;
use tokio::time::{Instant, sleep_until};

use super::demand_time::DemandTime;
use super::leases::LeaseHistory;
use super::{Decline, Encoder, Leases, check_blocked, check_refusal};
use crate::connection::Link;
use crate::rabbitmq::retries;
use crate::{Condition, Error};

/// What is written in one go, unless a single message is larger.
const BATCH_BYTES_MAX: usize = 512 * 1024;
/// How long a link gets nothing after a batch could not be written, for a reason that passes.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Where the messages of a link come from, how they are shown, and what counts them.
pub struct LinkFeed<'a> {
    pub feed: &'a Feed,
    pub client: &'a Client,
    pub features: &'a Features,
    pub queue: &'a str,
    /// `None` if locks outlive the link.
    pub leases: Option<&'a Leases>,
    pub encoder: Box<dyn Encoder + 'a>,
    pub delivered: &'a IntCounter,
}

pub(super) struct Transfers<'a> {
    link: &'a Link,
    source: LinkFeed<'a>,
    demand_time: DemandTime,
    retry_at: Option<Instant>,
    /// The pauses for a full connection since the last transfer.
    blocked_for: Duration,
}

impl<'a> Transfers<'a> {
    pub(super) fn new(link: &'a Link, source: LinkFeed<'a>) -> Self {
        Self { link, source, demand_time: DemandTime::default(), retry_at: None, blocked_for: Duration::ZERO }
    }

    /// Gives the feed the link's credit, and responds to a drain that is complete.
    pub(super) fn pass_credit_on(&mut self, may_raise: bool) {
        let feed = self.source.feed;
        if self.link.is_draining() && (self.credit() == 0 || feed.is_drained()) {
            self.link.finish_drain();
            // The client's next drain may have come already, and must not count as the same.
            feed.set_credit(0, false, may_raise);
            self.demand_time.note_credit(0, None);
        }
        let flow_time = self.link.take_flow_time();
        let credit = self.credit();
        self.demand_time.note_credit(credit, flow_time);
        feed.share_with(self.link.link_count());
        feed.set_credit(credit, self.link.is_draining(), may_raise);
    }

    /// `true`: [`Self::write`] is due. `false`: a drain is complete. Cancel safe.
    pub(super) async fn ready(&self) -> Result<bool, Error> {
        let feed = self.source.feed;
        let writable = async {
            if let Some(retry_at) = self.retry_at {
                sleep_until(retry_at).await;
            }
            feed.until(|feed| (feed.ready_count() > 0 || feed.is_paused()) && self.credit() > 0).await?;
            self.link.writable().await;
            Ok(true)
        };
        let ready = tokio::select! {
            biased;
            ready = writable => ready,
            drained = feed.until(Feed::is_drained) => drained.map(|()| false),
        };
        ready.map_err(|error| match feed.stall() {
            Some(stall) => {
                Error::new(Condition::ResourceLimitExceeded, format!("The link has ended: {stall}."))
            }
            None => self.source.encoder.stream_error(error),
        })
    }

    pub(super) async fn write(&mut self) -> Result<(), Error> {
        let feed = self.source.feed;
        self.retry_at = None;
        feed.resume();
        let run = feed.take(self.credit() as usize, BATCH_BYTES_MAX);
        if run.is_empty() {
            return Ok(());
        }
        let mut unsent = run.iter().map(EncodedDelivery::decode).collect();
        let result = self.write_batch(&mut unsent).await;
        if self.credit() == 0 {
            self.demand_time.note_used_up();
        }
        if !unsent.is_empty() {
            feed.give_back(unsent.iter().map(|received| received.token));
        }
        if result.as_ref().is_err_and(Error::is_transient) {
            self.retry_later();
            return Ok(());
        }
        result
    }

    fn credit(&self) -> u32 {
        if self.link.has_ended() { 0 } else { self.link.credit() }
    }

    fn retry_later(&mut self) {
        self.source.feed.pause();
        self.retry_at = Some(Instant::now() + RETRY_PAUSE);
    }

    /// Leaves the messages that it has neither written nor settled.
    async fn write_batch(&mut self, unsent: &mut Vec<ReceivedMessage>) -> Result<(), Error> {
        if unsent.iter().any(|received| self.demand_time.is_too_late_for(received)) {
            Box::pin(self.expire_unasked(unsent)).await?;
        }
        self.source.encoder.prepare(unsent).await?;
        self.settle_declined(unsent);
        let encoded: Vec<_> = unsent.iter().map(|received| self.source.encoder.encode(received)).collect();
        if self.link.attach().snd_settle_mode == SenderSettleMode::Settled {
            return Box::pin(self.delete_and_write(unsent, encoded)).await;
        }
        let mut rest = &encoded[..];
        loop {
            let (count, result) = self.link.transfer_all(rest.iter().cloned());
            rest = &rest[count..];
            if count > 0 {
                self.blocked_for = Duration::ZERO;
            }
            self.source.delivered.inc_by(count as u64);
            let written = unsent.drain(..count);
            if let Some(leases) = self.source.leases {
                leases.insert(written.map(|one| {
                    let failures = self.source.encoder.failures(&one);
                    let retries = retries::count(&one.message);
                    (one.token, LeaseHistory { has_attempts: one.attempt > 1, failures, retries })
                }));
            }
            if !matches!(result, Err(SendError::Full)) {
                return result.or_else(check_refusal);
            }
            // Clients leave deliveries open whose locks have expired, or that they settled by token.
            if self.source.leases.is_some() || !self.link.shed_unsettled() {
                self.retry_later();
                self.blocked_for += RETRY_PAUSE;
                return check_blocked(self.blocked_for);
            }
        }
    }

    /// Lets the messages expire whose time had ended before the client asked, unless the queue has kept them
    /// for another consumer too (ADR 0099).
    async fn expire_unasked(&self, unsent: &mut Vec<ReceivedMessage>) -> Result<(), Error> {
        let LinkFeed { feed, client, features, queue, .. } = self.source;
        let overdue = unsent.iter().filter(|received| self.demand_time.is_too_late_for(received));
        let items: Vec<_> = overdue.map(|received| SettleItem::expire(received.token)).collect();
        if items.is_empty() || !features.has(Feature::Presence) {
            return Ok(());
        }
        let outcomes =
            outlast_outage(|| !self.link.has_ended(), |_| client.settle_as(queue, feed.consumer(), &items))
                .await?;
        let has_ended = |(_, outcome): &(_, _)| !matches!(outcome, SettleOutcome::Extended { .. });
        let ended: BTreeSet<u64> = items
            .iter()
            .map(SettleItem::token)
            .zip(outcomes)
            .filter(has_ended)
            .map(|(token, _)| token)
            .collect();
        unsent.retain(|received| !ended.contains(&received.token));
        feed.memory().note_settled();
        // A drain must look for other messages in their place.
        feed.decline(std::iter::empty(), false);
        Ok(())
    }

    /// Settles the declined messages. Also removes the messages behind a requeued one in its group, since the
    /// requeue ends their leases. Messages without a group count as one group, as they are in a strict queue.
    fn settle_declined(&self, messages: &mut Vec<ReceivedMessage>) {
        let mut groups = BTreeSet::new();
        let mut items = Vec::new();
        messages.retain_mut(|received| {
            items.push(match self.source.encoder.screen(received) {
                Some(Decline::Remove) => SettleItem::discard(received.token, EndReason::Filtered),
                Some(Decline::SkipFor(delay)) => SettleItem::release_after(received.token, delay),
                Some(Decline::ReturnAfter(delay)) => {
                    groups.insert(received.message.group.clone());
                    SettleItem::nack(received.token, Some(delay))
                }
                None if groups.contains(&received.message.group) => SettleItem::release(received.token),
                None => return true,
            });
            false
        });
        if !items.is_empty() {
            self.source.feed.decline(items.into_iter().rev(), !groups.is_empty());
        }
    }

    /// Delivers at most once: a message is deleted before it is written, but only when the client can take
    /// it.
    async fn delete_and_write(
        &self,
        unsent: &mut Vec<ReceivedMessage>,
        encoded: Vec<(Bytes, Bytes)>,
    ) -> Result<(), Error> {
        let LinkFeed { feed, client, queue, delivered, .. } = self.source;
        // The link would refuse a larger one, and all behind it, when they are deleted already.
        let bytes_max = self.link.attach().max_message_size.filter(|bytes| *bytes > 0).unwrap_or(u64::MAX);
        let count = match encoded.iter().position(|(_, payload)| payload.len() as u64 > bytes_max) {
            Some(0) => return check_refusal(SendError::TooLarge),
            fitting_count => fitting_count.unwrap_or(encoded.len()),
        };
        // The client may detach during the call, and then gets them before the answer.
        self.link.linger();
        let count = count.min(self.credit() as usize);
        let acks: Vec<_> = unsent[..count].iter().map(|received| SettleItem::ack(received.token)).collect();
        let outcomes =
            outlast_outage(|| !self.link.has_ended(), |_| client.settle_as(queue, feed.consumer(), &acks))
                .await?;
        unsent.drain(..count);
        feed.memory().note_settled();
        let mut deleted =
            encoded.into_iter().zip(outcomes).filter(|(_, outcome)| *outcome == SettleOutcome::Acked);
        let result = deleted.try_for_each(|((_, payload), _)| {
            delivered.inc();
            // The client may have taken its credit back meanwhile. The SDKs read any tag as a lock token.
            self.link.transfer_or_wait(Bytes::new(), payload)
        });
        result.or_else(check_refusal)
    }
}
