//! What becomes of the messages that wait in a binding when it ends.
//!
//! Nobody can receive from a binding, so an ended subscription gets a copy of its backlog. Its relay delivers
//! them to the queue, or to the dead-letter queue if that is missing.

use futures::future::try_join_all;
use phalanx_client::{AccessAction, Error, unix_ms};
use phalanx_gateway::edit_subscription;
use phalanx_levels::Feature;
use tokio::time::{Instant, sleep};

use crate::call::Call;
use crate::sns::errors::topic_error;
use crate::sns::filter::{FilterPolicy, Scope};
use crate::sns::subscription::Subscription;
use crate::sns::subscription::attributes::{FILTER_POLICY, RAW_DELIVERY, REDRIVE_POLICY};
use crate::sns::subscription::backlog::{DRAIN_POLL, RELAY_WAIT};
use crate::sns::subscription::store::{CALLS_MAX, KEY_CHARS, NO_MESSAGES, Store, backlog_settings};
use crate::sns::subscription::subscribe::{check_target, key_of, queue_identity};
use crate::sns::{AttributeTexts, TopicAddress};
use crate::wire::ApiError;

impl Store {
    /// Saves the backlogs of bindings that the caller is about to delete. It may delete some itself.
    pub(in crate::sns) async fn save_backlogs(
        &self,
        call: &Call,
        topic: &TopicAddress,
        ending: &[Subscription],
    ) -> Result<(), ApiError> {
        if !call.may(AccessAction::Manage, &topic.client, &topic.name)
            || !call.state.features.has(Feature::KeptBacklogs)
        {
            return Ok(());
        }
        let deadline = Instant::now() + RELAY_WAIT;
        for some in ending.chunks(CALLS_MAX) {
            try_join_all(some.iter().map(|one| self.save_backlog(call, topic, one, deadline))).await?;
        }
        Ok(())
    }

    /// Deletes the binding whose backlog `ended` has got, but no later one of its name.
    pub(in crate::sns) async fn delete_binding_of(&self, ended: &Subscription) -> Result<(), Error> {
        let admin = self.0.admin();
        let outcome = match admin.binding_info(&ended.topic, &ended.name).await {
            Ok(info) if unix_ms(info.binding.created) == ended.created_ms => {
                admin.delete_binding(&ended.topic, &ended.name).await
            }
            other => other.map(drop),
        };
        match outcome {
            Err(error) if error.is_queue_missing() => Ok(()),
            outcome => outcome,
        }
    }

    async fn save_backlog(
        &self,
        call: &Call,
        topic: &TopicAddress,
        binding: &Subscription,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        // Gateways name a binding after its queue.
        let is_native = binding.queue().is_none_or(|queue| queue.resource != binding.name);
        if is_native || self.wait_for_binding(binding, deadline).await? {
            return Ok(());
        }
        let is_orphan = super::is_orphan(topic, binding).await?;
        // Nobody has checked the right to this queue yet, because a binding does not send there.
        let dead_letters = match binding.dead_letter_queue() {
            // SNS has dropped these messages, too.
            Ok(None) if is_orphan => return Ok(()),
            Ok(Some(queue)) => check_target(call, &queue).ok().map(|namespace| [namespace, queue.resource]),
            _ => None,
        };
        let has_nowhere_to_go = is_orphan && dead_letters.is_none();
        let next_sequence = self.0.admin().topic_info(&topic.name).await.map_err(topic_error)?.next_sequence;
        let successor = successor_of(binding, self.0.namespace(), dead_letters, next_sequence);
        if has_nowhere_to_go {
            return Ok(self.keep_for_operator(successor).await?);
        }
        Ok(self.end_with_topic(successor, AttributeTexts::new()).await?)
    }

    /// Returns whether all earlier messages have left the binding.
    async fn wait_for_binding(&self, binding: &Subscription, deadline: Instant) -> Result<bool, Error> {
        let mut goal = u64::MAX;
        loop {
            let info = match self.0.admin().binding_info(&binding.topic, &binding.name).await {
                Err(error) if error.is_queue_missing() => return Ok(true),
                info => info?,
            };
            goal = goal.min(info.carried_total + info.waiting);
            let is_forwarded = info.carried_total >= goal;
            if is_forwarded || info.target_gone || Instant::now() >= deadline {
                return Ok(is_forwarded);
            }
            sleep(DRAIN_POLL).await;
        }
    }

    /// Leaves a copy of the backlog without a relay, which would drop the messages.
    async fn keep_for_operator(&self, successor: Subscription) -> Result<(), Error> {
        let Some(kept) = self.copy_backlog(successor, AttributeTexts::new()).await? else { return Ok(()) };
        let (wanted, own) = backlog_settings(&kept, NO_MESSAGES);
        let (topic, name) = kept.backlog_parts();
        edit_subscription(&self.0.admin(), topic, &name, |settings, annotations| {
            settings.filter.clone_from(&wanted.filter);
            annotations.extend(own.clone());
        })
        .await?;
        let backlog = kept.backlog();
        tracing::warn!(
            namespace = self.0.namespace(),
            backlog,
            "a subscription of SNS has ended without its queue. Its RedrivePolicy is invalid, or the caller \
             may not send there: move the messages of this backlog, and delete it"
        );
        Ok(())
    }
}

/// The subscription that delivers a binding's backlog. It has only those attributes that a relay can use,
/// because version 0.1 has stored some without a check.
fn successor_of(
    binding: &Subscription,
    namespace: &str,
    dead_letters: Option<[String; 2]>,
    next_sequence: u64,
) -> Subscription {
    let mut successor = binding.clone();
    // With this key, a later subscription of the queue waits for it.
    successor.id.replace_range(..KEY_CHARS, &key_of(&queue_identity(namespace, &binding.name)));
    successor.attributes.retain(|name, value| match name.as_str() {
        FILTER_POLICY => FilterPolicy::parse(value, Scope::Attributes).is_ok(),
        REDRIVE_POLICY => dead_letters.is_some(),
        other => other == RAW_DELIVERY,
    });
    successor.targets.push([namespace.to_owned(), binding.name.clone()]);
    successor.targets.extend(dead_letters);
    // What waits has passed the policy of its time.
    let mut unfiltered = successor.clone();
    unfiltered.attributes.remove(FILTER_POLICY);
    successor.remember_attributes(&unfiltered, next_sequence);
    successor
}
