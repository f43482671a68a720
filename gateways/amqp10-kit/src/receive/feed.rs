//! The messages of a link, from their lease until they are written to the client.
//!
//! The cluster's stream is always read, because it shares a connection between nodes with other calls. What
//! the client does not take, or memory does not allow, is released, which counts no attempt.

use std::collections::BTreeSet;

use futures::future::OptionFuture;
use phalanx_amqp10_wire::{SendError, SenderSettleMode};
use phalanx_client::{
    Client, CreditEvent, CreditStream, Error as ClientError, ReceivedMessage, SettleItem, SettleOutcome,
};
use phalanx_gateway::MemoryPool;
use phalanx_gateway::metrics::IntCounter;
use tokio::time::{Instant, sleep_until};

use super::backlog::{AGE_MAX, Backlog, Unsent};
use super::demand::Demand;
use super::{Decline, Encoder, Leases, check_refusal};
use crate::connection::Link;
use crate::{Condition, Error};

/// Where the messages of a link come from, and what counts them.
pub struct FeedSource<'a> {
    pub client: &'a Client,
    pub queue: &'a str,
    /// The consumer gets only the messages of a group that it holds.
    pub holds_group: bool,
    /// `None` if the client renews its locks itself.
    pub leases: Option<&'a Leases>,
    pub memory: &'a MemoryPool,
    pub delivered: &'a IntCounter,
}

pub struct Feed<'a> {
    link: &'a Link,
    source: FeedSource<'a>,
    encoder: Box<dyn Encoder + 'a>,
    /// The client wants its messages settled: at most once.
    deletes: bool,
    stream: CreditStream,
    demand: Demand,
    backlog: Backlog,
    /// It asks for nothing until the client reads and there is memory.
    is_paused: bool,
}

pub(super) enum FeedEvent {
    Stream(Result<CreditEvent, ClientError>),
    Writable,
    Overdue,
    Resumed,
}

impl<'a> Feed<'a> {
    pub fn new(
        link: &'a Link,
        source: FeedSource<'a>,
        stream: CreditStream,
        encoder: Box<dyn Encoder + 'a>,
    ) -> Self {
        Self {
            link,
            encoder,
            deletes: link.attach().snd_settle_mode == SenderSettleMode::Settled,
            stream,
            demand: Demand::new(),
            backlog: Backlog::new(source.memory),
            is_paused: true,
            source,
        }
    }

    pub fn into_stream(self) -> CreditStream {
        self.stream
    }

    /// Cancel safe. The result must go to [`Self::handle`].
    pub(super) async fn next(&mut self) -> FeedEvent {
        let overdue_at = self.backlog.messages().front().map(|oldest| oldest.overdue_at);
        let can_write = overdue_at.is_some() && self.credit() > 0;
        let room = async {
            let pool = self.source.memory;
            pool.wait_below(pool.bytes_max() / 2).await;
            self.link.writable().await;
        };
        tokio::select! {
            biased;
            () = self.link.writable(), if can_write => FeedEvent::Writable,
            () = room, if self.is_paused => FeedEvent::Resumed,
            event = self.stream.next() => FeedEvent::Stream(event),
            Some(()) = OptionFuture::from(overdue_at.map(sleep_until)) => FeedEvent::Overdue,
        }
    }

    pub(super) async fn handle(&mut self, event: FeedEvent) -> Result<(), Error> {
        match event {
            FeedEvent::Stream(Err(error)) => return Err(self.encoder.stream_error(error)),
            FeedEvent::Stream(Ok(CreditEvent::Deliveries(messages))) => self.accept(messages).await?,
            FeedEvent::Stream(Ok(CreditEvent::Drained)) => self.demand.note_drained(),
            FeedEvent::Stream(Ok(_)) => {}
            FeedEvent::Writable if self.deletes => Box::pin(self.delete_and_write()).await?,
            FeedEvent::Writable => self.write_locked()?,
            FeedEvent::Overdue => Box::pin(self.pause()).await?,
            FeedEvent::Resumed => self.is_paused = false,
        }
        Ok(())
    }

    /// Brings the consumer's credit in line with the link's, and answers a drain that is complete.
    pub(super) fn ask_for_more(&mut self, may_raise: bool) {
        let waiting = self.backlog.messages().len() as u32;
        if self.link.is_draining() && (self.credit() == 0 || self.demand.is_exhausted() && waiting == 0) {
            self.link.finish_drain();
            self.demand.end_drain(&mut self.stream);
        }
        let is_draining = self.link.is_draining();
        if !is_draining {
            self.demand.end_drain(&mut self.stream);
        }
        let credit = self.credit().saturating_sub(waiting);
        self.demand.lower_to(&mut self.stream, credit);
        self.is_paused |= self.source.memory.is_half_full();
        if may_raise && waiting == 0 && !self.is_paused {
            self.demand.raise_to(&mut self.stream, credit, is_draining, self.link.link_count());
        }
    }

    pub(super) async fn stop(&mut self) {
        let unsent = self.take_backlog();
        let stopped = self.stream.stop().await;
        let released = self.source.client.settle_as(self.source.queue, self.stream.id(), &unsent).await;
        if let Err(error) = stopped.and(released) {
            tracing::debug!(%error, "unsent messages return when their locks end");
        }
    }

