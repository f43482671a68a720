//! Published messages as queues get them. Phalanx stores the body as it was published. Unless the
//! subscription is raw, a receive puts it into a JSON object, as SNS does.

use std::sync::Arc;
use std::time::Duration;

use chrono::DateTime;
use phalanx_client::ReceivedMessage;
use phalanx_gateway::{LookupCache, Retention};
use serde_json::{Value, json};

use super::{read_attributes, subscriptions, topic_of_arn};
use crate::call::{Call, QueueAddress};
use crate::message::origin::Origin;
use crate::message::{Attributes, headers};
use crate::queue::Arn;
use crate::wire::errors::ApiError;
use crate::wire::without_empty;

/// How long the attributes of a subscription are known.
const AGE_MAX: Duration = Duration::from_secs(5);
/// Subscriptions that are known.
const SUBSCRIPTIONS_MAX: usize = 10_000;

/// What a receive needs to know of a subscription.
#[derive(Clone, Debug, Default)]
struct Subscription {
    is_raw: bool,
    arn: String,
}

/// Namespace, ARN of the topic, and queue.
type Key = [String; 3];

type Found = Result<Arc<Subscription>, ApiError>;

/// Subscriptions that were read a short time ago.
#[derive(Debug)]
pub(crate) struct SubscriptionCache(LookupCache<Key, Found>);

impl SubscriptionCache {
    /// Forgets everything, after a change.
    pub(super) fn forget(&self) {
        self.0.forget_where(|_| true);
    }

    async fn find(&self, call: &Call, address: &QueueAddress, topic: &str, queue: &str) -> Found {
        let key = [address.client.namespace(), topic, queue].map(str::to_owned);
        let read = || async { Ok(Arc::new(read(call, address, topic, queue).await?.unwrap_or_default())) };
        self.0.get(&key, read).await
    }
}

impl Default for SubscriptionCache {
    fn default() -> Self {
        let retention = |found: &Found| if found.is_ok() { Retention::Keep } else { Retention::Discard };
        Self(LookupCache::new(SUBSCRIPTIONS_MAX, AGE_MAX, retention))
    }
}

/// `None`: the queue is no longer subscribed. The form of a message must not depend on whether its receiver
/// may see the topic, so the gateway looks in its own name.
async fn read(
    call: &Call,
    address: &QueueAddress,
    topic: &str,
    queue: &str,
) -> Result<Option<Subscription>, ApiError> {
    let topic = topic.parse::<Arn>().ok().and_then(|arn| topic_of_arn(call, arn).ok());
    let Some(topic) = topic else { return Ok(None) };
    let bindings = call.own_client(address).admin().list_bindings(&topic.name).await;
    let bindings = match bindings.map_err(ApiError::from) {
        Ok(bindings) => bindings,
        // With a guess, the message might have another form than its reader expects.
        Err(error) if error.error.is_retried() => return Err(error),
        Err(_) => return Ok(None),
    };
    let binding = bindings.into_iter().find(|binding| binding.target == queue);
    let Some(binding) = binding else { return Ok(None) };
    let attributes = read_attributes(&binding.annotations);
    let is_raw =
        attributes.get(subscriptions::RAW_DELIVERY).is_some_and(|raw| raw.eq_ignore_ascii_case("true"));
    let arn = format!("{}:{}", topic.arn, subscriptions::subscription_id(&binding));
    Ok(Some(Subscription { is_raw, arn }))
}

/// Body and attributes of a message as its receiver gets them.
pub(crate) async fn deliver(
    call: &Call,
    address: &QueueAddress,
    received: &ReceivedMessage,
    origin: Origin,
    (body, attributes): (String, Attributes),
) -> Result<(String, Attributes), ApiError> {
    let header = |name: &str| {
        received.message.headers.get(name).map(|value| String::from_utf8_lossy(value).into_owned())
    };
    let Some(topic) = header(headers::TOPIC) else { return Ok((body, attributes)) };
    // In a dead-letter queue a message looks as in the queue that it comes from.
    let queue = header(headers::DEAD_LETTER_QUEUE).unwrap_or_else(|| address.name.clone());
    let subscription = call.state.subscriptions.find(call, address, &topic, &queue).await?;
    if subscription.is_raw {
        return Ok((body, attributes));
    }
    let sent = DateTime::from_timestamp_millis(origin.sent_ms as i64).unwrap_or_default();
    let shown: serde_json::Map<String, Value> = attributes
        .iter()
        .map(|(name, attribute)| {
            let json = attribute.to_json();
            let value = if attribute.is_binary() { &json["BinaryValue"] } else { &json["StringValue"] };
            (name.clone(), json!({ "Type": attribute.data_type, "Value": value }))
        })
        .collect();
    let unsubscribe = format!(
        "{}/?Action=Unsubscribe&Version=2010-03-31&SubscriptionArn={}",
        call.base_url, subscription.arn
    );
    let envelope = json!({
        "Type": "Notification",
        "MessageId": header(headers::TOPIC_MESSAGE_ID),
        "TopicArn": topic,
        "Subject": header(headers::SUBJECT),
        "Message": body,
        "Timestamp": sent.format("%Y-%m-%dT%H:%M:%S%.3fZ").to_string(),
        "SignatureVersion": "1",
        "Signature": "",
        "SigningCertURL": "",
        "UnsubscribeURL": unsubscribe,
        "MessageAttributes": shown,
    });
    Ok((without_empty(envelope).to_string(), Attributes::new()))
}
