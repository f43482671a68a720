//! Replay: reading a topic's log, and seeking subscriptions within it.

use std::time::{SystemTime, UNIX_EPOCH};

use phalanx_levels::Feature;
use phalanx_proto::v1;

use super::types::system_time;
use super::{Admin, Annotations, Subscription, SubscriptionSettings};
use crate::call::Idempotency;
use crate::client::topics_client;
use crate::error::Error;
use crate::limits::EPHEMERAL_EXPIRES;
use crate::message::Message;

/// A position in a topic's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// The oldest message that the topic retains.
    Earliest,
    /// The end of the log, after the last message.
    Latest,
    /// The message with this sequence, or the first one after it.
    Sequence(u64),
    /// The first message that was published at this time or later, by the cluster's clock.
    Time(SystemTime),
    /// The position of a mark of the subscription. See [`Admin::mark_subscription`].
    Mark(String),
}

impl Place {
    pub(super) fn into_wire(self) -> v1::Place {
        use v1::place::Kind;
        let kind = match self {
            Self::Earliest => Kind::Earliest(true),
            Self::Latest => Kind::Latest(true),
            Self::Sequence(sequence) => Kind::Sequence(sequence),
            Self::Time(time) => Kind::TimeMs(unix_millis(time)),
            Self::Mark(name) => Kind::Mark(name),
        };
        v1::Place { kind: Some(kind) }
    }
}

/// The position that consists of a subscription's unsettled messages.
pub(super) fn backlog_of(subscription: String) -> v1::Place {
    v1::Place { kind: Some(v1::place::Kind::Backlog(v1::Backlog { subscription, ..v1::Backlog::default() })) }
}

fn unix_millis(time: SystemTime) -> u64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// A named position of a subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mark {
    /// Name of the mark.
    pub name: String,
    /// Sequence of the first message after the mark.
    pub sequence: u64,
}

/// A message of a topic's log.
#[derive(Clone, Debug, PartialEq)]
pub struct LogMessage {
    /// Position of the message.
    pub sequence: u64,
    /// When the message was published, by the cluster's clock.
    pub published: SystemTime,
    /// The message.
    pub message: Message,
}

/// A page of messages from a topic's log.
#[derive(Clone, Debug, PartialEq)]
pub struct LogPage {
    /// The messages, in sequence order. The page may have fewer than requested, or none, although more
    /// follow.
    pub messages: Vec<LogMessage>,
    /// The sequence at which the next page begins. At the end of the log, it is the sequence that the next
    /// published message will get.
    pub next_sequence: u64,
    /// The sequence of the oldest message that the topic retains. If it is higher than the requested
    /// sequence, the messages before it are gone.
    pub first_sequence: u64,
    /// Whether more messages are available after this page.
    pub more: bool,
}

