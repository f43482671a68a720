//! The promotion protocol. Each standby runs these steps on its own once it has received the promotion order.
//!
//! 1. The standby stores the order, forwards it to its siblings, and fetches missing entries from them.
//! 2. When all standbys have caught up, the node with the lowest id makes a decision. Each node stores the
//!    decision if its replicas are at exactly the log indexes that the decision names.
//! 3. When a majority has stored the decision, each node rewrites its replicas and then its identity file.
//!
//! Invariant: a disk never stores more than one decision, so at most one is executed. Every step is
//! idempotent.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use phalanx_proto::raft::v1::{PromotionDecision, ReadPromotionRequest, ReplicaPosition, SurveyResponse};
use phalanx_raft::{Groups, PeerNode};
use phalanx_state_machine::promotion::Promotion;
use prost::Message as _;

use super::state::{PeerStatuses, StandbyState};
use super::{StandbyError, decision, replicas};
use crate::identity::ClusterPlan;

/// Interval between polls of the siblings' statuses during a promotion.
const STEP_PAUSE: Duration = Duration::from_millis(100);
/// Interval between checks whether the siblings were promoted without this node.
const IDLE_PAUSE: Duration = Duration::from_secs(2);
/// How long a forced promotion waits for an unresponsive node, in milliseconds.
const ABSENCE_MS_MAX: i64 = 5_000;
const LEFT_OUT: StandbyError = StandbyError::Refused(
    "the other nodes of this region were promoted without this disk. Wipe the data directory and start the \
     node again: it then takes its place in the new cluster",
);
const MALFORMED: StandbyError = StandbyError::Refused("the stored promotion is malformed");

/// Waits for a promotion order, and then returns the decision that a majority has stored.
pub(super) async fn agree(state: &StandbyState) -> Result<PromotionDecision, StandbyError> {
    // The number of nodes that respond, and when that number last changed.
    let mut responders = (0, 0);
    loop {
        if state.ordered.is_cancelled() && !state.is_detached.load(Ordering::Acquire) {
            for replica in state.all_replicas() {
                drop(replica.intake.lock().await);
            }
            state.is_detached.store(true, Ordering::Release);
            tracing::warn!("this standby is being promoted, and has stopped following the first region");
            responders = (0, 0);
        }
        let statuses = state.peer_statuses().await;
        if responders.0 != statuses.len() {
            responders = (statuses.len(), state.now_ms());
        }
        let own = &statuses[&state.config.node.id];
        let chosen = statuses.values().find(|node| is_chosen(state, &statuses, node));
        if let Some(decision) = &state.record().decision {
            match chosen {
                Some(node) if node.promoted_cluster_id == own.promoted_cluster_id => {
                    return Ok(decision.clone());
                }
                Some(_) => return Err(LEFT_OUT),
                None => {
                    *state.waits_for.lock() =
                        "a majority of the standbys has not stored the decision yet".to_owned()
                }
            }
        } else if !state.ordered.is_cancelled() {
            if chosen.is_some() {
                return Err(LEFT_OUT);
            }
            state.ordered.run_until_cancelled(tokio::time::sleep(IDLE_PAUSE)).await;
            continue;
        } else if own.is_open && own.order.is_some() && !adopt(state, &statuses).await? {
            let has_waited = state.now_ms() - responders.1 >= ABSENCE_MS_MAX;
            match decide(state, statuses, has_waited).await {
                Ok(decision) => _ = store(state, decision).await?,
                Err(why) => *state.waits_for.lock() = why,
            }
        }
        tokio::time::sleep(STEP_PAUSE).await;
    }
}

/// Whether the decision that `node` has stored is final: a majority has stored it, or the node has executed
/// it.
fn is_chosen(state: &StandbyState, statuses: &PeerStatuses, node: &SurveyResponse) -> bool {
    let cluster = &node.promoted_cluster_id;
    let count = statuses.values().filter(|other| other.promoted_cluster_id == *cluster).count();
    !cluster.is_empty() && (node.is_member || count * 2 > state.siblings.len() + 1)
}

/// Fetches and stores a sibling's decision. Returns `false` if no sibling has one that this node could store.
/// A decision that could not be read counts as `true`, so that this node does not make a competing one.
async fn adopt(state: &StandbyState, statuses: &PeerStatuses) -> Result<bool, StandbyError> {
    let mut is_any_unread = false;
    for (id, node) in statuses.iter().filter(|(_, node)| !node.promoted_cluster_id.is_empty()) {
        let Some(mut client) = state.siblings.get(id).cloned() else { continue };
        let read = client.read_promotion(ReadPromotionRequest {});
        let Ok(Ok(decision)) = tokio::time::timeout(decision::READ_DEADLINE, read).await else {
            is_any_unread = true;
            continue;
        };
        if store(state, decision.into_inner()).await? {
            return Ok(true);
        }
        if is_chosen(state, statuses, node) {
            return Err(LEFT_OUT);
        }
    }
    Ok(is_any_unread)
}

