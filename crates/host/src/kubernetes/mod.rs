//! Running a node in a pod: discovering its zone, and stopping without making any queue unavailable.
//!
//! Invariants: the node starts and serves without the API server. It leaves its cluster only when the API
//! server has confirmed a scale-down.

mod api;

use std::future::pending;
use std::time::Duration;

use phalanx_gateway::Backoff;
use phalanx_server::RunningNode;
use phalanx_server::config::NodeConfig;

use crate::Services;
pub use api::{KubernetesApi, StopCause};

/// Initial delay of the exponential back-off between zone requests, which ends at [`ZONE_BACKOFF_MAX`].
const ZONE_BACKOFF_MIN: Duration = Duration::from_secs(1);
const ZONE_BACKOFF_MAX: Duration = Duration::from_secs(300);
/// Interval at which the StatefulSet is polled while the node waits to stop.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Number of attempts to reach the API server before a stopping pod assumes a restart.
const FIRST_ATTEMPTS: usize = 5;
/// How long a stopping pod still accepts clients. Services keep sending it new ones until every proxy is
/// updated, and Kafka consumers learn of a new coordinator only through their heartbeat, every 3 s.
const LINGER: Duration = Duration::from_secs(5);
/// How long a pod that is stopped during startup may continue to start, so that it can drain.
const START_GRACE: Duration = Duration::from_secs(10);

/// Sets the zone in the configuration, if it is needed and the API server responds to the first request.
pub(crate) async fn read_zone(config: &mut NodeConfig) {
    let Some(api) = zone_source(config) else { return };
    match api.zone().await {
        Ok(zone) => config.node.zone = zone,
        Err(error) => tracing::warn!(%error, "the zone is not known yet: the node keeps its last one"),
    }
}

/// Retries the zone request until it succeeds. Never returns.
pub(crate) async fn keep_asking_for_zone(node: &RunningNode) -> std::convert::Infallible {
    if let Some(api) = zone_source(&node.state().config) {
        let mut backoff = Backoff::new(ZONE_BACKOFF_MIN, ZONE_BACKOFF_MAX);
        loop {
            backoff.wait().await;
            if let Ok(zone) = api.zone().await {
                node.set_zone(zone);
                break;
            }
        }
    }
    pending().await
}

fn zone_source(config: &NodeConfig) -> Option<KubernetesApi> {
    KubernetesApi::new(&config.kubernetes).filter(|_| config.needs_zone_label())
}

/// How long startup may continue after a request to stop.
pub(crate) fn start_grace(config: &NodeConfig) -> Duration {
    START_GRACE.min(Duration::from_secs(config.kubernetes.stop_seconds))
}

/// Keeps serving until it is safe to stop. Returns whether the node is drained and should leave its cluster.
pub(crate) async fn prepare_stop(node: &RunningNode, services: &Services) -> bool {
    let seconds = node.state().config.kubernetes.stop_seconds;
    if seconds == 0 {
        return false;
    }
    let cause = tokio::time::timeout(Duration::from_secs(seconds), wait_until_dispensable(node)).await;
    match cause {
        Ok(StopCause::Shutdown) => return false,
        Ok(_) => {}
        Err(_) => {
            tracing::error!(seconds, "kubernetes.stop_seconds are over: the node stops, though it is needed")
        }
    }
    node.step_back().await;
    services.retiring.cancel();
    tokio::time::sleep(LINGER).await;
    cause == Ok(StopCause::ScaleDown)
}

/// Waits until the cluster can do without this node, and returns the cause that it has prepared for. The
/// StatefulSet may change in the meantime.
async fn wait_until_dispensable(node: &RunningNode) -> StopCause {
    let section = &node.state().config.kubernetes;
    let ordinal = node.state().node();
    let Some(api) = KubernetesApi::new(section).filter(|_| !section.stateful_set.is_empty()) else {
        return prepare_for(node, StopCause::Restart).await;
    };
    let mut cause = first_cause(&api, ordinal).await;
    loop {
        tracing::info!(?cause, "the pod is stopped");
        cause = tokio::select! {
            prepared = prepare_for(node, cause) => return prepared,
            next = next_cause(&api, ordinal, cause) => next,
        };
    }
}

async fn prepare_for(node: &RunningNode, cause: StopCause) -> StopCause {
    match cause {
        StopCause::Shutdown => return cause,
        StopCause::ScaleDown => match node.drain().await {
            Ok(()) => return cause,
            Err(why) => tracing::error!(why, "this node cannot leave its cluster: scale up again"),
        },
        StopCause::Restart => {}
    }
    node.wait_for_turn_to_stop().await;
    StopCause::Restart
}

async fn first_cause(api: &KubernetesApi, ordinal: u64) -> StopCause {
    let mut has_seen_shutdown = false;
    for _ in 0..FIRST_ATTEMPTS {
        match api.stop_cause(ordinal).await {
            // A shutdown must be seen twice, for the reason given in `next_cause`.
            Ok(StopCause::Shutdown) if !has_seen_shutdown => has_seen_shutdown = true,
            Ok(cause) => return cause,
            Err(error) => tracing::warn!(%error, "the API server does not say why this pod is stopped"),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    StopCause::Restart
}

async fn next_cause(api: &KubernetesApi, ordinal: u64, current: StopCause) -> StopCause {
    let mut last = current;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let cause = api.stop_cause(ordinal).await.unwrap_or(current);
        // A new cause must be seen twice, because an API server that has just started briefly rejects all
        // requests.
        if cause != current && cause == last {
            return cause;
        }
        last = cause;
    }
}
