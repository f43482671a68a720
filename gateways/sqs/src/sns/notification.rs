//! Published messages as subscribers get them.
//!
//! A queue stores the body as it was published, so that clients of other protocols can read it. The relay
//! adds the [`Form`] in a header, and a receive builds the envelope from the message alone.

use std::borrow::Cow;

use chrono::DateTime;
use phalanx_client::Message;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::signing::Signature;
use crate::call::{Call, QueueAddress};
use crate::message::id::sequence_number;
use crate::message::{attributes, body, headers};
use crate::wire::{ApiError, without_empty};

/// Added to the sequences of topics. In AWS, the number in an envelope is never that of the queue, so a
/// program that confuses them must not work here by chance.
pub(super) const TOPIC_SEQUENCE_BASE: u64 = 10_u64.pow(18);

/// How a subscription has delivered a message. Stored, in the header `sns-delivery`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Form {
    pub(super) is_raw: bool,
    pub(super) subscription_id: String,
    pub(super) published_ms: u64,
    /// The message's sequence in a FIFO topic. SNS does not sign the notifications of such topics.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) sequence: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) signature: Option<Signature>,
    /// Why the delivery failed. Set only in a dead-letter queue. Older gateways ignore it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) failure: Option<Failure>,
}

/// Why a subscription has given a message to its dead-letter queue. Stored.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Failure {
    /// The subscription of Phalanx that it waited in.
    pub(crate) backlog: String,
    pub(crate) reason: String,
    pub(crate) cause: String,
}

impl Failure {
    pub(crate) fn of(message: &Message) -> Option<Self> {
        Form::of(message)?.failure
    }
}

/// The body that a receiver gets, if a message comes in an envelope.
pub(crate) async fn in_envelope(
    call: &Call,
    address: &QueueAddress,
    message: &Message,
    sent_ms: u64,
    message_id: &str,
) -> Result<Option<String>, ApiError> {
    let Some(topic) = headers::text(message, headers::TOPIC) else { return Ok(None) };
    let form = match Form::of(message) {
        Some(form) => form,
        None => {
            // In a dead-letter queue a message looks as in the queue that it comes from.
            let queue = headers::text(message, headers::DEAD_LETTER_QUEUE).unwrap_or(&address.name);
            let form = call.state.sns.binding_forms.find(call, address, topic, queue).await?;
            Form { published_ms: sent_ms, ..form }
        }
    };
    if form.is_raw {
        return Ok(None);
    }
    let mut envelope = form.envelope(message, &call.base_url);
    if envelope["MessageId"].is_null() {
        envelope["MessageId"] = message_id.into();
    }
    // `Message.ParseMessage` of the SDK for .NET throws unless this is empty or has a host of Amazon. Without
    // a signature it leads to no certificate anyway. The member stays, since other parsers require it.
    if call.is_dotnet
        && form.signature.is_none()
        && let Some(url) = envelope.get_mut("SigningCertURL")
    {
        *url = Value::from("");
    }
    Ok(Some(body::escape_noncharacters(&envelope.to_string())))
}

impl Form {
    pub(super) fn of(message: &Message) -> Option<Self> {
        serde_json::from_slice(message.headers.get(headers::DELIVERY)?).ok()
    }

    pub(super) fn envelope(&self, message: &Message, base_url: &str) -> Value {
        let header = |name: &str| message.headers.get(name).map(|value| String::from_utf8_lossy(value));
        let topic = header(headers::TOPIC).unwrap_or_default();
        let mut all_attributes = attributes::from_headers(message);
        let text = std::str::from_utf8(&message.body)
            .map_or_else(|_| Cow::Owned(body::show(&message.body, &mut all_attributes)), Cow::Borrowed);
        let shown = all_attributes.into_iter().map(|(name, attribute)| {
            let member = if attribute.is_binary() { "BinaryValue" } else { "StringValue" };
            (name, json!({ "Type": attribute.data_type, "Value": attribute.to_json()[member] }))
        });
        let id = &self.subscription_id;
        let mut envelope = without_empty(json!({
            "Type": "Notification",
            "MessageId": header(headers::TOPIC_MESSAGE_ID),
            "SequenceNumber": self.sequence.map(|sequence| sequence_number(TOPIC_SEQUENCE_BASE + sequence)),
            "TopicArn": topic,
            "Subject": header(headers::SUBJECT),
            "Message": text,
            "Timestamp": timestamp(self.published_ms),
            "UnsubscribeURL": format!("{base_url}/?Action=Unsubscribe&SubscriptionArn={topic}:{id}"),
            "MessageAttributes": shown.collect::<Map<_, _>>(),
        }));
        if self.sequence.is_none() {
            self.signature.clone().unwrap_or_else(Signature::placeholder).add_to(&mut envelope, base_url);
        }
        envelope
    }
}

pub(super) fn timestamp(unix_ms: u64) -> String {
    let time = DateTime::from_timestamp_millis(unix_ms as i64).unwrap_or_default();
    time.format("%Y-%m-%dT%H:%M:%S%.3fZ").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_of_a_dead_letter_stays_the_same() {
        let golden = include_str!("../../tests/golden/stored/sns-dead-letter.json").trim_end();
        let form = Form::of(&Message::default().header(headers::DELIVERY, golden));
        assert_eq!(serde_json::to_string(&form).unwrap(), golden);
    }
}
