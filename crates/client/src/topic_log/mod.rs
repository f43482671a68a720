//! Kafka-style access to a topic as a log of records, for programs that track their own offsets.

mod transactions;
mod types;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use phalanx_proto::handover::FetchHandover;
use phalanx_proto::v1;
use phalanx_proto::v1::find_offset_request::Find;
use phalanx_proto::v1::logs_client::LogsClient;
use tokio::time::Instant;

use crate::call::{Call, Idempotency};
use crate::client::Client;
use crate::error::Error;
use crate::limits;
use crate::message::to_millis;
use crate::router::{QueueKey, Target};
use crate::status::Failure;

pub use transactions::{LogMarker, LogProducer, MessageTransaction};
pub use types::{
    AppendBatch, AppendMessage, Appended, FetchPage, FetchedMessage, FoundOffset, IfLatest, LogBounds,
    ProducerSequence,
};

/// A topic as a log of records, which you append to and read by offset. Created by [`Client::log`], and cheap
/// to clone.
///
/// A message counts as one record, unless its sender declares that it holds several. Its *offset* is the
/// number of records that the topic accepted before it. Offsets start at 0 and never change. The topic must
/// have retention or compaction, or it keeps nothing for readers.
///
/// ```
/// # phalanx_memory::example(async |client| {
/// use std::time::Duration;
///
/// use phalanx_client::{AppendBatch, AppendMessage, Message, TopicSettings};
///
/// let kept = TopicSettings { retain: Some(Duration::from_secs(3600)), ..TopicSettings::default() };
/// client.admin().create_topic("readings", kept).await?;
/// let log = client.log("readings");
/// let three = AppendMessage::new(Message::new("17.5,17.6,17.4"), 3, None);
/// log.append(vec![AppendBatch::new([three, Message::new("17.9").into()])]).await?.remove(0)?;
///
/// let page = log.fetch_or_wait(3, 0, Duration::from_secs(5)).await?;
/// assert_eq!(&page.messages[0].message.body[..], b"17.9");
/// assert_eq!(page.next_offset, 4);
/// # Ok(())
/// # });
/// ```
#[derive(Clone, Debug)]
pub struct TopicLog {
    client: Client,
    topic: QueueKey,
    isolation: v1::LogIsolation,
    /// The offset at which searches by time begin.
    search_from: u64,
}

impl Client {
    /// Returns a handle for appending to a topic and reading it by offset.
    #[must_use]
    pub fn log(&self, topic: impl AsRef<str>) -> TopicLog {
        TopicLog {
            client: self.clone(),
            topic: self.key(topic),
            isolation: v1::LogIsolation::Committed,
            search_from: 0,
        }
    }
}

impl TopicLog {
    /// Reads uncommitted: the log includes transaction markers and the messages of open and aborted
    /// transactions.
    #[must_use]
    pub fn uncommitted(self) -> Self {
        Self { isolation: v1::LogIsolation::Uncommitted, ..self }
    }

    /// Reads like [`Self::uncommitted`], but fetches and searches stop at the first open transaction.
    #[must_use]
    pub fn stable(self) -> Self {
        Self { isolation: v1::LogIsolation::Stable, ..self }
    }

    /// Starts searches by time at the message that holds `offset`. A node that does not support feature level
    /// 10 searches the whole log.
    #[must_use]
    pub fn searching_from(self, offset: u64) -> Self {
        Self { search_from: offset, ..self }
    }

