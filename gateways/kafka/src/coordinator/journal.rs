//! The journal: the compacted topic in which the coordinator stores its state, as one row per key.
//!
//! A gateway takes over by writing the key `owner`. Each later write is conditional on that message being the
//! latest of its key. A coordinator that was replaced without noticing is therefore fenced: it can store and
//! confirm nothing.
//!
//! A restore replaces the whole topic, and the new one may have its `owner` at the same offset. So a
//! coordinator's writes also carry sequence numbers, and a topic that lacks the previous write rejects them.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use phalanx_client::{
    AppendBatch, Client, Error, IfLatest, Message, ProducerSequence, TopicLog, TopicSettings,
};
use phalanx_gateway::message_ids::MessageIdCache;
use prost::Message as _;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::rows::Row;
use crate::codec::ErrorCode;
use crate::limits::BATCH_BYTES_MAX;
use crate::partitions::SEQUENCE_MODULUS;

pub(crate) const TOPIC: &str = "~gateway.kafka.coordinator";
pub(crate) const OWNER_KEY: &str = "owner";
/// The key that is written only to verify that this gateway is still the owner.
const PROBE_KEY: &str = "probe";
/// Maximum rows in one write. The first row of a write is exempt from the byte limit.
const WRITE_ROWS_MAX: usize = 4096;
/// Maximum bytes that a row takes in a call, in addition to its key and body.
const ROW_OVERHEAD_BYTES: usize = 32;
/// How often a coordinator checks whether a restore has replaced the journal.
const RESTORE_POLL: Duration = Duration::from_secs(2);

pub(super) struct Journal {
    log: TopicLog,
    /// The uid of the journal's topic. It changes with a restore.
    pub(super) uid: u64,
    /// The random producer id under which the writes are numbered.
    producer_id: u64,
    owner_offset: u64,
    /// Whether writes bypass the disk limit, so that groups and transactions can keep draining a full disk.
    ignores_limits: bool,
    /// Rows that are not written yet. Whoever adds rows waits for them, so the limits on connections and
    /// requests bound this queue.
    waiting: Mutex<WaitingRows>,
    has_work: Notify,
    stored_count: watch::Sender<u64>,
    is_closed: CancellationToken,
}

/// A row as a new coordinator finds it.
pub(super) struct LoadedRow {
    pub(super) row: Row,
    /// Whether it was last written before a restore or a promotion, so that later versions may be lost.
    pub(super) is_inherited: bool,
}

#[derive(Default)]
struct WaitingRows {
    messages: VecDeque<Message>,
    /// The number of rows that were ever queued.
    total_count: u64,
}

impl Journal {
    /// The uid of the journal's topic, or `None` if it does not exist.
    pub(super) async fn find(own: &Client) -> Result<Option<u64>, Error> {
        match own.admin().topic_info(TOPIC).await {
            Err(error) if error.is_queue_missing() => Ok(None),
            outcome => outcome.map(|info| Some(info.topic.uid)),
        }
    }

    /// Waits until [`Self::find`] returns something other than `known`.
    pub(super) async fn until_replaced(own: &Client, known: Option<u64>) {
        loop {
            sleep(RESTORE_POLL).await;
            if Self::find(own).await.is_ok_and(|found| found != known) {
                return;
            }
        }
    }

    /// Fences the previous coordinator, and reads all that it has stored.
    pub(super) async fn take_over(
        own: &Client,
        ignores_limits: bool,
    ) -> Result<(Self, Vec<LoadedRow>), Error> {
        let settings = TopicSettings {
            compact: true,
            body_bytes_max: Some(BATCH_BYTES_MAX as u64),
            ..Default::default()
        };
        let uid = match own.admin().create_topic(TOPIC, settings).await {
            Err(Error::AlreadyExists { .. }) => own.admin().topic_info(TOPIC).await?.topic.uid,
            created => created?.uid,
        };
        let cluster = own.admin().status().await?.cluster_id.map_or(0, |id| id.to_u128() as u64);
        let lineage = MessageIdCache::new(own, cluster).ids(uid).await?;
        let log = own.log(TOPIC);
        let owner = Message::new(own.random_id().to_string()).group(OWNER_KEY);
        let producer_id = rand::random();
        let owner_offset =
            append(&log, ProducerSequence::new(producer_id, 0, 0), vec![owner], Vec::new(), ignores_limits)
                .await?;
        let mut bodies = HashMap::new();
        let mut offset = 0;
        while offset < owner_offset {
            let page = log.fetch(offset, 0).await?;
            offset = offset.max(page.next_offset);
            bodies.extend(
                page.messages.into_iter().map(|one| (one.message.group, (one.sequence, one.message.body))),
            );
        }
        bodies.retain(|key, _| key != OWNER_KEY && key != PROBE_KEY);
        let decode = |(key, (sequence, body)): (Bytes, (u64, Bytes))| {
            let row = Row::decode(&body[..])
                .inspect_err(|error| tracing::error!(?key, %error, "cannot decode a journal row"));
            Some(LoadedRow { row: row.ok()?, is_inherited: lineage.is_inherited(uid, sequence) })
        };
        let journal = Self {
            log,
            uid,
            producer_id,
            owner_offset,
            ignores_limits,
            waiting: Mutex::default(),
            has_work: Notify::new(),
            stored_count: watch::Sender::default(),
            is_closed: CancellationToken::new(),
        };
        Ok((journal, bodies.into_iter().filter_map(decode).collect()))
    }

