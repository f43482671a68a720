//! `Unsubscribe`, `GetSubscriptionAttributes` and `SetSubscriptionAttributes`.

use phalanx_client::AccessAction;
use serde_json::json;

use super::attributes::{DELIVERY_POLICY, FILTER_POLICY, FILTER_POLICY_SCOPE, RAW_DELIVERY, REDRIVE_POLICY};
use super::store::Store;
use super::subscribe::set_targets;
use super::{Protocol, Subscription};
use crate::call::{Answer, Call};
use crate::queue::Arn;
use crate::region;
use crate::region::naming::show_policy;
use crate::sns::errors::{invalid, no_subscription};
use crate::sns::upgrade::bindings;
use crate::sns::{TopicAddress, find_subscribed, read_arn, read_new_attribute};
use crate::wire::errors::TOPIC_NOT_FOUND;
use crate::wire::{ApiError, Input};

pub(in crate::sns) async fn unsubscribe(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let Some((topic, subscription)) = find(call, &mut input).await? else { return Ok(Answer::default()) };
    if subscription.is_binding {
        bindings::delete(call, &topic, &subscription).await?;
    } else {
        require_owner(call, &topic, &subscription, "sns.Unsubscribe")?;
        Box::pin(Store::of(call, &topic).end(call, subscription)).await?;
    }
    Ok(Answer::default())
}

/// Whether the caller may end this subscription without managing its topic.
pub(crate) async fn is_of_caller(call: &Call, arn: &str) -> Result<bool, ApiError> {
    let mut input = Input::new(json!({ "SubscriptionArn": arn }))?;
    let found = find(call, &mut input).await?;
    Ok(found.is_some_and(|(topic, found)| !found.is_binding && is_own(call, &topic, &found)))
}

pub(in crate::sns) async fn get_attributes(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let (topic, subscription) = find(call, &mut input).await?.ok_or_else(no_subscription)?;
    let mut attributes = subscription.summary(call, &topic);
    attributes.extend(subscription.attributes.clone());
    attributes.remove(FILTER_POLICY_SCOPE);
    if let Some(policy) = attributes.get_mut(REDRIVE_POLICY) {
        show_policy(policy);
    }
    let mut show = |name: &str, value: &str| attributes.insert(name.to_owned(), value.to_owned());
    show(RAW_DELIVERY, subscription.attribute(RAW_DELIVERY));
    show("PendingConfirmation", &subscription.is_pending.to_string());
    show("ConfirmationWasAuthenticated", &(subscription.protocol == Protocol::Sqs).to_string());
    show(
        "SubscriptionPrincipal",
        &Arn::of_caller(&topic.arn.account, subscription.subscriber.as_deref()).to_string(),
    );
    if !subscription.attribute(FILTER_POLICY).is_empty() {
        show(FILTER_POLICY_SCOPE, subscription.attribute(FILTER_POLICY_SCOPE));
    }
    if subscription.protocol != Protocol::Sqs
        && let Ok(policies) = subscription.policies()
    {
        let known =
            call.state.sns.topics.find_current(&call.state, topic.client.namespace(), &topic.name).await?;
        show(
            "EffectiveDeliveryPolicy",
            &known.delivery_policy.apply(&policies.delivery).effective_json().to_string(),
        );
    }
    Ok(json!({ "Attributes": attributes }).into())
}

pub(in crate::sns) async fn set_attributes(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let (name, mut value) = read_new_attribute(&mut input)?;
    region::resolve_policy(call, (name == REDRIVE_POLICY).then_some(&mut value)).await?;
    let (topic, old) = find(call, &mut input).await?.ok_or_else(no_subscription)?;
    let mut subscription = old.clone();
    subscription.set_attribute(&name, &value).map_err(|why| invalid(&why))?;
    let policies = subscription.policies().map_err(|why| invalid(&why))?;
    if subscription.is_binding {
        return bindings::update(call, &topic, &subscription, &name).await.map(|()| Answer::default());
    }
    require_owner(call, &topic, &subscription, "sns.SetSubscriptionAttributes")?;
    set_targets(call, &mut subscription, policies.dead_letter_queue)?;
    let store = Store::of(call, &topic);
    // A dead-letter queue is to catch what waits, too, and a higher rate is to speed it up.
    if name == REDRIVE_POLICY || name == DELIVERY_POLICY {
        store.update(&subscription).await?;
    } else {
        Box::pin(store.change(call, &old, subscription)).await?;
    }
    Ok(Answer::default())
}

fn is_own(call: &Call, topic: &TopicAddress, subscription: &Subscription) -> bool {
    subscription.subscriber.as_deref() == call.caller.as_deref().map(phalanx_client::subject::name)
        && call.may(AccessAction::Subscribe, &topic.client, &topic.name)
}

/// A subscription is for its subscriber to change, and for those who manage the topic.
pub(super) fn require_owner(
    call: &Call,
    topic: &TopicAddress,
    subscription: &Subscription,
    operation: &'static str,
) -> Result<(), ApiError> {
    let action =
        if is_own(call, topic, subscription) { AccessAction::Subscribe } else { AccessAction::Manage };
    call.require(action, &topic.client, &topic.name, operation)
}

/// The subscription that the parameter `SubscriptionArn` names.
async fn find(call: &Call, input: &mut Input) -> Result<Option<(TopicAddress, Subscription)>, ApiError> {
    let arn = read_arn(input, "SubscriptionArn")?;
    let (topic_name, id) = arn.resource.rsplit_once(':').ok_or_else(|| invalid("SubscriptionId"))?;
    let Some(topic) =
        find_subscribed(call, Arn { resource: topic_name.to_owned(), ..arn.clone() }, id).await?
    else {
        return Ok(None);
    };
    // This also shows that the caller may see the topic.
    let binding = match bindings::list(call, &topic).await {
        Err(error) if error.error == TOPIC_NOT_FOUND => return Ok(None),
        listed => listed?.into_iter().find(|binding| binding.id == id),
    };
    let found = match binding {
        None => Store::of(call, &topic).get(&topic.name, id).await?,
        binding => binding,
    };
    Ok(found.map(|subscription| (topic, subscription)))
}
