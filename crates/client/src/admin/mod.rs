//! Administration of queues, topics and the cluster.

mod access;
mod access_check;
mod annotations;
mod audit;
mod backoff;
mod backup;
mod bindings;
mod dead_letter_reason;
mod groups;
mod log;
mod members;
mod messages;
mod node_report;
mod node_status;
mod peek;
mod policies;
mod purge;
mod replace;
mod resource_kind;
mod schedules;
mod scrub;
mod selection_job;
mod settings;
mod stats;
mod subscriptions;
mod topics;
mod types;

pub use access::{Access, AccessAction, AccessKey, AccessNames, AccessRule, Quota};
pub use access_check::{AccessCheck, AccessDecision, AccessQuestion};
pub use annotations::Annotations;
pub use audit::{AuditEntry, AuditPage, AuditQuery};
pub use backoff::{Backoff, Growth};
pub use backup::Restored;
pub use bindings::{Binding, BindingInfo, Conditions};
pub use dead_letter_reason::DeadLetterReason;
pub use groups::OrderingGroup;
pub use log::{LogMessage, LogPage, Mark, Place};
pub use members::{NodeChange, Placement, Upgrade};
pub use messages::DeletedMessages;
pub use node_report::NodeReport;
pub use node_status::NodeResources;
pub use peek::{Holder, MessageState, ParkedReason, PastDelivery, Peek, PeekPage, PeekState, Peeked};
pub use policies::{AppliedPolicy, Policy};
pub use purge::PurgeOptions;
pub use resource_kind::ResourceKind;
pub use schedules::{Schedule, ScheduleInfo};
pub use scrub::{ScrubFinding, ScrubStatus, UnreadableMessage};
pub use selection_job::{Selection, SelectionAction, SelectionJob, SelectionProgress};
pub use settings::{Overflow, QueueSettings, SubscriptionSettings, TopicSettings};
pub use stats::{
    History, HistorySample, QueueCondition, QueueFilter, QueueOrder, QueueStats, QueueStatsPage,
    QueueStatsQuery, QueueStatsReader, QueueTotals,
};
pub use subscriptions::Subscription;
pub use topics::{Topic, TopicInfo};
pub(crate) use types::system_time;
pub use types::{
    ClockStatus, ClusterStatus, ConsumerInfo, GroupStatus, NodeAddress, NodeStatus, PriorityInfo, Queue,
    QueueInfo, Topology,
};

use phalanx_proto::v1;
use tonic::{Response, Status};

use crate::call::{Call, Idempotency};
use crate::client::{Client, cluster_client, queues_client};
use crate::error::Error;
use crate::limits;
use crate::status::Failure;
use annotations::annotations_to_wire;

/// What a name can stand for, as in `LookupResponse.kind`.
const QUEUE: &str = "queue";
const TOPIC: &str = "topic";
const SUBSCRIPTION: &str = "subscription";
const BINDING: &str = "binding";

/// Attempts of an update without `if_version` while others change the same settings.
const UPDATE_ATTEMPTS_MAX: u32 = 8;

/// Creates, changes, lists and deletes queues and topics, and administers the cluster.
///
/// ```
/// # phalanx_memory::example(async |client| {
/// use phalanx_client::QueueSettings;
///
/// let admin = client.admin();
/// admin.create_queue("audit", QueueSettings { strict: true, ..QueueSettings::default() }).await?;
/// println!("{} waiting", admin.queue_info("audit").await?.ready);
/// # Ok(())
/// # });
/// ```
#[derive(Clone, Debug)]
pub struct Admin {
    client: Client,
    /// See [`Self::only_uid`].
    only_uid: Option<u64>,
}

impl Admin {
    pub(crate) fn new(client: Client) -> Self {
        Self { client, only_uid: None }
    }