/// Makes the decision if this node has the lowest id and all nodes have caught up. Otherwise the error tells
/// operators what the promotion is waiting for.
async fn decide(
    state: &StandbyState,
    mut statuses: PeerStatuses,
    has_waited: bool,
) -> Result<PromotionDecision, String> {
    statuses.retain(|_, node| node.promoted_cluster_id.is_empty());
    decision::check_majorities(state, &statuses)?;
    let is_forced = state.record().order.is_some_and(|order| order.is_forced);
    match decision::absent_nodes(state, &statuses).first() {
        Some(node) if !is_forced => {
            return Err(format!("standby {node} does not answer: start it, or retry with --force"));
        }
        Some(node) if !has_waited => return Err(format!("standby {node} does not answer")),
        _ => {}
    }
    let most_advanced = decision::most_advanced(&statuses);
    let mut digests = BTreeMap::new();
    for (id, node) in &statuses {
        if !node.is_open || node.order.is_none() {
            return Err(format!("standby {id} is opening its replicas, or has a damaged one"));
        }
        if let Some(behind) =
            node.positions.iter().find(|one| one.next_index < most_advanced[&one.group].next_index)
        {
            return Err(format!(
                "standby {id} is fetching missing entries of group {} from the others",
                behind.group
            ));
        }
        let mut differs = |one: &&ReplicaPosition| {
            one.digest.is_some_and(|digest| *digests.entry(one.group).or_insert(digest) != digest)
        };
        if let Some(other) = node.positions.iter().find(&mut differs) {
            return Err(format!("standby {id} has diverged from the others in group {}", other.group));
        }
    }
    match statuses.keys().next() {
        Some(lowest) if *lowest != state.config.node.id => {
            Err(format!("standby {lowest} is comparing the shards"))
        }
        _ => decision::make(state, &statuses).await,
    }
}

/// Stores a decision if it names this disk, and the local replicas are at its log indexes. Returns whether it
/// was stored.
async fn store(state: &StandbyState, decision: PromotionDecision) -> Result<bool, StandbyError> {
    let plan = decision.plan.as_ref().and_then(ClusterPlan::from_proto).ok_or(MALFORMED)?;
    let own = state.config.node.id;
    let replicas = state.all_replicas();
    let _intakes = join_all(replicas.iter().map(|replica| replica.intake.lock())).await;
    let here: BTreeMap<_, _> = state.positions().iter().map(|one| (one.group, one.next_index)).collect();
    let has_caught_up = plan.groups.iter().zip(&decision.next_indexes).all(|(group, next_index)| {
        group.replicas.iter().all(|row| row.1 != own) || here.get(&group.group) == Some(next_index)
    });
    let fits =
        has_caught_up && plan.node(own).is_some_and(|row| row.store_id == state.identity_store.store_id());
    if fits {
        state.change_record(|record| record.decision = Some(decision))?;
    }
    Ok(fits)
}

/// Executes the decision, which makes this disk a member of the new cluster.
pub(super) async fn execute(
    state: &StandbyState,
    groups: &Groups,
    decision: &PromotionDecision,
) -> Result<(), StandbyError> {
    *state.waits_for.lock() = "the standbys are rewriting their replicas".to_owned();
    let plan = &decision.plan.as_ref().and_then(ClusterPlan::from_proto).ok_or(MALFORMED)?;
    let changes = &Promotion::decode(decision.changes.clone()).map_err(|_| MALFORMED)?;
    let promoted = plan.groups.iter().zip(&decision.next_indexes).map(|(group, &next_index)| async move {
        groups.close(group.group).await;
        let Some(own) = group.replicas.iter().find(|row| row.1 == state.config.node.id) else {
            return Ok(());
        };
        let voters = group.replicas.iter().filter_map(|&(replica, node)| {
            Some((replica, PeerNode { node, address: plan.node(node)?.peer_address.clone() }))
        });
        groups.promote(replicas::spec(group.group, own.0), next_index, voters.collect(), changes).await
    });
    join_all(promoted).await.into_iter().collect::<Result<(), _>>()?;
    groups.shutdown().await;
    state.identity_store.store_promoted_plan(plan)?;
    tracing::warn!(cluster = %plan.cluster, "this standby was promoted");
    Ok(())
}
