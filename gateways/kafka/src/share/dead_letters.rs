//! Dead-letter topics (KIP-1191).
//!
//! The engine moves references that were rejected or have exhausted their deliveries to one queue. The
//! coordinator settles each in the same transaction that writes its record, so the dead-letter topic gets it
//! exactly once.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use phalanx_client::headers::dead_letter;
use phalanx_client::{
    Backoff, Client, Delivery, EndReason, Error, Message, Overflow, QueueSettings, unix_ms,
};
use phalanx_gateway::LogLimit;
use phalanx_gateway::relay::{
    Interruption, Method, Move, Mover, Outgoing, Progress, Relay, Source, keep_running,
};
use phalanx_kafka_records::{Record, RecordBatch, to_fitting_message, to_message};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::reader::{Next, RecordReader};
use super::store::{Reference, ShareStore, decode};
use super::{PartitionId, in_time};
use crate::codec::ErrorCode;
use crate::coordinator::Coordinator;
use crate::error::Refusal;
use crate::gateway::GatewayState;
use crate::limits::{BATCH_BYTES_MAX, SHARE_DEAD_LETTERS_MAX};
use crate::topics::KafkaTopic;
use crate::topics::configs::TopicConfigs;

pub(super) const QUEUE: &str = "~gateway.kafka.share.dead-letters";
/// The topic config that opts a topic in to receiving dead letters, which are written without an access
/// check.
const CONSENT: &str = "errors.deadletterqueue.group.enable";
/// The polling interval while there is no share group, and the first back-off of a dead letter.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(600);
/// Bytes of records that are read ahead before they are written.
const READ_AHEAD_BYTES: usize = 1024 * 1024;

struct DeadLetterRelay<'a> {
    gateway: &'a GatewayState,
    coordinator: &'a Coordinator,
}

/// The unsettled dead letters of one group and partition.
#[derive(Default)]
struct Letters {
    /// The dead letters whose records are ready to be written.
    moves: VecDeque<Move>,
    unread: VecDeque<Delivery>,
}

/// Reads the original records of dead letters.
struct Originals<'a> {
    reader: RecordReader<'a>,
    /// The remaining records of the last decompressed batch, by offset.
    opened: BTreeMap<u64, Record>,
}

pub(super) async fn create_queue(own: &Client) -> Result<(), Error> {
    let settings = QueueSettings {
        backoff: Some(Backoff::exponential(RETRY_PAUSE).max(RETRY_PAUSE_MAX)),
        max_deliveries: Some(u32::MAX),
        count_all_deliveries: true,
        length_max: Some(SHARE_DEAD_LETTERS_MAX),
        // Further dead letters stay in their stores, where they pin the window and stall their partitions.
        overflow: Overflow::Reject,
        ..Default::default()
    };
    match own.admin().create_queue(QUEUE, settings).await {
        Err(Error::AlreadyExists { .. }) => Ok(()),
        outcome => outcome.map(drop),
    }
}

/// Fails if the dead-letter queue is full, to tell the members of a group why their partition has stalled.
pub(super) async fn check_room(own: &Client) -> Result<(), Refusal> {
    let info = own.admin().queue_info(QUEUE).await?;
    let count = info.ready + info.leased;
    if count < info.queue.settings.length_max.unwrap_or(SHARE_DEAD_LETTERS_MAX) {
        return Ok(());
    }
    let why = format!("{count} dead letters wait for their topics, which the coordinator's log names");
    Err(Refusal::new(ErrorCode::PolicyViolation, why))
}

/// Moves dead letters from the queue to their topics. Never returns.
pub(super) async fn relay(gateway: &GatewayState, coordinator: &Coordinator) {
    while coordinator.list_share_groups().is_empty() {
        sleep(RETRY_PAUSE).await;
    }
    let relaying = keep_running(DeadLetterRelay { gateway, coordinator }, CancellationToken::new());
    tokio::join!(relaying, gateway.dead_letter_failures.run());
}

impl Relay for DeadLetterRelay<'_> {
    fn name(&self) -> String {
        QUEUE.to_owned()
    }

    async fn run(&mut self, stop: &CancellationToken) -> Result<(), Interruption> {
        let GatewayState { own, features, move_memory, .. } = self.gateway;
        let source = Source { client: own, queue: QUEUE, consumer_name: "dead letters" };
        let mut mover = match Mover::open(source, features, move_memory).await {
            // No group has asked for dead letters yet.
            Err(error) if error.is_queue_missing() => return Ok(()),
            opened => opened?,
        };
        let outcome = self.move_all(&mut mover, stop).await;
        mover.close().await;
        outcome.map_err(|refusal| reason(&refusal).into())
    }
}

