//! Acts on the node's health conditions. It sets the node's readiness, tells the peers which groups the node
//! must not lead, and transfers leadership away from a hung disk and from damaged replicas.
//!
//! An unhealthy replica still takes part in elections, because it may have the only complete log. If it wins,
//! it transfers the leadership again.
//!
//! Invariant: leadership is transferred only to a healthy node, so a cluster whose disks are all slow keeps
//! its leaders.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use phalanx_canary::Canary;
use phalanx_proto::health::{ConditionKind, NodeCondition};
use tokio::sync::Notify;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

use super::shutdown::hand_over_leadership;
use crate::admin_http::Health;
use crate::health;
use crate::net::peers::Unfitness;
use crate::platform::start_poll;
use crate::routing::node_state::NodeState;

/// Interval between health checks, once the node has been ready.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Runs until the node stops.
pub(super) async fn run(state: Arc<NodeState>, probes: Arc<Health>, reporter: HealthReporter) {
    let must_hand_over = Notify::new();
    // A leadership transfer takes seconds when the disk hangs, so it runs concurrently with the checks.
    let work = async {
        tokio::join!(watch(&state, &probes, &reporter, &must_hand_over), hand_over(&state, &must_hand_over))
    };
    state.stop.run_until_cancelled(work).await;
}

async fn watch(state: &NodeState, probes: &Health, reporter: &HealthReporter, must_hand_over: &Notify) {
    let mut was_ready = false;
    let mut last_hang = None;
    let mut pause = Duration::ZERO;
    loop {
        state.health.observe(&state.replicas(), probes.is_log_stalled(), pause);
        let conditions = if Canary::HungDiskLeads.is_planted() { Vec::new() } else { state.conditions() };
        let hang = conditions.iter().find(|condition| condition.kind == ConditionKind::DiskHangs).cloned();
        match &hang {
            _ if hang == last_hang => {}
            Some(hang) => tracing::warn!(why = hang.text, "this node hands over its leaderships"),
            None => tracing::info!("the disk of this node works again"),
        }
        last_hang = hang;
        state.peers.set_own_unfitness(unfitness(&conditions));
        if conditions.iter().any(|condition| requires_hand_over(condition.kind)) {
            must_hand_over.notify_one();
        }
        let obstacle = conditions.iter().find(|condition| condition.kind.ends_readiness());
        state.peers.own_presence().set_ready(obstacle.is_none());
        probes.set_unready_reason(obstacle.map(health::describe));
        if probes.is_ready() != was_ready {
            was_ready = !was_ready;
            report_readiness(state, probes, reporter).await;
        }
        pause = if state.health.was_ready() { CHECK_INTERVAL } else { start_poll::next_pause(pause) };
        phalanx_raft::sleep_about(pause).await;
        if conditions.is_empty() {
            pause += rest_while_asleep(state, probes).await;
        }
    }
}

/// Skips some checks on a node with many replicas that are all asleep. A write or a lost peer wakes one of
/// them. Returns the time to count towards a stall, which is zero after a wake-up, because a stall cannot
/// have begun earlier.
async fn rest_while_asleep(state: &NodeState, probes: &Health) -> Duration {
    let mut rested = Duration::ZERO;
    while state.groups.are_all_asleep() && !probes.is_log_stalled() {
        if rested + CHECK_INTERVAL >= state.groups.survey_pause(CHECK_INTERVAL) {
            return rested;
        }
        phalanx_raft::sleep_about(CHECK_INTERVAL).await;
        rested += CHECK_INTERVAL;
    }
    Duration::ZERO
}

async fn report_readiness(state: &NodeState, probes: &Health, reporter: &HealthReporter) {
    let status = match probes.unready_reason() {
        None => {
            tracing::info!(groups = state.replicas().len(), "ready");
            ServingStatus::Serving
        }
        Some(why) => {
            tracing::info!(why, "not ready");
            ServingStatus::NotServing
        }
    };
    reporter.set_service_status("", status).await;
}

fn unfitness(conditions: &[NodeCondition]) -> Unfitness {
    let barring = || conditions.iter().filter(|condition| condition.kind.bars_leading());
    Unfitness {
        is_for_all: barring().any(|condition| condition.group.is_none()),
        groups: barring().filter_map(|condition| condition.group).collect(),
    }
}

/// Whether this module transfers leaderships because of a condition. A full disk and a wrong clock are
/// handled by `disk_pressure` and `clock_skew`, which have their own rules for the timing and the target.
fn requires_hand_over(kind: ConditionKind) -> bool {
    kind.bars_leading() && !matches!(kind, ConditionKind::DiskFull | ConditionKind::ClockWrong)
}

async fn hand_over(state: &NodeState, must_hand_over: &Notify) {
    loop {
        must_hand_over.notified().await;
        let replicas = state.replicas();
        let conditions = state.conditions();
        // Skip groups without a quorum: no successor could be elected, and they would be leaderless for
        // longer.
        let unhealthy = replicas.iter().filter(|replica| {
            replica.is_leader()
                && health::has_leader(&conditions, replica.id())
                && health::concerns(&conditions, replica.id(), requires_hand_over)
        });
        join_all(unhealthy.map(|replica| hand_over_leadership(state, replica, |_| true))).await;
    }
}
