//! Subscriptions of queues: bindings from the topic to the queue.

use std::collections::BTreeMap;

use phalanx_client::{Annotations, Binding, Conditions, Error};
use serde_json::{Value, json};

use super::{
    TopicAddress, filter_policy, has_all, invalid, no_topic, read_attributes, read_new_attribute,
    topic_address, topic_error, topic_of_arn, topics, write_attributes,
};
use crate::call::{Answer, Call};
use crate::message::id::uuid;
use crate::queue::Arn;
use crate::wire::Input;
use crate::wire::errors::{ApiError, TOPIC_NOT_FOUND};

/// Whether the queue gets the message as it was published.
pub(super) const RAW_DELIVERY: &str = "RawMessageDelivery";
const FILTER_POLICY: &str = "FilterPolicy";
const FILTER_POLICY_SCOPE: &str = "FilterPolicyScope";
/// Attributes that can be set. The last two are kept and have no effect.
const ATTRIBUTES: [&str; 5] =
    [RAW_DELIVERY, FILTER_POLICY, FILTER_POLICY_SCOPE, "RedrivePolicy", "DeliveryPolicy"];

pub(super) async fn subscribe(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "TopicArn")?;
    let protocol = input.required("Protocol")?;
    if protocol != "sqs" {
        let text = format!(
            "Amazon SNS does not support this protocol string: {protocol}. Here only sqs is supported"
        );
        return Err(invalid(&text));
    }
    let endpoint = input.required("Endpoint")?;
    let queue: Arn = endpoint.parse().map_err(|()| invalid("SQS endpoint ARN"))?;
    if queue.account != topic.arn.account {
        return Err(invalid("Endpoint Reason: The queue must be in the account of the topic"));
    }
    let attributes = input.text_map("Attributes")?;
    let conditions = conditions(&attributes)?;
    let admin = topic.client.admin();
    let mut annotations = Annotations::new();
    write_attributes(&attributes, &mut annotations);
    let (name, target) = (&queue.resource, &queue.resource);
    let created = admin.create_binding_with(&topic.name, name, target, conditions, None, annotations.clone());
    let binding = match created.await {
        Ok(binding) => binding,
        // Subscribing a queue twice gives the subscription that is there.
        Err(Error::AlreadyExists { .. }) => {
            let bindings = admin.list_bindings(&topic.name).await.map_err(topic_error)?;
            let existing = bindings.into_iter().find(|binding| binding.target == queue.resource);
            let existing = existing.ok_or_else(|| invalid("Endpoint"))?;
            if !has_all(&existing.annotations, &annotations) {
                let text = "Attributes Reason: Subscription already exists with different attributes";
                return Err(invalid(text));
            }
            existing
        }
        Err(error) => return Err(topic_error(error)),
    };
    call.state.subscriptions.forget();
    Ok(json!({ "SubscriptionArn": subscription_arn(&topic, &binding) }).into())
}

pub(super) async fn unsubscribe(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    match find(call, &mut input).await {
        Ok((topic, binding)) => {
            topic.client.admin().delete_binding(&topic.name, &binding.name).await.map_err(topic_error)?;
        }
        Err(error) if error.error == TOPIC_NOT_FOUND => {}
        Err(error) => return Err(error),
    }
    Ok(Answer::default())
}

pub(super) async fn list(call: &Call, _: Input) -> Result<Answer, ApiError> {
    let mut shown = Vec::new();
    for topic in topics::all(call).await? {
        shown.extend(show_all(call, &topic).await?);
    }
    Ok(json!({ "Subscriptions": shown }).into())
}

pub(super) async fn list_by_topic(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "TopicArn")?;
    Ok(json!({ "Subscriptions": show_all(call, &topic).await? }).into())
}

pub(super) async fn get_attributes(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let (topic, binding) = find(call, &mut input).await?;
    let mut attributes = read_attributes(&binding.annotations);
    attributes.entry(RAW_DELIVERY.to_owned()).or_insert_with(|| "false".to_owned());
    if attributes.contains_key(FILTER_POLICY) {
        attributes.insert(FILTER_POLICY_SCOPE.to_owned(), "MessageAttributes".to_owned());
    }
    let known = [
        ("SubscriptionArn", subscription_arn(&topic, &binding)),
        ("TopicArn", topic.arn.to_string()),
        ("Owner", topic.arn.account.clone()),
        ("Protocol", "sqs".to_owned()),
        ("Endpoint", endpoint(call, &topic, &binding)),
        ("PendingConfirmation", "false".to_owned()),
        ("ConfirmationWasAuthenticated", "true".to_owned()),
    ];
    attributes.extend(known.map(|(name, value)| (name.to_owned(), value)));
    Ok(json!({ "Attributes": attributes }).into())
}