impl Admin {
    /// Creates a subscription like [`Admin::create_subscription`], but starts it at `place` in the topic's
    /// log, or at the first later message that the topic retains. An existing subscription is not moved.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use std::time::Duration;
    ///
    /// use phalanx_client::{Message, Place, SubscriptionSettings, TopicSettings};
    ///
    /// let admin = client.admin();
    /// let kept = TopicSettings { retain: Some(Duration::from_secs(3600)), ..TopicSettings::default() };
    /// admin.create_topic("readings", kept).await?;
    /// client.send("readings", [Message::new("17.5")]).await?;
    ///
    /// let late = SubscriptionSettings::default();
    /// let late = admin.create_subscription_at("readings", "late", late, Place::Earliest).await?;
    /// let mut consumer = client.consumer(&late.queue).open().await?;
    /// consumer.next().await.expect("it was kept")?.ack().await?;
    /// # Ok(())
    /// # });
    /// ```
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::create_subscription`], and [`Error::Invalid`] if `place` is a
    /// mark, because a new subscription has no marks.
    pub async fn create_subscription_at(
        &self,
        topic: &str,
        name: &str,
        settings: SubscriptionSettings,
        place: Place,
    ) -> Result<Subscription, Error> {
        self.create_subscription_with(topic, name, settings, Some(place), Annotations::new()).await
    }

    /// Creates a temporary, exclusive subscription with a random name, for a single consumer.
    ///
    /// It is deleted one minute after its consumer is gone, unless `settings.expires` gives another time.
    /// `place` is the position of its first message; `None` starts with the next message that is published.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::create_subscription_at`].
    pub async fn create_ephemeral_subscription(
        &self,
        topic: &str,
        settings: SubscriptionSettings,
        place: Option<Place>,
    ) -> Result<Subscription, Error> {
        let name = format!("~{}", self.client.random_id());
        let expires = settings.expires.or(Some(EPHEMERAL_EXPIRES));
        let settings = SubscriptionSettings { expires, exclusive: true, ..settings };
        self.create_subscription_with(topic, &name, settings, place, Annotations::new()).await
    }

    /// Moves a subscription to another position in the log, and returns the sequence of that position.
    ///
    /// The subscription's backlog is discarded, including messages in flight, and delivery continues from the
    /// new position.
    ///
    /// The call is not retried if its response is lost, because a retry would undo the progress made since.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the subscription does not exist, [`Error::Invalid`] if messages
    /// after the position are gone or the mark does not exist, and [`Error::OutcomeUnknown`] if no response
    /// arrived.
    pub async fn seek_subscription(&self, topic: &str, name: &str, place: Place) -> Result<u64, Error> {
        self.seek(topic, name, place.into_wire()).await
    }

    /// Seeks a subscription like [`Self::seek_subscription`], so that its backlog is exactly the matching
    /// messages that another subscription of the topic has not settled. `origin` is that subscription's queue
    /// name. Requires feature level 9.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::seek_subscription`], and [`Error::Invalid`] if `origin` belongs to
    /// another topic or this subscription has `latest_only`.
    pub async fn seek_to_backlog_of(&self, topic: &str, name: &str, origin: &str) -> Result<u64, Error> {
        self.seek(topic, name, backlog_of(origin.to_owned())).await
    }

    /// Seeks a subscription like [`Self::seek_to_backlog_of`], and restarts the subscription's time to live
    /// for these messages, however old they are. Requires feature level 10.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::seek_to_backlog_of`].
    pub async fn restore_backlog_of(&self, topic: &str, name: &str, origin: &str) -> Result<u64, Error> {
        self.client.shared.require_level(&self.client.key(origin), Feature::Ends, "restart_ttl").await?;
        let backlog =
            v1::Backlog { subscription: origin.to_owned(), restart_ttl: true, ..v1::Backlog::default() };
        self.seek(topic, name, v1::Place { kind: Some(v1::place::Kind::Backlog(backlog)) }).await
    }

    /// Seeks a subscription like [`Self::seek_subscription`], to its own unsettled messages that were
    /// published at or after `since`.
    ///
    /// `with_settled` also replays the settled messages that the topic retains. Requires feature level 9.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::seek_to_backlog_of`].
    pub async fn seek_backlog_since(
        &self,
        topic: &str,
        name: &str,
        since: SystemTime,
        with_settled: bool,
    ) -> Result<u64, Error> {
        let backlog = v1::Backlog { since_ms: unix_millis(since), with_settled, ..v1::Backlog::default() };
        self.seek(topic, name, v1::Place { kind: Some(v1::place::Kind::Backlog(backlog)) }).await
    }

    async fn seek(&self, topic: &str, name: &str, place: v1::Place) -> Result<u64, Error> {
        let request = v1::SeekSubscriptionRequest {
            namespace: self.namespace(),
            topic: topic.to_owned(),
            name: name.to_owned(),
            place: Some(place),
        };
        let call = self.client.shared.call(self.to_any_node(Idempotency::NotIdempotent), |target, _| {
            let request = request.clone();
            async move { topics_client(&target).seek_subscription(request).await }
        });
        Ok(call.await?.sequence)
    }

    /// Saves a subscription's current position, which is its first unsettled message, under the name `mark`.
    /// Returns the sequence of that message.
    ///
    /// An existing mark of that name is moved. The call is not retried if its response is lost, because the
    /// subscription may have advanced since.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the subscription does not exist, [`Error::Invalid`] if it already
    /// has 64 other marks, and [`Error::OutcomeUnknown`] if no response arrived.
    pub async fn mark_subscription(&self, topic: &str, name: &str, mark: &str) -> Result<u64, Error> {
        self.place_mark(topic, name, mark, false).await
    }

    /// Removes a mark, and returns its sequence.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the subscription does not exist, and [`Error::Invalid`] if the
    /// mark does not exist.
    pub async fn remove_mark(&self, topic: &str, name: &str, mark: &str) -> Result<u64, Error> {
        self.place_mark(topic, name, mark, true).await
    }

    async fn place_mark(&self, topic: &str, name: &str, mark: &str, remove: bool) -> Result<u64, Error> {
        let request = v1::MarkSubscriptionRequest {
            namespace: self.namespace(),
            topic: topic.to_owned(),
            name: name.to_owned(),
            mark: mark.to_owned(),
            remove,
        };
        let call = self.client.shared.call(self.to_any_node(Idempotency::NotIdempotent), |target, _| {
            let request = request.clone();
            async move { topics_client(&target).mark_subscription(request).await }
        });
        Ok(call.await?.sequence)
    }

    /// Reads up to `max_messages` messages (at most 1,000) of a topic's log, starting at `from_sequence`. A
    /// sequence of 0 starts at the oldest retained message.
    ///
    /// Reading settles nothing and does not count as a delivery. The read is linearizable.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the topic does not exist.
    pub async fn read_log(
        &self,
        topic: &str,
        from_sequence: u64,
        max_messages: u32,
    ) -> Result<LogPage, Error> {
        let namespace = self.namespace();
        let name = topic.to_owned();
        let request = v1::ReadLogRequest { namespace, name, from_sequence, max_messages };
        let key = self.client.key(topic);
        let call =
            self.client.shared.call(self.client.shared.to_queue(&key, Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { topics_client(&target).read_log(request).await }
            });
        let page = call.await?;
        let message = |message: v1::LogMessage| LogMessage {
            sequence: message.sequence,
            published: system_time(message.enqueued_ms),
            message: Message::from_wire(message.message.unwrap_or_default()),
        };
        Ok(LogPage {
            messages: page.messages.into_iter().map(message).collect(),
            next_sequence: page.next_sequence,
            first_sequence: page.first_sequence,
            more: page.more,
        })
    }
}
