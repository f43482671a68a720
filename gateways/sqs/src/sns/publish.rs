//! `Publish` and `PublishBatch`.

use std::collections::BTreeMap;
use std::sync::Arc;

use phalanx_client::limits::{HEADERS_BYTES_MAX, LARGE_HEADERS_BYTES_MAX};
use phalanx_client::{Id, Message, SendReceipt};
use phalanx_gateway::message_ids::uuid;
use phalanx_levels::Feature;
use serde_json::{Value, json};

use super::errors::{invalid, topic_error};
use super::subscription::{Protocol, store::Store};
use super::topic::cache::KnownTopic;
use super::topic::namesake;
use super::{TopicAddress, message_attributes, topic_address};
use crate::actions::{add_aliases, check_group_id, deduplication, read_published_entries};
use crate::auth::sender;
use crate::call::{Answer, Call, QueueAddress, YOUNG_SEQUENCE_MAX, hashed_id};
use crate::message::id::sequence_number;
use crate::message::{attributes, headers};
use crate::queue::name;
use crate::sns::upgrade::bindings;
use crate::wire::errors::BATCH_REQUEST_TOO_LONG;
use crate::wire::{ApiError, Input, json};

/// Subject of a message, characters.
const SUBJECT_CHARS_MAX: usize = 100;
/// Headers of a published message below [`Feature::MessageLimits`], bytes. The rest is for the relay.
const PUBLISHED_HEADERS_BYTES_MAX: usize = HEADERS_BYTES_MAX - 2 * 1024;

pub(super) async fn publish(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let parameter = if input.has("TargetArn") && !input.has("TopicArn") { "TargetArn" } else { "TopicArn" };
    let topic = topic_address(call, &mut input, parameter).await?;
    let mut publisher = Publisher::new(call, topic).await?;
    publisher.add("", input).await?;
    Ok(publisher.send().await?.remove(0).into())
}

/// One wrong entry fails the whole call, as in SNS.
pub(super) async fn publish_batch(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "TopicArn").await?;
    let entries = read_published_entries(&mut input)?;
    let mut publisher = Publisher::new(call, topic).await?;
    let mut entry_ids = Vec::new();
    for (entry_id, entry) in entries {
        publisher.add(&entry_id, entry).await?;
        entry_ids.push(entry_id);
    }
    if publisher.known.chosen_bytes_max().is_some_and(|bytes_max| publisher.bytes > bytes_max) {
        return Err(BATCH_REQUEST_TOO_LONG
            .with("The length of all the messages put together is more than the limit."));
    }
    let mut results = publisher.send().await?;
    for (result, entry_id) in results.iter_mut().zip(entry_ids) {
        result["Id"] = entry_id.into();
    }
    Ok(json!({ "Successful": results, "Failed": [] }).into())
}

/// Publishes the messages of one call.
struct Publisher<'a> {
    call: &'a Call,
    topic: TopicAddress,
    known: Arc<KnownTopic>,
    is_fifo: bool,
    messages: Vec<Message>,
    /// The id of each message within the call.
    entry_ids: Vec<String>,
    /// Total size of the messages, as SNS counts it.
    bytes: usize,
}

impl<'a> Publisher<'a> {
    async fn new(call: &'a Call, topic: TopicAddress) -> Result<Self, ApiError> {
        // The cache is shared, and must not tell a stranger which topics there are.
        call.require_send(&topic.client, &topic.name)?;
        let known = call.state.sns.topics.find(&call.state, topic.client.namespace(), &topic.name).await;
        Ok(Self {
            call,
            known: known.map_err(topic_error)?,
            is_fifo: name::is_fifo(&topic.arn.resource),
            topic,
            messages: Vec::new(),
            entry_ids: Vec::new(),
            bytes: 0,
        })
    }

    /// Another node may have changed or replaced the cached topic.
    async fn refresh(&mut self) -> Result<(), ApiError> {
        let state = &self.call.state;
        let known =
            state.sns.topics.find_current(state, self.topic.client.namespace(), &self.topic.name).await;
        self.known = known.map_err(topic_error)?;
        Ok(())
    }

