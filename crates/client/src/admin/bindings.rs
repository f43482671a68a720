//! Bindings, which forward messages from a topic to a queue or another topic.

use std::time::{Duration, SystemTime};

use phalanx_proto::v1;

use super::annotations::{annotations_from_wire, annotations_to_wire};
use super::types::{non_zero, system_time};
use super::{Admin, Annotations, BINDING, Place, ok_if_deleted};
use crate::call::Idempotency;
use crate::client::bindings_client;
use crate::error::Error;
use crate::limits;

/// The conditions that select which messages of a topic a binding forwards. The default selects all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conditions {
    /// A pattern for routing keys: words separated by dots, where `*` matches one word and `#` any number of
    /// words. Empty matches any key.
    pub pattern: String,
    /// A filter expression over headers, such as `region = 'eu' and amount >= 10.5`. Empty matches any
    /// message.
    pub filter: String,
}

/// The definition of a binding, which forwards messages from a topic to a queue or another topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binding {
    /// Namespace of the binding.
    pub namespace: String,
    /// The topic from which the binding reads.
    pub topic: String,
    /// Name of the binding, unique among the subscriptions and bindings of its topic.
    pub name: String,
    /// The queue or topic to which the binding forwards.
    pub target: String,
    /// The unique id. A binding that is recreated under the same name gets a new one.
    pub uid: u64,
    /// The shard that holds the binding and its topic.
    pub shard: u64,
    /// The version, which increases with each change of the conditions or annotations.
    pub version: u64,
    /// The conditions that a message must meet to be forwarded.
    pub conditions: Conditions,
    /// When the binding was created.
    pub created: SystemTime,
    /// The lifecycle state: `creating`, `live`, `deleting` or `target-deleted`. Only [`Admin::list_bindings`]
    /// and [`Admin::binding_info`] report the last one.
    pub state: String,
    /// Application-defined metadata, which Phalanx does not interpret.
    pub annotations: Annotations,
    /// When the binding was last updated or, if it never was, created.
    pub updated: SystemTime,
}

/// A binding and its backlog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BindingInfo {
    /// The definition of the binding.
    pub binding: Binding,
    /// The number of messages that have not been forwarded yet. They count towards the topic's limits.
    pub waiting: u64,
    /// The payload bytes of the waiting messages.
    pub waiting_bytes: u64,
    /// The age of the oldest waiting message, or `None` if there is none.
    pub oldest_age: Option<Duration>,
    /// The number of messages forwarded since the binding was created.
    pub carried_total: u64,
    /// The number of older messages that have not been matched against the conditions yet.
    pub unseen: u64,
    /// Whether the target was deleted. The backlog then stays until the binding is deleted.
    pub target_gone: bool,
}

impl Binding {
    fn from_wire(binding: v1::Binding) -> Self {
        Self {
            namespace: binding.namespace,
            topic: binding.topic,
            name: binding.name,
            target: binding.target,
            uid: binding.uid,
            shard: binding.shard,
            version: binding.version,
            conditions: Conditions { pattern: binding.pattern, filter: binding.filter },
            created: system_time(binding.created_ms),
            state: binding.state,
            updated: system_time(if binding.updated_ms == 0 {
                binding.created_ms
            } else {
                binding.updated_ms
            }),
            annotations: annotations_from_wire(binding.annotations),
        }
    }
}

impl Admin {
    /// Creates a binding that forwards the matching messages of `topic` to `target`, which is a queue or a
    /// topic. Each message arrives exactly once and in order.
    ///
    /// `start` is the position of the first message; `None` starts with the next message that is published.
    /// If an identical binding already exists, it is returned.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use phalanx_client::{Conditions, Message, QueueSettings, TopicSettings};
    ///
    /// let admin = client.admin();
    /// admin.create_topic("sales", TopicSettings::default()).await?;
    /// admin.create_queue("ledger", QueueSettings::default()).await?;
    /// let dear = Conditions { filter: "amount >= 100".into(), ..Conditions::default() };
    /// admin.create_binding("sales", "dear", "ledger", dear, None).await?;
    ///
    /// client.send("sales", [Message::new("anvil").header("amount", "250")]).await?;
    /// let mut consumer = client.consumer("ledger").open().await?;
    /// consumer.next().await.expect("it was carried")?.ack().await?;
    /// # Ok(())
    /// # });
    /// ```
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the topic or the target does not exist, [`Error::Invalid`] if the
    /// conditions are invalid or the binding would create a cycle, and [`Error::AlreadyExists`] if the name
    /// is in use with a different definition.
    pub async fn create_binding(
        &self,
        topic: &str,
        name: &str,
        target: &str,
        conditions: Conditions,
        start: Option<Place>,
    ) -> Result<Binding, Error> {
        self.create_binding_with(topic, name, target, conditions, start, Annotations::new()).await
    }

