//! Subscriptions of topics.

use std::time::SystemTime;

use phalanx_proto::v1;

use super::annotations::{annotations_from_wire, annotations_to_wire};
use super::extended::bases;
use super::types::system_time;
use super::{
    Admin, Annotations, Extended, ExtendedAdmin, Place, SUBSCRIPTION, SubscriptionSettings, ok_if_deleted,
};
use crate::call::Idempotency;
use crate::client::topics_client;
use crate::error::Error;
use crate::limits;

/// A subscription as the catalog describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription {
    /// Namespace of the subscription.
    pub namespace: String,
    /// Topic of the subscription; empty for a [standalone](super::StandaloneSubscription) one.
    pub topic: String,
    /// Name of the subscription, unique within the topic.
    pub name: String,
    /// `topic/name`: the name to use where a queue is expected, as in
    /// [`Client::consumer`](crate::Client::consumer), [`Client::receiver`](crate::Client::receiver) and
    /// [`Admin::queue_info`].
    pub queue: String,
    /// Unique id. A subscription that is created later under the same name has another one.
    pub uid: u64,
    /// Shard that holds the subscription: that of its topic.
    pub shard: u64,
    /// Rises with each change of settings or annotations.
    pub version: u64,
    /// Settings of the subscription.
    pub settings: SubscriptionSettings,
    /// When the subscription was created.
    pub created: SystemTime,
    /// `creating`, `live` or `deleting`.
    pub state: String,
    /// What programs keep with it. Phalanx does not read it.
    pub annotations: Annotations,
    /// When an update last changed it, or when it was created.
    pub updated: SystemTime,
}

impl Subscription {
    pub(super) fn from_wire(subscription: v1::Subscription) -> Extended<Self> {
        let settings = subscription.settings.unwrap_or_default();
        let settings = SubscriptionSettings::from_wire(settings, subscription.pattern, subscription.filter);
        settings.map(|settings| Self {
            namespace: subscription.namespace,
            topic: subscription.topic,
            name: subscription.name,
            queue: subscription.queue,
            uid: subscription.uid,
            shard: subscription.shard,
            version: subscription.version,
            settings,
            created: system_time(subscription.created_ms),
            state: subscription.state,
            updated: system_time(if subscription.updated_ms == 0 {
                subscription.created_ms
            } else {
                subscription.updated_ms
            }),
            annotations: annotations_from_wire(subscription.annotations),
        })
    }
}

impl Admin {
    /// Creates a subscription, which receives the messages that are published from then on. If the same
    /// subscription exists already, returns that one.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use phalanx_client::{Message, SubscriptionSettings, TopicSettings};
    ///
    /// let admin = client.admin();
    /// admin.create_topic("prices", TopicSettings::default()).await?;
    /// let settings = SubscriptionSettings { pattern: "*.eu".into(), ..SubscriptionSettings::default() };
    /// let europe = admin.create_subscription("prices", "europe", settings).await?;
    ///
    /// client.send("prices", [Message::new("17.50").routing_key("anvils.eu")]).await?;
    /// let mut consumer = client.consumer(&europe.queue).open().await?;
    /// consumer.next().await.expect("it matches")?.ack().await?;
    /// # Ok(())
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::QueueNotFound`] when the topic does not exist; [`Error::Invalid`] for an invalid pattern or
    /// filter, with the position of the mistake; [`Error::AlreadyExists`].
    pub async fn create_subscription(
        &self,
        topic: &str,
        name: &str,
        settings: SubscriptionSettings,
    ) -> Result<Subscription, Error> {
        self.create_subscription_with(topic, name, settings, None, Annotations::new()).await
    }

    /// Like [`Self::create_subscription`], with annotations. If there are none, an existing subscription may
    /// have any. `start` is the position of the first message; `None` starts with the next one that is
    /// published.
    ///
    /// # Errors
    /// As [`Self::create_subscription`] and [`Self::create_queue_with`].
    pub async fn create_subscription_with(
        &self,
        topic: &str,
        name: &str,
        settings: SubscriptionSettings,
        start: Option<Place>,
        annotations: Annotations,
    ) -> Result<Subscription, Error> {
        Ok(self.extended().create_subscription(topic, name, settings.into(), start, annotations).await?.base)
    }

    /// Replaces the settings of a subscription. A new pattern or filter applies to messages that are
    /// published from then on, and the backlog stays. With `if_version`, only if the subscription still has
    /// that version.
    /// Those that only [`Self::extended`] can name stay as they are.
    ///
    /// # Errors
    /// As [`Admin::create_subscription`]; [`Error::VersionMismatch`].
    pub async fn update_subscription(
        &self,
        topic: &str,
        name: &str,
        settings: SubscriptionSettings,
        if_version: Option<u64>,
    ) -> Result<Subscription, Error> {
        self.update_subscription_with(topic, name, settings, None, if_version).await
    }

    /// Like [`Self::update_subscription`], and replaces all annotations; `None` leaves them as they are.
    ///
    /// # Errors
    /// As [`Self::update_subscription`] and [`Self::create_queue_with`].
    pub async fn update_subscription_with(
        &self,
        topic: &str,
        name: &str,
        settings: SubscriptionSettings,
        annotations: Option<Annotations>,
        if_version: Option<u64>,
    ) -> Result<Subscription, Error> {
        let update =
            self.keeping_extras().update_subscription(topic, name, settings.into(), annotations, if_version);
        Ok(update.await?.base)
    }

    /// Deletes a subscription and its backlog. Other subscriptions are not affected. Returns when the name
    /// can be used again.
    ///
    /// # Errors
    /// As [`Admin::delete_queue`].
    pub async fn delete_subscription(&self, topic: &str, name: &str) -> Result<(), Error> {
        let uid = self.resource_version(SUBSCRIPTION, &format!("{topic}/{name}")).await?.uid;
        let (namespace, topic, name) = (self.namespace(), topic.to_owned(), name.to_owned());
        let request = v1::DeleteSubscriptionRequest { namespace, topic, name, uid };
        let call = self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| {
            let request = request.clone();
            async move { ok_if_deleted(topics_client(&target).delete_subscription(request).await) }
        });
        call.await.map(|_| ())
    }

    /// The subscriptions of a topic that are not standalone, by name.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`].
    pub async fn list_subscriptions(&self, topic: &str) -> Result<Vec<Subscription>, Error> {
        self.extended().list_subscriptions(topic).await.map(bases)
    }
}

