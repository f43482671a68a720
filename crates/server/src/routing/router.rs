//! Resolves the name of a queue to its uid and the leader of its shard.
//!
//! Every node has a replica of the catalog. A row in the local copy may be stale, but that is harmless:
//! commands carry the queue's uid, and shards reject an old uid. If the local copy does not have the name,
//! the lookup goes to the catalog's leader. So a new queue can be used through any node as soon as its
//! creation was confirmed.
//!
//! A call is forwarded at most once. For a call that was forwarded to this node, the router never returns
//! another node, but `NOT_LEADER`.

use std::time::Duration;

use phalanx_state_machine::catalog::{QueueEntry, QueueState};
use phalanx_state_machine::command::{QueueKind, QueueSettings};
use phalanx_state_machine::ids::{NodeId, QueueUid, RaftGroupId};
use phalanx_state_machine::reply::Rejection;
use std::sync::Arc;
use tonic::Status;

use crate::auth::authorize::Principal;
use crate::auth::caller::Caller;
use crate::net::forward::RemoteLeader;
use crate::replica::Replica;
use crate::routing::node_state::NodeState;
use crate::status::{self, Reason};

/// How long a request waits for a group to elect a leader on a fast cluster. After that it fails with
/// `NO_LEADER`.
pub const LEADER_WAIT: Duration = Duration::from_secs(2);
/// How long a request waits for the catalog's leader to look up a name.
pub const LOOKUP_DEADLINE: Duration = Duration::from_secs(3);

/// Where the commands of a queue go.
#[expect(clippy::large_enum_variant, reason = "never stored, and a box would cost each call an allocation")]
pub enum Route {
    /// This node leads the queue's shard.
    Local(LocalQueue),
    /// Another node leads it: see [`crate::net::forward`].
    Remote(RemoteLeader),
}

/// A queue whose shard is led by this node.
#[derive(Clone)]
pub struct LocalQueue {
    /// This node's replica of the shard.
    pub replica: Arc<Replica>,
    /// Uid of the queue.
    pub uid: QueueUid,
    /// The queue's effective settings, with defaults filled in.
    pub settings: QueueSettings,
    /// Whether the queue has a declaration, which those from below feature level 11 lack.
    pub is_declared: bool,
    /// Whether it is a topic.
    pub is_topic: bool,
}

impl LocalQueue {
    /// Makes the caller look the queue up again if this shard has only its frozen copy, or none.
    pub(crate) fn check_not_moved(&self) -> Result<(), Status> {
        if self.replica.group.read(|machine| machine.is_closed_or_moved(self.uid)) {
            return Err(status::from_rejection(&Rejection::Moved));
        }
        Ok(())
    }

    /// A queue of the replica's shard, with the settings that the catalog has.
    pub(crate) fn of_entry(replica: &Arc<Replica>, entry: &QueueEntry) -> Self {
        let is_declared = entry.declaration.is_some();
        Self {
            replica: Arc::clone(replica),
            uid: entry.uid,
            settings: entry.settings.clone(),
            is_declared,
            is_topic: entry.kind() == QueueKind::Topic,
        }
    }

    /// The feature level by whose rules the queue ranks its messages.
    pub(crate) fn priority_level(&self) -> u32 {
        crate::convert::priority_level(self.replica.clock.level(), self.is_declared)
    }
}

/// The leader of a group.
pub enum Leader {
    /// This node is the leader.
    Local(Arc<Replica>),
    /// Another node is the leader.
    Remote(RemoteLeader),
}

