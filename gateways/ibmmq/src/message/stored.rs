//! Renders a stored message as a response, or as an entry of a list.

use bytes::Bytes;
use http::Response;
use http::header::CONTENT_TYPE;
use phalanx_amqp10_wire::{Body, Map, Properties, Value};
use phalanx_client::Message;
use phalanx_gateway::inspect::MessageProperties;
use phalanx_gateway_amqp10_kit::message::jms;
use phalanx_gateway_amqp10_kit::mq_address::MqAddress;
use serde_json::json;

use super::ids::{self, IdKind, Position};
use super::{
    CORRELATION_ID, EXPIRY, JMS_TEXT, JMS_TYPE, MESSAGE_ID, PERSISTENCE, PRIORITY, REPLY_TO, USER_PROPERTIES,
    Version, properties, text_media_type,
};
use crate::errors::{Error, Reason};
use crate::limits::PRIORITY_MAX;
use crate::now_ms;

pub(crate) struct StoredMessage {
    id: Value,
    correlation_id: Option<Value>,
    /// `None`: the body is no text.
    text: Option<Bytes>,
    media_type: String,
    /// The expiry time, in milliseconds since 1970.
    expires_ms: Option<u64>,
    is_persistent: bool,
    priority: u32,
    reply_to: Option<String>,
    properties: Map,
}

impl StoredMessage {
    pub(crate) fn new(native: &Message, position: Position, enqueued_ms: u64) -> Self {
        let message = jms::from_native(native);
        let header = message.header.unwrap_or_default();
        let Properties { message_id, correlation_id, reply_to, absolute_expiry_time, .. } =
            message.properties.unwrap_or_default();
        let media_type = text_media_type(&native.content_type);
        let may_be_text = match message.message_annotations.get(JMS_TYPE).and_then(Value::as_i64) {
            Some(class) => class == i64::from(JMS_TEXT),
            None => media_type.is_some(),
        };
        let expires_ms = absolute_expiry_time.filter(|time_ms| *time_ms > 0).map(i64::cast_unsigned);
        let ttl_ms = header.ttl.filter(|ttl_ms| *ttl_ms > 0).map(u64::from);
        Self {
            id: message_id.unwrap_or_else(|| position.id()),
            correlation_id,
            text: text_of(message.body, may_be_text),
            media_type: media_type.unwrap_or_else(|| "text/plain".to_owned()),
            expires_ms: expires_ms.or(ttl_ms.map(|ttl_ms| enqueued_ms + ttl_ms)),
            is_persistent: header.durable,
            priority: native.priority.min(PRIORITY_MAX.into()),
            reply_to,
            properties: message.application_properties,
        }
    }

    /// The time that is left. It is never 0, which a sender would take for "unlimited".
    pub(crate) fn expiry_ms(&self) -> Option<u64> {
        self.expires_ms.map(|time_ms| time_ms.saturating_sub(now_ms()).max(1))
    }

    pub(crate) fn summary(&self, version: Version) -> serde_json::Value {
        let mut summary = json!({
            "messageId": ids::show(&self.id, IdKind::Message, version),
            "format": if self.text.is_some() { "MQSTR" } else { "" },
        });
        if let Some(id) = &self.correlation_id {
            summary["correlationId"] = ids::show(id, IdKind::Correlation, version).into();
        }
        summary
    }

    pub(crate) fn describe_in(&self, shown: &mut MessageProperties) {
        shown.add("messageId", Some(ids::show(&self.id, IdKind::Message, Version::V3)));
        shown.add(
            "correlationId",
            self.correlation_id.as_ref().map(|id| ids::show(id, IdKind::Correlation, Version::V3)),
        );
        shown.add("replyTo", self.reply_to.as_ref());
        shown.add("persistence", Some(if self.is_persistent { "persistent" } else { "nonPersistent" }));
        shown.add("priority", Some(self.priority));
    }

    pub(crate) fn response(&self, version: Version, queue_manager: &str) -> Result<Response<Bytes>, Error> {
        let id = ids::show(&self.id, IdKind::Message, version);
        let stays = |why| Reason::NotText.because(format!("The message {id} stays on the queue: {why}."));
        let text = self.text.clone().ok_or_else(|| stays("its body is no text"))?;
        let mut response = Response::builder()
            .header(CONTENT_TYPE, format!("{};charset=utf-8", self.media_type))
            .header(MESSAGE_ID, &id)
            .header(EXPIRY, self.expiry_ms().map_or_else(|| "unlimited".to_owned(), |ms| ms.to_string()))
            .header(PERSISTENCE, if self.is_persistent { "persistent" } else { "nonPersistent" });
        if let Some(id) = &self.correlation_id {
            response = response.header(CORRELATION_ID, ids::show(id, IdKind::Correlation, version));
        }
        // Texts of users are passed as bytes, because `http` takes only ASCII from a string.
        if let Some(address) = &self.reply_to {
            response = response.header(REPLY_TO, reply_queue(address, queue_manager).into_bytes());
        }
        if version == Version::V3 {
            response = response.header(PRIORITY, self.priority);
            if !self.properties.is_empty() {
                response = response.header(USER_PROPERTIES, properties::show(&self.properties).into_bytes());
            }
        }
        // All other values are escaped.
        response.body(text).map_err(|_| stays("its reply address has control characters"))
    }
}

/// A reply address of any protocol, as `QUEUE@MANAGER`.
fn reply_queue(address: &str, queue_manager: &str) -> String {
    match MqAddress::of_queue_uri(address) {
        Some(MqAddress { manager: "", name, .. }) => format!("{name}@{queue_manager}"),
        Some(MqAddress { manager, name, .. }) => format!("{name}@{manager}"),
        None if address.contains('@') => address.to_owned(),
        None => format!("{address}@{queue_manager}"),
    }
}

fn text_of(body: Body, may_be_text: bool) -> Option<Bytes> {
    let body = match body {
        Body::Encoded(sections) if may_be_text => phalanx_amqp10_wire::Message::decode(&sections).ok()?.body,
        body => body,
    };
    match body {
        Body::Value(Value::String(text)) => Some(text.into()),
        Body::Empty | Body::Value(Value::Null) if may_be_text => Some(Bytes::new()),
        Body::Data(parts) if may_be_text => String::from_utf8(parts.concat()).ok().map(Bytes::from),
        _ => None,
    }
}