impl ExtendedAdmin<'_> {
    /// As [`Admin::create_subscription_with`].
    ///
    /// # Errors
    /// As there.
    pub async fn create_subscription(
        self,
        topic: &str,
        name: &str,
        settings: Extended<SubscriptionSettings>,
        start: Option<Place>,
        annotations: Annotations,
    ) -> Result<Extended<Subscription>, Error> {
        self.admin.client.require_settings_level(settings.extra.needs_holds_level()).await?;
        let request = v1::CreateSubscriptionRequest {
            namespace: self.admin.namespace(),
            topic: topic.to_owned(),
            name: name.to_owned(),
            settings: Some(settings.to_wire()),
            pattern: settings.base.pattern,
            filter: settings.base.filter,
            start: start.map(Place::into_wire),
            annotations: Some(annotations_to_wire(annotations)),
            source: None,
        };
        let call =
            self.admin.client.shared.call(self.admin.to_any_node(Idempotency::Idempotent), |target, _| {
                let request = request.clone();
                async move { topics_client(&target).create_subscription(request).await }
            });
        Ok(Subscription::from_wire(call.await?))
    }

    /// As [`Admin::update_subscription_with`].
    ///
    /// # Errors
    /// As there.
    pub async fn update_subscription(
        self,
        topic: &str,
        name: &str,
        settings: Extended<SubscriptionSettings>,
        annotations: Option<Annotations>,
        if_version: Option<u64>,
    ) -> Result<Extended<Subscription>, Error> {
        self.admin.client.require_settings_level(settings.extra.needs_holds_level()).await?;
        let annotations = annotations.map(annotations_to_wire);
        let full_name = format!("{topic}/{name}");
        let update = self.admin.update(SUBSCRIPTION, &full_name, if_version, |resource| {
            let request = v1::UpdateSubscriptionRequest {
                namespace: self.admin.namespace(),
                topic: topic.to_owned(),
                name: name.to_owned(),
                settings: Some(settings.to_wire()),
                pattern: settings.pattern.clone(),
                filter: settings.filter.clone(),
                if_version: resource.version,
                uid: resource.uid,
                annotations: annotations.clone(),
                known: Some(self.known),
            };
            self.admin.client.shared.call(
                self.admin.to_any_node(Idempotency::Idempotent),
                move |target, _| {
                    let request = request.clone();
                    async move { topics_client(&target).update_subscription(request).await }
                },
            )
        });
        Ok(Subscription::from_wire(update.await?))
    }

    /// One subscription of a topic.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`].
    pub async fn subscription(self, topic: &str, name: &str) -> Result<Extended<Subscription>, Error> {
        let request = v1::GetSubscriptionRequest {
            namespace: self.admin.namespace(),
            topic: topic.to_owned(),
            name: name.to_owned(),
        };
        let call =
            self.admin.client.shared.call(self.admin.to_any_node(Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { topics_client(&target).get_subscription(request).await }
            });
        Ok(Subscription::from_wire(call.await?))
    }

    /// As [`Admin::list_subscriptions`].
    ///
    /// # Errors
    /// As there.
    pub async fn list_subscriptions(self, topic: &str) -> Result<Vec<Extended<Subscription>>, Error> {
        let mut subscriptions = Vec::new();
        let mut page_token = String::new();
        loop {
            let request = v1::ListSubscriptionsRequest {
                namespace: self.admin.namespace(),
                topic: topic.to_owned(),
                page_size: limits::PAGE_SIZE,
                page_token,
                standalone: false,
            };
            let call =
                self.admin.client.shared.call(self.admin.to_any_node(Idempotency::ReadOnly), |target, _| {
                    let request = request.clone();
                    async move { topics_client(&target).list_subscriptions(request).await }
                });
            let page = call.await?;
            subscriptions.extend(page.subscriptions.into_iter().map(Subscription::from_wire));
            if page.next_page_token.is_empty() {
                return Ok(subscriptions);
            }
            page_token = page.next_page_token;
        }
    }
}
