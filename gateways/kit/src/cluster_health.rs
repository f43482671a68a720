//! Tells a gateway's health path whether the cluster can serve requests.

use std::time::Duration;

use phalanx_client::Client;
use tokio::time::timeout;

/// The client would go on retrying for longer than a health check waits for its response.
const STATUS_WAIT_MAX: Duration = Duration::from_secs(5);

/// Whether a node responds, and knows a leader of every Raft group.
///
/// The client must be allowed to observe the cluster, as [`Callers::own`](crate::Callers::own) is.
pub async fn is_cluster_serving(client: &Client) -> bool {
    match timeout(STATUS_WAIT_MAX, Box::pin(client.admin().status())).await {
        Ok(Ok(status)) => status.groups.iter().all(|group| group.leader_node.is_some()),
        Ok(Err(_)) | Err(_) => false,
    }
}
