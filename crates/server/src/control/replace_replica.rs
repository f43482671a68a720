//! Replaces a replica whose log is damaged with a new replica on the same disk.
//!
//! The old replica may have forgotten a vote or an entry that it acknowledged, so its id must never be used
//! again. The new replica starts empty, gets its data from the leader, and becomes a voter once it has caught
//! up.
//!
//! Invariant: replica ids are never reused. The lower 32 bits are the slot of the planned replica, and the
//! upper bits count its successors. The identity file names the new replica before any data of the old one is
//! deleted.

use std::sync::Arc;
use std::time::Duration;

use phalanx_proto::raft::v1::ReplaceReplicaRequest;
use phalanx_proto::raft::v1::node_client::NodeClient;
use phalanx_state_machine::ids::{ReplicaId, SUCCESSOR_SHIFT, replica_slot};
use phalanx_storage::wal::Wal;
use tokio_util::sync::CancellationToken;

use crate::identity::store::IdentityStore;
use crate::identity::{Identity, ReplicaRecord};
use crate::net::peers::Peers;

/// Interval between checks whether a log has its first entry.
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Delay before the request to become a voter is retried.
const VOTE_RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Timeout for the leader to bring the new replica up to date and make it a voter.
const REPLACE_DEADLINE: Duration = Duration::from_secs(330);

/// The id of the successor of `replica`, in the same slot.
#[must_use]
pub fn next_replica(replica: ReplicaId) -> ReplicaId {
    replica + (1 << SUCCESSOR_SHIFT)
}

/// Whether `replica` has succeeded another one in its slot.
#[must_use]
pub fn is_successor(replica: ReplicaId) -> bool {
    replica >> SUCCESSOR_SHIFT > 0
}

/// A sort key that orders the replicas of one node and group by age: by slot, then by succession.
#[must_use]
pub fn age_of(replica: ReplicaId) -> (u64, u64) {
    (replica_slot(replica), replica >> SUCCESSOR_SHIFT)
}

/// The ids of all earlier replicas in the slot of `replica`, oldest first.
pub fn predecessors(replica: ReplicaId) -> impl Iterator<Item = ReplicaId> {
    let planned = replica_slot(replica);
    (0..replica >> SUCCESSOR_SHIFT).map(move |count| planned + (count << SUCCESSOR_SHIFT))
}

/// Waits until the new replica has an entry in its log, and records that. From then on an empty log means
/// that data was lost.
pub async fn record_log_started(
    wal: Arc<Wal>,
    identity_store: Arc<IdentityStore>,
    replica_record: ReplicaRecord,
    stop: CancellationToken,
) {
    let noted = async {
        while wal.state(replica_record.group).last.is_none() {
            tokio::time::sleep(LOG_POLL_INTERVAL).await;
        }
        if identity_store.last_replica(replica_record.group).is_some_and(|now| now == replica_record)
            && let Err(error) =
                identity_store.set_replica_record(ReplicaRecord { has_log: true, ..replica_record })
        {
            // The next start retries.
            tracing::error!(
                group_id = replica_record.group,
                %error,
                "could not record that the new replica has a log"
            );
        }
    };
    stop.run_until_cancelled(noted).await;
}

/// Asks the group's leader to make the new replica a voter, retries until it is one, and records that.
pub async fn acquire_vote(
    peers: Arc<Peers>,
    identity_store: Arc<IdentityStore>,
    identity: Identity,
    replica_record: ReplicaRecord,
    stop: CancellationToken,
) {
    let work = async {
        while let Err(why) = request_vote(&peers, &identity, replica_record).await {
            tracing::info!(
                group_id = replica_record.group,
                replica = replica_record.replica,
                why,
                "the new replica is not a voter yet"
            );
            tokio::time::sleep(VOTE_RETRY_PAUSE).await;
        }
        match identity_store.set_replica_record(ReplicaRecord { has_log: true, ..replica_record }) {
            Ok(()) => tracing::info!(
                group_id = replica_record.group,
                replica = replica_record.replica,
                "the new replica votes"
            ),
            // The next start asks again, and the leader then confirms immediately.
            Err(error) => {
                tracing::error!(group_id = replica_record.group, %error, "the new vote could not be stored")
            }
        }
    };
    stop.run_until_cancelled(work).await;
}

async fn request_vote(
    peers: &Peers,
    identity: &Identity,
    replica_record: ReplicaRecord,
) -> Result<(), String> {
    let leader = peers.ask_leader(replica_record.group).await.ok_or("no node knows the group's leader")?;
    let channel = peers.channel(leader).ok_or("the leader has no address")?;
    let request = ReplaceReplicaRequest {
        group: replica_record.group,
        node: identity.node,
        replica: replica_record.replica,
    };
    let response =
        tokio::time::timeout(REPLACE_DEADLINE, NodeClient::new(channel).replace_replica(request)).await;
    let response = response.map_err(|_| "the leader did not answer in time")?;
    response.map(drop).map_err(|status| status.message().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successors_never_meet_another_place_and_know_their_past() {
        let third = next_replica(next_replica(7));
        assert_ne!(next_replica(7), next_replica(8));
        assert_eq!(predecessors(third).collect::<Vec<_>>(), [7, next_replica(7)]);
        assert_eq!(predecessors(7).count(), 0);
    }
}
