//! `Subscribe`.

use std::time::SystemTime;

use phalanx_client::{AccessAction, Error, unix_ms};
use phalanx_gateway::message_ids::uuid;
use phalanx_gateway::push::{PushError, has_mask};
use phalanx_levels::Feature;
use serde_json::json;

use super::attributes::REDRIVE_POLICY;
use super::store::{KEY_CHARS, Store};
use super::{Protocol, Subscription, confirmation};
use crate::call::{Answer, Call, hashed_id};
use crate::config::HTTP_HOSTS_KEY;
use crate::limits::SUBSCRIPTIONS_MAX;
use crate::queue::{Arn, name};
use crate::region;
use crate::sns::errors::{invalid, topic_error};
use crate::sns::topic::namesake;
use crate::sns::topic::naming::{NAMES_BYTES_MAX, SHORT_NAME_CHARS, exists};
use crate::sns::upgrade::bindings;
use crate::sns::{TopicAddress, topic_address};
use crate::wire::errors::{SERVICE_UNAVAILABLE, SUBSCRIPTION_LIMIT_EXCEEDED};
use crate::wire::input::shortened;
use crate::wire::{ApiError, Input};

/// Attempts while others subscribe the same endpoint.
const ATTEMPTS_MAX: usize = 3;
/// The number of characters from the end of the id that go into the name of a backlog.
pub(super) const NAME_ID_CHARS: usize = 12;

pub(in crate::sns) async fn subscribe(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let topic = topic_address(call, &mut input, "TopicArn").await?;
    call.require(AccessAction::Subscribe, &topic.client, &topic.name, "sns.Subscribe")?;
    let wanted = read(call, &topic, &mut input).await?;
    let wants_arn =
        input.text("ReturnSubscriptionArn")?.is_some_and(|flag| flag.eq_ignore_ascii_case("true"));
    for _ in 0..ATTEMPTS_MAX {
        let Some(subscription) = find_or_create(call, &topic, wanted.clone()).await? else { continue };
        if !subscription.has_all_attributes_of(&wanted) {
            return Err(invalid("Attributes Reason: Subscription already exists with different attributes"));
        }
        if subscription.is_pending {
            confirmation::request(call, &topic, &subscription).await?;
        }
        // A client of SQS keeps the account of its endpoint, so the ARN of its queue shows which is meant.
        let is_meant = subscription
            .queue()
            .map_or(!call.is_account_uncertain, |queue| queue.account == topic.arn.account);
        if is_meant {
            Box::pin(namesake::confirm(call, &topic)).await;
        }
        let is_hidden = subscription.is_pending && !wants_arn;
        let arn = if is_hidden { "pending confirmation".to_owned() } else { subscription.arn() };
        return Ok(json!({ "SubscriptionArn": arn }).into());
    }
    Err(SERVICE_UNAVAILABLE.with("Others change this subscription at the same time."))
}

/// Checks the queues of a subscription, and notes where they are.
pub(super) fn set_targets(
    call: &Call,
    subscription: &mut Subscription,
    dead_letter_queue: Option<Arn>,
) -> Result<(), ApiError> {
    subscription.targets.clear();
    for queue in subscription.queue().into_iter().chain(dead_letter_queue) {
        subscription.targets.push([check_target(call, &queue)?, queue.resource]);
    }
    Ok(())
}

/// A relay sends in the gateway's name, so whoever names a queue must be allowed to. Returns its namespace.
pub(in crate::sns) fn check_target(call: &Call, queue: &Arn) -> Result<String, ApiError> {
    let address = call.address(&queue.account, &queue.resource).map_err(|error| invalid(&error.message))?;
    call.require_send(&address.client, &address.name)?;
    Ok(address.client.namespace().to_owned())
}

