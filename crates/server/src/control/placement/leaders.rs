//! Balances leaderships across the nodes. Runs on the catalog's leader.
//!
//! An underloaded node may share no group with the busiest node, so leaderships are passed along chains of
//! nodes. When no such chain is left, the distribution is as even as the replica placement allows.

use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures::future::join_all;
use phalanx_state_machine::ids::{NodeId, RaftGroupId};

use super::plan::{PlacementInput, voters};
use super::{arrange, reconcile};
use crate::routing::node_state::NodeState;

/// Interval between checks of the leaders. It is long enough for every node to be probed in between.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A node gets leaderships only after it has been ready for this long, so that a flapping node gets none.
const STEADY_MIN: Duration = Duration::from_secs(10);
/// Back-off after a failed transfer, which may have stalled its group.
const FAILURE_PAUSE: Duration = Duration::from_secs(5);

/// The leader of each group that has one.
pub type Leaders = BTreeMap<RaftGroupId, NodeId>;

/// Plans the leadership transfers. Returns the new leader of each group that should get one.
#[must_use]
pub fn plan_transfers(
    input: &PlacementInput,
    leaders: &Leaders,
    may_lead: &dyn Fn(NodeId, RaftGroupId) -> bool,
) -> Leaders {
    let candidates = |group: RaftGroupId| -> Vec<NodeId> {
        let row = input.groups.get(&group).filter(|row| row.is_settled() && row.is_open());
        let nodes = row.into_iter().flat_map(|row| voters(&row.replicas));
        nodes.filter(|node| input.is_healthy(*node) && may_lead(*node, group)).collect()
    };
    let candidates = leaders.keys().map(|group| (*group, candidates(*group))).collect();
    let mut planned = leaders.clone();
    while let Some(chain) = find_chain(&planned, &candidates) {
        planned.extend(chain);
    }
    planned.retain(|group, node| leaders.get(group) != Some(node));
    planned
}

/// Finds a chain of transfers that takes one leadership from a node, and gives one to a node that leads at
/// least two groups fewer.
fn find_chain(leaders: &Leaders, candidates: &BTreeMap<RaftGroupId, Vec<NodeId>>) -> Option<Leaders> {
    let mut led: BTreeMap<NodeId, Vec<RaftGroupId>> = BTreeMap::new();
    // The catalog comes last, so that it is moved only if no shard will do.
    for (group, node) in leaders.iter().rev() {
        led.entry(*node).or_default().push(*group);
    }
    let groups_of = |node: NodeId| led.get(&node).map_or(&[][..], Vec::as_slice);
    let mut sources: Vec<NodeId> = led.keys().copied().collect();
    sources.sort_by_key(|node| Reverse(groups_of(*node).len()));
    // Shared by all searches: a node that was useless for a busier source is also useless for a later one.
    let mut reached_by: BTreeMap<NodeId, Option<RaftGroupId>> = BTreeMap::new();
    for source in sources {
        let Entry::Vacant(entry) = reached_by.entry(source) else { continue };
        entry.insert(None);
        let mut waiting = VecDeque::from([source]);
        while let Some(mut node) = waiting.pop_front() {
            if groups_of(node).len() + 1 < groups_of(source).len() {
                let mut chain = Leaders::new();
                while let Some(group) = reached_by[&node] {
                    chain.insert(group, node);
                    node = leaders[&group];
                }
                return Some(chain);
            }
            for group in groups_of(node) {
                for next in &candidates[group] {
                    if let Entry::Vacant(entry) = reached_by.entry(*next) {
                        entry.insert(Some(*group));
                        waiting.push_back(*next);
                    }
                }
            }
        }
    }
    None
}

/// Balances the leaders for `cluster rebalance`. Returns `false` if they are balanced, or no transfer
/// succeeded.
pub(super) async fn balance_now(state: &NodeState, input: &PlacementInput) -> bool {
    let asked =
        input.groups.keys().map(|group| async { Some((*group, state.peers.ask_leader(*group).await?)) });
    let leaders = join_all(asked).await.into_iter().flatten().collect();
    let transfers = plan_transfers(input, &leaders, &|node, group| !state.peers.is_unfit(node, group));
    let mut has_moved = false;
    for (group, node) in transfers.into_iter().rev() {
        has_moved |= transfer(state, group, node).await;
    }
    has_moved
}

/// Keeps the leaders balanced. Never returns.
pub(super) async fn keep_balanced(state: &NodeState) {
    let mut last_plan = Leaders::new();
    loop {
        phalanx_raft::sleep_about(CHECK_INTERVAL).await;
        let transfers = automatic_transfers(state).unwrap_or_default();
        // Act only on a plan that is the same twice in a row. A single check may miss an operator's transfer,
        // and while leaders keep changing, as under overload, transfers would only add to the churn.
        if std::mem::take(&mut last_plan) != transfers {
            last_plan = transfers;
            continue;
        }
        let mut has_failed = false;
        // The catalog is last, because this task ends with its leadership.
        for (group, node) in transfers.into_iter().rev() {
            if is_steady(state, node) && !is_balancing_suspended(state) {
                has_failed |= !transfer(state, group, node).await;
            }
        }
        if has_failed {
            tokio::time::sleep(FAILURE_PAUSE).await;
        }
    }
}

fn automatic_transfers(state: &NodeState) -> Option<Leaders> {
    if is_balancing_suspended(state) || reconcile::is_rebalance_requested(state) {
        return None;
    }
    let input = reconcile::placement_input(state).filter(|input| input.is_balancing)?;
    let mut leaders = Leaders::new();
    for (node, peer) in state.peers.others() {
        leaders.extend(peer.presence.lock().led_groups.iter().map(|group| (*group, node)));
    }
    leaders.extend(led_sizes(state).into_keys().map(|group| (group, state.node())));
    // A new leader of a moving queue's shard would have to restart the copy.
    let source =
        state.catalog().group.read(|machine| Some(machine.catalog_state()?.migrating().next()?.group));
    let may_lead =
        |node, group| Some(group) != source && is_steady(state, node) && !state.peers.is_unfit(node, group);
    Some(plan_transfers(&input, &leaders, &may_lead))
}

/// The groups that this node leads, each with the size of a replica in bytes.
#[must_use]
pub fn led_sizes(state: &NodeState) -> BTreeMap<RaftGroupId, u64> {
    let led = state.replicas().into_iter().filter(|replica| replica.is_leader());
    led.map(|replica| (replica.id(), replica.group.stored_bytes())).collect()
}

fn is_steady(state: &NodeState, node: NodeId) -> bool {
    state.peers.get(node).is_some_and(|peer| peer.presence.lock().is_steady_for(STEADY_MIN))
}

fn is_balancing_suspended(state: &NodeState) -> bool {
    state.peers.all().iter().any(|(_, peer)| peer.presence.lock().holds_leaders())
}

async fn transfer(state: &NodeState, group: RaftGroupId, node: NodeId) -> bool {
    let outcome = arrange::transfer_leadership(state, group, node).await;
    if let Err(error) = &outcome {
        // Balance is not essential, so a node that cannot lead at the moment does not block the other
        // transfers.
        tracing::info!(group_id = group, node, message = error.message(), "a leadership transfer failed");
    }
    outcome.is_ok()
}
