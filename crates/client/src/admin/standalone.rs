//! Standalone subscriptions, which have their own names and outlive their topics.

use phalanx_proto::v1;

use super::annotations::annotations_to_wire;
use super::log::backlog_of;
use super::{Admin, Annotations, Extended, Page, Place, Subscription, SubscriptionSettings};
use crate::call::Idempotency;
use crate::client::topics_client;
use crate::error::Error;
use crate::limits;

/// A subscription that has its own name and outlives its topic. Its queue name is `/name`.
///
/// To update, seek or delete it, pass an empty topic name to the methods for subscriptions.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StandaloneSubscription {
    /// The definition and settings that it shares with ordinary subscriptions.
    pub subscription: Extended<Subscription>,
    /// The subscription's topic, or `None` if the topic was deleted.
    pub topic: Option<TopicName>,
    /// The uid of the subscription's topic, even if the topic was deleted.
    pub topic_uid: u64,
}

/// The name of a topic in any namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicName {
    /// The namespace of the topic. Empty means the client's namespace.
    pub namespace: String,
    /// The name of the topic.
    pub name: String,
}

/// The initial backlog of a standalone subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SubscriptionStart {
    /// Starts empty, and receives only messages that are published afterwards.
    Latest,
    /// Starts at a position in the topic's log.
    At(Place),
    /// Starts with exactly the unsettled messages of another subscription of the topic, given by its queue
    /// name.
    BacklogOf(String),
}

impl TopicName {
    /// Creates the name of a topic in `namespace`.
    pub fn new(namespace: impl Into<String>, name: impl Into<String>) -> Self {
        Self { namespace: namespace.into(), name: name.into() }
    }
}

impl StandaloneSubscription {
    fn from_wire(mut subscription: v1::Subscription) -> Self {
        Self {
            topic: subscription.source.take().map(|topic| TopicName::new(topic.namespace, topic.name)),
            topic_uid: subscription.topic_uid,
            subscription: Subscription::from_wire(subscription),
        }
    }
}

impl Admin {
    /// Creates a standalone subscription. If an identical one already exists, it is returned. Requires
    /// feature level 9.
    ///
    /// The caller needs permission to manage `/name`, and for the topic either `manage` or both `receive` and
    /// `browse`.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::create_subscription_with`].
    pub async fn create_standalone_subscription(
        &self,
        name: &str,
        topic: &TopicName,
        settings: Extended<SubscriptionSettings>,
        start: SubscriptionStart,
        annotations: Annotations,
    ) -> Result<StandaloneSubscription, Error> {
        let request = v1::CreateSubscriptionRequest {
            namespace: self.namespace(),
            topic: String::new(),
            name: name.to_owned(),
            source: Some(v1::TopicName { namespace: topic.namespace.clone(), name: topic.name.clone() }),
            settings: Some(settings.to_wire()),
            pattern: settings.base.pattern,
            filter: settings.base.filter,
            declaration: self.declaration_to_wire(),
            start: match start {
                SubscriptionStart::Latest => None,
                SubscriptionStart::At(place) => Some(place.into_wire()),
                SubscriptionStart::BacklogOf(origin) => Some(backlog_of(origin)),
            },
            annotations: Some(annotations_to_wire(annotations)),
        };
        let call = self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| {
            let request = request.clone();
            async move { topics_client(&target).create_subscription(request).await }
        });
        call.await.map(StandaloneSubscription::from_wire)
    }

    /// Returns a standalone subscription of the namespace. The read is linearizable.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the subscription does not exist or is being deleted.
    pub async fn standalone_subscription(&self, name: &str) -> Result<StandaloneSubscription, Error> {
        let request = v1::GetSubscriptionRequest {
            namespace: self.namespace(),
            topic: String::new(),
            name: name.to_owned(),
        };
        let call = self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| {
            let request = request.clone();
            async move { topics_client(&target).get_subscription(request).await }
        });
        call.await.map(StandaloneSubscription::from_wire)
    }

    /// Returns the standalone subscriptions of the namespace, sorted by name.
    ///
    /// With a `topic`, it instead returns that topic's standalone subscriptions from all namespaces, oldest
    /// first. Those that the caller may not observe have only their names and uids.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the topic does not exist.
    pub async fn list_standalone_subscriptions(
        &self,
        topic: Option<&str>,
    ) -> Result<Vec<StandaloneSubscription>, Error> {
        let mut all = Vec::new();
        let mut page_token = String::new();
        loop {
            let page = self.standalone_subscriptions_page(topic, limits::PAGE_SIZE, &page_token).await?;
            all.extend(page.items);
            if page.next_page_token.is_empty() {
                return Ok(all);
            }
            page_token = page.next_page_token;
        }
    }

    /// Returns one page of [`Self::list_standalone_subscriptions`], with up to `page_size` items (at most
    /// 1,000). Pass an empty token for the first page.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::list_standalone_subscriptions`].
    pub async fn standalone_subscriptions_page(
        &self,
        topic: Option<&str>,
        page_size: u32,
        page_token: &str,
    ) -> Result<Page<StandaloneSubscription>, Error> {
        let request = v1::ListSubscriptionsRequest {
            namespace: self.namespace(),
            topic: topic.unwrap_or_default().to_owned(),
            page_size,
            page_token: page_token.to_owned(),
            standalone: true,
        };
        let call = self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| {
            let request = request.clone();
            async move { topics_client(&target).list_subscriptions(request).await }
        });
        let v1::ListSubscriptionsResponse { subscriptions, next_page_token } = call.await?;
        // An older node lists the topic's other subscriptions.
        let standalone = subscriptions.into_iter().filter(|one| one.topic.is_empty());
        Ok(Page { items: standalone.map(StandaloneSubscription::from_wire).collect(), next_page_token })
    }
}
