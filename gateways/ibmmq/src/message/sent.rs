//! The message of a `POST`.

use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use http::{HeaderValue, Request};
use phalanx_amqp10_wire::{Body, Header, Map, Message as AmqpMessage, Properties, Value};
use phalanx_client::Message;
use phalanx_gateway::test_message::TestMessage;
use phalanx_gateway_amqp10_kit::message::jms;

use super::ids::{self, IdKind};
use super::{
    CORRELATION_ID, EXPIRY, JMS_TEXT, JMS_TYPE, PERSISTENCE, PRIORITY, REPLY_TO, USER_PROPERTIES, Version,
    properties, text_media_type,
};
use crate::errors::{Error, Reason};
use crate::limits::{EXPIRY_MS_MAX, PRIORITY_MAX};
use crate::now_ms;

/// The annotation that says what a reply address is, and its value for a queue.
const JMS_REPLY_KIND: &str = "x-opt-jms-reply-to";
const JMS_QUEUE: i8 = 0;

#[derive(Default)]
pub(crate) struct SentMessage {
    text: String,
    media_type: String,
    correlation_id: Option<Value>,
    expiry_ms: Option<u64>,
    is_persistent: bool,
    /// `None`: that of the destination.
    priority: Option<u8>,
    reply_to: Option<String>,
    properties: Map,
}

impl SentMessage {
    pub(crate) fn read(
        request: &Request<Bytes>,
        version: Version,
        queue_manager: &str,
    ) -> Result<Self, Error> {
        let headers = request.headers();
        let media_type = headers.get(CONTENT_TYPE).and_then(|value| text_media_type(&header_text(value)));
        let media_type = media_type.ok_or_else(|| {
            Reason::MediaType.because("Content-Type must be text, JSON or XML, with the charset UTF-8.")
        })?;
        if headers.get(CONTENT_ENCODING).is_some_and(|encoding| encoding != "identity") {
            return Err(Reason::MediaType.because("The body must have no Content-Encoding."));
        }
        let text = String::from_utf8(request.body().to_vec())
            .map_err(|error| Reason::Invalid.because(format!("The body is no text: {error}.")))?;
        let priority = (version != Version::V3).then_some(jms::DEFAULT_PRIORITY);
        let mut message = Self { text, media_type, priority, ..Self::default() };
        for (name, value) in headers.iter().filter(|(_, value)| !value.is_empty()) {
            let outcome = message.set(name.as_str(), &header_text(value), version, queue_manager);
            outcome.map_err(|why| Reason::Invalid.because(format!("The header '{name}' {why}.")))?;
        }
        Ok(message)
    }

    pub(crate) fn of_test(message: TestMessage) -> Self {
        Self {
            text: message.body,
            media_type: "text/plain".to_owned(),
            is_persistent: true,
            properties: message.headers.into_iter().collect(),
            ..Self::default()
        }
    }

    fn set(
        &mut self,
        header: &str,
        value: &str,
        version: Version,
        queue_manager: &str,
    ) -> Result<(), String> {
        let is = |word: &str| value.eq_ignore_ascii_case(word);
        match header {
            CORRELATION_ID => self.correlation_id = ids::parse(value, IdKind::Correlation, version)?,
            EXPIRY if is("unlimited") => self.expiry_ms = None,
            EXPIRY => self.expiry_ms = Some(number(value, EXPIRY_MS_MAX, "unlimited")?).filter(|ms| *ms > 0),
            PERSISTENCE if is("persistent") || is("nonPersistent") => self.is_persistent = is("persistent"),
            PERSISTENCE => return Err("must be persistent or nonPersistent".to_owned()),
            PRIORITY if is("asDestination") => self.priority = None,
            PRIORITY => self.priority = Some(number(value, PRIORITY_MAX.into(), "asDestination")? as u8),
            REPLY_TO => {
                let address = match value.rsplit_once('@') {
                    Some(("", _)) => return Err("must be like QUEUE or QUEUE@QM1".to_owned()),
                    // Other protocols address a queue by its name alone.
                    Some((queue, owner)) if owner.is_empty() || owner == queue_manager => queue,
                    _ => value,
                };
                self.reply_to = Some(address.to_owned());
            }
            USER_PROPERTIES => properties::parse(value, &mut self.properties)?,
            _ => {}
        }
        Ok(())
    }

    pub(crate) fn into_native(
        self,
        id: Value,
        default_priority: u8,
        takes_many_headers: bool,
    ) -> Result<Message, Error> {
        let mut message_annotations = Map::new().with(Value::symbol(JMS_TYPE), JMS_TEXT);
        if self.reply_to.is_some() {
            message_annotations.push(Value::symbol(JMS_REPLY_KIND), JMS_QUEUE);
        }
        let now_ms = now_ms();
        let message = AmqpMessage {
            header: Some(Header {
                durable: self.is_persistent,
                priority: Some(self.priority.unwrap_or(default_priority)),
                ttl: self.expiry_ms.and_then(|ms| ms.try_into().ok()),
                ..Header::default()
            }),
            message_annotations,
            properties: Some(Properties {
                message_id: Some(id),
                correlation_id: self.correlation_id,
                reply_to: self.reply_to,
                content_type: Some(self.media_type.into()),
                creation_time: Some(now_ms.cast_signed()),
                absolute_expiry_time: self.expiry_ms.map(|ms| (now_ms + ms).cast_signed()),
                ..Properties::default()
            }),
            application_properties: self.properties,
            body: Body::Value(self.text.into()),
            ..AmqpMessage::default()
        };
        let ttl = self.expiry_ms.map(Duration::from_millis);
        Ok(Message { ttl, ..jms::to_native(message, Bytes::new(), takes_many_headers)? })
    }
}

fn number(text: &str, max: u64, alternative: &str) -> Result<u64, String> {
    let number = text.parse().ok().filter(|number| *number <= max);
    number.ok_or_else(|| format!("is '{text}', must be 0 to {max}, or {alternative}"))
}

/// curl sends UTF-8. Python and Node.js send Latin-1.
fn header_text(value: &HeaderValue) -> String {
    let bytes = value.as_bytes();
    str::from_utf8(bytes).map_or_else(|_| bytes.iter().copied().map(char::from).collect(), str::to_owned)
}