    /// Appends batches in one call, and returns a result for each. The batches are accepted or rejected
    /// individually, in order. Requires feature level 7.
    ///
    /// The call is retried until its deadline, and never appends a batch twice. A retry may store a batch
    /// that the first attempt rejected, so order is guaranteed only among the batches of one producer.
    ///
    /// Concurrent calls are not ordered. For both order and throughput, keep one call in flight, and put
    /// everything that has accumulated meanwhile into the next one, up to [`limits::APPEND_BATCHES_MAX`],
    /// [`limits::APPEND_MESSAGES_MAX`] and [`limits::APPEND_BYTES_MAX`].
    ///
    /// # Errors
    /// The outer error applies to all batches, and is one of those of [`Client::send`]. A single batch can
    /// fail with [`Error::SequenceGap`], [`Error::ProducerForgotten`], [`Error::Duplicate`] if it is older
    /// than its producer's last 8 batches, an error for which [`Error::is_producer_fenced`] is true, the
    /// error of one of its conditions, or any error of a send.
    pub async fn append(&self, batches: Vec<AppendBatch>) -> Result<Vec<Result<Appended, Error>>, Error> {
        let shared = &self.client.shared;
        let count = batches.len();
        let checksum_for = shared.settings.checksums.then_some(&self.topic);
        let batches =
            batches.into_iter().map(|batch| batch.into_wire(checksum_for, || self.client.random_id()));
        let (namespace, topic) = self.names();
        let request = v1::AppendRequest { namespace, topic, batches: batches.collect() };
        let was_unanswered = AtomicBool::new(false);
        let call = Call { outcome_unknown: Some(&was_unanswered), ..self.call(Idempotency::Idempotent) };
        let response = shared.call(call, |target, _| {
            let request = request.clone();
            async move { logs_client(&target).append(request).await }
        });
        let results = response.await?.results;
        if results.len() != count {
            return Err(Error::OutcomeUnknown {
                message: format!("{} results for {count} batches", results.len()),
            });
        }
        let result =
            |v1::AppendResult { failure, first_offset, first_sequence, repeated, log_start_offset }| {
                match failure.map(|failure| Failure::from_stream(&failure).error) {
                    None => Ok(Appended { first_offset, first_sequence, repeated, log_start_offset }),
                    Some(error @ Error::Duplicate { .. }) => Err(error),
                    // The server does not remember rejections, so the attempt that got no response may still
                    // append the batch.
                    Some(error) if was_unanswered.load(Ordering::Relaxed) => Err(error.into_unknown()),
                    Some(error) => Err(error),
                }
            };
        Ok(results.into_iter().map(result).collect())
    }

    /// Reads a page of messages, starting with the one that holds `offset`, or with the next one that the
    /// topic has.
    ///
    /// The page has at most `bytes_max` bytes (0 means 1 MiB, and the maximum is 3 MiB), but the first
    /// message is returned whatever its size.
    ///
    /// The leader responds without consulting other nodes, and never waits for new messages. An offset
    /// outside the log is not an error: compare it with the page's bounds.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the topic does not exist.
    pub async fn fetch(&self, offset: u64, bytes_max: u32) -> Result<FetchPage, Error> {
        self.fetch_page(offset, bytes_max, false).await
    }

    /// Reads a page like [`Self::fetch`], with zero-copy for gateways.
    ///
    /// A node in the same process shares its buffers instead of copying the messages. These buffers may be
    /// much larger than the page, so do not keep the page for long.
    ///
    /// With `limits.throttle_replays`, such a node also throttles a reader that is far behind while writers
    /// are waiting. The page is then empty and its `next_offset` is `offset`, although the log has more
    /// messages. Retry after a delay.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::fetch`].
    pub async fn fetch_shared(&self, offset: u64, bytes_max: u32) -> Result<FetchPage, Error> {
        self.fetch_page(offset, bytes_max, true).await
    }

    async fn fetch_page(&self, offset: u64, bytes_max: u32, is_shared: bool) -> Result<FetchPage, Error> {
        let (namespace, topic) = self.names();
        let request = v1::FetchRequest {
            namespace,
            topic,
            offset,
            max_bytes: bytes_max,
            isolation: self.isolation.into(),
        };
        let response = self.client.shared.call(self.call(Idempotency::ReadOnly), |target, _| {
            let mut request = tonic::Request::new(request.clone());
            // Each attempt gets its own handover, so that a failed one leaves no messages behind.
            let handover = FetchHandover::default();
            if is_shared {
                request.extensions_mut().insert(handover.clone());
            }
            async move {
                let mut response = logs_client(&target).fetch(request).await?;
                handover.put_into(response.get_mut());
                Ok::<_, tonic::Status>(response)
            }
        });
        let v1::FetchResponse { messages, next_offset, bounds, topic_uid } = response.await?;
        let messages = messages.into_iter().map(FetchedMessage::from_wire).collect::<Result<_, _>>()?;
        let bounds = LogBounds::from_wire(bounds.unwrap_or_default());
        Ok(FetchPage { messages, next_offset, bounds, topic_uid: (topic_uid > 0).then_some(topic_uid) })
    }

