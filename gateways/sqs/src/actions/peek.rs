//! LocalStack's `/_aws/sqs/messages`, with which a test in `phalanx dev` reads a queue without receiving.

use std::collections::BTreeMap;

use http::Response;
use http::header::{ACCEPT, CONTENT_TYPE, HeaderValue};
use http::request::Parts;
use phalanx_client::{Peek, PeekState, Peeked, unix_ms};
use phalanx_gateway::http::ResponseBody;
use phalanx_gateway::message_ids::Origin;
use serde_json::{Map, Value, json};

use super::receive::text_and_attributes;
use crate::call::{Answer, Call, QueueAddress};
use crate::message::{attributes, md5};
use crate::wire::errors::{ApiError, OVER_LIMIT};
use crate::wire::request::{Protocol, unknown_action};
use crate::wire::{Input, members, without_empty};

/// The path, which may go on with `/REGION/ACCOUNT/QUEUE` in place of the parameter `QueueUrl`.
pub(crate) const PATH: &str = "/_aws/sqs/messages";
/// The action whose response this path imitates. An SDK with the path as its endpoint sends it.
pub(crate) const ACTION: &str = "ReceiveMessage";
/// LocalStack's placeholder for the handle of a message that was not received.
const RECEIPT_HANDLE: &str = "SQS/BACKDOOR/ACCESS";
const PAGE_MESSAGES: u32 = 1_000;
/// The response is built in memory, so a larger queue gives an error.
const MESSAGES_MAX: usize = 10_000;
const BODIES_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Lists the visible messages of a queue, and on request also those in flight and the delayed ones.
pub(crate) async fn peek(call: &Call, action: &str, mut input: Input) -> Result<Answer, ApiError> {
    if action != ACTION {
        return Err(unknown_action(action));
    }
    let is_true = |flag: Option<String>| flag.is_some_and(|flag| flag.eq_ignore_ascii_case("true"));
    let shows_invisible = is_true(input.text("ShowInvisible")?);
    let shows_delayed = is_true(input.text("ShowDelayed")?);
    let address = call.queue_address(&mut input).await?;
    call.find_queue(&address).await?;
    let uid = call.current_queue(&address).await?.info.queue.uid;
    let ids = call.state.message_ids.ids(uid).await?;
    let mut messages = Vec::new();
    let mut bodies_bytes = 0;
    let mut next_sequence = Some(0);
    while let Some(from_sequence) = next_sequence {
        let peek = Peek { from_sequence, max_messages: PAGE_MESSAGES, ..Peek::default() };
        let page = address.client.admin().peek(&address.name, peek).await?;
        next_sequence = page.next_sequence;
        let wanted = page.messages.into_iter().filter(|peeked| match peeked.state {
            PeekState::Ready => true,
            PeekState::Leased { .. } => shows_invisible,
            // A delayed message that was received before is hidden by a change of its visibility.
            PeekState::Delayed { .. } if peeked.attempts > 0 => shows_invisible,
            PeekState::Delayed { .. } => shows_delayed,
            _ => false,
        });
        for peeked in wanted {
            bodies_bytes += peeked.message.body.len();
            if messages.len() == MESSAGES_MAX || bodies_bytes > BODIES_BYTES_MAX {
                return Err(OVER_LIMIT.with("The queue is too large to list: use `phalanx queue peek`."));
            }
            let id = ids.of_received(uid, peeked.sequence, &peeked.message);
            messages.push(show(call, &address, &id, &peeked).await?);
        }
    }
    Ok(Answer::from(json!({ "Messages": messages })))
}

/// Whether a request of the Query protocol asks for JSON in place of XML.
pub(crate) fn wants_json(head: &Parts, protocol: Protocol) -> bool {
    let accepted = head.headers.get(ACCEPT).and_then(|types| types.to_str().ok());
    protocol != Protocol::Json && accepted.is_some_and(|types| types.starts_with("application/json"))
}

/// LocalStack's JSON is a conversion of its XML: an empty result is `null`, and a list of one is its item.
pub(crate) fn json_response(result: Value) -> Response<ResponseBody> {
    let result = Some(like_xml(without_empty(result))).filter(|result| *result != json!({}));
    let body = json!({ "ReceiveMessageResponse": { "ReceiveMessageResult": result } });
    let mut response = Response::new(ResponseBody::from(body.to_string()));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

fn like_xml(value: Value) -> Value {
    let Value::Object(content) = value else { return value };
    let convert = |(name, value): (String, Value)| {
        let Some(member) = members::by_json(&name) else { return (name, value) };
        let mut items: Vec<Value> = match value {
            Value::Array(items) => items.into_iter().map(like_xml).collect(),
            Value::Object(entries) => {
                entries.into_iter().map(|(name, value)| json!({ "Name": name, "Value": value })).collect()
            }
            other => vec![other],
        };
        (member.item.to_owned(), if items.len() == 1 { items.remove(0) } else { items.into() })
    };
    Value::Object(content.into_iter().map(convert).collect())
}

async fn show(call: &Call, address: &QueueAddress, id: &str, peeked: &Peeked) -> Result<Value, ApiError> {
    let message = &peeked.message;
    let sent_ms = Origin::first(message).map_or(unix_ms(peeked.enqueued), |origin| origin.sent_ms);
    let (text, all_attributes) = text_and_attributes(call, address, message, sent_ms, id).await?;
    let attributes = attributes::make_valid(attributes::select(all_attributes, &["All".to_owned()]));
    let shown: Map<_, _> = attributes.iter().map(|(name, value)| (name.clone(), value.to_json())).collect();
    let mut system_attributes = BTreeMap::from([
        ("SentTimestamp", sent_ms.to_string()),
        ("ApproximateReceiveCount", peeked.attempts.to_string()),
    ]);
    if !message.group.is_empty() {
        system_attributes.insert("MessageGroupId", String::from_utf8_lossy(&message.group).into_owned());
    }
    Ok(json!({
        "MessageId": id,
        "ReceiptHandle": RECEIPT_HANDLE,
        "MD5OfBody": md5::of_body(&text),
        "Body": text,
        "Attributes": system_attributes,
        "MD5OfMessageAttributes": md5::of_attributes(&attributes),
        "MessageAttributes": shown,
    }))
}
