//! The store: the engine's state for one share group in one partition. Names and bodies are a stored format.
//!
//! The topic is compacted, and its only key holds the position. References have no key, so they are removed
//! once the subscription has settled them. Each append ends with the new position, and is conditional on the
//! old one still being the latest. So each record gets exactly one reference, however many gateways try
//! concurrently.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use phalanx_client::limits::{PAGE_SIZE, RECEIVE_MESSAGES_MAX};
use phalanx_client::{
    AppendBatch, Client, EndReason, Error, Id, IfLatest, Message, MessageState, Peek, PeekState,
    ReceiveOptions, ReceivedMessage, SettleItem, SubscriptionSettings, TopicSettings,
};
use prost::Message as _;

use super::{PartitionId, dead_letters};
use crate::codec::Uuid;
use crate::error::ok_if_missing;
use crate::group_configs::hex_digest;

const PREFIX: &str = "~gateway.kafka.share.";
const SUBSCRIPTION: &str = "records";
const POSITION_KEY: &str = "position";
/// The routing key of references. The subscription matches only this key, and so skips positions.
const REFERENCE_KEY: &str = "r";

pub(super) struct ShareStore {
    pub(super) own: Client,
    topic: String,
    /// The queue name of the subscription.
    pub(super) queue: String,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct PositionRow {
    /// The first offset of the partition that has never had a reference.
    #[prost(uint64, tag = "1")]
    pub(super) next_offset: u64,
    /// References with lower sequences are from before a reset, and do not count.
    #[prost(uint64, tag = "2")]
    pub(super) first_sequence: u64,
}

/// The latest position, with the sequence and offset of its message in the store.
#[derive(Clone, Copy)]
pub(super) struct Position {
    pub(super) row: PositionRow,
    pub(super) sequence: u64,
    offset: u64,
}

/// A reference to one record. A *run* is the records that were first offered together, which Kafka calls an
/// in-flight batch.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Reference {
    #[prost(uint64, tag = "1")]
    pub(super) offset: u64,
    #[prost(uint32, tag = "2")]
    pub(super) run_index: u32,
    #[prost(uint32, tag = "3")]
    pub(super) run_length: u32,
}

/// A reference that is not settled.
pub(super) struct Pending {
    pub(super) reference: Reference,
    pub(super) sequence: u64,
    pub(super) delivery_count: u32,
    pub(super) state: PeekState,
}

impl Position {
    /// The sequences of the valid references. Their offsets increase with their sequences.
    pub(super) fn sequences(&self) -> Range<u64> {
        self.row.first_sequence..self.sequence
    }

    /// Whether the position is still the one that `share.auto.offset.reset` set.
    pub(super) fn is_initial(&self) -> bool {
        self.offset == 0 && self.row.first_sequence == 0
    }
}

impl Pending {
    /// The first sequence after this reference's run.
    pub(super) fn run_end(&self) -> u64 {
        self.sequence + u64::from(self.reference.run_length.saturating_sub(self.reference.run_index))
    }
}

impl ShareStore {
    pub(super) fn new(own: &Client, group: &str, (topic_id, index): PartitionId) -> Self {
        let topic = format!("{PREFIX}{}.{topic_id:032x}.{index}", hex_digest(group));
        Self { own: own.clone(), queue: format!("{topic}/{SUBSCRIPTION}"), topic }
    }

    /// Parses the group's digest and the partition from the queue name of a subscription.
    pub(super) fn parse_queue(queue: &str) -> Option<(&str, PartitionId)> {
        let mut parts = queue.strip_prefix(PREFIX)?.split(['.', '/']);
        Some((parts.next()?, (Uuid::from_str_radix(parts.next()?, 16).ok()?, parts.next()?.parse().ok()?)))
    }

    /// Creates the topic and the subscription, unless they exist. The topic is placed on the shard of the
    /// partition's `log`, so that no backup or standby can have a position that is ahead of the records.
    pub(super) async fn create(&self, log: &str, delivery_count_max: u32) -> Result<(), Error> {
        let admin = self.own.admin();
        let compacted = TopicSettings { compact: true, ..Default::default() };
        admin.create_topic_beside(&self.topic, log, compacted).await?;
        match admin.create_subscription(&self.topic, SUBSCRIPTION, settings(delivery_count_max)).await {
            // An earlier attempt created it with another delivery limit.
            Err(Error::AlreadyExists { .. }) => Ok(()),
            outcome => outcome.map(drop),
        }
    }

    pub(super) async fn exists(&self) -> Result<bool, Error> {
        match self.own.admin().extended().subscription(&self.topic, SUBSCRIPTION).await {
            Err(error) if error.is_queue_missing() => Ok(false),
            outcome => outcome.map(|_| true),
        }
    }

    /// Sets the position to offset 0, unless the group has already started in this partition.
    pub(super) async fn begin_at_start(&self) -> Result<(), Error> {
        self.append(None, &[], PositionRow { next_offset: 0, first_sequence: 1 }).await.map(drop)
    }

    pub(super) async fn delete(&self) -> Result<(), Error> {
        ok_if_missing(self.own.admin().delete_topic(&self.topic).await)
    }

    pub(super) async fn limit_deliveries(&self, count_max: u32) -> Result<(), Error> {
        let admin = self.own.admin();
        let current = admin.extended().subscription(&self.topic, SUBSCRIPTION).await?;
        if current.settings.max_deliveries != Some(count_max) {
            let mut settings = current.settings();
            settings.max_deliveries = Some(count_max);
            let version = Some(current.version);
            match admin
                .extended()
                .update_subscription(&self.topic, SUBSCRIPTION, settings, None, version)
                .await
            {
                Err(Error::VersionMismatch { .. }) => {
                    return Err(Error::Unavailable {
                        message: format!("{} was changed concurrently", self.queue),
                    });
                }
                outcome => drop(outcome?),
            }
        }
        Ok(())
    }