    /// Creates a binding like [`Self::create_binding`], with annotations. If `annotations` is empty, an
    /// existing binding matches whatever annotations it has.
    ///
    /// # Errors
    /// Returns the errors of [`Self::create_binding`], and those of [`Self::create_queue_with`] for the
    /// annotations.
    pub async fn create_binding_with(
        &self,
        topic: &str,
        name: &str,
        target: &str,
        conditions: Conditions,
        start: Option<Place>,
        annotations: Annotations,
    ) -> Result<Binding, Error> {
        let request = v1::CreateBindingRequest {
            namespace: self.namespace(),
            topic: topic.to_owned(),
            name: name.to_owned(),
            target: target.to_owned(),
            pattern: conditions.pattern,
            filter: conditions.filter,
            start: start.map(Place::into_wire),
            annotations: Some(annotations_to_wire(annotations)),
        };
        let call = self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| {
            let request = request.clone();
            async move { bindings_client(&target).create_binding(request).await }
        });
        Ok(Binding::from_wire(call.await?))
    }

    /// Replaces the conditions of a binding, for messages that are published afterwards. With `if_version`,
    /// it succeeds only if the binding still has that version.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::create_binding`], and [`Error::VersionMismatch`] if the binding
    /// was modified concurrently.
    pub async fn update_binding(
        &self,
        topic: &str,
        name: &str,
        conditions: Conditions,
        if_version: Option<u64>,
    ) -> Result<Binding, Error> {
        self.update_binding_with(topic, name, conditions, None, if_version).await
    }

    /// Updates a binding like [`Self::update_binding`], and replaces all its annotations unless `annotations`
    /// is `None`.
    ///
    /// # Errors
    /// Returns the errors of [`Self::update_binding`], and those of [`Self::create_queue_with`] for the
    /// annotations.
    pub async fn update_binding_with(
        &self,
        topic: &str,
        name: &str,
        conditions: Conditions,
        annotations: Option<Annotations>,
        if_version: Option<u64>,
    ) -> Result<Binding, Error> {
        let annotations = annotations.map(annotations_to_wire);
        let full_name = format!("{topic}/{name}");
        let update = self.update(BINDING, &full_name, if_version, |resource| {
            let request = v1::UpdateBindingRequest {
                namespace: self.namespace(),
                topic: topic.to_owned(),
                name: name.to_owned(),
                pattern: conditions.pattern.clone(),
                filter: conditions.filter.clone(),
                if_version: resource.version,
                uid: resource.uid,
                annotations: annotations.clone(),
            };
            self.client.shared.call(self.to_any_node(Idempotency::Idempotent), move |target, _| {
                let request = request.clone();
                async move { bindings_client(&target).update_binding(request).await }
            })
        });
        Ok(Binding::from_wire(update.await?))
    }

    /// Deletes a binding and its backlog. Messages that it has already forwarded stay in the target. Returns
    /// when the name can be reused.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the binding does not exist.
    pub async fn delete_binding(&self, topic: &str, name: &str) -> Result<(), Error> {
        let uid = self.resource_version(BINDING, &format!("{topic}/{name}")).await?.uid;
        let namespace = self.namespace();
        let topic = topic.to_owned();
        let name = name.to_owned();
        let request = v1::DeleteBindingRequest { namespace, topic, name, uid };
        let call = self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| {
            let request = request.clone();
            async move { ok_if_deleted(bindings_client(&target).delete_binding(request).await) }
        });
        call.await.map(|_| ())
    }

    /// Returns the definition and backlog of a binding. The read is linearizable.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the binding does not exist.
    pub async fn binding_info(&self, topic: &str, name: &str) -> Result<BindingInfo, Error> {
        let key = self.client.key(topic);
        let namespace = self.namespace();
        let topic = topic.to_owned();
        let name = name.to_owned();
        let request = v1::GetBindingRequest { namespace, topic, name };
        let call =
            self.client.shared.call(self.client.shared.to_queue(&key, Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { bindings_client(&target).get_binding(request).await }
            });
        let info = call.await?;
        Ok(BindingInfo {
            binding: Binding::from_wire(info.binding.unwrap_or_default()),
            waiting: info.waiting,
            waiting_bytes: info.waiting_bytes,
            oldest_age: non_zero(info.oldest_age_ms).map(Duration::from_millis),
            carried_total: info.carried_total,
            unseen: info.unseen,
            target_gone: info.target_gone,
        })
    }

    /// Returns all bindings of a topic, sorted by name.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the topic does not exist.
    pub async fn list_bindings(&self, topic: &str) -> Result<Vec<Binding>, Error> {
        let mut bindings = Vec::new();
        let mut page_token = String::new();
        loop {
            let namespace = self.namespace();
            let topic = topic.to_owned();
            let page_size = limits::PAGE_SIZE;
            let request = v1::ListBindingsRequest { namespace, topic, page_size, page_token };
            let call = self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { bindings_client(&target).list_bindings(request).await }
            });
            let page = call.await?;
            bindings.extend(page.bindings.into_iter().map(Binding::from_wire));
            if page.next_page_token.is_empty() {
                return Ok(bindings);
            }
            page_token = page.next_page_token;
        }
    }
}