pub(super) async fn read(
    call: &Call,
    topic: &TopicAddress,
    input: &mut Input,
) -> Result<Subscription, ApiError> {
    let protocol = read_protocol(&input.required("Protocol")?)?;
    let endpoint = Box::pin(region::resolve_endpoint(call, &topic.arn, input.required("Endpoint")?))
        .await
        .map_err(topic_error)?;
    let (identity, label) = check_endpoint(call, topic, protocol, &endpoint)?;
    let mut id = uuid(call.client.random_id().to_u128());
    id.replace_range(..KEY_CHARS, &key_of(&identity));
    let is_pending = protocol != Protocol::Sqs;
    let mut wanted = Subscription {
        name: backlog_name(topic, &label, &id),
        token: if is_pending { confirmation::new_token(&id)? } else { String::new() },
        id,
        topic_arn: topic.arn.to_string(),
        topic: topic.name.clone(),
        protocol,
        endpoint,
        subscriber: call.caller.as_deref().map(|caller| phalanx_client::subject::name(caller).to_owned()),
        base_url: call.base_url.clone(),
        is_pending,
        created_ms: unix_ms(SystemTime::now()),
        ..Subscription::default()
    };
    let refused = |why: String| invalid(&format!("Attributes Reason: {why}"));
    let mut attributes = input.text_map("Attributes")?;
    region::resolve_policy(call, attributes.get_mut(REDRIVE_POLICY)).await?;
    for (name, value) in attributes {
        wanted.set_attribute(&name, &value).map_err(refused)?;
    }
    let policies = wanted.policies().map_err(refused)?;
    set_targets(call, &mut wanted, policies.dead_letter_queue)?;
    Ok(wanted)
}

/// How the ids of an endpoint's subscriptions begin. `identity` is its URL, or a [`queue_identity`].
pub(in crate::sns) fn key_of(identity: &str) -> String {
    uuid(hashed_id(&[identity]).to_u128())[..KEY_CHARS].to_owned()
}

pub(in crate::sns) fn queue_identity(namespace: &str, name: &str) -> String {
    format!("{namespace} {name}")
}

fn backlog_name(topic: &TopicAddress, label: &str, id: &str) -> String {
    let name = format!("{label}-{}", &id[id.len() - NAME_ID_CHARS..]);
    if has_room_for(topic, &name) { name } else { id[id.len() - SHORT_NAME_CHARS..].to_owned() }
}

fn has_room_for(topic: &TopicAddress, subscription_name: &str) -> bool {
    topic.name.len() + subscription_name.len() <= NAMES_BYTES_MAX
}

fn read_protocol(text: &str) -> Result<Protocol, ApiError> {
    match text.to_ascii_lowercase().as_str() {
        "sqs" => Ok(Protocol::Sqs),
        "http" => Ok(Protocol::Http),
        "https" => Ok(Protocol::Https),
        "email" | "email-json" | "sms" | "application" | "lambda" | "firehose" => {
            Err(invalid(&format!("Protocol Reason: Phalanx delivers to sqs, http and https, not to {text}")))
        }
        _ => Err(invalid(&format!("Amazon SNS does not support this protocol string: {}", shortened(text)))),
    }
}

/// Returns a string that is the same for all ways to name this endpoint, and a word for people.
fn check_endpoint(
    call: &Call,
    topic: &TopicAddress,
    protocol: Protocol,
    endpoint: &str,
) -> Result<(String, String), ApiError> {
    let is_fifo = name::is_fifo(&topic.arn.resource);
    if protocol == Protocol::Sqs {
        let queue = endpoint.parse().ok().filter(Arn::is_queue).ok_or_else(|| invalid("SQS endpoint ARN"))?;
        let identity = queue_identity(&check_target(call, &queue)?, &queue.resource);
        let label = region::naming::plain(&queue.resource);
        return Ok((identity, if name::is_valid(&label) { label } else { "sqs".to_owned() }));
    }
    if is_fifo {
        return Err(invalid("Protocol Reason: A FIFO topic delivers only to queues"));
    }
    if !endpoint.split_once("://").is_some_and(|(scheme, _)| scheme.eq_ignore_ascii_case(protocol.name())) {
        return Err(invalid("Endpoint must match the specified protocol"));
    }
    if has_mask(endpoint) {
        return Err(invalid(
            "Endpoint must have the URL with its password and tokens, not **** (export --with-secrets)",
        ));
    }
    match call.state.sns.poster.pusher().endpoint(endpoint) {
        Ok(_) => Ok((endpoint.to_owned(), protocol.name().to_owned())),
        Err(error @ PushError::HostNotAllowed(_)) => {
            Err(invalid(&format!("Endpoint Reason: {error}: see {HTTP_HOSTS_KEY}")))
        }
        Err(error) => Err(invalid(&format!("Endpoint Reason: {error}"))),
    }
}