impl DeadLetterRelay<'_> {
    async fn move_all(&self, mover: &mut Mover<'_>, stop: &CancellationToken) -> Result<(), Refusal> {
        while let Some(deliveries) = mover.receive(Duration::ZERO, stop).await? {
            // Letters of an unknown group, or of one without a dead-letter topic, are dropped. So make sure
            // that neither the configs nor the coordinator's state is stale.
            self.gateway.group_configs.sync().await?;
            self.coordinator.confirm().await?;
            let mut by_source: BTreeMap<String, Letters> = BTreeMap::new();
            for letter in deliveries {
                let source = header(&letter, dead_letter::QUEUE).to_owned();
                by_source.entry(source).or_default().unread.push_back(letter);
            }
            for (source, letters) in by_source {
                self.settle(mover, &source, letters).await;
            }
        }
        Ok(())
    }

    async fn settle(&self, mover: &mut Mover<'_>, source: &str, mut letters: Letters) {
        let route = ShareStore::parse_queue(source).and_then(|(digest, id)| {
            let group = self.coordinator.share_group_with_digest(digest)?;
            Some((self.gateway.group_configs.get(&group).dead_letter_topic?, group, id))
        });
        let Some((topic, group, id)) = route else {
            return letters.unread.into_iter().for_each(discard);
        };
        if let Err(refusal) = in_time(self.write(mover, &group, id, &topic, &mut letters)).await {
            warn(self.gateway, &group, &topic, &refusal);
            for letter in letters.moves.into_iter().map(|one| one.delivery).chain(letters.unread) {
                drop(letter.nack(Duration::ZERO));
            }
        }
    }

    async fn write(
        &self,
        mover: &mut Mover<'_>,
        group: &str,
        (topic_id, index): PartitionId,
        target_name: &str,
        letters: &mut Letters,
    ) -> Result<(), Refusal> {
        let GatewayState { own, topics, group_configs, .. } = self.gateway;
        let target = Box::pin(self.target(target_name)).await?;
        let log: Arc<str> = target.log_name(index % target.partitions.max(1)).into();
        let name = match self.coordinator.share_topic(group, topic_id) {
            Some(row) => row.name,
            None => match topics.names_of(&[topic_id]).await.remove(0) {
                Err(ErrorCode::UnknownTopicId) => format!("{topic_id:032x}"),
                name => name?,
            },
        };
        let source = match topics.get(&name).await {
            Err(refusal) if refusal.code == ErrorCode::UnknownTopicOrPartition => None,
            topic => Some(topic?).filter(|topic| topic.uuid == topic_id),
        };
        let mut originals =
            source.as_ref().filter(|_| group_configs.get(group).copies_dead_letters).map(|topic| Originals {
                reader: RecordReader::new(own, topic, index, false),
                opened: BTreeMap::new(),
            });
        let offset_of = |letter: &Delivery| decode::<Reference>(letter.message()).map(|found| found.offset);
        let Letters { moves, unread } = letters;
        unread.make_contiguous().sort_by_cached_key(|letter| (offset_of(letter).ok(), letter.sequence()));
        let mut bytes = 0;
        while let Some(letter) = unread.front() {
            let offset = offset_of(letter)?;
            let original = match &mut originals {
                Some(originals) => originals.take(self.gateway, offset).await?,
                None => None,
            };
            let message = to_letter(context(letter, group, &name, index, offset), original, &target);
            bytes += message.size();
            let copies = vec![Outgoing { namespace: None, queue: Arc::clone(&log), message }];
            let delivery = unread.pop_front().expect("it was just read");
            moves.push_back(Move {
                delivery,
                copies,
                method: Method::Transaction,
                reason: EndReason::Moved,
                context: (),
            });
            if bytes < READ_AHEAD_BYTES && !unread.is_empty() {
                continue;
            }
            bytes = 0;
            while let Some(progress) = mover.advance(moves).await? {
                let Progress::Rejected(letter, mut report) = progress else {
                    self.gateway.dead_letter_failures.note_delivery(group);
                    continue;
                };
                drop(letter.delivery.nack(Duration::ZERO));
                match report.errors.remove(0) {
                    error @ Error::Invalid { .. } => warn(self.gateway, group, target_name, &error.into()),
                    error => return Err(error.into()),
                }
            }
        }
        Ok(())
    }

    async fn target(&self, name: &str) -> Result<Arc<KafkaTopic>, Refusal> {
        let GatewayState { topics, settings, .. } = self.gateway;
        let refuse = |why: String| Err(Refusal::new(ErrorCode::InvalidConfig, why));
        if !name.starts_with(&settings.dead_letter_topic_prefix) {
            return refuse(format!("its name must begin with {}", settings.dead_letter_topic_prefix));
        }
        let mut found = topics.read_settled(name).await;
        let is_missing =
            found.as_ref().is_err_and(|refusal| refusal.code == ErrorCode::UnknownTopicOrPartition);
        if is_missing && settings.creates_dead_letter_topics {
            let mut configs = TopicConfigs::default();
            configs.set(CONSENT, Some("true"))?;
            topics.create(name, settings.partitions, settings.with_defaults(configs)).await?;
            found = topics.read(name).await;
        }
        let topic = found?;
        if !topic.configs.get(CONSENT).eq_ignore_ascii_case("true") {
            return refuse(format!("the topic needs {CONSENT}=true"));
        }
        Ok(topic)
    }
}

