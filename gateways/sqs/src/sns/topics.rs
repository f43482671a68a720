//! Topics, their attributes and tags.

use std::collections::BTreeMap;

use phalanx_client::{Annotations, Error, TopicSettings};
use serde_json::{Value, json};

use super::{
    TOPIC_SUFFIX, TopicAddress, has_all, invalid, read_attributes, read_new_attribute, topic_address,
    topic_error, topic_of_arn, write_attributes,
};
use crate::actions::tags;
use crate::call::{Answer, Call};
use crate::queue::name;
use crate::wire::Input;
use crate::wire::errors::ApiError;

/// Attributes of a topic that can be set. Those that Phalanx does not know are kept and have no effect.
const ATTRIBUTES: [&str; 10] = [
    "DisplayName",
    "Policy",
    "DeliveryPolicy",
    "KmsMasterKeyId",
    "SignatureVersion",
    "TracingConfig",
    "FifoTopic",
    "ContentBasedDeduplication",
    "FifoThroughputScope",
    "ArchivePolicy",
];
/// Further attributes without effect are one of these kinds of subscribers, followed by one of
/// [`FEEDBACK_ATTRIBUTES`]. Terraform sets some of them for every topic.
const FEEDBACK_SUBSCRIBERS: [&str; 5] = ["SQS", "HTTP", "Lambda", "Firehose", "Application"];
const FEEDBACK_ATTRIBUTES: [&str; 3] =
    ["SuccessFeedbackRoleArn", "SuccessFeedbackSampleRate", "FailureFeedbackRoleArn"];
/// In SNS every topic has a policy, and tools parse it.
const POLICY_DEFAULT: &str = r#"{"Version":"2008-10-17","Statement":[]}"#;

pub(super) async fn create(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic_name = input.required("Name")?;
    if !name::has_valid_characters(&topic_name) {
        return Err(invalid("Topic Name"));
    }
    let attributes = input.text_map("Attributes")?;
    attributes.keys().try_for_each(|name| check_attribute(name))?;
    let says_fifo = attributes.get("FifoTopic").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    if says_fifo != name::is_fifo(&topic_name) {
        return Err(invalid("Fifo Topic names must end with .fifo, and need the attribute FifoTopic=true"));
    }
    let tags = read_tags(&mut input)?;
    let topic = topic_of_arn(call, call.arn("sns", &call.account, &topic_name))?;
    let mut annotations = Annotations::new();
    write_attributes(&attributes, &mut annotations);
    tags::add(tags, &mut annotations)?;
    let settings = TopicSettings::default();
    match topic.client.admin().create_topic_with(&topic.name, settings, annotations.clone()).await {
        Ok(_) => {}
        Err(Error::AlreadyExists { .. }) => {
            let info = topic.client.admin().topic_info(&topic.name).await.map_err(topic_error)?;
            if !has_all(&info.topic.annotations, &annotations) {
                return Err(invalid("Attributes Reason: Topic already exists with different attributes"));
            }
        }
        Err(error) => return Err(topic_error(error)),
    }
    Ok(json!({ "TopicArn": topic.arn.to_string() }).into())
}

pub(super) async fn delete(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "TopicArn")?;
    match topic.client.admin().delete_topic(&topic.name).await {
        // Deleting a topic that does not exist succeeds, as in SNS.
        Ok(()) | Err(Error::QueueNotFound { .. }) => Ok(Answer::default()),
        Err(error) => Err(topic_error(error)),
    }
}

pub(super) async fn list(call: &Call, _: Input) -> Result<Answer, ApiError> {
    let topics: Vec<Value> =
        all(call).await?.iter().map(|topic| json!({ "TopicArn": topic.arn.to_string() })).collect();
    Ok(json!({ "Topics": topics }).into())
}

/// All topics of the caller's account.
pub(super) async fn all(call: &Call) -> Result<Vec<TopicAddress>, ApiError> {
    let client = call.address(&call.account, "*")?.client;
    let topics = client.admin().list_topics().await?;
    let names = topics.iter().filter_map(|topic| topic.name.strip_suffix(TOPIC_SUFFIX));
    names.map(|name| topic_of_arn(call, call.arn("sns", &call.account, name))).collect()
}

