//! The part of Amazon SNS that feeds queues: topics, and subscriptions of queues.
//!
//! An SNS topic `orders` is the Phalanx topic `orders.topic`, because in AWS a topic and a queue may have the
//! same name. A subscription is a binding. Only the Query protocol is needed: no SDK speaks another one to
//! SNS.

pub(crate) mod delivery;
pub(crate) mod filter_policy;
mod publish;
mod subscriptions;
mod topics;

use std::collections::BTreeMap;

use phalanx_client::{Annotations, Client, Error};

use crate::call::{Call, define_actions};
use crate::queue::Arn;
use crate::wire::Input;
use crate::wire::errors::{ApiError, TOPIC_INVALID_PARAMETER, TOPIC_NOT_FOUND};

/// End of the names of topics in Phalanx. No queue of SQS can have such a name.
const TOPIC_SUFFIX: &str = ".topic";
/// Begins the annotation of an attribute of a topic or subscription.
const ANNOTATION: &str = "sns.attribute.";

define_actions! {
    "CreateTopic" => topics::create,
    "DeleteTopic" => topics::delete,
    "ListTopics" => topics::list,
    "GetTopicAttributes" => topics::get_attributes,
    "SetTopicAttributes" => topics::set_attributes,
    "TagResource" => topics::tag,
    "UntagResource" => topics::untag,
    "ListTagsForResource" => topics::list_tags,
    "Subscribe" => subscriptions::subscribe,
    "Unsubscribe" => subscriptions::unsubscribe,
    "ListSubscriptions" => subscriptions::list,
    "ListSubscriptionsByTopic" => subscriptions::list_by_topic,
    "GetSubscriptionAttributes" => subscriptions::get_attributes,
    "SetSubscriptionAttributes" => subscriptions::set_attributes,
    "Publish" => publish::publish,
    "PublishBatch" => publish::publish_batch,
}

/// A topic that a call names. It may not exist.
struct TopicAddress {
    client: Client,
    arn: Arn,
    /// The name in Phalanx.
    name: String,
}

/// The topic that a parameter names by its ARN.
fn topic_address(call: &Call, input: &mut Input, parameter: &str) -> Result<TopicAddress, ApiError> {
    let text = input.text(parameter)?.unwrap_or_default();
    let arn: Arn = text.parse().map_err(|()| {
        let parts = text.split(':').count();
        invalid(&format!("{parameter} Reason: An ARN must have at least 6 elements, not {parts}"))
    })?;
    topic_of_arn(call, arn)
}

fn topic_of_arn(call: &Call, arn: Arn) -> Result<TopicAddress, ApiError> {
    let address = call.address(&arn.account, &arn.resource).map_err(|_| no_topic())?;
    let name = format!("{}{TOPIC_SUFFIX}", arn.resource);
    Ok(TopicAddress { client: address.client, arn, name })
}

fn invalid(what: &str) -> ApiError {
    TOPIC_INVALID_PARAMETER.with(format!("Invalid parameter: {what}"))
}

fn no_topic() -> ApiError {
    TOPIC_NOT_FOUND.with("Topic does not exist")
}

/// An error of a call about a topic.
fn topic_error(error: Error) -> ApiError {
    match error {
        _ if error.is_queue_missing() => no_topic(),
        Error::Invalid { message } => invalid(&message),
        other => other.into(),
    }
}

/// Name and value of the attribute that a call sets.
fn read_new_attribute(input: &mut Input) -> Result<(String, String), ApiError> {
    // The decoder makes a list of `AttributeName`, which it is in SQS.
    let name = input.texts("AttributeNames")?.pop().ok_or_else(|| invalid("AttributeName"))?;
    Ok((name, input.text("AttributeValue")?.unwrap_or_default()))
}

/// The attributes among the annotations of a topic or subscription.
fn read_attributes(annotations: &Annotations) -> BTreeMap<String, String> {
    let attributes = annotations.iter().filter_map(|(key, value)| {
        Some((key.strip_prefix(ANNOTATION)?.to_owned(), String::from_utf8_lossy(value).into_owned()))
    });
    attributes.collect()
}

/// Writes attributes into annotations. An empty one is removed.
fn write_attributes(attributes: &BTreeMap<String, String>, annotations: &mut Annotations) {
    for (name, value) in attributes {
        let key = format!("{ANNOTATION}{name}");
        if value.is_empty() {
            annotations.remove(&key);
        } else {
            annotations.insert(key, value.clone().into());
        }
    }
}

/// Whether creating a topic or subscription again asks for nothing new. What was set since does not count.
fn has_all(existing: &Annotations, given: &Annotations) -> bool {
    given.iter().all(|(key, value)| existing.get(key) == Some(value))
}