    pub(super) fn put(&self, key: Bytes, row: &Row) {
        self.enqueue(Message::new(row.encode_to_vec()).group(key));
    }

    pub(super) fn delete(&self, key: Bytes) {
        self.enqueue(Message::default().group(key));
    }

    /// Waits until all rows queued so far are stored.
    pub(super) async fn flush(&self) -> Result<(), ErrorCode> {
        self.flush_through(self.position()).await
    }

    /// The number of rows queued so far.
    pub(super) fn position(&self) -> u64 {
        self.waiting.lock().total_count
    }

    /// Waits until the rows up to a [`Self::position`] are stored.
    pub(super) async fn flush_through(&self, wanted: u64) -> Result<(), ErrorCode> {
        let mut stored = self.stored_count.subscribe();
        let flushed = self.is_closed.run_until_cancelled(stored.wait_for(|count| *count >= wanted)).await;
        flushed.map(drop).ok_or(ErrorCode::NotCoordinator)
    }

    /// Like [`Self::flush`], and proves that no other gateway had taken over when it was called.
    pub(super) async fn confirm(&self) -> Result<(), ErrorCode> {
        self.enqueue(Message::new("?").group(PROBE_KEY));
        self.flush().await
    }

    pub(super) fn close(&self) {
        self.is_closed.cancel();
    }

    pub(super) async fn closed(&self) {
        self.is_closed.cancelled().await;
    }

    /// Writes queued rows, in batches of up to `bytes_max`, until a write fails. Returns that error.
    pub(super) async fn write(&self, bytes_max: usize) -> Error {
        loop {
            let messages = self.take_waiting(bytes_max);
            let count = messages.len() as u64;
            if count == 0 {
                self.has_work.notified().await;
                continue;
            }
            let fence = IfLatest::new(OWNER_KEY, Some(self.owner_offset));
            // The `owner` message has sequence number 0.
            let first = (*self.stored_count.borrow() + 1) % u64::from(SEQUENCE_MODULUS);
            let producer = ProducerSequence::new(self.producer_id, 0, first as u32);
            if let Err(error) = append(&self.log, producer, messages, vec![fence], self.ignores_limits).await
            {
                return error;
            }
            self.stored_count.send_modify(|stored| *stored += count);
        }
    }

    fn enqueue(&self, message: Message) {
        let mut waiting = self.waiting.lock();
        waiting.messages.push_back(message);
        waiting.total_count += 1;
        self.has_work.notify_one();
    }

    fn take_waiting(&self, bytes_max: usize) -> Vec<Message> {
        let mut waiting = self.waiting.lock();
        let mut bytes = 0;
        let fitting = waiting.messages.iter().take(WRITE_ROWS_MAX).take_while(|message| {
            let is_first = bytes == 0;
            bytes += message.size() + ROW_OVERHEAD_BYTES;
            is_first || bytes <= bytes_max
        });
        let count = fitting.count();
        waiting.messages.drain(..count).collect()
    }
}

async fn append(
    log: &TopicLog,
    producer: ProducerSequence,
    messages: Vec<Message>,
    if_latest: Vec<IfLatest>,
    ignores_limits: bool,
) -> Result<u64, Error> {
    let mut batch = AppendBatch::new(messages);
    batch.producer = Some(producer);
    batch.if_latest = if_latest;
    batch.ignores_limits = ignores_limits;
    Ok(log.append(vec![batch]).await?.pop().ok_or(Error::Closed)??.first_offset)
}
