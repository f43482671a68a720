//! Share groups (KIP-932), whose members lock and acknowledge individual records. See ADR 0076.
//!
//! A group has a *store* for each partition: an internal topic with a subscription. A fetch appends a
//! *reference* to the store for each record that it is about to deliver, and leases those references. The
//! engine therefore provides the locks, delivery counts and dead letters, and any gateway can serve any
//! member. Membership is in `coordinator/share/`.

mod acquire;
pub(crate) mod api;
mod dead_letters;
pub(crate) mod lifecycle;
mod partition;
mod progress;
mod reader;
mod redelivery;
mod sessions;
mod settle;
mod store;

use std::time::Duration;

use tokio::time::timeout;

pub(crate) use self::progress::ShareProgress;
pub(crate) use self::sessions::{ShareSessions, close_sessions_of};
use crate::codec::{ErrorCode, Uuid};
use crate::coordinator::Coordinator;
use crate::error::Refusal;
use crate::gateway::GatewayState;

/// Timeout for one step in one partition. A leaderless shard must not block the others for long.
const STEP_WAIT_MAX: Duration = Duration::from_secs(5);

/// The id of a topic, and a partition of it.
type PartitionId = (Uuid, i32);

/// Runs the coordinator's background work for share groups. Never returns.
pub(crate) async fn maintain(gateway: &GatewayState, coordinator: &Coordinator) {
    tokio::join!(
        Box::pin(dead_letters::relay(gateway, coordinator)),
        Box::pin(lifecycle::find_lost_stores(gateway, coordinator)),
        Box::pin(lifecycle::sweep(gateway, coordinator)),
    );
}

/// Runs a step with the timeout [`STEP_WAIT_MAX`]. The step is boxed, because the client's futures are large.
fn in_time<T, E: Into<Refusal>>(
    step: impl Future<Output = Result<T, E>>,
) -> impl Future<Output = Result<T, Refusal>> {
    let step = Box::pin(step);
    async { timeout(STEP_WAIT_MAX, step).await.map_err(|_| ErrorCode::RequestTimedOut)?.map_err(Into::into) }
}