pub(super) async fn set_attributes(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let (name, value) = read_new_attribute(&mut input)?;
    let (topic, binding) = find(call, &mut input).await?;
    let mut annotations = binding.annotations;
    // An empty text removes a filter policy, but is no valid flag.
    if name != FILTER_POLICY || !value.is_empty() {
        conditions(&BTreeMap::from([(name.clone(), value.clone())]))?;
    }
    write_attributes(&BTreeMap::from([(name, value)]), &mut annotations);
    let conditions = conditions(&read_attributes(&annotations))?;
    let admin = topic.client.admin();
    let (name, version) = (&binding.name, Some(binding.version));
    let update = admin.update_binding_with(&topic.name, name, conditions, Some(annotations), version);
    update.await.map_err(topic_error)?;
    call.state.subscriptions.forget();
    Ok(Answer::default())
}

/// Checks the attributes of a subscription. Returns which messages it gets.
fn conditions(attributes: &BTreeMap<String, String>) -> Result<Conditions, ApiError> {
    for (name, value) in attributes {
        if !ATTRIBUTES.contains(&name.as_str()) {
            return Err(invalid("AttributeName"));
        }
        if name == RAW_DELIVERY && !matches!(value.to_ascii_lowercase().as_str(), "true" | "false") {
            return Err(invalid(&format!("{RAW_DELIVERY}: Invalid value [{value}]. Must be true or false.")));
        }
        if name == FILTER_POLICY_SCOPE && value != "MessageAttributes" {
            return Err(invalid(&format!("{FILTER_POLICY_SCOPE}: only MessageAttributes is supported")));
        }
    }
    let policy = attributes.get(FILTER_POLICY).map_or("", String::as_str);
    let filter =
        filter_policy::to_filter(policy).map_err(|why| invalid(&format!("{FILTER_POLICY}: {why}")))?;
    Ok(Conditions { filter, ..Conditions::default() })
}

/// The subscription that the parameter `SubscriptionArn` names.
async fn find(call: &Call, input: &mut Input) -> Result<(TopicAddress, Binding), ApiError> {
    let text = input.text("SubscriptionArn")?.unwrap_or_default();
    let arn: Option<Arn> = text.parse().ok();
    let parts = arn.as_ref().and_then(|arn| arn.resource.rsplit_once(':'));
    let Some((topic_name, id)) = parts.map(|(topic, id)| (topic.to_owned(), id.to_owned())) else {
        let count = text.split(':').count();
        return Err(invalid(&format!(
            "SubscriptionArn Reason: An ARN must have at least 6 elements, not {count}"
        )));
    };
    let account = arn.map(|arn| arn.account).unwrap_or_default();
    let topic = topic_of_arn(call, call.arn("sns", &account, &topic_name))?;
    let bindings = topic.client.admin().list_bindings(&topic.name).await.map_err(topic_error)?;
    let found = bindings.into_iter().find(|binding| subscription_id(binding) == id);
    found.map(|binding| (topic, binding)).ok_or_else(|| TOPIC_NOT_FOUND.with("Subscription does not exist"))
}

async fn show_all(call: &Call, topic: &TopicAddress) -> Result<Vec<Value>, ApiError> {
    let bindings = topic.client.admin().list_bindings(&topic.name).await;
    let bindings = bindings.map_err(|error| match error {
        Error::QueueNotFound { .. } => no_topic(),
        other => topic_error(other),
    })?;
    let show = |binding: &Binding| {
        json!({
            "SubscriptionArn": subscription_arn(topic, binding),
            "TopicArn": topic.arn.to_string(),
            "Owner": topic.arn.account,
            "Protocol": "sqs",
            "Endpoint": endpoint(call, topic, binding),
        })
    };
    Ok(bindings.iter().map(show).collect())
}

fn endpoint(call: &Call, topic: &TopicAddress, binding: &Binding) -> String {
    call.arn("sqs", &topic.arn.account, &binding.target).to_string()
}

fn subscription_arn(topic: &TopicAddress, binding: &Binding) -> String {
    format!("{}:{}", topic.arn, subscription_id(binding))
}

/// An ARN ends with a UUID.
pub(super) fn subscription_id(binding: &Binding) -> String {
    uuid(binding.uid.into())
}
