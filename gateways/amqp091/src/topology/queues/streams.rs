//! A stream is a topic with retention, under the queue's name and with its annotation (docs/adr/0104).
//!
//! Reads of a queue also find a topic, and sends reach one. So only what creates, lists, changes, deletes or
//! consumes a queue needs to tell them apart.

use std::sync::atomic::Ordering;
use std::time::Duration;

use phalanx_client::{
    Annotations, Client, Error, Extended, Message, Queue, QueueInfo, QueueSettings, Topic, TopicSettings,
};
use phalanx_gateway::log_reader::{LogReader, Selector};
use phalanx_gateway::{Features, LogLimit, MemoryPool};
use phalanx_gateway_amqp10_kit::rabbitmq::streams::{StreamRequest, parse_age};
use phalanx_levels::Feature;

use super::declared::{BODY_BYTES_MAX, BYTES_MAX, LENGTH_MAX};
use super::quota::is_over_quota;
use super::{DeclaredQueue, QueueStatus, Queues, is_client_queue};
use crate::declarations;
use crate::error::{ReplyCode, ReplyError};
use crate::message::AmqpMessage;
use crate::statistics::Event;
use crate::topology::PolicyTarget;
use crate::topology::errors::Result;
use crate::topology::for_each;
use crate::topology::host::VirtualHost;

const BYTES_KEY: &str = "max-length-bytes";
/// The longest retention that a topic can have. A longer one counts as none.
const RETAIN_MAX: Duration = Duration::from_secs(3_653 * 86_400);

impl DeclaredQueue {
    /// `None`: the topic is no stream.
    pub(crate) fn of_stream(topic: &Topic) -> Option<Self> {
        Self::in_annotations(&topic.annotations)
            .filter(|declared| declared.is_stream && is_client_queue(&topic.name))
    }

    /// Whether the queue is a stream, as a read of a queue or [`Queues::list`] shows it.
    pub(crate) fn is_stream(queue: &Queue) -> bool {
        Self::of(queue).is_some_and(|declared| declared.is_stream)
    }

    pub(crate) fn stream_settings(&self) -> TopicSettings {
        let age = self.values("max-age").filter_map(|value| parse_age(value.as_str()?)).min();
        let bytes = self.limit(BYTES_KEY).unwrap_or(BYTES_MAX).clamp(1, BYTES_MAX);
        TopicSettings {
            length_max: Some(LENGTH_MAX),
            bytes_max: Some(bytes),
            // Retention would drop a larger message as soon as it is confirmed.
            body_bytes_max: Some(bytes.min(BODY_BYTES_MAX)),
            retain: age.filter(|age| *age <= RETAIN_MAX),
            retain_bytes: Some(bytes),
            ..TopicSettings::default()
        }
    }
}

/// The streams that the caller of `client` may see.
pub(crate) async fn list_streams(client: &Client, features: &Features) -> Result<Vec<Extended<Topic>>> {
    if !features.has(Feature::Streams) {
        return Ok(Vec::new());
    }
    let mut topics = client.admin().extended().list_topics().await?;
    topics.retain(|topic| DeclaredQueue::of_stream(topic).is_some());
    Ok(topics)
}

/// A stream in the form of a queue, without its settings.
pub(in crate::topology) fn as_queue(stream: &Topic) -> Queue {
    let Topic { namespace, name, uid, shard, version, created, state, annotations, updated, .. } =
        stream.clone();
    Queue {
        namespace,
        name,
        uid,
        shard,
        version,
        settings: QueueSettings::default(),
        created,
        state,
        policies: Vec::new(),
        annotations,
        updated,
        owner: String::new(),
    }
}

/// Reads a queue. All that a stream retains counts as ready, as in RabbitMQ.
pub(crate) async fn read_queue(client: &Client, name: &str) -> Result<Extended<QueueInfo>, Error> {
    let admin = client.admin();
    let mut info = admin.extended().queue_info(name).await?;
    if DeclaredQueue::is_stream(&info.queue) {
        let topic = Box::pin(admin.topic_info(name)).await?;
        info.ready = topic.stored;
        info.bytes = topic.bytes;
        info.sent_total = topic.published_total;
    }
    Ok(info)
}

