//! Administration of queues, topics and the cluster.

mod access;
mod access_check;
mod annotations;
mod audit;
mod backoff;
mod backup;
mod bindings;
mod colocation;
mod dead_letter_reason;
mod extended;
mod groups;
mod log;
mod members;
mod messages;
mod node_report;
mod node_status;
mod peek;
mod policies;
mod purge;
mod queue_balance;
mod queues;
mod replace;
mod resource_kind;
mod schedules;
mod scrub;
mod selection_job;
mod settings;
mod standalone;
mod standby;
mod stats;
mod subscriptions;
mod topics;
mod types;

pub use access::{Access, AccessAction, AccessKey, AccessNames, AccessRule, Quota};
pub use access_check::{AccessCheck, AccessDecision, AccessQuestion, AccessWarning};
pub use annotations::Annotations;
pub use audit::{AuditEntry, AuditPage, AuditQuery};
pub use backoff::{Backoff, Growth};
pub use backup::{BackupOptions, Restored};
pub use bindings::{Binding, BindingInfo, Conditions};
pub use dead_letter_reason::DeadLetterReason;
pub use extended::{Extended, ExtendedAdmin, Extensible};
pub use groups::{GroupState, OrderingGroup};
pub use log::{LogMessage, LogPage, Mark, Place};
pub use members::{NodeChange, Placement, Upgrade};
pub use messages::DeletedMessages;
pub use node_report::{CriticalDomain, NodeReport};
pub use node_status::NodeResources;
pub use peek::{Holder, MessageState, ParkedReason, PastDelivery, Peek, PeekPage, PeekState, Peeked};
pub use policies::{AppliedPolicy, Policy};
pub use purge::PurgeOptions;
pub use queue_balance::{QueueBalance, QueueMove};
pub(crate) use replace::unsupported;
pub use resource_kind::ResourceKind;
pub use schedules::{Schedule, ScheduleInfo};
pub use scrub::{ScrubFinding, ScrubStatus, UnreadableMessage};
pub use selection_job::{Selection, SelectionAction, SelectionJob, SelectionProgress};
pub use settings::{
    ExtraQueueSettings, ExtraSubscriptionSettings, ExtraTopicSettings, Overflow, QueueSettings,
    SubscriptionSettings, TopicSettings,
};
pub use standalone::{StandaloneSubscription, SubscriptionStart, TopicName};
pub use standby::{PromoteMode, PromotedGroup, Promotion, StandbyNode, Standbys};
pub use stats::{Books, BooksPage, BooksQuery, EndCount};
pub use stats::{
    History, HistorySample, QueueCondition, QueueFilter, QueueOrder, QueueStats, QueueStatsPage,
    QueueStatsQuery, QueueStatsReader, QueueTotals,
};
pub use subscriptions::Subscription;
pub use topics::{Topic, TopicInfo};
pub(crate) use types::system_time;
pub use types::{
    ClockStatus, ClusterStatus, ConsumerInfo, GroupStatus, NodeAddress, NodeStatus, Page, PriorityInfo,
    Queue, QueueInfo, Topology,
};

use phalanx_proto::v1;
use tonic::{Response, Status};

use crate::call::{Call, Idempotency};
use crate::client::{Client, cluster_client, queues_client};
use crate::error::Error;
use crate::status::Failure;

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