pub(super) fn check_queue_type(topic: &TopicAddress, wanted: &Subscription) -> Result<(), ApiError> {
    if wanted.queue().is_some_and(|queue| name::is_fifo(&queue.resource))
        && !name::is_fifo(&topic.arn.resource)
    {
        // SNS has the first words twice.
        let reason = "FIFO SQS Queues can not be subscribed to standard SNS topics";
        return Err(invalid(&format!("Invalid parameter: Endpoint Reason: {reason}")));
    }
    Ok(())
}

/// `None`: somebody else came between.
async fn find_or_create(
    call: &Call,
    topic: &TopicAddress,
    mut wanted: Subscription,
) -> Result<Option<Subscription>, ApiError> {
    if let Some(binding) = find_binding(call, topic, &wanted).await? {
        return Ok(Some(binding));
    }
    // Only here, because version 0.1 has allowed it, and programs subscribe again at each start.
    check_queue_type(topic, &wanted)?;
    let store = Store::of(call, topic);
    match store.get_record(&topic.name, &wanted.id).await? {
        Some(existing) if store.has_backlog(&existing).await? => {
            store.update_filter(&existing).await?;
            return Ok(Some(existing));
        }
        Some(left_over) => wanted.version = left_over.version,
        None if !has_room_for(topic, &wanted.name) => return bind_to_old_topic(call, topic, &wanted).await,
        None if call.state.features.has(Feature::SnsRelays) => {}
        None => return bindings::create(call, topic, &wanted).await,
    }
    if call.state.sns.relays.len() >= SUBSCRIPTIONS_MAX {
        return Err(SUBSCRIPTION_LIMIT_EXCEEDED
            .with(format!("A cluster has at most {SUBSCRIPTIONS_MAX} subscriptions.")));
    }
    match store.create(&wanted).await {
        Err(Error::VersionMismatch { .. }) => return Ok(None),
        outcome => outcome.map_err(topic_error)?,
    }
    store.update_filter(&wanted).await?;
    Ok(Some(wanted))
}

/// A long name that was not shortened leaves room for what it did in version 0.1: a binding to a queue with a
/// very short name.
async fn bind_to_old_topic(
    call: &Call,
    topic: &TopicAddress,
    wanted: &Subscription,
) -> Result<Option<Subscription>, ApiError> {
    if wanted.queue().is_some_and(|queue| has_room_for(topic, &queue.resource)) {
        return bindings::create(call, topic, wanted).await;
    }
    Err(invalid(
        "TopicArn Reason: The name leaves no room for this subscription. Delete the topic, and create it \
         again after `phalanx cluster upgrade`",
    ))
}

/// The binding to the wanted queue. One that has no queue to feed is removed, unless it must stay.
async fn find_binding(
    call: &Call,
    topic: &TopicAddress,
    wanted: &Subscription,
) -> Result<Option<Subscription>, ApiError> {
    let locate = |subscription: &Subscription| {
        subscription.queue().map(|queue| (call.state.settings.namespace(&queue.account), queue.resource))
    };
    let found =
        bindings::list(call, topic).await?.into_iter().find(|binding| locate(binding) == locate(wanted));
    if let Some(binding) = &found
        && bindings::is_orphan(topic, binding).await?
        && !Box::pin(must_stay(call, topic, binding)).await?
    {
        return bindings::delete(call, topic, binding).await.map(|()| None);
    }
    Ok(found)
}

/// Whether a binding must not be replaced. With a `RedrivePolicy`, messages count even while the queue is
/// missing, and a replacement would miss those that are published meanwhile. So the binding waits for its
/// queue, and other attributes are rejected.
async fn must_stay(call: &Call, topic: &TopicAddress, binding: &Subscription) -> Result<bool, ApiError> {
    let store = Store::of(call, topic);
    Ok(matches!(binding.dead_letter_queue(), Ok(Some(_)))
        && call.state.features.has(Feature::KeptBacklogs)
        && !exists(store.0.admin().queue_info(&binding.name).await)?)
}
