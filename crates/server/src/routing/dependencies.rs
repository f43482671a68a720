//! Records ordering dependencies between the logs of two shards, for standby regions (ADR 0074).
//!
//! A message that changes its shard is added to the target and then removed from the source. A standby
//! follows each shard separately, so it could have the removal without the addition, and its promotion would
//! lose the message. So before the removal, the source logs a `DependOn` entry with the index that the target
//! must have reached.

use std::time::Duration;

use phalanx_canary::Canary;
use phalanx_levels::Feature;
use phalanx_proto::raft::v1::ReadIndexRequest;
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::command::{CommandKind, DependOn};
use phalanx_state_machine::ids::RaftGroupId;
use tonic::Status;

use super::node_state::NodeState;
use super::remote_command::run_on_leader;
use super::router::{self, Leader};
use super::standbys;
use crate::net::forward;
use crate::replica::Replica;
use crate::status;

/// Timeout for the call to each of the two leaders.
const LEADER_DEADLINE: Duration = Duration::from_secs(5);
/// Delay between reading an index and recording it. Where two shards depend on each other alternately, a
/// standby syncs once for each alternation, so one with a slower disk keeps up only if they are not too
/// frequent.
const RECORD_DELAY: Duration = Duration::from_millis(5);

/// Whether this cluster records dependencies. It does so only while it has a standby.
pub(crate) fn are_recorded(state: &NodeState) -> bool {
    let level = state.catalog().group.read(|machine| machine.catalog_state().map_or(0, Catalog::level));
    Feature::Dependencies.is_in(level)
        && !standbys::list(state).is_empty()
        && !Canary::StandbyTakesAnyOrder.is_planted()
}

/// Makes standbys apply later entries of `shard` only when they have everything that `other` has confirmed so
/// far.
///
/// # Errors
/// If the leader of either shard cannot be reached.
pub(crate) async fn record(state: &NodeState, shard: RaftGroupId, other: RaftGroupId) -> Result<(), Status> {
    if shard == other || !are_recorded(state) {
        return Ok(());
    }
    let next_index = match router::find_leader_for_node(state, other).await? {
        Leader::Local(replica) => read_index(&replica).await?,
        Leader::Remote(remote) => {
            let request = ReadIndexRequest { group: other };
            forward::node_call(&remote, LEADER_DEADLINE, remote.client().read_index(request))
                .await?
                .next_index
        }
    };
    tokio::time::sleep(RECORD_DELAY).await;
    let command = CommandKind::DependOn(DependOn { shard: other, next_index });
    run_on_leader(state, shard, command.into(), LEADER_DEADLINE).await.map(drop)
}

/// Returns a log index beyond everything that the group has confirmed. This node must lead the group.
pub(crate) async fn read_index(replica: &Replica) -> Result<u64, Status> {
    replica.group.read_barrier(LEADER_DEADLINE).await.map_err(|error| status::from_propose(&error))?;
    Ok(replica.group.read_with_next_index(|_| ()).1)
}