/// Finds a queue and its leader. Waits up to [`LEADER_WAIT`] for the shard to get a leader.
///
/// # Errors
/// `QUEUE_NOT_FOUND`, `QUEUE_NOT_READY`, `NO_LEADER`. A forwarded caller gets `NOT_LEADER` instead of a
/// remote route.
pub async fn resolve(
    state: &NodeState,
    caller: &Caller,
    namespace: &str,
    queue: &str,
) -> Result<Route, Status> {
    // This is the hot path of every call about messages. Avoid cloning the row, which may have large
    // annotations.
    let summary = |entry: &QueueEntry| {
        let is_topic = entry.kind() == QueueKind::Topic;
        (entry.uid, entry.group, entry.declaration.is_some(), is_topic, entry.settings.clone())
    };
    let known = state.catalog().group.read(|machine| {
        let entry = machine.catalog_state()?.lookup(namespace, queue)?;
        (entry.state() == QueueState::Live && !entry.is_partitioned()).then(|| summary(entry))
    });
    let (uid, group, is_declared, is_topic, settings) = match known {
        Some(known) => known,
        None => {
            let entry = find_new_queue(state, namespace, queue).await?;
            check_has_one_shard(&entry)?;
            summary(&entry)
        }
    };
    match find_leader(state, caller, group).await? {
        Leader::Remote(remote) => Ok(Route::Remote(remote)),
        Leader::Local(replica) => {
            let effective = replica
                .group
                .read(|machine| machine.queue_settings(uid).map(|(settings, _)| settings.clone()));
            // While the queue is being created or deleted, the shard may not have it. Fall back to the
            // catalog's settings.
            Ok(Route::Local(LocalQueue {
                replica,
                uid,
                settings: effective.unwrap_or(settings),
                is_declared,
                is_topic,
            }))
        }
    }
}

/// Rejects a partitioned queue. Its messages are in its parts, which the client must address.
pub(crate) fn check_has_one_shard(entry: &QueueEntry) -> Result<(), Status> {
    if entry.is_partitioned() {
        Err(status::queue_partitioned(&entry.name, entry.settings.parts))
    } else {
        Ok(())
    }
}

/// The row of a usable queue, from the local copy of the catalog or from its leader.
///
/// # Errors
/// `QUEUE_NOT_FOUND`, `QUEUE_NOT_READY`, or why the catalog could not be read.
pub async fn find_queue(state: &NodeState, namespace: &str, queue: &str) -> Result<QueueEntry, Status> {
    if let Some(entry) = find_queue_local(state, namespace, queue)
        && entry.state == QueueState::Live as i32
    {
        return Ok(entry);
    }
    find_new_queue(state, namespace, queue).await
}

/// Looks up a queue that is not live in the local copy of the catalog.
///
/// The call may have been authorized without knowing what kind of object the name refers to. If an access
/// rule depends on that, this fails with a retryable error, so that the retry is authorized with the row.
pub(crate) async fn find_new_queue(
    state: &NodeState,
    namespace: &str,
    queue: &str,
) -> Result<QueueEntry, Status> {
    let was_known = find_queue_local(state, namespace, queue).is_some();
    let entry = find_queue_at_leader(state, namespace, queue).await?;
    if !was_known && state.access.needs_row(&entry) {
        let why = format!("this node does not know yet which access rules hold for {queue:?}");
        return Err(status::retry(Reason::QueueNotReady, why, status::RETRY_LEADER));
    }
    Ok(entry)
}

/// Like [`find_queue`], but always asks the catalog's leader.
///
/// # Errors
/// The same as for [`find_queue`].
pub async fn find_queue_at_leader(
    state: &NodeState,
    namespace: &str,
    queue: &str,
) -> Result<QueueEntry, Status> {
    let entry = crate::routing::catalog_reader::find_entry(state, namespace, queue, LOOKUP_DEADLINE).await?;
    match entry {
        Some(entry) if entry.state == QueueState::Live as i32 => Ok(entry),
        Some(entry) if entry.state == QueueState::Creating as i32 => Err(status::retry(
            Reason::QueueNotReady,
            format!("queue {queue:?} is being created"),
            status::RETRY_LEADER,
        )),
        Some(_) | None => Err(status::queue_not_found(namespace, queue)),
    }
}

/// The row of a queue in this node's copy of the catalog, in any state.
#[must_use]
pub fn find_queue_local(state: &NodeState, namespace: &str, queue: &str) -> Option<QueueEntry> {
    state.catalog().group.read(|machine| machine.catalog_state()?.lookup(namespace, queue).cloned())
}

