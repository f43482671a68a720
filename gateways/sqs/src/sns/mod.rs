//! Amazon SNS: topics that feed queues and HTTP endpoints.
//!
//! An SNS topic `orders` is the Phalanx topic `orders.topic`, because in AWS a topic and a queue may have the
//! same name. A subscription is a subscription of Phalanx, which a [relay] consumes (docs/adr/0053). Only the
//! Query protocol is needed: no SDK speaks another one to SNS.

pub(crate) mod delivery_policy;
pub(crate) mod errors;
pub(crate) mod filter;
mod listing;
mod message_attributes;
pub(crate) mod notification;
mod publish;
pub(crate) mod relay;
pub(crate) mod signing;
pub(crate) mod subscription;
pub(crate) mod topic;
pub(crate) mod upgrade;

use std::collections::BTreeMap;

use phalanx_client::{Annotations, Client};
use phalanx_gateway::Callers;
use phalanx_gateway::relay::{Poster, RelayFailures, RelayMemory};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::Settings;
use crate::call::{Call, define_actions};
use crate::config::is_region;
use crate::queue::Arn;
use crate::region::naming::{qualified, shown};
use crate::region::{RegionalName, Service};
use crate::wire::{ApiError, Input};
use errors::{invalid, no_topic, topic_error};
use subscription::store::Store;
use upgrade::bindings;

/// Begins the annotation of an attribute of a topic or binding.
const ANNOTATION: &str = "sns.attribute.";

define_actions! {
    "CreateTopic" => topic::create,
    "DeleteTopic" => topic::delete,
    "ListTopics" => listing::topics,
    "GetTopicAttributes" => topic::get_attributes,
    "SetTopicAttributes" => topic::set_attributes,
    "AddPermission" => topic::permissions::add,
    "RemovePermission" => topic::permissions::remove,
    "TagResource" => topic::tag,
    "UntagResource" => topic::untag,
    "ListTagsForResource" => topic::list_tags,
    "Subscribe" => subscription::subscribe::subscribe,
    "ConfirmSubscription" => subscription::confirmation::confirm,
    "Unsubscribe" => subscription::actions::unsubscribe,
    "ListSubscriptions" => listing::subscriptions,
    "ListSubscriptionsByTopic" => listing::subscriptions_by_topic,
    "GetSubscriptionAttributes" => subscription::actions::get_attributes,
    "SetSubscriptionAttributes" => subscription::actions::set_attributes,
    "Publish" => publish::publish,
    "PublishBatch" => publish::publish_batch,
}

/// Attributes of a topic or subscription, by name.
type AttributeTexts = BTreeMap<String, String>;

/// What the calls and the relays of one gateway share.
pub(crate) struct SnsState {
    topics: topic::cache::TopicCache,
    namesakes: topic::namesake::NamesakeCache,
    binding_forms: bindings::FormCache,
    pub(crate) signer: signing::Signer,
    poster: Poster,
    /// Relay failures, keyed by subscription id, or by `topic/UID` for topics.
    failures: RelayFailures,
    /// Memory for messages on their way to queues. Endpoints that hang cannot use it up.
    move_memory: RelayMemory,
    /// The relay tasks, one for each subscription.
    relays: TaskTracker,
    /// Requests for a confirmation that are on their way.
    confirmations: TaskTracker,
}

impl SnsState {
    pub(crate) fn new(callers: &Callers, settings: &Settings, shutdown: CancellationToken) -> Self {
        let pool = |name| settings.memory.pool(name, None);
        let hosts = settings.allowed_hosts.clone();
        Self {
            topics: topic::cache::TopicCache::default(),
            namesakes: topic::namesake::NamesakeCache::default(),
            binding_forms: bindings::FormCache::default(),
            signer: signing::Signer::new(callers.own()),
            failures: RelayFailures::new(callers, "sns"),
            poster: Poster::new(hosts, RelayMemory::new(pool("pushes")), pool("push_requests"), shutdown),
            move_memory: RelayMemory::new(pool("moves")),
            relays: TaskTracker::new(),
            confirmations: TaskTracker::new(),
        }
    }
}

