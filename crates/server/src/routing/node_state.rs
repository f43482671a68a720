//! The state that all RPC handlers of a node share, and the authorization check with which each RPC begins.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use futures::future::FutureExt as _;
use parking_lot::{Mutex, RwLock};
use phalanx_proto::health::NodeCondition;
use phalanx_raft::{Groups, Opaque};
use phalanx_state_machine::ids::{Id128, NodeId, RaftGroupId};
use phalanx_state_machine::memory_share::IdMemory;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::auth::access::AccessControl;
use crate::auth::authorize::{self, Action, Authorizer, Rule, Target};
use crate::auth::caller::Caller;
use crate::auth::{denial, guards};
use crate::config::NodeConfig;
use crate::health::NodeHealth;
use crate::identity::Identity;
use crate::net::call_metrics::ClientCalls;
use crate::net::frames::{FrameStream, until_failure};
use crate::net::peers::Peers;
use crate::platform::clock::Clock;
use crate::platform::disk_monitor::DiskMonitor;
use crate::replica::Replica;
use crate::replica::batcher::Pacer;
use crate::replica::dispatch::Dispatcher;
use crate::replica::read_throttle::ReadThrottle;
use crate::replica::scrub_report::ScrubReport;
use crate::routing::resources::ResourceMonitor;
use crate::stats::NodeStats;
use crate::status;

/// Upper bound on the framing that an internal command and its entry add to their rows or messages, bytes.
const COMMAND_FRAME_BYTES: usize = 8 * 1024;
/// The largest entry that fits the smallest valid log segment, of 1 MiB, bytes.
const ANY_LOG_ENTRY_BYTES: usize = 504 * 1024;

/// The shared state of a running node whose groups are open.
pub struct NodeState(Opaque<NodeStateFields>);

/// The fields of [`NodeState`]. They are wrapped in [`Opaque`] to reduce compile time.
pub struct NodeStateFields {
    /// The configuration that the node was started with.
    pub config: NodeConfig,
    /// Identity of the node and its cluster.
    pub identity: Identity,
    /// The node's Raft groups.
    pub groups: Arc<Groups>,
    /// Tracks whether the disk has space for more messages.
    pub disk_monitor: Arc<DiskMonitor>,
    /// Evaluates the node's health conditions.
    pub health: NodeHealth,
    /// What the scrubber has read, and what damage was found.
    pub scrub: ScrubReport,
    /// Measures the node's memory use and recent latencies.
    pub resources: ResourceMonitor,
    /// The node's clocks.
    pub clock: Arc<dyn Clock>,
    /// Authenticates clients, and hashes new passwords.
    pub access: Arc<AccessControl>,
    /// Decides what a caller may do.
    pub authorizer: Arc<dyn Authorizer>,
    /// The consumers' streams and the waiting receives.
    pub dispatcher: Arc<Dispatcher>,
    /// The statistics of the node's queues, with an hour of history.
    pub stats: NodeStats,
    /// Metrics of the clients' calls.
    pub call_metrics: Arc<ClientCalls>,
    /// The standby nodes that follow the cluster.
    pub standbys: super::standbys::Standbys,
    /// The other nodes.
    pub peers: Arc<Peers>,
    /// A description of the membership change in progress in each group that this node leads, for
    /// `cluster status`.
    pub membership_steps: Mutex<BTreeMap<RaftGroupId, String>>,
    /// Cancelled when the node stops. Ends all streams and waiting receives.
    pub stop: CancellationToken,
    /// Aligns the entries of the groups that this node leads, and knows whether they queue.
    pub(crate) pacer: Arc<Pacer>,
    /// Keeps readers that are far behind from delaying writers.
    pub(crate) read_throttle: ReadThrottle,
    /// The gateways that are attached to this node.
    pub(crate) gateways: super::attached_gateways::AttachedGateways,
    /// Writes the metrics of the gateways in this process.
    pub(crate) gateway_metrics: OnceLock<Box<dyn Fn() -> String + Send + Sync>>,
    /// Held from reading a policy to replacing it, since a policy has no version to compare.
    pub(crate) policy_changes: tokio::sync::Mutex<()>,
    /// The clusters that this one has replaced, or was replaced by, in the promotion of a standby.
    pub(crate) succession: super::succession::Succession,
    /// The inputs that this node collects for the queue balancer.
    pub(crate) balancer: super::balancer_inputs::BalancerInputs,
    /// The moves after which transactions need not wait for the outboxes of other shards any more.
    pub(crate) outbox_order: super::outbox_order::OutboxOrder,
    /// This node's replica of the catalog.
    pub(crate) catalog: Arc<Replica>,
    /// All open replicas, including the catalog's.
    pub(crate) replicas: RwLock<BTreeMap<RaftGroupId, Arc<Replica>>>,
}