    async fn add(&mut self, entry_id: &str, mut input: Input) -> Result<(), ApiError> {
        let text =
            input.text("Message")?.filter(|text| !text.is_empty()).ok_or_else(|| invalid("Empty message"))?;
        let (text, other_texts) = match input.text("MessageStructure")?.as_deref() {
            Some("json") => split_by_protocol(&text)?,
            _ => (text, BTreeMap::new()),
        };
        let attributes = message_attributes::read(input.structure_map("MessageAttributes")?)?;
        let bytes = text.len() + attributes::size(&attributes);
        if bytes > self.known.bytes_max() {
            return Err(invalid("Message too long"));
        }
        let mut message = Message::default().header(headers::TOPIC, self.topic.arn.to_string());
        attributes::write_headers(&attributes, &mut message.headers);
        self.call.write_trace(&mut message, None);
        // A duplicate must get the id of its original. So where a relay can do it, the id follows from the
        // sequence.
        if !self.is_fifo || self.known.may_have_bindings {
            // This takes the room of the id, which is known only when the message is sent.
            message = message.header(headers::TOPIC_MESSAGE_ID, uuid(0));
        }
        if let Some(subject) = input.text("Subject")? {
            if !(1..=SUBJECT_CHARS_MAX).contains(&subject.chars().count()) {
                return Err(invalid("Subject"));
            }
            message = message.header(headers::SUBJECT, subject);
        }
        self.set_order(&mut message, &text, &mut input).await?;
        let used = header_bytes(&message);
        if self.exceeds_older_limit(used) {
            let text = format!("MessageAttributes take {used} bytes, at most {PUBLISHED_HEADERS_BYTES_MAX}");
            return Err(invalid(&text));
        }
        self.add_texts(&mut message, &other_texts).await?;
        message.body = text.into();
        self.messages.push(message);
        self.entry_ids.push(entry_id.to_owned());
        self.bytes += bytes;
        Ok(())
    }

    /// Sets the message group and the deduplication id.
    async fn set_order(
        &mut self,
        message: &mut Message,
        text: &str,
        input: &mut Input,
    ) -> Result<(), ApiError> {
        let group = input.text("MessageGroupId")?;
        group.as_deref().map_or(Ok(()), |group| check_group_id("MessageGroupId", group))?;
        let id = input.text("MessageDeduplicationId")?;
        if !self.is_fifo {
            if id.is_some() {
                return Err(invalid(
                    "MessageDeduplicationId Reason: The request includes MessageDeduplicationId parameter \
                     that is not valid for this topic type",
                ));
            }
            message.headers.extend(group.map(|group| (headers::TENANT.to_owned(), group.into())));
            return Ok(());
        }
        let group =
            group.ok_or_else(|| invalid("The MessageGroupId parameter is required for FIFO topics"))?;
        if id.is_none() && !self.known.has_content_deduplication() {
            self.refresh().await?;
            if !self.known.has_content_deduplication() {
                return Err(invalid(
                    "The topic should either have ContentBasedDeduplication enabled or \
                     MessageDeduplicationId provided explicitly",
                ));
            }
        }
        deduplication(message, id, text, self.known.deduplicates_by_group().then_some(&group))?;
        message.group = group.into();
        Ok(())
    }

    async fn add_texts(
        &self,
        message: &mut Message,
        texts: &BTreeMap<Protocol, String>,
    ) -> Result<(), ApiError> {
        if texts.is_empty() || !self.call.state.features.has(Feature::SnsRelays) {
            return Ok(());
        }
        let header = json!(texts).to_string();
        let used = header_bytes(message);
        let is_limited = self.exceeds_older_limit(used + header.len());
        let bytes_max = if is_limited { PUBLISHED_HEADERS_BYTES_MAX } else { LARGE_HEADERS_BYTES_MAX };
        let room = bytes_max.saturating_sub(used);
        if header.len() <= room {
            message.headers.insert(headers::TEXTS.to_owned(), header.into());
            return Ok(());
        }
        let subscriptions = Store::of(self.call, &self.topic).list(&self.topic.name).await?;
        if subscriptions.iter().any(|subscription| texts.contains_key(&subscription.protocol)) {
            return Err(invalid(&format!(
                "Message Structure - The texts for http and https differ from that for sqs, and have {} \
                 bytes together. There is room for {room}",
                header.len()
            )));
        }
        Ok(())
    }