impl Originals<'_> {
    /// The record at `offset`, or `None` if it has been removed from the partition.
    async fn take(&mut self, gateway: &GatewayState, offset: u64) -> Result<Option<Record>, Refusal> {
        if !self.opened.contains_key(&offset)
            && let Next::Record(found, message) = self.reader.seek(offset).await?
            && found == offset
        {
            let batch = RecordBatch::split_from(&mut self.reader.to_batches(vec![*message]).into())?;
            let records = gateway.opener.run(&batch, RecordBatch::records).await?.into_iter();
            self.opened =
                records.map(|(delta, record)| ((batch.base_offset() + delta) as u64, record)).collect();
        }
        Ok(self.opened.remove(&offset))
    }
}

/// Discards a dead letter that has no topic to go to.
fn discard(letter: Delivery) {
    let is_rejected = header(&letter, dead_letter::REASON) == "rejected";
    drop(letter.discard(if is_rejected { EndReason::Rejected } else { EndReason::OutOfAttempts }));
}

/// A record with only Kafka's headers of a dead letter.
fn context(letter: &Delivery, group: &str, topic: &str, partition: i32, offset: u64) -> Record {
    let cause = match header(letter, dead_letter::REASON) {
        "rejected" => "Offset rejected by client.",
        _ => "Offset delivery count exceeded the threshold.",
    };
    let headers = [
        ("__dlq.errors.topic", topic.to_owned()),
        ("__dlq.errors.partition", partition.to_string()),
        ("__dlq.errors.offset", offset.to_string()),
        ("__dlq.errors.group", group.to_owned()),
        ("__dlq.errors.delivery.count", header(letter, dead_letter::ATTEMPTS).to_owned()),
        ("__dlq.errors.message", cause.to_owned()),
    ];
    let headers = headers.map(|(name, value)| (Bytes::from(name), Some(value.into())));
    Record { headers: headers.into(), ..Record::default() }
}

/// Builds the message of a dead letter. The key and value are omitted if the topic could never accept them.
fn to_letter(context: Record, original: Option<Record>, target: &KafkaTopic) -> Message {
    let Record { key, value, .. } = original.unwrap_or_default();
    let bytes: usize = key.iter().chain(&value).map(Bytes::len).sum();
    // A record with a large key is stored as a batch, which needs its own timestamp.
    let time_ms = unix_ms(SystemTime::now()) as i64;
    let record = Record { time_ms, key, value, headers: context.headers.clone() };
    let copy = to_fitting_message(&record, target.is_compacted, false, BATCH_BYTES_MAX).message;
    let fits = bytes <= target.configs.batch_bytes_max() && copy.body.len() <= BATCH_BYTES_MAX;
    if fits { copy } else { to_message(&context, target.is_compacted).message }
}

fn header<'a>(letter: &'a Delivery, name: &str) -> &'a str {
    letter.message().headers.get(name).and_then(|value| str::from_utf8(value).ok()).unwrap_or_default()
}

fn warn(gateway: &GatewayState, group: &str, topic: &str, refusal: &Refusal) {
    gateway.dead_letter_failures.note_failure(group, &format_args!("{topic}: {}", reason(refusal)));
    static LOG_LIMIT: LogLimit = LogLimit::new();
    if let Some(silent) = LOG_LIMIT.admit() {
        tracing::warn!(
            group,
            topic,
            reason = reason(refusal),
            silent,
            "cannot write a share group's dead letters"
        );
    }
}

fn reason(refusal: &Refusal) -> &str {
    refusal.message.as_deref().unwrap_or(refusal.code.name())
}
