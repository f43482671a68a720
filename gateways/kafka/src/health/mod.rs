//! Monitors nodes and replicas in the background, so that no request has to query other nodes.
//!
//! The local node reports where replicas are placed and which nodes are reachable. Only a node itself knows
//! whether its replicas are caught up, so the other nodes are polled too. Healthy nodes are polled one at a
//! time in turn, since every gateway polls.

mod layout;
mod shards;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::{Client, NodeReport};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub(crate) use self::layout::Layout;
pub(crate) use self::shards::{CATALOG, ClusterHealth, keeps_up};
use crate::api::in_order;

/// The polling interval for the local node, and for nodes that have a problem.
const PAUSE: Duration = Duration::from_millis(400);
/// The polling interval while requests wait for the first complete state.
const START_PAUSE: Duration = Duration::from_millis(50);
/// How long after the gateway's start requests wait for the first complete state.
const START_MAX: Duration = Duration::from_secs(3);
/// The minimum polling interval for a healthy node.
const HEALTHY_PAUSE: Duration = Duration::from_secs(2);
/// Timeout for the report of another node.
const REPORT_WAIT_MAX: Duration = Duration::from_secs(3);
/// A reachable node that misses more consecutive reports than this is out of sync.
const MISSED_REPORTS_MAX: u32 = 2;

pub(crate) struct HealthMonitor {
    own: Client,
    started_at: Instant,
    reports: Mutex<BTreeMap<u64, KeptReport>>,
    state: watch::Sender<State>,
}

#[derive(Default)]
struct State {
    health: Arc<ClusterHealth>,
    /// Whether every reachable node has reported.
    is_complete: bool,
}

struct KeptReport {
    report: NodeReport,
    read_at: Instant,
    missed_count: u32,
}

impl HealthMonitor {
    pub(crate) fn new(own: Client) -> Self {
        Self { own, started_at: Instant::now(), reports: Mutex::default(), state: watch::Sender::default() }
    }

    /// The latest health of the cluster. Waits only if the gateway has just started.
    pub(crate) async fn current(&self) -> Arc<ClusterHealth> {
        self.once(|state| state.is_complete).await
    }

    /// The cluster's feature level, or `None` if the node does not know its cluster yet.
    pub(crate) async fn feature_level(&self) -> Option<u32> {
        self.once(|state| state.health.feature_level.is_some()).await.feature_level
    }

    /// Polls the nodes. Never returns.
    pub(crate) async fn follow(&self) {
        tokio::join!(self.follow_own_node(), self.follow_other_nodes());
    }

    async fn once(&self, is_ready: fn(&State) -> bool) -> Arc<ClusterHealth> {
        if self.started_at.elapsed() < START_MAX {
            let _ = timeout_at(self.started_at + START_MAX, self.state.subscribe().wait_for(is_ready)).await;
        }
        Arc::clone(&self.state.borrow().health)
    }

    async fn follow_own_node(&self) {
        loop {
            if let Ok(report) = self.own.admin().report().await {
                self.publish(report);
            }
            self.pause().await;
        }
    }

    fn publish(&self, own: NodeReport) {
        let status = own.status.clone();
        let reachable = || status.nodes.iter().filter(|node| node.reachable).map(|node| node.node);
        let mut kept = self.reports.lock();
        // A node that comes back is out of sync until it reports again.
        kept.retain(|id, kept| {
            kept.missed_count <= MISSED_REPORTS_MAX && reachable().any(|node| node == *id)
        });
        kept.insert(status.node, KeptReport::new(own));
        let reports = kept.iter().map(|(node, kept)| (*node, &kept.report)).collect();
        let health = self.state.borrow().health.next(&status, &reports, Instant::now());
        let is_complete = health.feature_level.is_some() && reachable().all(|node| kept.contains_key(&node));
        self.state.send_replace(State { health: health.into(), is_complete });
    }

    async fn follow_other_nodes(&self) {
        loop {
            self.pause().await;
            in_order(self.due_nodes().into_iter().map(|node| self.ask(node))).await;
        }
    }

    /// The nodes to poll now: all that may have a problem, and the healthy one whose turn it is.
    fn due_nodes(&self) -> Vec<u64> {
        let health = Arc::clone(&self.state.borrow().health);
        let reports = self.reports.lock();
        let others = health.nodes.iter().filter(|node| node.reachable && node.node != health.own_node);
        let is_healthy = |node: &u64| {
            reports.get(node).is_some_and(|kept| kept.missed_count == 0) && !health.is_unsettled(*node as i32)
        };
        let (healthy, mut due): (Vec<u64>, Vec<u64>) = others.map(|node| node.node).partition(is_healthy);
        let oldest = healthy.into_iter().min_by_key(|node| reports[node].read_at);
        due.extend(oldest.filter(|node| reports[node].read_at.elapsed() >= HEALTHY_PAUSE));
        due
    }

    async fn ask(&self, node: u64) {
        if let Ok(Ok(report)) = timeout(REPORT_WAIT_MAX, self.own.admin().report_of(node)).await {
            self.reports.lock().insert(node, KeptReport::new(report));
        } else if let Some(kept) = self.reports.lock().get_mut(&node) {
            kept.missed_count += 1;
        }
    }

    async fn pause(&self) {
        let is_awaited = self.started_at.elapsed() < START_MAX && !self.state.borrow().is_complete;
        sleep(if is_awaited { START_PAUSE } else { PAUSE }).await;
    }
}

impl KeptReport {
    fn new(report: NodeReport) -> Self {
        Self { report, read_at: Instant::now(), missed_count: 0 }
    }
}