    fn exceeds_older_limit(&self, bytes: usize) -> bool {
        bytes > PUBLISHED_HEADERS_BYTES_MAX && !self.call.state.features.has(Feature::MessageLimits)
    }

    /// Returns what the publisher is told of each message.
    async fn send(mut self) -> Result<Vec<Value>, ApiError> {
        if !self.known.keeps_messages {
            Box::pin(namesake::check_publish(self.call, &self.topic, &self.known)).await?;
        }
        let mut messages = std::mem::take(&mut self.messages);
        if self.known.may_have_bindings {
            let types = &self.known.binding_types;
            Box::pin(bindings::add_verdicts(self.call, &self.topic, types, &mut messages)).await?;
        }
        add_aliases(self.call, &mut messages);
        sender::write(self.call, &mut messages).await?;
        let mut ids = Vec::new();
        let label =
            |request_id, messages: &mut [Message]| ids = set_ids(request_id, &self.entry_ids, messages);
        let by_sequence = self.call.state.message_ids.ids(self.known.uid).await?;
        let address = QueueAddress {
            client: self.topic.client.clone(),
            account: self.topic.arn.account.clone(),
            name: self.topic.name.clone(),
        };
        let receipt = self.call.send_once("Publish", &address, false, messages, label).await;
        let SendReceipt { sent, queue_uid, .. } = receipt.map_err(topic_error)?;
        let may_be_new =
            queue_uid.map_or(sent[0].sequence <= YOUNG_SEQUENCE_MAX, |uid| uid != self.known.uid);
        if ids.contains(&None) && may_be_new {
            // The call has taken effect, and must not fail here.
            let _ = self.refresh().await;
        }
        let results = ids.into_iter().zip(sent).map(|(id, sent)| {
            json!({
                "MessageId": id.unwrap_or_else(|| by_sequence.of(self.known.uid, sent.sequence)),
                "SequenceNumber": self.is_fifo.then(|| sequence_number(self.known.sequence_base() + sent.sequence)),
            })
        });
        Ok(results.collect())
    }
}

/// Derives the id of each message that has the header for one, and returns the ids.
fn set_ids(request_id: Id, entry_ids: &[String], messages: &mut [Message]) -> Vec<Option<String>> {
    let set = |(message, entry_id): (&mut Message, &String)| {
        let header = message.headers.get_mut(headers::TOPIC_MESSAGE_ID)?;
        let id = uuid(hashed_id(&[&request_id.to_string(), entry_id]).to_u128());
        *header = id.clone().into();
        Some(id)
    };
    messages.iter_mut().zip(entry_ids).map(set).collect()
}

fn header_bytes(message: &Message) -> usize {
    message.headers.iter().map(|(name, value)| name.len() + value.len()).sum()
}

/// Splits a JSON object with a string for each protocol into the string for queues, and those that differ
/// from it.
fn split_by_protocol(text: &str) -> Result<(String, BTreeMap<Protocol, String>), ApiError> {
    let texts =
        json::object(text).map_err(|_| invalid("Message Structure - JSON message body failed to parse"))?;
    let default = texts.get("default").and_then(Value::as_str);
    let default =
        default.ok_or_else(|| invalid("Message Structure - No default entry in JSON message body"))?;
    let text_for =
        |protocol: Protocol| texts.get(protocol.name()).and_then(Value::as_str).unwrap_or(default).to_owned();
    let for_queues = text_for(Protocol::Sqs);
    let mut others =
        BTreeMap::from([Protocol::Http, Protocol::Https].map(|protocol| (protocol, text_for(protocol))));
    others.retain(|_, text| *text != for_queues);
    Ok((for_queues, others))
}
