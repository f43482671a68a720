//! The message or the batch of a request, in the encoding of AMQP.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use chrono::DateTime;
use http::Request;
use phalanx_amqp10_wire::{Body, Message, Symbol, Value};
use phalanx_client::limits::SEND_MESSAGES_MAX;
use phalanx_client::unix_ms;
use serde::Deserialize;
use serde_json::Value as Json;

use super::{BROKER_PROPERTIES, head, is_property};
use crate::Error;
use crate::message::{PARTITION_KEY, SCHEDULED_ENQUEUE_TIME, ttl};

const BATCH_TYPE: &str = "application/vnd.microsoft.servicebus.json";
const VIA_PARTITION_KEY: &str = "x-opt-via-partition-key";

type Object = serde_json::Map<String, Json>;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct BatchEntry {
    body: String,
    broker_properties: Option<Object>,
    user_properties: Option<Object>,
}

/// Returns at least one message.
pub(super) fn read(request: &Request<Bytes>, head: &[u8]) -> Result<Vec<Bytes>, Error> {
    let headers = request.headers();
    let symbol = |name: &str| headers.get(name)?.to_str().ok().map(|text| Symbol::from(text.to_owned()));
    let content_type = symbol("content-type");
    if content_type.as_ref().is_some_and(|name| name.to_ascii_lowercase().starts_with(BATCH_TYPE)) {
        return read_batch(request.body());
    }
    let mut message = with_body(request.body().clone());
    let properties = message.properties.get_or_insert_default();
    properties.content_type = content_type;
    properties.content_encoding = symbol("content-encoding");
    if let Some(json) = headers.get(BROKER_PROPERTIES) {
        let object: Object = serde_json::from_str(&header_text(json.as_bytes()))
            .map_err(|why| Error::argument(format!("BrokerProperties is no JSON object: {why}.")))?;
        set_broker_properties(&mut message, object)?;
    }
    for name in headers.keys().filter(|name| is_property(name.as_str())) {
        let lines: Vec<String> =
            headers.get_all(name).iter().map(|line| header_text(line.as_bytes())).collect();
        message
            .application_properties
            .push(head::spelling(head, name.as_str()), header_value(&lines.join(",")));
    }
    Ok(vec![message.to_bytes()])
}

fn read_batch(body: &[u8]) -> Result<Vec<Bytes>, Error> {
    let entries: Vec<BatchEntry> = serde_json::from_slice(body)
        .map_err(|why| Error::argument(format!("The batch is no JSON array of messages: {why}.")))?;
    if !(1..=SEND_MESSAGES_MAX).contains(&entries.len()) {
        return Err(Error::argument(format!("A batch has 1 to {SEND_MESSAGES_MAX} messages.")));
    }
    entries.into_iter().map(read_entry).collect()
}

fn read_entry(entry: BatchEntry) -> Result<Bytes, Error> {
    let mut message = with_body(Bytes::from(entry.body));
    set_broker_properties(&mut message, entry.broker_properties.unwrap_or_default())?;
    for (name, json) in entry.user_properties.unwrap_or_default() {
        let value = scalar(json).ok_or_else(|| invalid(&name, "a string, a number or a boolean"))?;
        message.application_properties.push(name, value);
    }
    Ok(message.to_bytes())
}

fn with_body(body: Bytes) -> Message {
    Message { body: Body::Data(vec![body]), ..Message::default() }
}

/// Applies the broker properties of a request. As in Azure, other names are ignored, because programs resend
/// what they have received.
fn set_broker_properties(message: &mut Message, object: Object) -> Result<(), Error> {
    for (name, json) in object {
        // Microsoft's client for Python writes numbers as strings.
        let text = match json {
            Json::Null => continue,
            Json::String(text) => text,
            other => other.to_string(),
        };
        let properties = message.properties.get_or_insert_default();
        let annotations = &mut message.message_annotations;
        match name.as_str() {
            "MessageId" => properties.message_id = Some(Value::String(text)),
            "CorrelationId" => properties.correlation_id = Some(Value::String(text)),
            "SessionId" => properties.group_id = Some(text),
            "Label" => properties.subject = Some(text),
            "To" => properties.to = Some(text),
            "ReplyTo" => properties.reply_to = Some(text),
            "ReplyToSessionId" => properties.reply_to_group_id = Some(text),
            "ContentType" => properties.content_type = Some(Symbol::from(text)),
            "PartitionKey" => annotations.push(Value::symbol(PARTITION_KEY), text),
            "ViaPartitionKey" => annotations.push(Value::symbol(VIA_PARTITION_KEY), text),
            "ScheduledEnqueueTimeUtc" => {
                let time = DateTime::parse_from_rfc2822(text.trim())
                    .or_else(|_| DateTime::parse_from_rfc3339(&text))
                    .map_err(|_| invalid(&name, "a date such as Sun, 06 Nov 1994 08:49:37 GMT"))?;
                annotations
                    .push(Value::symbol(SCHEDULED_ENQUEUE_TIME), Value::Timestamp(time.timestamp_millis()));
            }
            "TimeToLive" | "TimeToLiveTimeSpan" => {
                let span =
                    duration(&text).ok_or_else(|| invalid(&name, "positive: seconds, or D.HH:MM:SS"))?;
                ttl::write(message, span, unix_ms(SystemTime::now()));
            }
            _ => {}
        }
    }
    Ok(())
}

fn duration(text: &str) -> Option<Duration> {
    let number = |digits: &str| digits.parse::<f64>().ok().filter(|number| number.is_sign_positive());
    let seconds = match text.split_once(':') {
        None => number(text)?,
        Some((hours, rest)) => {
            let (days, hours) = hours.split_once('.').unwrap_or(("0", hours));
            let (minutes, seconds) = rest.split_once(':')?;
            ((number(days)? * 24.0 + number(hours)?) * 60.0 + number(minutes)?) * 60.0 + number(seconds)?
        }
    };
    Duration::try_from_secs_f64(seconds).ok().filter(|span| span.as_millis() > 0)
}

/// Clients write UTF-8 or Latin-1.
fn header_text(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| bytes.iter().copied().map(char::from).collect(), str::to_owned)
}

/// Quotes mark a string or a date. Without them, what is no number or boolean is a string too.
fn header_value(text: &str) -> Value {
    let unquoted = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(text);
    serde_json::from_str::<Json>(text).ok().and_then(scalar).unwrap_or_else(|| Value::from(unquoted))
}

fn scalar(json: Json) -> Option<Value> {
    match json {
        Json::Null => Some(Value::Null),
        Json::Bool(flag) => Some(Value::Bool(flag)),
        Json::Number(number) => number.as_i64().map(Value::Long).or(number.as_f64().map(Value::Double)),
        Json::String(text) => Some(match DateTime::parse_from_rfc2822(&text) {
            Ok(time) if text.ends_with(" GMT") => Value::Timestamp(time.timestamp_millis()),
            _ => Value::String(text),
        }),
        Json::Array(_) | Json::Object(_) => None,
    }
}

fn invalid(name: &str, expected: &str) -> Error {
    Error::argument(format!("'{name}' must be {expected}."))
}
