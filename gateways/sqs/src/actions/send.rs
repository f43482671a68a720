//! `SendMessage` and `SendMessageBatch`.

use std::collections::BTreeMap;
use std::time::Duration;

use phalanx_client::{Message, SendReceipt, Sent};
use phalanx_gateway::message_ids::MessageIds;
use phalanx_levels::Feature;
use serde_json::{Value, json};

use super::batch::{failed, read_entries};
use crate::auth::sender;
use crate::auth::sigv4::sha256_hex;
use crate::call::{Answer, Call};
use crate::message::{Attributes, attributes, body, dedup, headers, id, md5};
use crate::queue::StoredQueue;
use crate::queue::attributes::MESSAGE_BYTES_MAX;
use crate::wire::Input;
use crate::wire::errors::{ApiError, BATCH_REQUEST_TOO_LONG, INVALID_PARAMETER_VALUE};
use crate::wire::input::{invalid_value, missing};

/// The only system attribute that a sender may set.
const TRACE_HEADER: &str = "AWSTraceHeader";

/// A message that is ready to be sent, and the digests that its sender compares.
struct NewMessage {
    message: Message,
    has_group: bool,
    size: usize,
    body_md5: String,
    attributes_md5: Option<String>,
    system_attributes_md5: Option<String>,
}

pub(super) async fn send(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    if !input.has("MessageBody") {
        return Err(missing("MessageBody"));
    }
    let address = call.queue_address(&mut input).await?;
    let queue = call.find_queue(&address).await?;
    check_fifo_parameters(&queue, &input)?;
    let mut new = NewMessage::read(call, &queue, input)?;
    let ids = call.state.message_ids.ids(queue.info.queue.uid).await?;
    let mut messages = vec![std::mem::take(&mut new.message)];
    add_aliases(call, &mut messages);
    sender::write(call, &mut messages).await?;
    let SendReceipt { sent, queue_uid, .. } =
        call.send_once("SendMessage", &address, false, messages, |_, _| {}).await?;
    let uid = call.current_uid(&address, &queue, queue_uid, sent[0].sequence).await;
    Ok(new.result(&ids, uid, sent[0]).into())
}

/// Sends the valid messages of a batch. A queue, or each of its parts, stores all of them or none.
pub(super) async fn send_batch(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let address = call.queue_address(&mut input).await?;
    let entries = read_entries(&mut input, "Entries")?;
    let queue = call.find_queue(&address).await?;
    for (_, entry) in &entries {
        // Without these the whole batch fails, as in SQS.
        check_fifo_parameters(&queue, entry).map_err(|error| INVALID_PARAMETER_VALUE.with(error.message))?;
    }
    let mut accepted = Vec::new();
    let mut failures = Vec::new();
    let mut bytes = 0;
    for (id, entry) in entries {
        match NewMessage::read(call, &queue, entry) {
            Ok(new) => {
                bytes += new.size;
                accepted.push((id, new));
            }
            Err(error) => {
                // The service words this error otherwise in a batch.
                let message =
                    error.message.replace("parameters are invalid.", "parameters cannot be validated.");
                failures.push(failed(&id, &ApiError { message, ..error }));
            }
        }
    }
    if bytes > MESSAGE_BYTES_MAX as usize {
        return Err(BATCH_REQUEST_TOO_LONG.with(format!(
            "Batch requests cannot be longer than {MESSAGE_BYTES_MAX} bytes. You have sent {bytes} bytes."
        )));
    }
    if accepted.is_empty() {
        return Ok(json!({ "Failed": failures }).into());
    }
    let mut messages: Vec<Message> =
        accepted.iter_mut().map(|(_, new)| std::mem::take(&mut new.message)).collect();
    let ids = call.state.message_ids.ids(queue.info.queue.uid).await?;
    add_aliases(call, &mut messages);
    sender::write(call, &mut messages).await?;
    // A refusal is about the queue or the caller, so the call fails: many programs never read `Failed`.
    // Only a FIFO batch can span parts, and its repetition is deduplicated.
    let SendReceipt { sent, queue_uid, .. } =
        call.send_once("SendMessageBatch", &address, true, messages, |_, _| {}).await?;
    let uid = call.current_uid(&address, &queue, queue_uid, sent[0].sequence).await;
    let results = accepted.into_iter().zip(sent).map(|((id, new), sent)| {
        let mut result = new.result(&ids, uid, sent);
        result["Id"] = json!(id);
        result
    });
    Ok(json!({ "Successful": results.collect::<Vec<Value>>(), "Failed": failures }).into())
}

/// A FIFO queue needs a message group, and something to recognise duplicates by.
fn check_fifo_parameters(queue: &StoredQueue, input: &Input) -> Result<(), ApiError> {
    if !queue.is_fifo() {
        return Ok(());
    }
    if !input.has("MessageGroupId") {
        return Err(missing("MessageGroupId"));
    }
    if !input.has("MessageDeduplicationId") && !queue.has_content_deduplication() {
        return Err(INVALID_PARAMETER_VALUE.with(
            "The queue should either have ContentBasedDeduplication enabled or MessageDeduplicationId \
             provided explicitly",
        ));
    }
    Ok(())
}

