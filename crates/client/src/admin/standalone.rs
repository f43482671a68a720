//! Standalone subscriptions.

use phalanx_proto::v1;

use super::annotations::annotations_to_wire;
use super::log::backlog_of;
use super::{Admin, Annotations, Extended, Page, Place, Subscription, SubscriptionSettings};
use crate::call::Idempotency;
use crate::client::topics_client;
use crate::error::Error;
use crate::limits;

/// A subscription with a name of its own, which outlives its topic. As a queue it is called `/name`.
///
/// To update, move or delete it, pass an empty topic to the calls for subscriptions.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StandaloneSubscription {
    /// What every subscription has.
    pub subscription: Extended<Subscription>,
    /// Its topic; `None`: that was deleted.
    pub topic: Option<TopicName>,
    /// Uid of its topic, also of a deleted one.
    pub topic_uid: u64,
}

/// A topic of any namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicName {
    /// Its namespace; empty: that of the client.
    pub namespace: String,
    /// Its name.
    pub name: String,
}

/// The messages with which a standalone subscription begins.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SubscriptionStart {
    /// None.
    Latest,
    /// Those from a position of the log on.
    At(Place),
    /// Exactly those that another subscription of the topic has not settled, by its queue name.
    BacklogOf(String),
}

impl TopicName {
    /// The topic `name` of a namespace.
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
    /// Creates a standalone subscription, or returns the existing one if it is the same. Needs feature level
    /// 9, the right to manage `/name`, and for the topic either `receive` and `browse`, or `manage`.
    ///
    /// # Errors
    /// As [`Self::create_subscription_with`].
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

    /// A standalone subscription of the namespace. Linearizable.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`], also while it is being deleted.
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

    /// The standalone subscriptions of the namespace, by name. With a topic: its own, of all namespaces, the
    /// oldest first; those that the caller may not observe have only their names and uids.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`] when the topic does not exist.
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

    /// Up to `page_size` of these (at most 1,000). The first page has an empty token.
    ///
    /// # Errors
    /// As [`Self::list_standalone_subscriptions`].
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
