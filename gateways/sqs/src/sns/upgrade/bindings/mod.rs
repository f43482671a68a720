//! Subscriptions that are bindings: all that were made below feature level 9. Gateways of version 0.1 know no
//! others. The cluster moves their messages, so they can do only what a binding can.

mod backlog;
pub(crate) mod filter;
mod form;
mod outdated;
mod verdicts;

use phalanx_client::{Annotations, Binding, Conditions, Error, unix_ms};
use phalanx_gateway::message_ids::uuid;

use crate::call::Call;
use crate::sns::errors::{invalid, topic_error};
use crate::sns::filter::Scope;
use crate::sns::subscription::attributes::FILTER_POLICY;
use crate::sns::subscription::store::Store;
use crate::sns::subscription::{Protocol, Subscription};
use crate::sns::{TopicAddress, read_attributes, write_attributes};
use crate::wire::ApiError;
pub(in crate::sns) use form::FormCache;
pub(crate) use outdated::preview_upgrade;
pub(in crate::sns) use outdated::warn_of_outdated;
use phalanx_levels::Feature;
use verdicts::{STRICT_ANNOTATION, with_verdicts};
pub(in crate::sns) use verdicts::{add_verdicts, compared_types};

/// The bindings of a topic, as the caller may see them.
pub(in crate::sns) async fn list(call: &Call, topic: &TopicAddress) -> Result<Vec<Subscription>, ApiError> {
    let bindings = topic.client.admin().list_bindings(&topic.name).await.map_err(topic_error)?;
    Ok(bindings.iter().map(|binding| to_subscription(call, topic, binding)).collect())
}

/// `None`: somebody else has made it meanwhile.
pub(in crate::sns) async fn create(
    call: &Call,
    topic: &TopicAddress,
    wanted: &Subscription,
) -> Result<Option<Subscription>, ApiError> {
    let queue = wanted.queue().filter(|queue| queue.account == topic.arn.account);
    let queue =
        queue.ok_or_else(|| needs_relay("the endpoint is no queue in the account of the topic"))?.resource;
    let mut annotations = Annotations::new();
    write_attributes(&wanted.attributes, &mut annotations);
    let admin = topic.client.admin();
    let created =
        admin.create_binding_with(&topic.name, &queue, &queue, conditions(wanted)?, None, annotations).await;
    call.state.sns.binding_forms.forget();
    match created {
        Ok(binding) => Ok(Some(to_subscription(call, topic, &binding))),
        Err(Error::AlreadyExists { .. }) => Ok(None),
        Err(error) => Err(topic_error(error)),
    }
}

/// Stores the attribute `name` of `changed`.
pub(in crate::sns) async fn update(
    call: &Call,
    topic: &TopicAddress,
    changed: &Subscription,
    name: &str,
) -> Result<(), ApiError> {
    let admin = topic.client.admin();
    let mut annotations =
        admin.binding_info(&topic.name, &changed.name).await.map_err(topic_error)?.binding.annotations;
    write_attributes(&[(name.to_owned(), changed.attribute(name).to_owned())].into(), &mut annotations);
    let mut wanted = conditions(changed)?;
    // A message with verdicts may be on its way.
    if call.state.features.has(Feature::Verdicts) {
        wanted = with_verdicts(wanted, &topic.name, &changed.name);
        if name == FILTER_POLICY {
            annotations.insert(STRICT_ANNOTATION.to_owned(), "true".into());
        }
    }
    let version = Some(changed.version);
    let update = admin.update_binding_with(&topic.name, &changed.name, wanted, Some(annotations), version);
    update.await.map_err(topic_error)?;
    call.state.sns.binding_forms.forget();
    call.state.sns.topics.forget(topic);
    Ok(())
}

pub(in crate::sns) async fn delete(
    call: &Call,
    topic: &TopicAddress,
    binding: &Subscription,
) -> Result<(), ApiError> {
    Box::pin(Store::of(call, topic).save_backlogs(call, topic, std::slice::from_ref(binding))).await?;
    match topic.client.admin().delete_binding(&topic.name, &binding.name).await {
        Err(error) if error.is_queue_missing() => Ok(()),
        outcome => outcome.map_err(topic_error),
    }
}

/// Whether its queue was deleted, and no new queue of that name has inherited it.
pub(in crate::sns) async fn is_orphan(
    topic: &TopicAddress,
    subscription: &Subscription,
) -> Result<bool, ApiError> {
    // `binding_info` asks the binding's shard, whose node may not know of the new queue yet.
    let bindings = topic.client.admin().list_bindings(&topic.name).await.map_err(topic_error)?;
    Ok(bindings.iter().any(|binding| binding.name == subscription.name && binding.state == "target-deleted"))
}

fn conditions(subscription: &Subscription) -> Result<Conditions, ApiError> {
    if subscription.scope() == Scope::Body {
        return Err(needs_relay("FilterPolicyScope is MessageBody"));
    }
    let filter = filter::to_filter(subscription.attribute(FILTER_POLICY));
    let filter = filter.map_err(|why| needs_relay(&format!("{FILTER_POLICY}: {why}")))?;
    Ok(Conditions { filter, ..Conditions::default() })
}

fn needs_relay(why: &str) -> ApiError {
    invalid(&format!("{why}. This needs a subscription that was made after `phalanx cluster upgrade`"))
}

fn to_subscription(call: &Call, topic: &TopicAddress, binding: &Binding) -> Subscription {
    Subscription {
        id: uuid(binding.uid.into()),
        topic_arn: topic.arn.to_string(),
        topic: topic.name.clone(),
        name: binding.name.clone(),
        protocol: Protocol::Sqs,
        endpoint: call.arn("sqs", &topic.arn.account, &binding.target).to_string(),
        attributes: read_attributes(&binding.annotations),
        created_ms: unix_ms(binding.created),
        is_binding: true,
        version: binding.version,
        ..Subscription::default()
    }
}