impl NewMessage {
    fn read(call: &Call, queue: &StoredQueue, mut input: Input) -> Result<Self, ApiError> {
        let text = input
            .text("MessageBody")?
            .filter(|text| !text.is_empty())
            .ok_or_else(|| missing("MessageBody"))?;
        body::check(&text)?;
        let mut attributes = attributes::read(input.structure_map("MessageAttributes")?)?;
        let system_attributes = read_system_attributes(input.structure_map("MessageSystemAttributes")?)?;
        let size = text.len() + attributes::size(&attributes);
        let bytes_max = queue.message_bytes_max();
        if size > bytes_max {
            let reason = format!("Message must be shorter than {bytes_max} bytes.");
            return Err(
                INVALID_PARAMETER_VALUE.with(format!("One or more parameters are invalid. Reason: {reason}"))
            );
        }
        let mut message = Message::default();
        // The sender checks the digest of what it has sent.
        let attributes_md5 = md5::of_attributes(&attributes);
        attributes.values_mut().for_each(attributes::AttributeValue::trim_zeroes);
        attributes::write_headers(&attributes, &mut message.headers);
        let context = system_attributes.get(TRACE_HEADER);
        let context = context.map(|context| String::from_utf8_lossy(&context.value).into_owned());
        call.write_trace(&mut message, context);
        set_delivery(queue, &mut message, &text, &mut input)?;
        let body_md5 = md5::of_body(&text);
        message.body = text.into();
        Ok(Self {
            has_group: !message.group.is_empty(),
            message,
            size,
            body_md5,
            attributes_md5,
            system_attributes_md5: md5::of_attributes(&system_attributes),
        })
    }

    fn result(self, ids: &MessageIds, queue_uid: u64, sent: Sent) -> Value {
        let members = [
            ("MD5OfMessageBody", Some(self.body_md5)),
            ("MD5OfMessageAttributes", self.attributes_md5),
            ("MD5OfMessageSystemAttributes", self.system_attributes_md5),
            ("MessageId", Some(ids.of(queue_uid, sent.sequence))),
            ("SequenceNumber", self.has_group.then(|| id::sequence_number(sent.sequence))),
        ];
        members.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }
}

/// Sets the delay, the message group and the deduplication id.
fn set_delivery(
    queue: &StoredQueue,
    message: &mut Message,
    body: &str,
    input: &mut Input,
) -> Result<(), ApiError> {
    let not_valid = |name: &str, value: &str| {
        invalid_value(name, value, "The request include parameter that is not valid for this queue type.")
    };
    let delay = input.integer("DelaySeconds", 0..=900)?;
    let group = input.text("MessageGroupId")?;
    group.as_deref().map_or(Ok(()), |group| check_group_id("MessageGroupId", group))?;
    let deduplication_id = input.text("MessageDeduplicationId")?;
    if queue.is_fifo() {
        if let Some(delay) = delay.filter(|delay| *delay != 0) {
            return Err(not_valid("DelaySeconds", &delay.to_string()));
        }
        let group = group.unwrap_or_default();
        let by_group = queue.deduplicates_by_group().then_some(group.as_str());
        deduplication(message, deduplication_id, body, by_group)?;
        message.group = group.into();
    } else {
        message.delay = delay.map(|seconds| Duration::from_secs(seconds as u64));
        if let Some(group) = group {
            message.headers.insert(headers::TENANT.to_owned(), group.into());
        }
        if let Some(id) = deduplication_id {
            return Err(not_valid("MessageDeduplicationId", &id));
        }
    }
    Ok(())
}

/// Sets the deduplication id: the given one, or a hash of the body. `by_group` is the message group if ids
/// count in their group only.
pub(crate) fn deduplication(
    message: &mut Message,
    id: Option<String>,
    body: &str,
    by_group: Option<&str>,
) -> Result<(), ApiError> {
    id.as_deref().map_or(Ok(()), |id| check_group_id("MessageDeduplicationId", id))?;
    dedup::set_id(message, id.unwrap_or_else(|| sha256_hex(body.as_bytes())), by_group);
    Ok(())
}

/// Applies [`dedup::add_alias`] to the messages. Either all messages of a call have deduplication ids, or
/// none has.
pub(crate) fn add_aliases(call: &Call, messages: &mut [Message]) {
    let has_ids = messages.first().is_some_and(|message| !message.deduplication_id.is_empty());
    if has_ids && call.state.features.has(Feature::DedupOptions) {
        messages.iter_mut().for_each(dedup::add_alias);
    }
}

/// Checks a message group or a deduplication id.
pub(crate) fn check_group_id(name: &str, id: &str) -> Result<(), ApiError> {
    if id::is_group_id(id.as_bytes()) {
        return Ok(());
    }
    let reason =
        format!("{name} can only include alphanumeric and punctuation characters. 1 to 128 in length.");
    Err(invalid_value(name, id, &reason))
}

fn read_system_attributes(input: BTreeMap<String, Input>) -> Result<Attributes, ApiError> {
    if let Some(name) = input.keys().find(|name| *name != TRACE_HEADER) {
        let text =
            format!("Message system attribute name {name:?} is invalid: only {TRACE_HEADER} can be sent.");
        return Err(INVALID_PARAMETER_VALUE.with(text));
    }
    attributes::read_values(input)
}
