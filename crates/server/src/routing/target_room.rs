//! Checks that the targets of a transaction can accept its messages, before it commits.
//!
//! Messages for other shards go through an outbox queue, which accepts them even if the target is full or
//! unreachable, or would drop them as duplicates. So the transaction's leader first asks the leaders of the
//! targets. The checks reserve nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use phalanx_proto::raft::v1::{CheckRoomRequest, TargetRoom};
use phalanx_state_machine::command::{Command, CommandKind, Send, Tick};
use phalanx_state_machine::ids::RaftGroupId;
use phalanx_state_machine::machine::WantedRoom;
use prost::Message as _;
use tokio::time::Instant;
use tonic::Status;

use super::dependencies;
use super::node_state::NodeState;
use super::router::{self, Leader};
use crate::net::forward;
use crate::replica::Replica;
use crate::status::{self, Reason};

/// Timeout of the `Tick` in a duplicate check. The requesting node has given up by then.
const TICK_WAIT_MAX: Duration = Duration::from_secs(1);

/// Checks that all targets have room, with one concurrent request for each shard. `limit` is their timeout.
///
/// # Errors
/// `QUEUE_FULL`, `QUEUE_GONE`, or a retryable error.
pub(crate) async fn check(state: &NodeState, all: Vec<WantedRoom>, limit: Duration) -> Result<(), Status> {
    let mut by_shard: BTreeMap<RaftGroupId, Vec<TargetRoom>> = BTreeMap::new();
    for WantedRoom { uid, count, bytes, body_bytes, last_bytes } in all {
        let group = state.catalog().group.read(|machine| Some(machine.catalog_state()?.queue(uid)?.group));
        let group = group.ok_or_else(|| {
            status::retry(Reason::QueueNotReady, "this node does not know a target yet", status::RETRY_LEADER)
        })?;
        by_shard.entry(group).or_default().push(TargetRoom { uid, count, bytes, body_bytes, last_bytes });
    }
    let mut checks = Vec::new();
    for (group, targets) in by_shard {
        checks.push(check_shard(state, CheckRoomRequest { group, targets, unique: Bytes::new() }, limit));
    }
    try_join_all(checks).await.map(drop)
}

/// Rejects a send to the shard `group` if it has a duplicate that would roll back a transaction there.
pub(crate) async fn check_unique(
    state: &NodeState,
    group: RaftGroupId,
    send: &Send,
    limit: Duration,
) -> Result<(), Status> {
    let request = CheckRoomRequest { group, targets: Vec::new(), unique: send.encode_to_vec().into() };
    check_shard(state, request, limit).await
}

/// Serves a check for a shard that this node leads.
pub(crate) async fn check_local(replica: &Replica, request: CheckRoomRequest) -> Result<(), Status> {
    // The read barrier makes the checks linearizable.
    dependencies::read_index(replica).await?;
    for TargetRoom { uid, count, bytes, body_bytes, last_bytes } in request.targets {
        let wanted = WantedRoom { uid, count, bytes, body_bytes, last_bytes };
        let checked = replica.group.read(|machine| machine.check_room(wanted));
        checked.map_err(|rejection| status::from_rejection(&rejection))?;
    }
    if request.unique.is_empty() {
        return Ok(());
    }
    let send = Send::decode(request.unique).map_err(|_| status::invalid("unique", "is not a valid send"))?;
    if replica.group.read(|machine| machine.check_duplicates(&send)).is_ok() {
        return Ok(());
    }
    // Machine time stands still on an idle shard, so the id's deduplication window may already be over.
    // Advance the time with a `Tick`, and check again.
    let tick = Command::from(CommandKind::Tick(Tick {}));
    replica.batcher.enqueue(tick, Instant::now() + TICK_WAIT_MAX)?.await?;
    let checked = replica.group.read(|machine| machine.check_duplicates(&send));
    checked.map_err(|rejection| status::from_rejection(&rejection))
}

async fn check_shard(state: &NodeState, request: CheckRoomRequest, limit: Duration) -> Result<(), Status> {
    let group = request.group;
    match tokio::time::timeout(limit, ask_leader(state, request, limit)).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) if !status::is_transient(&error) => Err(error),
        // Replace transient errors. The client must not mistake them for a leader hint about its own shard,
        // or for an unknown outcome of its transaction.
        _ => Err(status::unavailable(format!("a target on shard {group} is unreachable"))),
    }
}

async fn ask_leader(state: &NodeState, request: CheckRoomRequest, limit: Duration) -> Result<(), Status> {
    match router::find_leader_for_node(state, request.group).await? {
        Leader::Local(replica) => check_local(&replica, request).await,
        Leader::Remote(remote) => {
            forward::node_call(&remote, limit, remote.client().check_room(request)).await?;
            Ok(())
        }
    }
}
