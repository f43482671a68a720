//! A message as an HTTP request.

use http::header::{CONTENT_TYPE, USER_AGENT};
use http::{HeaderMap, HeaderName, HeaderValue};
use phalanx_gateway::relay::RequestBody;
use serde_json::json;

use super::registration::Payload;
use crate::api;

/// Headers that attributes may not set. With them, a publisher could change where a request goes, where it
/// ends, or who sent it.
const RESERVED_HEADERS: [&str; 14] = [
    "authorization",
    "connection",
    "content-length",
    "cookie",
    "expect",
    "forwarded",
    "host",
    "keep-alive",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];
const RESERVED_PREFIXES: [&str; 2] = ["x-goog-pubsub-", "x-forwarded-"];

/// `attempt` is 0 for a subscription without a dead-letter policy.
pub(super) fn headers_and_body(
    payload: Payload,
    subscription: &str,
    message: &api::PubsubMessage,
    attempt: i32,
) -> (HeaderMap, RequestBody) {
    let mut headers = HeaderMap::new();
    headers.insert(USER_AGENT, HeaderValue::from_static("Phalanx"));
    if let Payload::Wrapped = payload {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        return (headers, envelope(subscription, message, attempt));
    }
    if let Payload::DataAndHeaders = payload {
        add_metadata(&mut headers, subscription, message, attempt);
    }
    (headers, RequestBody::default().plain(message.data.clone()))
}

/// The JSON is written around the data, so that the data is never in memory as Base64.
fn envelope(subscription: &str, message: &api::PubsubMessage, attempt: i32) -> RequestBody {
    let id = &message.message_id;
    let time = message.publish_time.unwrap_or_default().to_string();
    let mut fields = json!({ "messageId": id, "message_id": id, "publishTime": time, "publish_time": time });
    if !message.attributes.is_empty() {
        fields["attributes"] = json!(message.attributes);
    }
    if !message.ordering_key.is_empty() {
        fields["orderingKey"] = json!(message.ordering_key);
    }
    let mut body = RequestBody::default().plain(r#"{"message":{"#);
    if !message.data.is_empty() {
        body = body.plain(r#""data":""#).base64(message.data.clone()).plain(r#"","#);
    }
    let attempt = if attempt > 0 { format!(r#","deliveryAttempt":{attempt}"#) } else { String::new() };
    let after_brace = &fields.to_string()[1..];
    body.plain(format!(r#"{after_brace},"subscription":{}{attempt}}}"#, json!(subscription)))
}

fn add_metadata(headers: &mut HeaderMap, subscription: &str, message: &api::PubsubMessage, attempt: i32) {
    let mut metadata = HeaderMap::new();
    for (key, value) in &message.attributes {
        let lower = key.to_ascii_lowercase();
        let is_reserved = RESERVED_PREFIXES.iter().any(|prefix| lower.starts_with(prefix))
            || RESERVED_HEADERS.contains(&&*lower);
        let header_value = HeaderValue::from_bytes(value.as_bytes()).ok();
        match HeaderName::try_from(key).ok().filter(|_| !is_reserved).zip(header_value) {
            Some((name, value)) => drop(metadata.append(name, value)),
            None => {
                let pair = form_urlencoded::Serializer::new(String::new()).append_pair(key, value).finish();
                append(&mut metadata, "x-goog-pubsub-attribute", &pair);
            }
        }
    }
    append(&mut metadata, "x-goog-pubsub-subscription-name", subscription);
    append(&mut metadata, "x-goog-pubsub-message-id", &message.message_id);
    append(
        &mut metadata,
        "x-goog-pubsub-publish-time",
        &message.publish_time.unwrap_or_default().to_string(),
    );
    if !message.ordering_key.is_empty() {
        append(&mut metadata, "x-goog-pubsub-ordering-key", &message.ordering_key);
    }
    if attempt > 0 {
        append(&mut metadata, "x-goog-pubsub-delivery-attempt", &attempt.to_string());
    }
    headers.extend(metadata);
}

fn append(headers: &mut HeaderMap, name: &'static str, text: &str) {
    let escaped =
        |_| HeaderValue::try_from(form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>());
    let value = HeaderValue::from_bytes(text.as_bytes()).or_else(escaped);
    headers.append(name, value.expect("an escaped text is printable"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attribute_and_an_ordering_key_beyond_ascii_stay_as_they_are() {
        let message = api::PubsubMessage {
            attributes: [("city".to_owned(), "Zürich".to_owned())].into(),
            ordering_key: "Zürich".to_owned(),
            ..Default::default()
        };
        let mut headers = HeaderMap::new();
        add_metadata(&mut headers, "projects/p/subscriptions/s", &message, 0);
        for name in ["city", "x-goog-pubsub-ordering-key"] {
            assert_eq!(headers[name].as_bytes(), "Zürich".as_bytes(), "{name}");
        }
    }
}