pub(super) async fn get_attributes(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "TopicArn")?;
    let info = topic.client.admin().topic_info(&topic.name).await.map_err(topic_error)?;
    let bindings = topic.client.admin().list_bindings(&topic.name).await.map_err(topic_error)?;
    let mut attributes = read_attributes(&info.topic.annotations);
    attributes.entry("DisplayName".to_owned()).or_default();
    attributes.entry("Policy".to_owned()).or_insert_with(|| POLICY_DEFAULT.to_owned());
    let known = [
        ("TopicArn", topic.arn.to_string()),
        ("Owner", topic.arn.account.clone()),
        ("SubscriptionsConfirmed", bindings.len().to_string()),
        ("SubscriptionsPending", "0".to_owned()),
        ("SubscriptionsDeleted", "0".to_owned()),
    ];
    attributes.extend(known.map(|(name, value)| (name.to_owned(), value)));
    if name::is_fifo(&topic.arn.resource) {
        attributes.insert("FifoTopic".to_owned(), "true".to_owned());
        attributes.entry("ContentBasedDeduplication".to_owned()).or_insert_with(|| "false".to_owned());
    }
    Ok(json!({ "Attributes": attributes }).into())
}

pub(super) async fn set_attributes(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "TopicArn")?;
    let (name, value) = read_new_attribute(&mut input)?;
    check_attribute(&name)?;
    edit(&topic, |annotations| {
        write_attributes(&BTreeMap::from([(name, value)]), annotations);
        Ok(())
    })
    .await
}

pub(super) async fn tag(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "ResourceArn")?;
    let tags = read_tags(&mut input)?;
    edit(&topic, |annotations| tags::add(tags, annotations)).await
}

pub(super) async fn untag(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "ResourceArn")?;
    let keys = input.texts("TagKeys")?;
    edit(&topic, |annotations| {
        tags::remove(&keys, annotations);
        Ok(())
    })
    .await
}

pub(super) async fn list_tags(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "ResourceArn")?;
    let info = topic.client.admin().topic_info(&topic.name).await.map_err(topic_error)?;
    let tags: Vec<Value> = tags::read(&info.topic.annotations)
        .into_iter()
        .map(|(key, value)| json!({ "Key": key, "Value": value }))
        .collect();
    Ok(json!({ "Tags": tags }).into())
}

/// Changes the annotations of a topic. If somebody else changes it at the same time, the caller has to
/// repeat.
async fn edit(
    topic: &TopicAddress,
    change: impl FnOnce(&mut Annotations) -> Result<(), ApiError> + Send,
) -> Result<Answer, ApiError> {
    let admin = topic.client.admin();
    let info = admin.extended().topic_info(&topic.name).await.map_err(topic_error)?.topic();
    let mut annotations = info.annotations.clone();
    change(&mut annotations)?;
    let update =
        admin.extended().update_topic(&topic.name, info.settings(), Some(annotations), Some(info.version));
    update.await.map_err(topic_error)?;
    Ok(Answer::default())
}

fn check_attribute(name: &str) -> Result<(), ApiError> {
    let mut rests = FEEDBACK_SUBSCRIBERS.iter().filter_map(|subscriber| name.strip_prefix(subscriber));
    let is_feedback = rests.any(|rest| FEEDBACK_ATTRIBUTES.contains(&rest));
    if is_feedback || ATTRIBUTES.contains(&name) { Ok(()) } else { Err(invalid("AttributeName")) }
}

fn read_tags(input: &mut Input) -> Result<BTreeMap<String, String>, ApiError> {
    let mut tags = BTreeMap::new();
    for mut tag in input.structures("Tags")? {
        if tags.insert(tag.required("Key")?, tag.text("Value")?.unwrap_or_default()).is_some() {
            return Err(invalid("Duplicated keys are not allowed."));
        }
    }
    Ok(tags)
}