    /// The latest position. `None` if the group has not started in this partition.
    pub(super) async fn position(&self) -> Result<Option<Position>, Error> {
        let newest = self.own.log(&self.topic).latest(vec![POSITION_KEY.into()]).await?.pop().flatten();
        let Some(newest) = newest else { return Ok(None) };
        Ok(Some(Position { row: decode(&newest.message)?, sequence: newest.sequence, offset: newest.offset }))
    }

    /// Appends references and the new position, and returns the sequence of the first reference. Returns
    /// `None` if the position has changed since `before`.
    pub(super) async fn append(
        &self,
        before: Option<&Position>,
        references: &[Reference],
        position: PositionRow,
    ) -> Result<Option<u64>, Error> {
        // The length prefix keeps the body from being empty, which would delete the key.
        let position = Message::new(position.encode_length_delimited_to_vec()).group(POSITION_KEY);
        let references = references
            .iter()
            .map(|one| Message::new(one.encode_length_delimited_to_vec()).routing_key(REFERENCE_KEY));
        let mut batch = AppendBatch::new(references.chain([position]));
        batch.if_latest = vec![IfLatest::new(POSITION_KEY, before.map(|before| before.offset))];
        match self.own.log(&self.topic).append(vec![batch]).await?.pop().ok_or(Error::Closed)? {
            Err(Error::VersionMismatch { .. }) => Ok(None),
            outcome => Ok(Some(outcome?.first_sequence)),
        }
    }

    /// Atomically resets the group to an offset. Returns `false` if a concurrent fetch changed the position.
    pub(super) async fn reset(&self, next_offset: u64) -> Result<bool, Error> {
        let before = self.position().await?;
        let first_sequence = before.map_or(0, |before| before.sequence) + 1;
        if self.append(before.as_ref(), &[], PositionRow { next_offset, first_sequence }).await?.is_none() {
            return Ok(false);
        }
        let mut obsolete = BTreeMap::new();
        for one in self.pending(0..first_sequence, None, usize::MAX).await? {
            let reason =
                if one.reference.offset < next_offset { EndReason::Skipped } else { EndReason::Rewound };
            obsolete.insert(one.sequence, reason);
        }
        self.discard(&obsolete).await?;
        Ok(true)
    }

    /// The first `count_max` references in `sequences`, optionally only those in `state`. Each page is a
    /// linearizable read.
    pub(super) async fn pending(
        &self,
        mut sequences: Range<u64>,
        state: Option<MessageState>,
        count_max: usize,
    ) -> Result<Vec<Pending>, Error> {
        let mut found = Vec::new();
        while !sequences.is_empty() && found.len() < count_max {
            let wanted = ((count_max - found.len()) as u64).min(sequences.end - sequences.start);
            let max_messages = wanted.min(PAGE_SIZE.into()) as u32;
            let peek = Peek { from_sequence: sequences.start, max_messages, state, ..Peek::default() };
            let page = self.own.admin().peek(&self.queue, peek).await?;
            for one in page.messages.into_iter().filter(|one| sequences.contains(&one.sequence)) {
                found.push(Pending {
                    reference: decode(&one.message)?,
                    sequence: one.sequence,
                    delivery_count: one.attempts,
                    state: one.state,
                });
            }
            sequences.start = page.next_sequence.unwrap_or(u64::MAX);
        }
        Ok(found)
    }

    /// Leases those of these references that are ready, at most [`RECEIVE_MESSAGES_MAX`].
    pub(super) async fn lease(
        &self,
        holder: Id,
        sequences: Vec<u64>,
        duration: Option<Duration>,
    ) -> Result<Vec<ReceivedMessage>, Error> {
        let mut options = ReceiveOptions::default();
        options.sequences = sequences;
        options.include_ready = true;
        options.lease = duration;
        Box::pin(self.own.receive_as(&self.queue, holder, options)).await
    }

    /// Removes the references with these sequences, unless they are leased.
    pub(super) async fn discard(&self, reasons: &BTreeMap<u64, EndReason>) -> Result<(), Error> {
        let sequences: Vec<u64> = reasons.keys().copied().collect();
        let holder = self.own.random_id();
        for page in sequences.chunks(RECEIVE_MESSAGES_MAX as usize) {
            let leased = self.lease(holder, page.to_vec(), None).await?;
            let acks: Vec<_> = leased
                .iter()
                .filter_map(|one| Some(SettleItem::discard(one.token, *reasons.get(&one.sequence)?)))
                .collect();
            self.own.settle_as(&self.queue, holder, &acks).await?;
        }
        Ok(())
    }
}

pub(super) fn decode<T: prost::Message + Default>(message: &Message) -> Result<T, Error> {
    T::decode_length_delimited(&message.body[..])
        .map_err(|error| Error::Invalid { message: format!("the state of a share group: {error}") })
}

fn settings(delivery_count_max: u32) -> SubscriptionSettings {
    SubscriptionSettings {
        pattern: REFERENCE_KEY.to_owned(),
        max_deliveries: Some(delivery_count_max),
        count_all_deliveries: true,
        dead_letter: Some(dead_letters::QUEUE.to_owned()),
        ..Default::default()
    }
}
