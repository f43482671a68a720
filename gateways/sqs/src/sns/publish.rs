//! `Publish` and `PublishBatch`.

use phalanx_client::Message;
use serde_json::{Value, json};

use super::{TopicAddress, invalid, read_attributes, topic_address, topic_error};
use crate::actions::{check_group_id, deduplication, failed, read_entries};
use crate::call::{Answer, Call, QueueAddress, hashed_id};
use crate::message::id::{sequence_number, uuid};
use crate::message::{attributes, headers};
use crate::queue::attributes::MESSAGE_BYTES_MAX;
use crate::queue::name;
use crate::wire::Input;
use crate::wire::errors::ApiError;

pub(super) async fn publish(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let parameter = if input.has("TopicArn") { "TopicArn" } else { "TargetArn" };
    let topic = topic_address(call, &mut input, parameter)?;
    let publisher = Publisher::new(call, topic).await?;
    let (id, message) = publisher.read("", input)?;
    let sent = publisher.send(vec![message]).await?;
    Ok(json!({ "MessageId": id, "SequenceNumber": publisher.sequence_number(sent[0]) }).into())
}

pub(super) async fn publish_batch(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "TopicArn")?;
    let entries = read_entries(&mut input, "PublishBatchRequestEntries")?;
    let publisher = Publisher::new(call, topic).await?;
    let (mut accepted, mut messages, mut failures) = (Vec::new(), Vec::new(), Vec::new());
    for (entry_id, entry) in entries {
        match publisher.read(&entry_id, entry) {
            Ok((id, message)) => {
                accepted.push((entry_id, id));
                messages.push(message);
            }
            Err(error) => failures.push(failed(&entry_id, &error)),
        }
    }
    let sent = if messages.is_empty() { Vec::new() } else { publisher.send(messages).await? };
    let results = accepted.into_iter().zip(sent).map(|((entry_id, id), sequence)| {
        json!({ "Id": entry_id, "MessageId": id, "SequenceNumber": publisher.sequence_number(sequence) })
    });
    Ok(json!({ "Successful": results.collect::<Vec<Value>>(), "Failed": failures }).into())
}

/// Publishes the messages of one call.
struct Publisher {
    topic: TopicAddress,
    request_id: phalanx_client::Id,
    is_fifo: bool,
    has_content_deduplication: bool,
}

impl Publisher {
    async fn new(call: &Call, topic: TopicAddress) -> Result<Self, ApiError> {
        let is_fifo = name::is_fifo(&topic.arn.resource);
        // Only FIFO topics have attributes that matter here.
        let has_content_deduplication = is_fifo && {
            let info = topic.client.admin().topic_info(&topic.name).await.map_err(topic_error)?;
            let attributes = read_attributes(&info.topic.annotations);
            attributes.get("ContentBasedDeduplication").is_some_and(|on| on.eq_ignore_ascii_case("true"))
        };
        let address = QueueAddress {
            client: topic.client.clone(),
            account: topic.arn.account.clone(),
            name: topic.name.clone(),
        };
        let request_id = call.request_id("Publish", &address);
        Ok(Self { topic, request_id, is_fifo, has_content_deduplication })
    }

    /// A message of the call, and the id that its publisher gets.
    fn read(&self, entry_id: &str, mut input: Input) -> Result<(String, Message), ApiError> {
        let text =
            input.text("Message")?.filter(|text| !text.is_empty()).ok_or_else(|| invalid("Empty message"))?;
        let text = match input.text("MessageStructure")?.as_deref() {
            Some("json") => message_for_queues(&text)?,
            _ => text,
        };
        let attributes = attributes::read(input.structure_map("MessageAttributes")?)?;
        if text.len() + attributes::size(&attributes) > MESSAGE_BYTES_MAX as usize {
            return Err(invalid("Message too long"));
        }
        let id = uuid(hashed_id(&[&self.request_id.to_string(), entry_id]).to_u128());
        let mut message = Message::default();
        attributes::write_headers(&attributes, &mut message.headers);
        message.headers.insert(headers::TOPIC.to_owned(), self.topic.arn.to_string().into());
        message.headers.insert(headers::TOPIC_MESSAGE_ID.to_owned(), id.clone().into());
        match input.text("Subject")? {
            Some(subject) if subject.is_empty() || subject.chars().count() > 100 => {
                return Err(invalid("Subject"));
            }
            Some(subject) => drop(message.headers.insert(headers::SUBJECT.to_owned(), subject.into())),
            None => {}
        }
        let group = input.text("MessageGroupId")?;
        group.as_deref().map_or(Ok(()), |group| check_group_id("MessageGroupId", group))?;
        match group {
            Some(group) if self.is_fifo => message.group = group.into(),
            Some(group) => drop(message.headers.insert(headers::TENANT.to_owned(), group.into())),
            None if self.is_fifo => {
                return Err(invalid("The MessageGroupId parameter is required for FIFO topics"));
            }
            None => {}
        }
        if self.is_fifo {
            let deduplication_id = input.text("MessageDeduplicationId")?;
            if deduplication_id.is_none() && !self.has_content_deduplication {
                return Err(invalid(
                    "The topic should either have ContentBasedDeduplication enabled or \
                     MessageDeduplicationId provided explicitly",
                ));
            }
            deduplication(&mut message, deduplication_id, &text, None)?;
        }
        message.body = text.into();
        Ok((id, message))
    }

    /// Returns the sequences in the topic.
    async fn send(&self, messages: Vec<Message>) -> Result<Vec<u64>, ApiError> {
        let sent = self.topic.client.send_with_id(&self.topic.name, messages, self.request_id).await;
        Ok(sent.map_err(topic_error)?.iter().map(|sent| sent.sequence).collect())
    }

    fn sequence_number(&self, sequence: u64) -> Option<String> {
        self.is_fifo.then(|| sequence_number(sequence))
    }
}

/// The message for queues, of a JSON object with one for each kind of subscriber.
fn message_for_queues(text: &str) -> Result<String, ApiError> {
    crate::wire::json::check_size(text.as_bytes()).map_err(|why| invalid(&why))?;
    let messages: Value = serde_json::from_str(text)
        .map_err(|_| invalid("Message Structure - JSON message body failed to parse"))?;
    let default = messages.get("default").and_then(Value::as_str);
    let default =
        default.ok_or_else(|| invalid("Message Structure - No default entry in JSON message body"))?;
    Ok(messages.get("sqs").and_then(Value::as_str).unwrap_or(default).to_owned())
}