    /// Waits until the end of the log differs from `offset`, and returns the log's bounds. It returns
    /// immediately if the end already differs, and otherwise after at most `wait` (capped at 20 s).
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the topic does not exist, and [`Error::Overloaded`] if 10,000
    /// other calls are waiting for this topic.
    pub async fn wait(&self, offset: u64, wait: Duration) -> Result<LogBounds, Error> {
        let isolation = self.isolation.into();
        let wait = wait.min(limits::RECEIVE_WAIT_MAX);
        let until = Instant::now() + wait;
        let mut call = self.call(Idempotency::ReadOnly);
        call.deadline += wait;
        call.attempt_max += wait;
        call.poll_wait = wait;
        let response = self.client.shared.call(call, |target, _| {
            let (namespace, topic) = self.names();
            let wait_ms = to_millis(until.saturating_duration_since(Instant::now()));
            let request = v1::WaitForRecordsRequest { namespace, topic, offset, wait_ms, isolation };
            async move { logs_client(&target).wait_for_records(request).await }
        });
        response.await.map(LogBounds::from_wire)
    }

    /// Long-polls for messages: [`Self::wait`] followed by [`Self::fetch`]. The page is empty if no message
    /// arrived in time.
    ///
    /// # Errors
    /// Returns the errors of [`Self::wait`] and of [`Self::fetch`].
    pub async fn fetch_or_wait(
        &self,
        offset: u64,
        bytes_max: u32,
        wait: Duration,
    ) -> Result<FetchPage, Error> {
        let bounds = self.wait(offset, wait).await?;
        if offset >= bounds.end_offset {
            return Ok(FetchPage {
                messages: Vec::new(),
                next_offset: bounds.end_offset,
                bounds,
                topic_uid: None,
            });
        }
        self.fetch(offset, bytes_max).await
    }

    /// Returns the offsets at which the log begins and ends. The read is linearizable.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the topic does not exist.
    pub async fn bounds(&self) -> Result<LogBounds, Error> {
        Ok(LogBounds::from_wire(self.find(None).await?.bounds.unwrap_or_default()))
    }

    /// Returns whether the topic has reached its limit of messages or bytes. The read is linearizable. A node
    /// that does not support feature level 9 always returns `false`.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the topic does not exist.
    pub async fn is_full(&self) -> Result<bool, Error> {
        Ok(self.find(None).await?.is_full)
    }

    /// Returns the topic's idempotent producers with their open transactions. The read is linearizable. A
    /// node that does not support feature level 10 returns an empty list.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the topic does not exist.
    pub async fn producers(&self) -> Result<Vec<LogProducer>, Error> {
        let request = v1::FindOffsetRequest { with_producers: true, ..self.find_request(None) };
        Ok(self.find_with(request).await?.producers.into_iter().map(LogProducer::from_wire).collect())
    }

    /// Finds the first message whose timestamp is `time_ms` or later. The timestamp is the sender's, or else
    /// the time of publishing. The read is linearizable.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the topic does not exist.
    pub async fn find_time(&self, time_ms: u64) -> Result<Option<FoundOffset>, Error> {
        Ok(self.find(Some(Find::TimeMs(time_ms))).await?.found.map(FoundOffset::from_wire))
    }

    /// Finds the first message with the highest timestamp, using the same timestamps as [`Self::find_time`].
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the topic does not exist.
    pub async fn find_highest_time(&self) -> Result<Option<FoundOffset>, Error> {
        Ok(self.find(Some(Find::HighestTime(true))).await?.found.map(FoundOffset::from_wire))
    }

