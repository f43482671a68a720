//! Who may use a subscription, and which of its messages they see.

use std::sync::Arc;

use phalanx_client::headers::amqp10::{TO, TOPIC_COPY, TREE_KEY};
use phalanx_client::{AccessAction, Message, StandaloneSubscription};
use phalanx_gateway_amqp10_kit::connection::Link;
use phalanx_gateway_amqp10_kit::names::TEMPORARY_TREE;
use phalanx_gateway_amqp10_kit::topics::{self, TREE};
use phalanx_levels::Feature;

use super::stored::{Annotation, user_of};
use crate::nodes::{self, require, require_while_attached};
use crate::terminus::SourceQueue;
use crate::{Error, Scope, spellings};

/// The name on which a subscriber needs its right. `carrier` is the topic of Phalanx.
pub(super) fn rule_name(carrier: &str, topic: &str) -> Option<String> {
    match carrier {
        // Only its own connection gets this far.
        TEMPORARY_TREE => None,
        TREE => Some(topics::rule_name(topic)),
        _ => Some(carrier.to_owned()),
    }
}

pub(super) fn rule_name_of(found: &StandaloneSubscription, topic: &str) -> Option<String> {
    rule_name(found.topic.as_ref().map_or(topic, |carrier| &carrier.name), topic)
}

/// Another user than its creator needs a rule for the subscription itself.
pub(super) fn require_creator_or(
    scope: &Scope,
    action: AccessAction,
    found: &StandaloneSubscription,
) -> Result<(), Error> {
    if is_creator(scope, found) { Ok(()) } else { require(scope, action, &found.subscription.queue) }
}

/// What a link reads of a subscription, for as long as the caller may.
pub(super) fn admit(
    scope: &Scope,
    link: &Link,
    found: &StandaloneSubscription,
    topic: &str,
    is_mq_light: bool,
) -> Result<SourceQueue, Error> {
    let mut queue = SourceQueue { name: found.subscription.queue.clone(), ..SourceQueue::default() };
    if let Some(name) = rule_name_of(found, topic) {
        require_while_attached(scope, link, AccessAction::Subscribe, &name)?;
    }
    let is_creator = is_creator(scope, found);
    if !is_creator {
        require_while_attached(scope, link, AccessAction::Receive, &queue.name)?;
    }
    // A whole spelling also gets messages of the plain one, which has its own rules from that level on.
    let is_whole = scope.state.features.has(Feature::MqAddresses)
        && spellings::plain(topic).is_some()
        && found.topic.as_ref().is_some_and(|carrier| carrier.name == TREE);
    let has_other_topics = is_whole || topics::has_wildcards(topic);
    if has_other_topics || is_mq_light {
        let scope = scope.clone();
        let topic = topic.to_owned();
        queue.screen = Some(Arc::new(move |message: &mut Message| {
            let published =
                if has_other_topics { topics::topic_string(&message.routing_key) } else { topic.clone() };
            let allows =
                |topic: &str| nodes::allows(&scope, AccessAction::Subscribe, &topics::rule_name(topic));
            let is_copy = has_other_topics && message.headers.contains_key(TOPIC_COPY);
            let may_read_whole = || {
                let key = message.headers.get(TREE_KEY).and_then(|key| str::from_utf8(key).ok());
                key.map(topics::topic_string).is_some_and(|whole| {
                    spellings::plain(&whole) == Some(published.as_str())
                        && spellings::has_rule_only_for_whole(&scope, AccessAction::Subscribe, &whole)
                })
            };
            let may_read = (allows(&published) || (is_whole && may_read_whole()))
                && (!is_copy || nodes::allows(&scope, AccessAction::Subscribe, &published));
            // A guest must not drop the creator's messages. Nor must one whose link is about to be ended.
            let is_denied = is_creator && !may_read && allows(&topic);
            // Only this tells a subscriber the topic. MQ Light's client fails without it.
            message.headers.entry(TO.to_owned()).or_insert_with(|| published.into());
            !is_denied
        }));
    }
    Ok(queue)
}

pub(super) fn may_manage(scope: &Scope, found: &StandaloneSubscription) -> bool {
    is_creator(scope, found) || scope.allows(AccessAction::Manage, &found.subscription.queue)
}

pub(super) fn is_creator(scope: &Scope, found: &StandaloneSubscription) -> bool {
    Annotation::read(&found.subscription.annotations).is_some_and(|stored| stored.creator == user_of(scope))
}
