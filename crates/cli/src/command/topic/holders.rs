//! Finds the subscriptions whose backlog keeps a topic's messages. An idle one can fill the topic for all
//! publishers.

use std::cmp::Reverse;
use std::time::Duration;

use futures::future::join_all;
use phalanx_client::Client;
use serde::Serialize;
use tokio::time::{Instant, timeout_at};

use super::subscription::SubscriptionJson;
use crate::terminal::output::{table, thousands};

/// Timeout for reading all backlogs. Those that are not read in time are shown as unknown.
const READS_TIMEOUT: Duration = Duration::from_secs(10);
const CONCURRENT_READS_MAX: usize = 32;

/// A subscription that has a backlog, or may have one.
#[derive(Serialize)]
pub(super) struct HolderJson {
    namespace: String,
    queue: String,
    /// `None`: the caller may not observe it, or it could not be read.
    bytes: Option<u64>,
    messages: Option<u64>,
}

/// Reads the backlogs: the largest first, and the unknown ones last.
pub(super) async fn holders_among(client: &Client, subscriptions: &[SubscriptionJson]) -> Vec<HolderJson> {
    let deadline = Instant::now() + READS_TIMEOUT;
    let mut holders: Vec<HolderJson> = Vec::new();
    for some in subscriptions.chunks(CONCURRENT_READS_MAX) {
        holders.extend(join_all(some.iter().map(|one| read(client, one, deadline))).await);
    }
    holders.retain(|holder| holder.messages != Some(0));
    holders.sort_by_key(|holder| Reverse(holder.bytes));
    holders
}

pub(super) fn holders_table(holders: &[HolderJson]) -> String {
    let cell = |count: Option<u64>| count.map_or_else(|| "unknown".to_owned(), thousands);
    let row = |one: &HolderJson| {
        vec![one.queue.clone(), one.namespace.clone(), cell(one.messages), cell(one.bytes)]
    };
    table(&["backlog of", "namespace", "messages", "bytes"], holders.iter().map(row).collect())
}

async fn read(client: &Client, subscription: &SubscriptionJson, deadline: Instant) -> HolderJson {
    let admin = client.in_namespace(&subscription.namespace).admin();
    // Reading a hidden subscription would put a denial into the audit log.
    let info = if subscription.is_hidden() || Instant::now() >= deadline {
        None
    } else {
        timeout_at(deadline, admin.queue_info(&subscription.queue)).await.ok().and_then(Result::ok)
    };
    HolderJson {
        namespace: subscription.namespace.clone(),
        queue: subscription.queue.clone(),
        bytes: info.as_ref().map(|info| info.bytes),
        messages: info.map(|info| info.ready + info.leased + info.parked + info.leaving),
    }
}