/// Changes the retention of the streams for which the policies now say something else. The copy of the
/// records must be newer than `streams`.
pub(in crate::topology) async fn follow_policies(
    host: &VirtualHost,
    streams: Vec<Extended<Topic>>,
) -> Result<()> {
    static LOG_LIMIT: LogLimit = LogLimit::new();
    for_each(streams, |stream| async move {
        match follow_policy(host, &stream).await {
            // Another gateway has been first, or else the next sweep makes the change.
            Ok(()) | Err(Error::VersionMismatch { .. }) => {}
            Err(error) if error.is_queue_missing() => {}
            Err(error) if is_over_quota(&error) => {
                if let Some(silent) = LOG_LIMIT.admit() {
                    tracing::warn!(stream = stream.name, %error, silent, "a stream keeps its limit of bytes");
                }
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    })
    .await
}

async fn follow_policy(host: &VirtualHost, stream: &Extended<Topic>) -> Result<(), Error> {
    let Some(mut declared) = DeclaredQueue::of_stream(stream) else { return Ok(()) };
    let policy = host.records.read().policies.definition_for(&stream.name, PolicyTarget::Stream, 0);
    if policy == declared.policy {
        return Ok(());
    }
    let before = declared.clone();
    declared.policy = policy;
    let outcome = update_retention(host, stream, &before, &declared).await;
    if outcome.as_ref().is_err_and(is_over_quota) {
        // The age needs no quota, and must not go on dropping messages.
        declared.policy.remove(BYTES_KEY);
        declared
            .policy
            .extend(before.policy.get(BYTES_KEY).map(|bytes| (BYTES_KEY.to_owned(), bytes.clone())));
        if declared.policy != before.policy {
            update_retention(host, stream, &before, &declared).await?;
        }
    }
    outcome
}

/// What an operator has set stays until a policy gives that key a new value.
async fn update_retention(
    host: &VirtualHost,
    stream: &Extended<Topic>,
    before: &DeclaredQueue,
    after: &DeclaredQueue,
) -> Result<(), Error> {
    let [old, new] = [before, after].map(DeclaredQueue::stream_settings);
    let mut settings = stream.settings();
    if new.retain != old.retain {
        settings.retain = new.retain;
    }
    if new.retain_bytes != old.retain_bytes {
        settings.retain_bytes = new.retain_bytes;
        settings.bytes_max = new.bytes_max;
        settings.body_bytes_max = new.body_bytes_max;
    }
    let annotations = Some(after.annotate(stream.annotations.clone()));
    let admin = host.client.admin().only_uid(stream.uid);
    admin.extended().update_topic(&stream.name, settings, annotations, Some(stream.version)).await.map(drop)
}

impl Queues<'_> {
    /// `None`: the name is taken by now, or not free yet.
    pub(super) async fn create_stream(
        self,
        name: &str,
        mut declared: DeclaredQueue,
    ) -> Result<Option<QueueStatus>> {
        let host = &self.session.host;
        declared.policy = host.records.read().policies.definition_for(name, PolicyTarget::Stream, 0);
        let admin = host.client.admin().declaring(declarations::stream());
        let annotations = declared.annotate(Annotations::new());
        match admin.create_topic_with(name, declared.stream_settings(), annotations).await {
            Err(Error::AlreadyExists { .. }) => Ok(None),
            created => {
                let stream = as_queue(&created?);
                host.tallies.add(Event::QueueCreated, 1);
                Ok(Some(QueueStatus::of_new(&stream)))
            }
        }
    }

    /// Begins to read a stream. The caller's permission to receive from it must have been checked.
    pub(crate) async fn read_stream(
        self,
        name: &str,
        uid: u64,
        StreamRequest { start, values, matches_unfiltered }: StreamRequest,
        memory: &MemoryPool,
    ) -> Result<LogReader> {
        self.session.reads_streams.store(true, Ordering::Relaxed);
        // A change of rights before that has left the check to the cluster.
        self.session.check_read(name, "amqp/basic.consume")?;
        let selector = values.map(|values| {
            Box::new(move |message: &Message| {
                let headers = AmqpMessage::from_message(message.clone(), "").properties.headers;
                let value = headers.as_ref().and_then(|all| all.get("x-stream-filter-value")?.as_str());
                // RabbitMQ does not tell an empty value from none.
                let value = value.unwrap_or_default();
                values.contains(value) || (value.is_empty() && matches_unfiltered)
            }) as Selector
        });
        match self.session.host.log_ends.read((name, uid), start, selector, memory).await {
            Err(error) if error.is_queue_missing() => Err(self.not_found(name)),
            reader => Ok(reader?),
        }
    }

    /// Fails for a stream, with RabbitMQ's code, which closes the connection.
    pub(crate) fn refuse_stream(self, queue: &QueueStatus, what: &str) -> Result<()> {
        if !queue.is_stream {
            return Ok(());
        }
        let object = self.session.host.queue(&queue.name);
        Err(ReplyError::new(ReplyCode::NotImplemented, format!("{what} not supported by stream {object}")))
    }
}
