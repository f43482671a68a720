//! Tells the Python client of f1fe735b from the earlier ones, whose requests are the same (ADR 0052).
//!
//! Where an object has a setting of level 9, responses show one more of that level, with a value that has no
//! effect. Only a client that knows the level sends it back, also when it clears the real setting. A released
//! node would store the mark, so it must be harmless there, too.

use std::any::Any;

use phalanx_proto::v1;
use phalanx_state_machine::command::{QueueSettings, SETTING_RULES};

use super::known_settings::SILENT_LEVEL_MAX;
use crate::convert::topics::{subscription_settings_from_proto, topic_settings_from_proto};
use crate::convert::{self, settings_from_proto};
use crate::routing::node_state::NodeState;
use crate::routing::router;

/// The mark in `forward_dedup_by`.
const NO_HEADER: &str = "phalanx-no-header";
/// The mark where `forward_dedup_by` is taken: deliveries of `priority_burst`, or 1,000 years of
/// `message_ttl_ms`. Python's seconds hold it exactly.
const NEVER: u64 = 1_000 * 365 * 24 * 3_600 * 1_000;

/// Marks all settings in a response. A second call changes nothing.
pub(super) fn add(response: &mut dyn Any) {
    if let Some(queue) = response.downcast_mut::<v1::Queue>() {
        add_to_queue(queue);
    } else if let Some(v1::QueueInfo { queue: Some(queue), .. }) = response.downcast_mut::<v1::QueueInfo>() {
        add_to_queue(queue);
    } else if let Some(page) = response.downcast_mut::<v1::ListQueuesResponse>() {
        page.queues.iter_mut().for_each(add_to_queue);
    } else if let Some(topic) = response.downcast_mut::<v1::Topic>() {
        add_to_topic(topic);
    } else if let Some(v1::TopicInfo { topic: Some(topic), .. }) = response.downcast_mut::<v1::TopicInfo>() {
        add_to_topic(topic);
    } else if let Some(page) = response.downcast_mut::<v1::ListTopicsResponse>() {
        page.topics.iter_mut().for_each(add_to_topic);
    } else if let Some(subscription) = response.downcast_mut::<v1::Subscription>() {
        add_to_subscription(subscription);
    } else if let Some(page) = response.downcast_mut::<v1::ListSubscriptionsResponse>() {
        page.subscriptions.iter_mut().for_each(add_to_subscription);
    }
}

/// Removes the mark from a request, and returns whether it had one.
pub(super) fn remove(state: &NodeState, request: &mut dyn Any) -> bool {
    if let Some(asked) = request.downcast_mut::<v1::UpdateQueueRequest>() {
        asked.settings.as_mut().is_some_and(remove_from_queue)
    } else if let Some(asked) = request.downcast_mut::<v1::CreateQueueRequest>() {
        asked.settings.as_mut().is_some_and(remove_from_queue)
    } else if let Some(asked) = request.downcast_mut::<v1::PutPolicyRequest>() {
        asked.policy.as_mut().and_then(|policy| policy.settings.as_mut()).is_some_and(remove_from_queue)
    } else if let Some(asked) = request.downcast_mut::<v1::UpdateTopicRequest>() {
        asked.settings.as_mut().is_some_and(remove_from_topic)
    } else if let Some(asked) = request.downcast_mut::<v1::CreateTopicRequest>() {
        asked.settings.as_mut().is_some_and(remove_from_topic)
    } else if let Some(asked) = request.downcast_mut::<v1::UpdateSubscriptionRequest>() {
        remove_from_subscription(
            state,
            (&asked.namespace, &asked.topic, &asked.name),
            asked.settings.as_mut(),
        )
    } else if let Some(asked) = request.downcast_mut::<v1::CreateSubscriptionRequest>() {
        remove_from_subscription(
            state,
            (&asked.namespace, &asked.topic, &asked.name),
            asked.settings.as_mut(),
        )
    } else {
        false
    }
}

/// A fixed setting cannot be cleared, so it comes back in any case.
fn needs_mark(settings: &QueueSettings) -> bool {
    let set =
        || SETTING_RULES.iter().filter(|rule| rule.level == SILENT_LEVEL_MAX && (rule.value)(settings) != 0);
    set().next().is_some() && set().all(|rule| !rule.is_fixed)
}

fn add_to_queue(queue: &mut v1::Queue) {
    if needs_mark(&settings_from_proto(queue.settings.clone()))
        && let Some(settings) = &mut queue.settings
    {
        add_to_either(&mut settings.forward_dedup_by, &mut settings.priority_burst);
    }
}

fn add_to_topic(topic: &mut v1::Topic) {
    if let Some(settings) = &mut topic.settings
        && needs_mark(&topic_settings_from_proto(settings.clone()))
    {
        add_to_either(&mut settings.forward_dedup_by, &mut settings.message_ttl_ms);
    }
}

fn add_to_either(header: &mut String, limit: &mut u64) {
    if header.is_empty() {
        header.push_str(NO_HEADER);
    } else if header.as_str() != NO_HEADER && *limit == 0 {
        *limit = NEVER;
    }
}

fn remove_from_queue(settings: &mut v1::QueueSettings) -> bool {
    remove_from_either(&mut settings.forward_dedup_by, &mut settings.priority_burst)
}

fn remove_from_topic(settings: &mut v1::TopicSettings) -> bool {
    remove_from_either(&mut settings.forward_dedup_by, &mut settings.message_ttl_ms)
}

fn remove_from_either(header: &mut String, limit: &mut u64) -> bool {
    if header.as_str() == NO_HEADER {
        header.clear();
    } else if *limit == NEVER {
        *limit = 0;
    } else {
        return false;
    }
    true
}

/// A subscription has no spare value. Its mark is `backoff_on_expiry`, where that delays nothing.
fn shows_switch(settings: &QueueSettings) -> bool {
    let is_idle = settings.backoff.is_none() || !settings.forward_to.is_empty();
    is_idle && !settings.backoff_on_expiry && needs_mark(settings)
}

fn add_to_subscription(subscription: &mut v1::Subscription) {
    if let Some(settings) = &mut subscription.settings
        && shows_switch(&subscription_settings_from_proto(settings.clone()))
    {
        settings.backoff_on_expiry = true;
    }
}

fn remove_from_subscription(
    state: &NodeState,
    (namespace, topic, name): (&str, &str, &str),
    sent: Option<&mut v1::SubscriptionSettings>,
) -> bool {
    let (Some(sent), Ok(namespace)) = (sent, convert::namespace(namespace)) else { return false };
    let Some(row) = router::find_queue_local(state, namespace, &format!("{topic}/{name}")) else {
        return false;
    };
    // Beside a new back-off, the program may mean the switch.
    let adds_backoff = sent.backoff.is_some() && row.settings.backoff.is_none();
    shows_switch(&row.settings) && !adds_backoff && std::mem::take(&mut sent.backoff_on_expiry)
}
