//! Where a subscription is kept: in a record, and in a subscription of Phalanx for its backlog.
//!
//! It exists while both do. The backlog is made first and takes no messages until its record is there, so an
//! interrupted call leaves nothing that grows. Only gateways can read and write the record.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::try_join_all;
use phalanx_client::{Annotations, Client, Error, FEEDS_ANNOTATION, Record, SubscriptionSettings};
use phalanx_gateway::Features;
use phalanx_levels::Feature;
use tokio::time::sleep;

use super::{Protocol, Subscription};
use crate::call::Call;
use crate::declarations;
use crate::sns::TopicAddress;

pub(in crate::sns) const RECORD_KIND: &str = "~gateway.secret.sns.subscription";
/// Relays follow a changed record after this time, and the change is confirmed only then.
pub(in crate::sns) const STALENESS_MAX: Duration = Duration::from_millis(100);
/// The number of characters of an id that are derived from the endpoint. They are the record's key, so an
/// endpoint has one record.
pub(in crate::sns) const KEY_CHARS: usize = 18;
/// Has a backlog's filter once more, because reading a single subscription does not give it.
const FILTER_ANNOTATION: &str = "sns.filter";
const OWN_ANNOTATIONS: [&str; 2] = [FILTER_ANNOTATION, FEEDS_ANNOTATION];
pub(in crate::sns) const NO_MESSAGES: &str = "exists(pending) and not exists(pending)";
/// The time without a relay after which the relay of another node takes over.
pub(super) const RELAY_RESUME: Duration = Duration::from_secs(2);
/// Calls that are made at once for the subscriptions of a topic.
pub(in crate::sns) const CALLS_MAX: usize = 32;

/// The subscriptions of one namespace. It acts in the gateway's own name.
pub(in crate::sns) struct Store(pub(in crate::sns) Client, Features);

impl Subscription {
    pub(in crate::sns) fn decode(record: &Record) -> Option<Self> {
        Some(Self { version: record.version, ..serde_json::from_slice(&record.value).ok()? })
    }

    pub(super) fn encode(&self) -> String {
        serde_json::json!(self).to_string()
    }

    /// An ended subscription has its whole id in its key, so that its endpoint can subscribe again.
    pub(super) fn key(&self) -> String {
        if self.is_ended { format!("{}/{}", self.topic, self.id) } else { key(&self.topic, &self.id) }
    }

    fn backlog_filter(&self) -> String {
        if self.is_pending || self.is_ended {
            return NO_MESSAGES.to_owned();
        }
        self.policies()
            .ok()
            .and_then(|policies| policies.filter)
            .map(|filter| filter.prefilter())
            .unwrap_or_default()
    }
}

impl Store {
    pub(in crate::sns) fn of(call: &Call, topic: &TopicAddress) -> Self {
        Self::new(call.state.callers.own().in_namespace(topic.client.namespace()), &call.state.features)
    }

    pub(in crate::sns) fn new(own: Client, features: &Features) -> Self {
        Self(own, features.clone())
    }

    /// The record for the endpoint that this id is of. It may have another id, or have lost its backlog.
    pub(super) async fn get_record(&self, topic: &str, id: &str) -> Result<Option<Subscription>, Error> {
        self.read(&key(topic, id)).await
    }

    pub(super) async fn read(&self, key: &str) -> Result<Option<Subscription>, Error> {
        if !self.1.has(Feature::Records) {
            return Ok(None);
        }
        let record = self.0.records().get(RECORD_KIND, key).await?;
        Ok(record.as_ref().and_then(Subscription::decode))
    }

    pub(in crate::sns) async fn get(&self, topic: &str, id: &str) -> Result<Option<Subscription>, Error> {
        let Some(found) = self.get_record(topic, id).await?.filter(|found| found.id == id) else {
            return Ok(None);
        };
        Ok(self.has_backlog(&found).await?.then_some(found))
    }

    pub(super) async fn has_backlog(&self, subscription: &Subscription) -> Result<bool, Error> {
        match self.0.admin().queue_info(&subscription.backlog()).await {
            Err(error) if error.is_queue_missing() => Ok(false),
            found => found.map(|_| true),
        }
    }

    /// Lists the records of a topic's subscriptions, including those that have ended or have lost their
    /// backlog.
    pub(in crate::sns) async fn list_records(&self, topic: &str) -> Result<Vec<Subscription>, Error> {
        self.records_with_prefix(&key(topic, "")).await
    }

    pub(super) async fn records_with_prefix(&self, prefix: &str) -> Result<Vec<Subscription>, Error> {
        if !self.1.has(Feature::Records) {
            return Ok(Vec::new());
        }
        let records = self.0.records().list(RECORD_KIND, prefix).await?;
        Ok(records.iter().filter_map(Subscription::decode).collect())
    }

    pub(in crate::sns) async fn list(&self, topic: &str) -> Result<Vec<Subscription>, Error> {
        let mut subscriptions = self.list_records(topic).await?;
        let backlogs = self.0.admin().list_subscriptions(topic).await?;
        let names: BTreeSet<String> = backlogs.into_iter().map(|backlog| backlog.name).collect();
        subscriptions.retain(|subscription| !subscription.is_ended && names.contains(&subscription.name));
        Ok(subscriptions)
    }