/// Finds the leader of `group`. Waits up to [`LEADER_WAIT`] for the group to elect one.
///
/// # Errors
/// `NO_LEADER`. A forwarded caller gets `NOT_LEADER` if this node does not lead.
pub async fn find_leader(state: &NodeState, caller: &Caller, group: RaftGroupId) -> Result<Leader, Status> {
    let Some(replica) = state.replica(group) else {
        return ask_peers_for_leader(state, caller, group).await;
    };
    if !caller.is_forwarded && !replica.group.has_members() {
        // The replica was just moved here, or the group is being created. Other nodes may know its leader.
        if let Some(leader) = state.peers.ask_leader(group).await {
            return connect_to(state, leader).map(Leader::Remote);
        }
    }
    if !caller.is_forwarded
        && !replica.is_leader()
        && (state.health.log_hangs() || may_be_no_member(state, &replica))
    {
        // The local view may be stale: a replica does not learn of a new leader if it cannot store a vote, or
        // if its group has removed it.
        return ask_peers_for_leader(state, caller, group).await;
    }
    let mut leadership = replica.group.leadership();
    if caller.is_forwarded {
        return if replica.is_leader() { Ok(Leader::Local(replica)) } else { Err(replica.not_leader()) };
    }
    let known =
        leadership.wait_for(|now| now.is_leader || now.leader.is_some_and(|(_, node)| node != state.node()));
    let leader = match tokio::time::timeout(LEADER_WAIT + state.groups.pace().round(), known).await {
        Ok(Ok(now)) if now.is_leader => return Ok(Leader::Local(replica)),
        Ok(Ok(now)) => now.leader.map(|(_, node)| node),
        Ok(Err(_)) => return Err(status::unavailable("the node is stopping")),
        Err(_) => None,
    };
    let remote = connect_to(state, leader.ok_or_else(|| status::no_leader(group))?)?;
    Ok(Leader::Remote(RemoteLeader { leadership: Some(leadership), ..remote }))
}

/// Whether this replica may not be a member of its group: the catalog has moved it elsewhere, or is still
/// moving it here. In the second case, the leader that added it may have failed before any voter learned of
/// that.
fn may_be_no_member(state: &NodeState, replica: &Replica) -> bool {
    let is_wanted = state.catalog().group.read(|machine| {
        let row = machine.catalog_state()?.group(replica.id())?;
        let is_wanted = row.replicas.iter().any(|replica| replica.node == state.node());
        (!is_wanted || !row.is_settled()).then_some(is_wanted)
    });
    let votes =
        || replica.group.status().voters.into_iter().any(|(voter, _)| voter == replica.group.replica());
    is_wanted.is_some_and(|is_wanted| !is_wanted || !votes())
}

/// Like [`find_leader`], for a call that this node originates. Such a call may go to a peer even while the
/// node is serving a forwarded request.
///
/// # Errors
/// `NO_LEADER`.
pub async fn find_leader_for_node(state: &NodeState, group: RaftGroupId) -> Result<Leader, Status> {
    let caller = Caller { principal: Principal::Anonymous, ..Caller::default() };
    find_leader(state, &caller, group).await
}

/// Finds the leader of a group by asking the nodes that have a replica of it.
async fn ask_peers_for_leader(
    state: &NodeState,
    caller: &Caller,
    group: RaftGroupId,
) -> Result<Leader, Status> {
    if caller.is_forwarded {
        return Err(status::not_leader(group, None));
    }
    let leader = state.peers.ask_leader(group).await.ok_or_else(|| status::no_leader(group))?;
    connect_to(state, leader).map(Leader::Remote)
}

/// Returns the connection to a node.
///
/// # Errors
/// `PEER_UNREACHABLE` when the node is not a member of this cluster.
pub fn connect_to(state: &NodeState, node: NodeId) -> Result<RemoteLeader, Status> {
    state.peers.remote(node).ok_or_else(|| {
        status::retry(
            Reason::PeerUnreachable,
            format!("node {node} has no known address"),
            status::RETRY_LEADER,
        )
    })
}