    fn credit(&self) -> u32 {
        if self.link.has_ended() { 0 } else { self.link.credit() }
    }

    async fn accept(&mut self, mut messages: Vec<ReceivedMessage>) -> Result<(), Error> {
        self.encoder.prepare(&messages).await?;
        let count = messages.len();
        let (declined, declined_bytes) = self.take_declined(&mut messages);
        let overdue_at = Instant::now() + AGE_MAX;
        let bytes = self.backlog.extend(messages.into_iter().map(|received| {
            let (tag, payload) = self.encoder.encode(&received);
            Unsent { token: received.token, tag, payload, overdue_at }
        }));
        self.demand.note_deliveries(count, bytes + declined_bytes);
        if !declined.is_empty() {
            Box::pin(self.source.client.settle_as(self.source.queue, self.stream.id(), &declined)).await?;
            // A drain starts again, so that it finds what was released.
            self.demand.end_drain(&mut self.stream);
        }
        if self.source.memory.is_full() {
            Box::pin(self.pause()).await?;
        }
        self.encoder.refresh().await
    }

    /// Also takes the messages behind a declined one in its group, since its return ends their leases.
    /// Those without a group count as one, which they are in a strict queue.
    fn take_declined(&self, messages: &mut Vec<ReceivedMessage>) -> (Vec<SettleItem>, usize) {
        let mut groups = BTreeSet::new();
        let mut items = Vec::new();
        let mut bytes = 0;
        messages.retain_mut(|received| {
            let decline = self.encoder.screen(received);
            if let Some(Decline::ReturnAfter(_)) = decline {
                groups.insert(received.message.group.clone());
            }
            items.push(match decline {
                Some(Decline::Remove) => SettleItem::ack(received.token),
                Some(Decline::ReturnAfter(delay)) => SettleItem::nack(received.token, Some(delay)),
                None if groups.contains(&received.message.group) => SettleItem::release(received.token),
                None => return true,
            });
            bytes += received.message.size();
            false
        });
        items.reverse();
        (items, bytes)
    }

    fn write_locked(&mut self) -> Result<(), Error> {
        let count = self.backlog.batch_count(self.credit());
        let batch = self.backlog.messages().range(..count);
        let (written, result) =
            self.link.transfer_all(batch.map(|unsent| (unsent.tag.clone(), unsent.payload.clone())));
        if let Some(leases) = self.source.leases {
            leases.insert(self.backlog.messages().range(..written).map(|unsent| unsent.token));
        }
        self.backlog.remove_oldest(written);
        self.source.delivered.inc_by(written as u64);
        match result {
            // Clients leave deliveries open whose locks have expired, or that they settled by token.
            Err(SendError::Full) if self.source.leases.is_none() && self.link.shed_unsettled() => Ok(()),
            result => result.or_else(check_refusal),
        }
    }

    /// At most once: a message is deleted before it is written, but only when the client can take it.
    async fn delete_and_write(&mut self) -> Result<(), Error> {
        let count = self.backlog.batch_count(self.credit());
        // The link would refuse a larger one, and all behind it, when they are deleted already.
        let bytes_max = self.link.attach().max_message_size.filter(|bytes| *bytes > 0).unwrap_or(u64::MAX);
        let is_too_large = |unsent: &Unsent| unsent.payload.len() as u64 > bytes_max;
        let count = match self.backlog.messages().range(..count).position(is_too_large) {
            Some(0) => return check_refusal(SendError::TooLarge),
            fitting_count => fitting_count.unwrap_or(count),
        };
        let batch = self.backlog.messages().range(..count);
        // The client may detach during the call, and then gets them before the answer.
        self.link.linger();
        let acks: Vec<_> = batch.clone().map(|unsent| SettleItem::ack(unsent.token)).collect();
        let outcomes = self.source.client.settle_as(self.source.queue, self.stream.id(), &acks).await?;
        let mut deleted = batch.zip(outcomes).filter(|(_, outcome)| *outcome == SettleOutcome::Acked);
        let result = deleted.try_for_each(|(unsent, _)| {
            self.source.delivered.inc();
            // The client may have taken its credit back meanwhile. The SDKs read any tag as a lock token.
            self.link.transfer_or_wait(bytes::Bytes::new(), unsent.payload.clone())
        });
        self.backlog.remove_oldest(count);
        result.or_else(check_refusal)
    }

    async fn pause(&mut self) -> Result<(), Error> {
        if self.source.holds_group {
            // No other receiver could get them, and those on their way might overtake released ones.
            if self.source.memory.is_half_full() {
                return Err(Error::new(
                    Condition::ServerBusy,
                    "There is no memory for this session's messages.",
                ));
            }
            self.backlog.postpone();
            return Ok(());
        }
        self.is_paused = true;
        self.demand.lower_to(&mut self.stream, 0);
        let unsent = self.take_backlog();
        self.source.client.settle_as(self.source.queue, self.stream.id(), &unsent).await?;
        Ok(())
    }

    /// The last comes first, because in an ordering group a release also ends the leases behind it.
    fn take_backlog(&mut self) -> Vec<SettleItem> {
        let newest_first = self.backlog.messages().iter().rev();
        let releases: Vec<_> = newest_first.map(|unsent| SettleItem::release(unsent.token)).collect();
        self.backlog.remove_oldest(releases.len());
        releases
    }
}
