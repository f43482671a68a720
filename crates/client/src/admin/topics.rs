//! Topics.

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

/// A topic as the catalog describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Namespace of the topic.
    pub namespace: String,
    /// Name of the topic.
    pub name: String,
    /// Unique id. A topic that is created later under the same name has another one.
    pub uid: u64,
    /// Shard that holds the topic and its subscriptions.
    pub shard: u64,
    /// Rises with each change of settings or annotations.
    pub version: u64,
    /// Settings of the topic.
    pub settings: TopicSettings,
    /// When the topic was created.
    pub created: SystemTime,
    /// `creating`, `live` or `deleting`.
    pub state: String,
    /// What programs keep with it. Phalanx does not read it.
    pub annotations: Annotations,
    /// When an update last changed it, or when it was created.
    pub updated: SystemTime,
}

/// A topic and its counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicInfo {
    /// The topic.
    pub topic: Topic,
    /// Messages that the topic stores, for subscriptions or by retention.
    pub stored: u64,
    /// Payload bytes of these messages.
    pub bytes: u64,
    /// Age of the oldest of these messages; `None` when there is none.
    pub oldest_age: Option<Duration>,
    /// Number of subscriptions.
    pub subscriptions: u64,
    /// Sequence that the next message will get.
    pub next_sequence: u64,
    /// Idempotent producers that the topic remembers.
    pub producers: u64,
    /// Messages that were published since the topic was created.
    pub published_total: u64,
    /// The node that leads the topic's shard.
    pub leader_node: u64,
    /// Sequence from which on the topic has all messages.
    pub first_sequence: u64,
}

impl Topic {
    fn from_wire(topic: v1::Topic) -> Extended<Self> {
        TopicSettings::from_wire(topic.settings.unwrap_or_default()).map(|settings| Self {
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
    /// Creates a topic. If a topic with the same name and settings exists already, returns that one.
    ///
    /// # Errors
    /// [`Error::AlreadyExists`] when the topic has other settings or is being deleted, or the name is that of
    /// a queue.
    pub async fn create_topic(&self, name: &str, settings: TopicSettings) -> Result<Topic, Error> {
        self.create_topic_beside(name, "", settings).await
    }

    /// Like [`Self::create_topic`], on the same shard as a queue or another topic, so that both can take part
    /// in one [transaction](crate::Transaction).
    ///
    /// # Errors
    /// [`Error::Invalid`] when the other queue or topic does not exist; [`Error::AlreadyExists`] also when
    /// the topic exists on another shard.
    pub async fn create_topic_beside(
        &self,
        name: &str,
        beside: &str,
        settings: TopicSettings,
    ) -> Result<Topic, Error> {
        self.create_topic_beside_with(name, beside, settings, Annotations::new()).await
    }

    /// Like [`Self::create_topic`], with annotations. If there are none, an existing topic may have any.
    ///
    /// # Errors
    /// As [`Self::create_topic`] and [`Self::create_queue_with`].
    pub async fn create_topic_with(
        &self,
        name: &str,
        settings: TopicSettings,
        annotations: Annotations,
    ) -> Result<Topic, Error> {
        self.create_topic_beside_with(name, "", settings, annotations).await
    }

    /// Like [`Self::create_topic_beside`], with annotations.
    ///
    /// # Errors
    /// As [`Self::create_topic_beside`] and [`Self::create_queue_with`].
    pub async fn create_topic_beside_with(
        &self,
        name: &str,
        beside: &str,
        settings: TopicSettings,
        annotations: Annotations,
    ) -> Result<Topic, Error> {
        Ok(self.extended().create_topic(name, beside, settings.into(), annotations).await?.base)
    }

    /// Replaces the settings of a topic. With `if_version`, only if the topic still has that version.
    /// Those that only [`Self::extended`] can name stay as they are.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`]; [`Error::VersionMismatch`] when someone else changed the settings.
    pub async fn update_topic(
        &self,
        name: &str,
        settings: TopicSettings,
        if_version: Option<u64>,
    ) -> Result<Topic, Error> {
        self.update_topic_with(name, settings, None, if_version).await
    }

    /// Like [`Self::update_topic`], and replaces all annotations; `None` leaves them as they are.
    ///
    /// # Errors
    /// As [`Self::update_topic`] and [`Self::create_queue_with`].
    pub async fn update_topic_with(
        &self,
        name: &str,
        settings: TopicSettings,
        annotations: Option<Annotations>,
        if_version: Option<u64>,
    ) -> Result<Topic, Error> {
        Ok(self.keeping_extras().update_topic(name, settings.into(), annotations, if_version).await?.base)
    }

    /// Deletes a topic with all its subscriptions. Returns when the names can be used again.
    /// [Standalone subscriptions](super::StandaloneSubscription) stay, with their messages.
    ///
    /// # Errors
    /// As [`Admin::delete_queue`].
    pub async fn delete_topic(&self, name: &str) -> Result<(), Error> {
        let uid = self.resource_version(TOPIC, name).await?.uid;
        let request = v1::DeleteTopicRequest { namespace: self.namespace(), name: name.to_owned(), uid };
        let call = self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| {
            let request = request.clone();
            async move { ok_if_deleted(topics_client(&target).delete_topic(request).await) }
        });
        call.await.map(|_| ())
    }

    /// Settings and counts of a topic. Linearizable.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`].
    pub async fn topic_info(&self, name: &str) -> Result<TopicInfo, Error> {
        Ok(self.extended().topic_info(name).await?.base)
    }

    /// Up to `page_size` topics (at most 1,000), by name. The first page has an empty token.
    ///
    /// # Errors
    /// None specific to this call.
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

    /// All topics of the namespace, by name.
    ///
    /// # Errors
    /// None specific to this call.
    pub async fn list_topics(&self) -> Result<Vec<Topic>, Error> {
        self.extended().list_topics().await.map(bases)
    }

    /// How many messages of a topic with `keep_scheduled` are not due yet. Linearizable.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`].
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
    /// As [`Admin::create_topic_beside_with`]. With an empty `beside`, the cluster chooses the shard.
    ///
    /// # Errors
    /// As there.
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
            annotations: Some(annotations_to_wire(annotations)),
        };
        let call =
            self.admin.client.shared.call(self.admin.to_any_node(Idempotency::Idempotent), |target, _| {
                let request = request.clone();
                async move { topics_client(&target).create_topic(request).await }
            });
        Ok(Topic::from_wire(call.await?))
    }

    /// As [`Admin::update_topic_with`].
    ///
    /// # Errors
    /// As there.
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

    /// As [`Admin::topic_info`].
    ///
    /// # Errors
    /// As there.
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

    /// As [`Admin::list_topics`].
    ///
    /// # Errors
    /// As there.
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
