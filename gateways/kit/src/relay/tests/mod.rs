//! Relays on real nodes in memory, with paused time.

mod moving;
mod posting;

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{Client, Message, QueueSettings};
use phalanx_memory::{MemoryBroker, MemoryCluster};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::*;
use crate::{MemoryPool, MemoryShare};

const SECOND: Duration = Duration::from_secs(1);
const OUTAGE: Duration = Duration::from_secs(600);
const POOL_BYTES: usize = 60 << 20;

fn pool() -> MemoryPool {
    MemoryShare::default().pool_up_to("relays", POOL_BYTES, None)
}

fn relays() -> Relays {
    Relays::new(&TaskTracker::new(), &CancellationToken::new())
}

async fn single_node() -> (MemoryBroker, Client) {
    let broker = MemoryBroker::start_for_large_messages().await.unwrap();
    let client = broker.client().await.unwrap();
    (broker, client)
}

async fn create(client: &Client, queue: &str, settings: QueueSettings) {
    client.admin().create_queue(queue, settings).await.unwrap();
}

fn numbers(range: std::ops::Range<usize>) -> Vec<String> {
    range.map(|number| number.to_string()).collect()
}

/// Gives up long before a request that hangs would time out.
async fn until(mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + 60 * SECOND;
    while !holds().await {
        assert!(Instant::now() < deadline, "the relay makes no progress");
        sleep(SECOND / 10).await;
    }
}

async fn until_empty(client: &Client, queue: &str) {
    until(async || client.admin().queue_info(queue).await.is_ok_and(|info| info.ready + info.leased == 0))
        .await;
}
