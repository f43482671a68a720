//! How a subscription handles a published message, independently of its protocol.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use phalanx_client::{Delivery, Error, Message, unix_ms};
use phalanx_gateway::LogLimit;
use phalanx_gateway::relay::Interruption;
use phalanx_levels::Feature;
use tokio_util::sync::CancellationToken;

use super::SnsRelay;
use crate::message::headers;
use crate::metrics::Outcome;
use crate::queue::name;
use crate::sns::filter::FilterPolicy;
use crate::sns::notification::{Failure, Form};
use crate::sns::subscription::attributes::Policies;
use crate::sns::subscription::{Protocol, Subscription};
use crate::sns::topic::cache::KnownTopic;

const CAUSE_CHARS_MAX: usize = 256;

/// One version of a subscription, ready for messages.
pub(super) struct Route<'a> {
    pub(super) relay: &'a SnsRelay,
    pub(super) stop: &'a CancellationToken,
    pub(super) subscription: &'a Subscription,
    pub(super) policies: Policies,
    /// One for each of the subscription's earlier attributes.
    earlier_filters: Vec<Option<FilterPolicy>>,
    deleted_topic: Option<Arc<KnownTopic>>,
}

/// A message that has passed the filter.
pub(super) struct Notification {
    pub(super) message: Message,
    pub(super) form: Form,
    /// Whether the message was a dead letter of this subscription, and has been sent back.
    pub(super) is_sent_back: bool,
    /// Tells it from the other messages of its topic.
    pub(super) relay_key: String,
    pub(super) has_dedup_options: bool,
}

impl<'a> Route<'a> {
    pub(super) async fn new(relay: &'a SnsRelay, stop: &'a CancellationToken) -> Result<Self, Interruption> {
        let SnsRelay { state, client, subscription, .. } = relay;
        let deleted_topic = if let Some(attributes) = &subscription.deleted_topic {
            let (_, name) = subscription.backlog_parts();
            let uid = client.admin().standalone_subscription(&name).await?.topic_uid;
            Some(Arc::new(KnownTopic::of_deleted(uid, attributes.clone())))
        } else {
            // The cache may have an earlier topic of this name.
            state.sns.topics.find_current(state, client.namespace(), &subscription.topic).await?;
            None
        };
        let mut earlier_filters = Vec::new();
        for earlier in &subscription.earlier {
            earlier_filters.push(earlier.filter()?);
        }
        Ok(Self {
            relay,
            stop,
            subscription,
            policies: subscription.policies()?,
            earlier_filters,
            deleted_topic,
        })
    }

    /// The filter policy for a message, and whether it is delivered raw.
    fn attributes_at(&self, sequence: u64) -> (Option<&FilterPolicy>, bool) {
        let earlier = &self.subscription.earlier;
        match earlier.iter().position(|one| sequence < one.before) {
            Some(position) => (self.earlier_filters[position].as_ref(), earlier[position].is_raw),
            None => (self.policies.filter.as_ref(), self.subscription.is_raw()),
        }
    }

    pub(super) async fn topic(&self) -> Result<Arc<KnownTopic>, Error> {
        if let Some(topic) = &self.deleted_topic {
            return Ok(Arc::clone(topic));
        }
        let SnsRelay { state, client, .. } = self.relay;
        state.sns.topics.find(state, client.namespace(), &self.subscription.topic).await
    }

    /// `None`: the message does not pass the filter.
    pub(super) async fn prepare(
        &self,
        delivery: &mut Delivery,
        topic: &KnownTopic,
    ) -> Result<Option<Notification>, Interruption> {
        let subscription = self.subscription;
        let state = &self.relay.state;
        let mut message = delivery.take_message();
        if let Some(texts) = message.headers.remove(headers::TEXTS)
            && let Ok(mut texts) = serde_json::from_slice::<BTreeMap<Protocol, String>>(&texts)
            && let Some(text) = texts.remove(&subscription.protocol)
        {
            message.body = text.into();
        }
        let earlier = Form::of(&message)
            .filter(|form| form.failure.is_some() && form.subscription_id == subscription.id);
        let is_sent_back = earlier.is_some();
        let sequence = delivery.sequence();
        let (filter, is_raw) = self.attributes_at(sequence);
        // What was sent back has passed the filter of its time.
        if !is_sent_back && filter.is_some_and(|filter| !filter.matches(&message)) {
            return Ok(None);
        }
        message.headers.insert(headers::TOPIC.to_owned(), subscription.topic_arn.clone().into());
        let ids = state.message_ids.ids(topic.uid).await?;
        let relay_key = ids.relay_key(topic.uid, sequence);
        if !message.headers.contains_key(headers::TOPIC_MESSAGE_ID) {
            let id = ids.of(topic.uid, sequence);
            message.headers.insert(headers::TOPIC_MESSAGE_ID.to_owned(), id.into());
        }
        let mut form = Form {
            is_raw,
            subscription_id: subscription.id.clone(),
            published_ms: earlier.map_or_else(|| unix_ms(delivery.enqueued()), |form| form.published_ms),
            sequence: name::is_fifo(&subscription.topic_arn).then_some(sequence),
            signature: None,
            failure: None,
        };
        // A signature costs far more than a delivery to a queue, where few programs check it.
        let version = topic.signature_version();
        let wants_signature = version.is_some() || subscription.protocol != Protocol::Sqs;
        if wants_signature && !form.is_raw && form.sequence.is_none() {
            let envelope = form.envelope(&message, "");
            form.signature = Some(state.sns.signer.sign(&envelope, version.unwrap_or_default()).await?);
        }
        let has_dedup_options = state.features.has(Feature::DedupOptions);
        Ok(Some(Notification { message, form, is_sent_back, relay_key, has_dedup_options }))
    }

    /// Notes in a message why it goes to the dead-letter queue.
    pub(super) fn mark_failed(&self, notification: &mut Notification, reason: &str, cause: &str) {
        if !self.relay.state.features.has(Feature::SnsRelays) {
            return;
        }
        notification.form.failure = Some(Failure {
            backlog: self.subscription.backlog(),
            reason: reason.to_owned(),
            cause: cause.chars().take(CAUSE_CHARS_MAX).collect(),
        });
    }

    pub(super) fn count(&self, outcome: Outcome, count: usize) {
        if outcome == Outcome::Delivered {
            self.relay.state.sns.failures.note_delivery(&self.subscription.id);
        }
        self.relay.state.metrics.count_notifications(self.subscription.protocol.name(), outcome, count);
    }

    /// Lets the subscription's object say why a message has not reached the endpoint.
    pub(super) fn note_failure(&self, why: &dyn Display) {
        self.relay.state.sns.failures.note_failure(&self.subscription.id, why);
    }

    /// Counts and logs a message that neither the endpoint nor a dead-letter queue takes.
    pub(super) fn note_undeliverable(&self, outcome: Outcome, why: &dyn Display) {
        static LOG_LIMIT: LogLimit = LogLimit::new();
        self.count(outcome, 1);
        if LOG_LIMIT.admit().is_some() {
            let backlog = self.subscription.backlog();
            tracing::warn!(backlog, ?outcome, %why, "messages of SNS are undeliverable");
        }
    }
}