    /// Returns the latest message for each of `keys` in a compacted topic, or `None` for a key that has no
    /// message or was deleted.
    ///
    /// The read is linearizable for each key. Many keys or large messages take several calls.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the topic does not exist, and [`Error::Invalid`] if it is not
    /// compacted.
    pub async fn latest(&self, keys: Vec<Bytes>) -> Result<Vec<Option<FetchedMessage>>, Error> {
        let mut latest = Vec::with_capacity(keys.len());
        while latest.len() < keys.len() {
            let (namespace, topic) = self.names();
            let keys = keys[latest.len()..].iter().take(limits::LATEST_KEYS_MAX).cloned().collect();
            let request = v1::ReadLatestRequest { namespace, topic, keys };
            let response = self.client.shared.call(self.call(Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { logs_client(&target).read_latest(request).await }
            });
            let results = response.await?.results;
            if results.is_empty() {
                return Err(Error::Unavailable { message: "the node returned no result for any key".into() });
            }
            for result in results {
                latest.push(result.message.map(FetchedMessage::from_wire).transpose()?);
            }
        }
        Ok(latest)
    }

    /// Removes the records before the offset `before`, so that the log begins there unless it already begins
    /// later. Subscriptions keep their unsettled messages. Requires feature level 7.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the topic does not exist. Returns [`Error::Invalid`] if `before`
    /// is beyond the end of the log, or if the topic is compacted and its keys do not expire.
    pub async fn trim(&self, before: u64) -> Result<LogBounds, Error> {
        self.trim_with(v1::TrimTopicRequest { before_offset: before, ..Default::default() }).await
    }

    /// Reports that a consumer group has not read the records from the offset `from` up to `end`.
    ///
    /// The books count those that have left the log as [`EndReason::Retention`](crate::EndReason::Retention).
    /// Offsets below the end of an earlier count are ignored, so report the slowest group first. Below
    /// feature level 10 nothing is counted.
    ///
    /// Before deleting a topic, pass `u64::MAX` as `end`. The records from `from` on then count as unread
    /// when the topic is deleted.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::trim`].
    pub async fn report_unread(&self, from: u64, end: u64) -> Result<LogBounds, Error> {
        let request =
            v1::TrimTopicRequest { unread_from_offset: from, unread_end_offset: end, ..Default::default() };
        self.trim_with(request).await
    }

    async fn trim_with(&self, request: v1::TrimTopicRequest) -> Result<LogBounds, Error> {
        let (namespace, topic) = self.names();
        let request = v1::TrimTopicRequest { namespace, topic, ..request };
        let response = self.client.shared.call(self.call(Idempotency::Idempotent), |target, _| {
            let request = request.clone();
            async move { logs_client(&target).trim_topic(request).await }
        });
        response.await.map(LogBounds::from_wire)
    }

    async fn find(&self, find: Option<Find>) -> Result<v1::FindOffsetResponse, Error> {
        self.find_with(self.find_request(find)).await
    }

    fn find_request(&self, find: Option<Find>) -> v1::FindOffsetRequest {
        let (namespace, topic) = self.names();
        v1::FindOffsetRequest {
            namespace,
            topic,
            find,
            isolation: self.isolation.into(),
            from_offset: self.search_from,
            with_producers: false,
        }
    }

    async fn find_with(&self, request: v1::FindOffsetRequest) -> Result<v1::FindOffsetResponse, Error> {
        let response = self.client.shared.call(self.call(Idempotency::ReadOnly), |target, _| {
            let request = request.clone();
            async move { logs_client(&target).find_offset(request).await }
        });
        response.await
    }

    fn names(&self) -> (String, String) {
        (self.topic.namespace.to_string(), self.topic.name.to_string())
    }

    fn call(&self, idempotency: Idempotency) -> Call<'_> {
        self.client.shared.to_queue(&self.topic, idempotency)
    }
}

fn logs_client(target: &Target) -> LogsClient {
    LogsClient::new(target.channel.clone()).max_decoding_message_size(target.decode_bytes_max)
}
