//! Brings what other protocols send to a Phalanx topic to the `SUB` whose topic string has that name.
//!
//! The `SUB` stays a binding of the topic tree, because a binding of the Phalanx topic would end with that
//! topic, or with its queue. It gets a feed: a standalone subscription of the topic that forwards by name.

use phalanx_client::headers::amqp10::TREE_KEY;
use phalanx_client::{
    Annotations, Conditions, Extended, StandaloneSubscription, SubscriptionSettings, SubscriptionStart,
    TopicName,
};
use phalanx_gateway::edit_subscription;
use phalanx_gateway::quote::filter_string;
use phalanx_gateway_amqp10_kit::names::Names;
use phalanx_gateway_amqp10_kit::sql::split_options;
use phalanx_gateway_amqp10_kit::topics;

use super::{Step, StepError, if_found, refuse};
use crate::declarations;

/// The name of the feed of the `SUB` with this binding. A stored format.
pub(crate) fn feed_name(binding: &str) -> String {
    format!("mq.{binding}.topic")
}

impl Step<'_> {
    /// Creates, updates or deletes the feed. Returns whether it has differed.
    pub(super) async fn align_feed(
        &self,
        name: &str,
        conditions: &Conditions,
        target: &str,
    ) -> Result<bool, StepError> {
        let admin = self.client.admin();
        let source = self.source_of_feed(conditions, target).await?;
        let filter = filter_of_feed(conditions);
        let existing = if_found(admin.standalone_subscription(name).await)?;
        if let Some(feed) = &existing {
            let settings = feed.subscription.settings();
            let has_source = source.is_some() && feed.topic.as_ref().map(|one| &one.name) == source.as_ref();
            if has_source && settings.extra.forward_to.as_deref() == Some(target) {
                let differs = settings.filter != filter;
                if differs && !self.is_dry_run {
                    edit_subscription(&admin, "", name, |stored, _| stored.filter.clone_from(&filter))
                        .await?;
                }
                return Ok(differs);
            }
            self.delete_former_feed(feed).await?;
        }
        let Some(source) = source else { return Ok(existing.is_some()) };
        if !self.is_dry_run {
            let mut settings = Extended::<SubscriptionSettings>::default();
            settings.base.filter = filter;
            settings.extra.forward_to = Some(target.to_owned());
            let topic = TopicName::new("", &source);
            let start = SubscriptionStart::Latest;
            let admin = admin.declaring(declarations::feed());
            admin.create_standalone_subscription(name, &topic, settings, start, Annotations::new()).await?;
        }
        Ok(true)
    }

    /// The Phalanx topic whose messages the target would miss.
    async fn source_of_feed(
        &self,
        conditions: &Conditions,
        target: &str,
    ) -> Result<Option<String>, StepError> {
        let pattern = &conditions.pattern;
        if pattern.is_empty() || pattern.split('.').any(|level| matches!(level, "*" | "#")) {
            return Ok(None);
        }
        let names = Names::new(self.client.clone(), self.features.clone());
        let found =
            Box::pin(names.native_topic(self.client.namespace(), &topics::topic_string(pattern))).await;
        let Some(topic) = found.map_err(|error| refuse(error.description))? else { return Ok(None) };
        // An operator may have closed the gap, and a feed would then double each message.
        let bindings = self.client.admin().list_bindings(&topic).await?;
        let is_bound =
            bindings.iter().any(|one| one.target == target && one.conditions == Conditions::default());
        Ok((!is_bound).then_some(topic))
    }

    async fn delete_former_feed(&self, feed: &StandaloneSubscription) -> Result<(), StepError> {
        let admin = self.client.admin();
        let queue = &feed.subscription.queue;
        let info = admin.queue_info(queue).await?;
        if info.bytes > 0 || info.ready + info.leased + info.delayed + info.parked > 0 {
            return Err(refuse(format!(
                "its former feed {queue} holds messages: move them, and import again"
            )));
        }
        if !self.is_dry_run {
            admin.only_uid(feed.subscription.uid).delete_subscription("", &feed.subscription.name).await?;
        }
        Ok(())
    }
}

/// A publisher to the topic string writes to both topics, and the binding has its message already.
fn filter_of_feed(conditions: &Conditions) -> String {
    let is_missed = format!("not {TREE_KEY} = {}", filter_string(&conditions.pattern));
    match split_options(&conditions.filter) {
        (_, "") => is_missed,
        (options, selector) => format!("{options}({selector}) and {is_missed}"),
    }
}
