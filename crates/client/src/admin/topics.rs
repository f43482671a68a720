//! Creates, updates, lists and deletes topics.

use std::time::{Duration, SystemTime};

use phalanx_proto::v1;

use super::annotations::{annotations_from_wire, annotations_to_wire};
use super::extended::bases;
use super::types::{non_zero, system_time};
use super::{Admin, Annotations, Extended, ExtendedAdmin, Page, TOPIC, TopicSettings, ok_if_deleted};
use crate::call::Idempotency;
use crate::client::topics_client;
use crate::error::Error;
use crate::limits;

/// The definition of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Namespace of the topic.
    pub namespace: String,
    /// Name of the topic.
    pub name: String,
    /// The unique id. A topic that is recreated under the same name gets a new one.
    pub uid: u64,
    /// Shard that holds the topic and its subscriptions.
    pub shard: u64,
    /// The version, which increases with each change of the settings or annotations.
    pub version: u64,
    /// Settings of the topic.
    pub settings: TopicSettings,
    /// When the topic was created.
    pub created: SystemTime,
    /// The lifecycle state: `creating`, `live` or `deleting`.
    pub state: String,
    /// Application-defined metadata, which Phalanx does not interpret.
    pub annotations: Annotations,
    /// When the topic was last updated or, if it never was, created.
    pub updated: SystemTime,
}

/// A topic and its counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicInfo {
    /// The definition of the topic.
    pub topic: Topic,
    /// The number of messages that the topic stores, for subscriptions or by retention.
    pub stored: u64,
    /// The payload bytes of the stored messages.
    pub bytes: u64,
    /// The age of the oldest stored message, or `None` if there is none.
    pub oldest_age: Option<Duration>,
    /// Number of subscriptions.
    pub subscriptions: u64,
    /// Sequence that the next message will get.
    pub next_sequence: u64,
    /// The number of idempotent producers that the topic remembers.
    pub producers: u64,
    /// The number of messages published since the topic was created.
    pub published_total: u64,
    /// The node that leads the topic's shard.
    pub leader_node: u64,
    /// The sequence from which the topic has all messages.
    pub first_sequence: u64,
}

impl Topic {
    fn from_wire(topic: v1::Topic) -> Extended<Self> {
        let settings = TopicSettings::from_wire(topic.settings.unwrap_or_default());
        settings.with_declaration(topic.declaration).map(|settings| Self {
            namespace: topic.namespace,
            name: topic.name,
            uid: topic.uid,
            shard: topic.shard,
            version: topic.version,
            settings,
            created: system_time(topic.created_ms),
            state: topic.state,
            updated: system_time(if topic.updated_ms == 0 { topic.created_ms } else { topic.updated_ms }),
            annotations: annotations_from_wire(topic.annotations),
        })
    }
}

impl Admin {
    /// Creates a topic. If a topic with the same name and settings already exists, it is returned.
    ///
    /// # Errors
    /// Returns [`Error::AlreadyExists`] if the topic exists with different settings or is being deleted, or
    /// if a queue has the name.
    pub async fn create_topic(&self, name: &str, settings: TopicSettings) -> Result<Topic, Error> {
        self.create_topic_beside(name, "", settings).await
    }

    /// Creates a topic like [`Self::create_topic`], on the same shard as the queue or topic `beside`, so that
    /// both can take part in one [transaction](crate::Transaction).
    ///
    /// # Errors
    /// Returns the same errors as [`Self::create_topic`], [`Error::Invalid`] if `beside` does not exist, and
    /// [`Error::AlreadyExists`] if the topic exists on another shard.
    pub async fn create_topic_beside(
        &self,
        name: &str,
        beside: &str,
        settings: TopicSettings,
    ) -> Result<Topic, Error> {
        self.create_topic_beside_with(name, beside, settings, Annotations::new()).await
    }

    /// Creates a topic like [`Self::create_topic`], with annotations. If `annotations` is empty, an existing
    /// topic matches whatever annotations it has.
    ///
    /// # Errors
    /// Returns the errors of [`Self::create_topic`], and those of [`Self::create_queue_with`] for the
    /// annotations.
    pub async fn create_topic_with(
        &self,
        name: &str,
        settings: TopicSettings,
        annotations: Annotations,
    ) -> Result<Topic, Error> {
        self.create_topic_beside_with(name, "", settings, annotations).await
    }