    /// The same, for a program that has shown a queue to a person and now acts on their answer. If the name
    /// has another uid by then, updates, purges, deletions and jobs on a selection fail with
    /// [`Error::QueueGone`], and change nothing.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use phalanx_client::{Error, QueueSettings};
    ///
    /// let admin = client.admin();
    /// let shown = admin.create_queue("drafts", QueueSettings::default()).await?;
    /// admin.delete_queue("drafts").await?;
    /// admin.create_queue("drafts", QueueSettings::default()).await?;
    /// let purged = admin.only_uid(shown.uid).purge_queue("drafts").await;
    /// assert!(matches!(purged, Err(Error::QueueGone { .. })));
    /// # Ok(())
    /// # });
    /// ```
    #[must_use]
    pub fn only_uid(&self, uid: u64) -> Self {
        Self { client: self.client.clone(), only_uid: Some(uid) }
    }

    /// Creates a queue. If a queue with the same name and settings exists already, returns that one.
    ///
    /// # Errors
    /// [`Error::AlreadyExists`] when the queue has other settings or is being deleted.
    pub async fn create_queue(&self, name: &str, settings: QueueSettings) -> Result<Queue, Error> {
        self.create_queue_beside(name, "", settings).await
    }

    /// Like [`Self::create_queue`], on the same shard as another queue or topic, so that both can take part
    /// in one [transaction](crate::Transaction).
    ///
    /// # Errors
    /// [`Error::Invalid`] when the other queue or topic does not exist; [`Error::AlreadyExists`] also when
    /// the queue exists on another shard.
    pub async fn create_queue_beside(
        &self,
        name: &str,
        beside: &str,
        settings: QueueSettings,
    ) -> Result<Queue, Error> {
        self.create_queue_beside_with(name, beside, settings, Annotations::new()).await
    }