impl From<NodeStateFields> for NodeState {
    fn from(fields: NodeStateFields) -> Self {
        Self(Opaque::new(fields))
    }
}

impl Deref for NodeState {
    type Target = NodeStateFields;

    fn deref(&self) -> &NodeStateFields {
        &self.0
    }
}

impl NodeState {
    /// Id of this node.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.identity.node
    }

    /// Id of this node's cluster.
    #[must_use]
    pub fn cluster(&self) -> Id128 {
        self.identity.plan.cluster
    }

    /// This node's replica of the catalog. Every node has one.
    #[must_use]
    pub fn catalog(&self) -> &Arc<Replica> {
        &self.catalog
    }

    /// This node's replica of `group`, if it has one and it is open.
    #[must_use]
    pub fn replica(&self, group: RaftGroupId) -> Option<Arc<Replica>> {
        self.replicas.read().get(&group).cloned()
    }

    /// All open replicas of this node, the catalog's first.
    #[must_use]
    pub fn replicas(&self) -> Vec<Arc<Replica>> {
        self.replicas.read().values().cloned().collect()
    }

    /// The node's current health conditions. The catalog's leader also reports lagging standbys.
    #[must_use]
    pub fn conditions(&self) -> Vec<NodeCondition> {
        let mut conditions = self.health.conditions(&self.replicas());
        conditions.extend(super::standbys::condition(self));
        conditions
    }

    /// The memory that all replicas of this node use for remembered ids, producers and states.
    pub(crate) fn used_id_memory(&self) -> IdMemory {
        let used = |replica: &Arc<Replica>| replica.group.read(|machine| machine.id_memory());
        self.replicas().iter().map(used).fold(IdMemory::default(), |sum, one| sum + one)
    }

    /// The largest entry that the logs of all nodes accept, bytes. Nodes that have reported no limit are
    /// ignored.
    pub(crate) fn entry_bytes_max(&self) -> usize {
        let reported =
            self.peers.others().into_iter().filter_map(|(_, peer)| peer.capacity().entry_bytes_max);
        reported.fold(self.groups.entry_bytes_max(), usize::min)
    }

    /// Maximum bytes of rows or messages in an internal command, such as a transfer or a restore.
    pub(crate) fn command_bytes_max(&self) -> usize {
        // A node of an older version never reports its limit, and stops at an entry above it. So assume the
        // lowest possible limit.
        let peers = self.peers.others().into_iter();
        let limits = peers.map(|(_, peer)| peer.capacity().entry_bytes_max.unwrap_or(ANY_LOG_ENTRY_BYTES));
        limits.fold(self.groups.entry_bytes_max(), usize::min).saturating_sub(COMMAND_FRAME_BYTES)
    }

    /// Authorizes a call, and records it for the audit. This is the first step of every RPC. It also rejects
    /// calls while the node is stopping.
    ///
    /// # Errors
    /// `UNAUTHENTICATED`, `PERMISSION_DENIED`, `UNAVAILABLE`; `INVALID_ARGUMENT` from a guard.
    pub fn admit(&self, caller: &Caller, rule: &Rule, target: &Target<'_>) -> Result<(), Status> {
        // Check the password again: a client may send the headers of a call long before its first message.
        denial::check_password_holds(caller)?;
        if let Target::Queue { namespace, name } = *target {
            self.access.load_row(&self.catalog.group, namespace, name);
        }
        let allowed = authorize::check(self.authorizer.as_ref(), caller, rule, target);
        self.access.audit.record_call(caller, rule, target, allowed.is_ok());
        if let Err(denied) = allowed {
            // A node that was down may have stale rules. It then returns `UNAVAILABLE` instead of a denial.
            self.access.check_rules_are_current()?;
            return Err(denial::to_status(&caller.principal, &denied, target));
        }
        if caller.is_guarded {
            guards::check_call(rule, target)?;
        }
        if self.stop.is_cancelled() {
            return Err(status::unavailable("the node is stopping"));
        }
        Ok(())
    }

    /// Whether the call is allowed by its name alone, because this node does not have the catalog row yet. If
    /// so, call [`Self::admit_again`] once the row is found: it may belong to another kind of object with the
    /// same name, to which other rules apply.
    pub(crate) fn is_allowed_without_row(
        &self,
        caller: &Caller,
        rule: &Rule,
        namespace: &str,
        name: &str,
    ) -> bool {
        let target = Target::Queue { namespace, name };
        self.access.lacks_row(namespace, name)
            && authorize::check(self.authorizer.as_ref(), caller, rule, &target).is_ok()
    }

    /// Like [`Self::admit`], but only a denial is audited.
    pub(crate) fn admit_again(
        &self,
        caller: &Caller,
        rule: &Rule,
        namespace: &str,
        name: &str,
    ) -> Result<(), Status> {
        let target = Target::Queue { namespace, name };
        self.access.load_row(&self.catalog.group, namespace, name);
        authorize::check(self.authorizer.as_ref(), caller, rule, &target)
            .or_else(|_| self.admit(caller, rule, &target))
    }

    /// Whether a caller that may list a namespace may see this queue in it.
    #[must_use]
    pub fn is_visible_to(&self, caller: &Caller, namespace: &str, name: &str) -> bool {
        let target = Target::Queue { namespace, name };
        self.authorizer.authorize(&caller.principal, Action::Observe, &target).is_ok()
    }

    /// Awaits the response to an admitted call, and fails as soon as the caller's permission or password is
    /// revoked. Do not use it for calls with a permanent effect, whose callers must learn the outcome.
    pub(crate) async fn respond_while_allowed<A>(
        &self,
        (caller, rule): (&Caller, &Rule),
        target: &Target<'_>,
        response: impl Future<Output = Result<A, Status>>,
    ) -> Result<A, Status> {
        tokio::select! {
            biased;
            denied_status = denial::wait(self.authorizer.as_ref(), caller, rule, target) => Err(denied_status),
            response = response => response,
        }
    }

    /// Wraps the response stream of an admitted call, so that it fails as soon as the caller's permission or
    /// password is revoked.
    pub(crate) fn while_allowed<A: Send + 'static>(
        &self,
        (caller, rule): (&Caller, &Rule),
        target: &Target<'_>,
        frames: FrameStream<A>,
    ) -> FrameStream<A> {
        if self.authorizer.changes().is_none() {
            return frames;
        }
        let authorizer = Arc::clone(&self.authorizer);
        let caller = caller.clone();
        let rule = *rule;
        // The stream outlives the borrowed target, so it needs its own copy of the names.
        let target = match *target {
            Target::Queue { namespace, name } => Some((namespace.to_owned(), Some(name.to_owned()))),
            Target::Namespace(namespace) => Some((namespace.to_owned(), None)),
            Target::Cluster => None,
        };
        let denied_status = async move {
            let target = match &target {
                Some((namespace, Some(name))) => Target::Queue { namespace, name },
                Some((namespace, None)) => Target::Namespace(namespace),
                None => Target::Cluster,
            };
            denial::wait(authorizer.as_ref(), &caller, &rule, &target).await
        };
        until_failure(frames, denied_status.boxed())
    }
}