/// A topic that a call names. It may not exist.
struct TopicAddress {
    /// Acts for the caller.
    client: Client,
    arn: Arn,
    /// The name in Phalanx.
    name: String,
}

/// The topic that a parameter names by its ARN.
async fn topic_address(call: &Call, input: &mut Input, parameter: &str) -> Result<TopicAddress, ApiError> {
    topic_of_arn(call, read_arn(input, parameter)?).await
}

fn read_arn(input: &mut Input, parameter: &str) -> Result<Arn, ApiError> {
    let text = input.text(parameter)?;
    let text =
        text.ok_or_else(|| invalid(&format!("{parameter} Reason: no value for required parameter")))?;
    text.parse().map_err(|()| match text.split(':').count() {
        parts @ ..6 => {
            invalid(&format!("{parameter} Reason: An ARN must have at least 6 elements, not {parts}"))
        }
        _ => invalid(parameter),
    })
}

async fn topic_of_arn(call: &Call, arn: Arn) -> Result<TopicAddress, ApiError> {
    find_address(call, arn).await?.ok_or_else(no_topic)
}

/// `None`: no topic can have this ARN.
async fn find_address(call: &Call, arn: Arn) -> Result<Option<TopicAddress>, ApiError> {
    let Ok(address) = call.address(&arn.account, &arn.resource) else { return Ok(None) };
    let location =
        Box::pin(RegionalName::new(call, Service::Sns, &address).resolve()).await.map_err(topic_error)?;
    if location.contradicts(call, &arn) {
        return Err(invalid("TopicArn Reason: its region is not that of the request"));
    }
    stored_address(call, address.client, Arn { resource: location.name, ..arn }).await.map(Some)
}

/// The topic whose name, plain or qualified, is that in `arn`.
async fn stored_address(call: &Call, client: Client, arn: Arn) -> Result<TopicAddress, ApiError> {
    let name = topic::naming::stored_name(&call.state, client.namespace(), &arn.resource)
        .await
        .map_err(topic_error)?;
    Ok(TopicAddress { client, arn: shown(&arn), name })
}

/// The topic of the subscription `id`. The links that confirm and end one are not signed, so they have no
/// region but that of their ARN.
async fn find_subscribed(call: &Call, arn: Arn, id: &str) -> Result<Option<TopicAddress>, ApiError> {
    if call.signed_region.is_none() && is_region(&arn.region) {
        let regional = Arn { resource: qualified(&arn.resource, &arn.region), ..arn.clone() };
        if let Some(topic) = find_address(call, regional).await?
            && Box::pin(Store::of(call, &topic).get(&topic.name, id)).await?.is_some()
        {
            return Ok(Some(topic));
        }
    }
    find_address(call, arn).await
}

/// Name and value of the attribute that a call sets.
fn read_new_attribute(input: &mut Input) -> Result<(String, String), ApiError> {
    // The decoder makes a list of `AttributeName`, which it is in SQS.
    let name = input.texts("AttributeNames")?.pop().ok_or_else(|| invalid("AttributeName"))?;
    Ok((name, input.text("AttributeValue")?.unwrap_or_default()))
}

/// The attributes among the annotations of a topic or binding.
fn read_attributes(annotations: &Annotations) -> AttributeTexts {
    let attributes = annotations.iter().filter_map(|(key, value)| {
        Some((key.strip_prefix(ANNOTATION)?.to_owned(), String::from_utf8_lossy(value).into_owned()))
    });
    attributes.collect()
}

/// Writes attributes into annotations. An empty one is removed.
fn write_attributes(attributes: &AttributeTexts, annotations: &mut Annotations) {
    for (name, value) in attributes {
        crate::protections::warn_if_asked_for(name, value);
        let key = format!("{ANNOTATION}{name}");
        if value.is_empty() {
            annotations.remove(&key);
        } else {
            annotations.insert(key, value.clone().into());
        }
    }
}