    /// Like [`Self::create_queue`], with annotations. If there are none, an existing queue may have any.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use phalanx_client::{Annotations, QueueSettings};
    ///
    /// let team = Annotations::from([("team".to_owned(), "billing".into())]);
    /// client.admin().create_queue_with("invoices", QueueSettings::default(), team).await?;
    /// assert_eq!(client.admin().queue_info("invoices").await?.queue.annotations["team"], "billing");
    /// # Ok(())
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::AlreadyExists`] also when the queue has other annotations; [`Error::Invalid`] also when they
    /// are too large, or the cluster needs an [upgrade](Self::upgrade) for them.
    pub async fn create_queue_with(
        &self,
        name: &str,
        settings: QueueSettings,
        annotations: Annotations,
    ) -> Result<Queue, Error> {
        self.create_queue_beside_with(name, "", settings, annotations).await
    }

    /// Like [`Self::create_queue_beside`], with annotations.
    ///
    /// # Errors
    /// As [`Self::create_queue_beside`] and [`Self::create_queue_with`].
    pub async fn create_queue_beside_with(
        &self,
        name: &str,
        beside: &str,
        settings: QueueSettings,
        annotations: Annotations,
    ) -> Result<Queue, Error> {
        let request = v1::CreateQueueRequest { colocate_with: beside.to_owned(), ..Default::default() };
        self.create_queue_by(request, name, settings, annotations).await
    }

    /// Like [`Self::create_queue_with`], for a queue that is deleted when the queue `owner` is deleted or
    /// expires. So one consumer of an `auto_delete` queue keeps any number of temporary queues alive.
    ///
    /// # Errors
    /// [`Error::Invalid`] also when the owner does not exist or has an owner itself;
    /// [`Error::AlreadyExists`] also when the queue exists without that owner.
    pub async fn create_owned_queue(
        &self,
        name: &str,
        owner: &str,
        settings: QueueSettings,
        annotations: Annotations,
    ) -> Result<Queue, Error> {
        let request = v1::CreateQueueRequest { owner: owner.to_owned(), ..Default::default() };
        self.create_queue_by(request, name, settings, annotations).await
    }

    /// `relations` has the fields that name other queues.
    async fn create_queue_by(
        &self,
        relations: v1::CreateQueueRequest,
        name: &str,
        settings: QueueSettings,
        annotations: Annotations,
    ) -> Result<Queue, Error> {
        let request = v1::CreateQueueRequest {
            namespace: self.namespace(),
            name: name.to_owned(),
            settings: Some(settings.into_wire()),
            annotations: Some(annotations_to_wire(annotations)),
            ..relations
        };
        let queue = self
            .client
            .shared
            .call(self.to_any_node(Idempotency::Idempotent), |target, _| {
                let request = request.clone();
                async move { queues_client(&target).create_queue(request).await }
            })
            .await?;
        Ok(Queue::from_wire(queue))
    }

    /// Replaces all settings of a queue. With `if_version`, only if the queue still has that version.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`]; [`Error::VersionMismatch`] when someone else changed the settings.
    /// [`Error::OutcomeUnknown`] when that happened after an attempt of this call that may have changed them.
    pub async fn update_queue(
        &self,
        name: &str,
        settings: QueueSettings,
        if_version: Option<u64>,
    ) -> Result<Queue, Error> {
        self.update_queue_with(name, settings, None, if_version).await
    }

    /// Like [`Self::update_queue`], and replaces all annotations; `None` leaves them as they are.
    ///
    /// # Errors
    /// As [`Self::update_queue`] and [`Self::create_queue_with`].
    pub async fn update_queue_with(
        &self,
        name: &str,
        settings: QueueSettings,
        annotations: Option<Annotations>,
        if_version: Option<u64>,
    ) -> Result<Queue, Error> {
        let (settings, annotations) = (settings.into_wire(), annotations.map(annotations_to_wire));
        let queue = self
            .update(QUEUE, name, if_version, |resource| {
                let request = v1::UpdateQueueRequest {
                    namespace: self.namespace(),
                    name: name.to_owned(),
                    settings: Some(settings.clone()),
                    if_version: resource.version,
                    uid: resource.uid,
                    annotations: annotations.clone(),
                };
                self.client.shared.call(self.to_any_node(Idempotency::Idempotent), move |target, _| {
                    let request = request.clone();
                    async move { queues_client(&target).update_queue(request).await }
                })
            })
            .await?;
        Ok(Queue::from_wire(queue))
    }

    /// Deletes a queue with its messages. Returns when the name can be used again. If the queue is replaced
    /// by another of the same name meanwhile, that one is not affected.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`] when the queue does not exist.
    pub async fn delete_queue(&self, name: &str) -> Result<(), Error> {
        let uid = self.resource_version(QUEUE, name).await?.uid;
        let request = v1::DeleteQueueRequest { namespace: self.namespace(), name: name.to_owned(), uid };
        self.client
            .shared
            .call(self.to_any_node(Idempotency::Idempotent), |target, _| {
                let request = request.clone();
                async move { ok_if_deleted(queues_client(&target).delete_queue(request).await) }
            })
            .await?;
        Ok(())
    }

    /// Settings, counts and consumers of a queue. Linearizable.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`].
    pub async fn queue_info(&self, name: &str) -> Result<QueueInfo, Error> {
        let key = self.client.key(name);
        let request = v1::GetQueueRequest { namespace: self.namespace(), name: name.to_owned() };
        let info = self
            .client
            .shared
            .call(self.client.shared.to_queue(&key, Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { queues_client(&target).get_queue(request).await }
            })
            .await?;
        Ok(QueueInfo::from_wire(info))
    }

    /// A page of the queues of the namespace, by name, and the token of the next page (`None`: this was the
    /// last). `page_size` is at most 1,000.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid token.
    pub async fn list_queues_page(
        &self,
        page_size: u32,
        page_token: Option<String>,
    ) -> Result<(Vec<Queue>, Option<String>), Error> {
        let page_token = page_token.unwrap_or_default();
        let request = v1::ListQueuesRequest { namespace: self.namespace(), page_size, page_token };
        let response = self
            .client
            .shared
            .call(self.to_any_node(Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { queues_client(&target).list_queues(request).await }
            })
            .await?;
        let next = (!response.next_page_token.is_empty()).then_some(response.next_page_token);
        Ok((response.queues.into_iter().map(Queue::from_wire).collect(), next))
    }

    /// All queues of the namespace, by name.
    ///
    /// # Errors
    /// None specific to this call.
    pub async fn list_queues(&self) -> Result<Vec<Queue>, Error> {
        let mut queues = Vec::new();
        let mut token = None;
        loop {
            let (page, next) = self.list_queues_page(limits::PAGE_SIZE, token).await?;
            queues.extend(page);
            match next {
                Some(next) => token = Some(next),
                None => return Ok(queues),
            }
        }
    }

    /// Nodes, Raft groups and their leaders, as the node that answers sees them.
    ///
    /// # Errors
    /// None specific to this call.
    pub async fn status(&self) -> Result<ClusterStatus, Error> {
        Ok(self.report().await?.status)
    }

    /// Like [`Self::status`], as the node at this address sees it.
    ///
    /// # Errors
    /// [`Error::Unavailable`] when that node does not answer.
    pub async fn status_at(&self, address: &str) -> Result<ClusterStatus, Error> {
        Ok(self.report_at(address).await?.status)
    }

    /// The leader of a queue's shard, and the addresses of all nodes.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`].
    pub async fn topology(&self, queue: &str) -> Result<Topology, Error> {
        let request = v1::TopologyRequest { namespace: self.namespace(), queue: queue.to_owned() };
        let topology = self
            .client
            .shared
            .call(self.to_any_node(Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { cluster_client(&target).topology(request).await }
            })
            .await?;
        Ok(Topology::from_wire(topology))
    }

    /// Uid and version of the object with this name, which must be of this kind.
    async fn resource_version(&self, kind: &str, name: &str) -> Result<ResourceVersion, Error> {
        let found = self.lookup(name).await?;
        if found.kind != kind {
            return Err(Error::QueueNotFound {
                message: format!("no {kind} {name:?}: it is a {}", found.kind),
            });
        }
        Ok(ResourceVersion { uid: found.uid, version: found.version })
    }

    /// The object that has this name now.
    async fn lookup(&self, name: &str) -> Result<v1::LookupResponse, Error> {
        let request = v1::LookupRequest { namespace: self.namespace(), name: name.to_owned() };
        let call = self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| {
            let request = request.clone();
            async move { queues_client(&target).lookup(request).await }
        });
        let found = call.await?;
        self.check_uid(name, found.uid)?;
        Ok(found)
    }

    fn check_uid(&self, name: &str, uid: u64) -> Result<(), Error> {
        if self.only_uid.is_some_and(|expected| expected != uid) {
            return Err(Error::QueueGone { message: format!("{name:?} was deleted and created again") });
        }
        Ok(())
    }

    /// Replaces settings. A delayed copy of the call must not undo a later change, so each attempt names the
    /// version that it replaces. Without `if_version` that is the current one, and the update is repeated if
    /// someone else changes it first.
    async fn update<T, F>(
        &self,
        kind: &str,
        name: &str,
        if_version: Option<u64>,
        attempt: impl Fn(ResourceVersion) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut attempts_left = UPDATE_ATTEMPTS_MAX;
        loop {
            let resource = self.resource_version(kind, name).await?;
            let version = if_version.unwrap_or(resource.version);
            attempts_left -= 1;
            match attempt(ResourceVersion { version, ..resource }).await {
                Err(Error::VersionMismatch { .. }) if if_version.is_none() && attempts_left > 0 => {}
                outcome => return outcome,
            }
        }
    }

    fn to_any_node(&self, idempotency: Idempotency) -> Call<'static> {
        self.client.shared.to_any_node(idempotency)
    }

    fn namespace(&self) -> String {
        self.client.namespace().to_owned()
    }
}

/// Identifies an object and a version of its settings.
#[derive(Clone, Copy)]
struct ResourceVersion {
    uid: u64,
    version: u64,
}

/// Treats a missing object as deleted: an earlier attempt, or someone else, has deleted it.
fn ok_if_deleted<T: Default>(answer: Result<Response<T>, Status>) -> Result<Response<T>, Status> {
    answer.or_else(|status| match Failure::from_status(&status).error {
        Error::QueueNotFound { .. } => Ok(Response::new(T::default())),
        _ => Err(status),
    })
}