    /// Creates a colocated topic like [`Self::create_topic_beside`], with annotations.
    ///
    /// # Errors
    /// Returns the errors of [`Self::create_topic_beside`], and those of [`Self::create_queue_with`] for the
    /// annotations.
    pub async fn create_topic_beside_with(
        &self,
        name: &str,
        beside: &str,
        settings: TopicSettings,
        annotations: Annotations,
    ) -> Result<Topic, Error> {
        Ok(self.extended().create_topic(name, beside, settings.into(), annotations).await?.base)
    }

    /// Replaces the settings of a topic. With `if_version`, it succeeds only if the topic still has that
    /// version. The [extra settings](Self::extended) are unchanged.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the topic does not exist, and [`Error::VersionMismatch`] if its
    /// settings were modified concurrently.
    pub async fn update_topic(
        &self,
        name: &str,
        settings: TopicSettings,
        if_version: Option<u64>,
    ) -> Result<Topic, Error> {
        self.update_topic_with(name, settings, None, if_version).await
    }

    /// Updates a topic like [`Self::update_topic`], and replaces all its annotations unless `annotations` is
    /// `None`.
    ///
    /// # Errors
    /// Returns the errors of [`Self::update_topic`], and those of [`Self::create_queue_with`] for the
    /// annotations.
    pub async fn update_topic_with(
        &self,
        name: &str,
        settings: TopicSettings,
        annotations: Option<Annotations>,
        if_version: Option<u64>,
    ) -> Result<Topic, Error> {
        Ok(self.keeping_extras().update_topic(name, settings.into(), annotations, if_version).await?.base)
    }

    /// Deletes a topic and its subscriptions, and returns when the names can be reused. [Standalone
    /// subscriptions](super::StandaloneSubscription) remain, with their messages.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the topic does not exist.
    pub async fn delete_topic(&self, name: &str) -> Result<(), Error> {
        let uid = self.resource_version(TOPIC, name).await?.uid;
        let request = v1::DeleteTopicRequest { namespace: self.namespace(), name: name.to_owned(), uid };
        let call = self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| {
            let request = request.clone();
            async move { ok_if_deleted(topics_client(&target).delete_topic(request).await) }
        });
        call.await.map(|_| ())
    }

    /// Returns the settings and counts of a topic. The read is linearizable.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the topic does not exist.
    pub async fn topic_info(&self, name: &str) -> Result<TopicInfo, Error> {
        Ok(self.extended().topic_info(name).await?.base)
    }

    /// Returns one page of up to `page_size` topics (at most 1,000), sorted by name. Pass an empty token for
    /// the first page.
    ///
    /// # Errors
    /// Returns only the errors that any call can return, such as [`Error::Unavailable`] and
    /// [`Error::Denied`].
    pub async fn topics_page(
        &self,
        page_size: u32,
        page_token: &str,
    ) -> Result<Page<Extended<Topic>>, Error> {
        let request = v1::ListTopicsRequest {
            namespace: self.namespace(),
            page_size,
            page_token: page_token.to_owned(),
        };
        let call = self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| {
            let request = request.clone();
            async move { topics_client(&target).list_topics(request).await }
        });
        let v1::ListTopicsResponse { topics, next_page_token } = call.await?;
        Ok(Page { items: topics.into_iter().map(Topic::from_wire).collect(), next_page_token })
    }

    /// Returns all topics of the namespace, sorted by name.
    ///
    /// # Errors
    /// Returns only the errors that any call can return, such as [`Error::Unavailable`] and
    /// [`Error::Denied`].
    pub async fn list_topics(&self) -> Result<Vec<Topic>, Error> {
        self.extended().list_topics().await.map(bases)
    }

    /// Returns the number of messages that are not due yet in a topic with `keep_scheduled`. The read is
    /// linearizable.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the topic does not exist.
    pub async fn scheduled_count(&self, topic: &str) -> Result<u64, Error> {
        Ok(self.get_topic(topic).await?.scheduled)
    }

    async fn get_topic(&self, name: &str) -> Result<v1::TopicInfo, Error> {
        let key = self.client.key(name);
        let request = v1::GetTopicRequest { namespace: self.namespace(), name: name.to_owned() };
        let call =
            self.client.shared.call(self.client.shared.to_queue(&key, Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { topics_client(&target).get_topic(request).await }
            });
        call.await
    }
}