    /// Stores a new subscription, whose version is that of the record to replace, or 0.
    /// [`Self::update_filter`] must follow.
    pub(super) async fn create(&self, new: &Subscription) -> Result<(), Error> {
        let (settings, annotations) = backlog_settings(new, NO_MESSAGES);
        let admin = self.0.admin().declaring(declarations::backlog());
        admin.create_subscription_with(&new.topic, &new.name, settings, None, annotations).await?;
        let outcome = self.put(new, Some(new.version)).await;
        if outcome.as_ref().is_err_and(|error| !error.is_outcome_unknown()) {
            self.delete_backlog(new).await?;
        }
        outcome
    }

    /// When this returns, the change counts for all messages that are published from then on.
    pub(super) async fn update(&self, changed: &Subscription) -> Result<(), Error> {
        self.put(changed, Some(changed.version)).await?;
        tokio::join!(self.update_filter(changed), sleep(STALENESS_MAX)).0
    }

    /// Gives the backlog the filter that the newest record asks for. Relays do it too, for calls that broke
    /// off. Each writer reads again afterwards, so the last one leaves the right filter.
    pub(in crate::sns) async fn update_filter(&self, subscription: &Subscription) -> Result<(), Error> {
        let (topic, name) = subscription.backlog_parts();
        let admin = self.0.admin();
        loop {
            let backlog = admin.queue_info(&subscription.backlog()).await?.queue;
            let newest = self.read(&subscription.key()).await?;
            let Some(newest) = newest.filter(|newest| newest.id == subscription.id) else {
                return Ok(());
            };
            let (wanted, own) = backlog_settings(&newest, &newest.backlog_filter());
            if OWN_ANNOTATIONS.iter().all(|key| backlog.annotations.get(*key) == own.get(*key)) {
                return Ok(());
            }
            // The rest may be an operator's. If it is newer than `backlog`, the update fails by its version.
            let stored = admin.extended().subscription(topic, &name).await?.base;
            let settings = SubscriptionSettings { filter: wanted.filter, ..stored.settings };
            let mut annotations = stored.annotations;
            annotations.retain(|key, _| !OWN_ANNOTATIONS.contains(&key.as_str()));
            annotations.extend(own);
            match admin
                .update_subscription_with(topic, &name, settings, Some(annotations), Some(backlog.version))
                .await
            {
                Ok(_) | Err(Error::VersionMismatch { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }

    pub(in crate::sns) async fn delete(&self, subscription: &Subscription) -> Result<(), Error> {
        self.delete_backlog(subscription).await?;
        self.delete_record(subscription).await
    }

    pub(in crate::sns) async fn delete_records(&self, subscriptions: &[Subscription]) -> Result<(), Error> {
        for some in subscriptions.chunks(CALLS_MAX) {
            try_join_all(some.iter().map(|subscription| self.delete_record(subscription))).await?;
        }
        Ok(())
    }

    pub(super) async fn put(
        &self,
        subscription: &Subscription,
        if_version: Option<u64>,
    ) -> Result<(), Error> {
        self.0
            .records()
            .put(RECORD_KIND, &subscription.key(), subscription.encode(), if_version)
            .await
            .map(drop)
    }

    pub(super) async fn delete_backlog(&self, subscription: &Subscription) -> Result<(), Error> {
        let (topic, name) = subscription.backlog_parts();
        match self.0.admin().delete_subscription(topic, &name).await {
            Err(error) if error.is_queue_missing() => Ok(()),
            outcome => outcome,
        }
    }

    pub(super) async fn delete_record(&self, subscription: &Subscription) -> Result<(), Error> {
        match self.0.records().delete(RECORD_KIND, &subscription.key(), Some(subscription.version)).await {
            // The endpoint was subscribed anew. Or else the relay removes the record later.
            Err(Error::VersionMismatch { .. }) => Ok(()),
            outcome => outcome,
        }
    }
}

pub(super) fn key(topic: &str, id: &str) -> String {
    format!("{topic}/{id:.KEY_CHARS$}")
}

pub(in crate::sns) fn backlog_settings(
    subscription: &Subscription,
    filter: &str,
) -> (SubscriptionSettings, Annotations) {
    let settings = SubscriptionSettings {
        filter: filter.to_owned(),
        single_active: true,
        // A message whose lease ends takes all later ones back with it.
        strict: subscription.protocol == Protocol::Sqs,
        resume: Some(RELAY_RESUME),
        // The relay decides when to give up.
        max_deliveries: Some(u32::MAX),
        count_all_deliveries: true,
        ..SubscriptionSettings::default()
    };
    let feeds: String =
        subscription.targets.iter().map(|[namespace, name]| format!("{namespace}\t{name}\n")).collect();
    let texts = [(FILTER_ANNOTATION, filter.to_owned()), (FEEDS_ANNOTATION, feeds)];
    let texts = texts.into_iter().filter(|(_, text)| !text.is_empty());
    (settings, texts.map(|(key, text)| (key.to_owned(), text.into())).collect())
}
