//! Creates, updates, lists and deletes the subscriptions of topics.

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

/// The definition of a subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription {
    /// Namespace of the subscription.
    pub namespace: String,
    /// Topic of the subscription. Empty for a [standalone](super::StandaloneSubscription) subscription.
    pub topic: String,
    /// Name of the subscription, unique within the topic.
    pub name: String,
    /// The queue name of the subscription, `topic/name`. Use it wherever a queue is expected, as in
    /// [`Client::consumer`](crate::Client::consumer), [`Client::receiver`](crate::Client::receiver) and
    /// [`Admin::queue_info`].
    pub queue: String,
    /// The unique id. A subscription that is recreated under the same name gets a new one.
    pub uid: u64,
    /// The shard that holds the subscription and its topic.
    pub shard: u64,
    /// The version, which increases with each change of the settings or annotations.
    pub version: u64,
    /// Settings of the subscription.
    pub settings: SubscriptionSettings,
    /// When the subscription was created.
    pub created: SystemTime,
    /// The lifecycle state: `creating`, `live` or `deleting`.
    pub state: String,
    /// Application-defined metadata, which Phalanx does not interpret.
    pub annotations: Annotations,
    /// When the subscription was last updated or, if it never was, created.
    pub updated: SystemTime,
}

impl Subscription {
    pub(super) fn from_wire(subscription: v1::Subscription) -> Extended<Self> {
        let settings = subscription.settings.unwrap_or_default();
        let settings = SubscriptionSettings::from_wire(settings, subscription.pattern, subscription.filter);
        settings.with_declaration(subscription.declaration).map(|settings| Self {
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
    /// Creates a subscription, which receives the messages that are published afterwards. If an identical
    /// subscription already exists, it is returned.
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
    /// Returns [`Error::QueueNotFound`] if the topic does not exist, [`Error::Invalid`] with the position of
    /// the mistake if the pattern or filter is invalid, and [`Error::AlreadyExists`] if the name is in use
    /// with different settings.
    pub async fn create_subscription(
        &self,
        topic: &str,
        name: &str,
        settings: SubscriptionSettings,
    ) -> Result<Subscription, Error> {
        self.create_subscription_with(topic, name, settings, None, Annotations::new()).await
    }

    /// Creates a subscription like [`Self::create_subscription`], with a start position and annotations.
    ///
    /// `start` is the position of the first message; `None` starts with the next message that is published.
    /// If `annotations` is empty, an existing subscription matches whatever annotations it has.
    ///
    /// # Errors
    /// Returns the errors of [`Self::create_subscription`], and those of [`Self::create_queue_with`] for the
    /// annotations.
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

    /// Replaces the settings of a subscription. With `if_version`, it succeeds only if the subscription still
    /// has that version.
    ///
    /// A new pattern or filter applies to messages that are published afterwards, and does not affect the
    /// backlog. The [extra settings](Self::extended) are unchanged.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::create_subscription`], and [`Error::VersionMismatch`] if the
    /// subscription was modified concurrently.
    pub async fn update_subscription(
        &self,
        topic: &str,
        name: &str,
        settings: SubscriptionSettings,
        if_version: Option<u64>,
    ) -> Result<Subscription, Error> {
        self.update_subscription_with(topic, name, settings, None, if_version).await
    }

    /// Updates a subscription like [`Self::update_subscription`], and replaces all its annotations unless
    /// `annotations` is `None`.
    ///
    /// # Errors
    /// Returns the errors of [`Self::update_subscription`], and those of [`Self::create_queue_with`] for the
    /// annotations.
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

    /// Deletes a subscription and its backlog, and returns when the name can be reused. Other subscriptions
    /// are not affected.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the subscription does not exist.
    pub async fn delete_subscription(&self, topic: &str, name: &str) -> Result<(), Error> {
        let uid = self.resource_version(SUBSCRIPTION, &format!("{topic}/{name}")).await?.uid;
        let namespace = self.namespace();
        let topic = topic.to_owned();
        let name = name.to_owned();
        let request = v1::DeleteSubscriptionRequest { namespace, topic, name, uid };
        let call = self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| {
            let request = request.clone();
            async move { ok_if_deleted(topics_client(&target).delete_subscription(request).await) }
        });
        call.await.map(|_| ())
    }

    /// Returns the subscriptions of a topic, except standalone ones, sorted by name.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the topic does not exist.
    pub async fn list_subscriptions(&self, topic: &str) -> Result<Vec<Subscription>, Error> {
        self.extended().list_subscriptions(topic).await.map(bases)
    }
}

impl ExtendedAdmin<'_> {
    /// Creates a subscription. Like [`Admin::create_subscription_with`], but includes the extra settings.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::create_subscription_with`].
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
            declaration: self.admin.declaration_to_wire(),
        };
        let call =
            self.admin.client.shared.call(self.admin.to_any_node(Idempotency::Idempotent), |target, _| {
                let request = request.clone();
                async move { topics_client(&target).create_subscription(request).await }
            });
        Ok(Subscription::from_wire(call.await?))
    }

    /// Replaces the settings of a subscription. Like [`Admin::update_subscription_with`], but includes the
    /// extra settings.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::update_subscription_with`].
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

    /// Returns one subscription of a topic, including its extra settings.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the subscription does not exist.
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

    /// Returns the subscriptions of a topic. Like [`Admin::list_subscriptions`], but includes the extra
    /// settings.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::list_subscriptions`].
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