impl ExtendedAdmin<'_> {
    /// Creates a topic. Like [`Admin::create_topic_beside_with`], but includes the extra settings. If
    /// `beside` is empty, the cluster chooses the shard.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::create_topic_beside_with`].
    pub async fn create_topic(
        self,
        name: &str,
        beside: &str,
        settings: Extended<TopicSettings>,
        annotations: Annotations,
    ) -> Result<Extended<Topic>, Error> {
        self.admin.client.require_settings_level(settings.extra.needs_holds_level()).await?;
        let request = v1::CreateTopicRequest {
            namespace: self.admin.namespace(),
            name: name.to_owned(),
            settings: Some(settings.to_wire()),
            colocate_with: beside.to_owned(),
            declaration: self.admin.declaration_to_wire(),
            annotations: Some(annotations_to_wire(annotations)),
        };
        let call =
            self.admin.client.shared.call(self.admin.to_any_node(Idempotency::Idempotent), |target, _| {
                let request = request.clone();
                async move { topics_client(&target).create_topic(request).await }
            });
        Ok(Topic::from_wire(call.await?))
    }

    /// Replaces the settings of a topic. Like [`Admin::update_topic_with`], but includes the extra settings.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::update_topic_with`].
    pub async fn update_topic(
        self,
        name: &str,
        settings: Extended<TopicSettings>,
        annotations: Option<Annotations>,
        if_version: Option<u64>,
    ) -> Result<Extended<Topic>, Error> {
        self.admin.client.require_settings_level(settings.extra.needs_holds_level()).await?;
        let settings = settings.to_wire();
        let annotations = annotations.map(annotations_to_wire);
        let update = self.admin.update(TOPIC, name, if_version, |resource| {
            let request = v1::UpdateTopicRequest {
                namespace: self.admin.namespace(),
                name: name.to_owned(),
                settings: Some(settings.clone()),
                if_version: resource.version,
                uid: resource.uid,
                annotations: annotations.clone(),
                known: Some(self.known),
            };
            self.admin.client.shared.call(
                self.admin.to_any_node(Idempotency::Idempotent),
                move |target, _| {
                    let request = request.clone();
                    async move { topics_client(&target).update_topic(request).await }
                },
            )
        });
        Ok(Topic::from_wire(update.await?))
    }

    /// Returns the settings and counts of a topic. Like [`Admin::topic_info`], but includes the extra
    /// settings.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::topic_info`].
    pub async fn topic_info(self, name: &str) -> Result<Extended<TopicInfo>, Error> {
        let info = self.admin.get_topic(name).await?;
        Ok(Topic::from_wire(info.topic.unwrap_or_default()).map(|topic| TopicInfo {
            topic,
            stored: info.stored,
            bytes: info.bytes,
            oldest_age: non_zero(info.oldest_age_ms).map(Duration::from_millis),
            subscriptions: info.subscriptions,
            next_sequence: info.next_sequence,
            producers: info.producers,
            published_total: info.published_total,
            leader_node: info.leader_node,
            first_sequence: info.first_sequence,
        }))
    }

    /// Returns all topics of the namespace. Like [`Admin::list_topics`], but includes the extra settings.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::list_topics`].
    pub async fn list_topics(self) -> Result<Vec<Extended<Topic>>, Error> {
        let mut topics = Vec::new();
        let mut page_token = String::new();
        loop {
            let page = self.admin.topics_page(limits::PAGE_SIZE, &page_token).await?;
            topics.extend(page.items);
            if page.next_page_token.is_empty() {
                return Ok(topics);
            }
            page_token = page.next_page_token;
        }
    }
}
