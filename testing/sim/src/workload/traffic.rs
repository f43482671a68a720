//! Sends whose messages nobody wants: probes of each node, and the load that makes the balancer act.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::future::join_all;
use phalanx_client::{Client, QueueSettings};

use super::{Actor, Phase, client_builder};
use crate::determinism;
use crate::history::EventKind;

/// The queues that the probes send to. They begin on different shards.
pub(super) const PROBED_QUEUES: [&str; 2] = ["probed-1", "probed-2"];
/// A probe that takes longer has failed.
pub const PROBE_DEADLINE: Duration = Duration::from_millis(2_500);
/// At least two of these begin on one shard.
pub(super) const BUSY_QUEUES: [&str; 3] = ["busy-1", "busy-2", "busy-3"];
/// Messages of one send to a busy queue.
const BUSY_BATCH: usize = 100;
/// Short enough for a send in each measurement of the balancer.
const BUSY_PAUSE: Duration = Duration::from_millis(70);
const PAUSE: Duration = Duration::from_millis(150);

/// Creates queues whose messages expire at once. Tries until it succeeds.
pub(super) async fn prepare(client: &Client, names: &[&str]) {
    let settings = QueueSettings { ttl: Some(Duration::from_millis(50)), ..QueueSettings::default() };
    for name in names {
        while client.admin().create_queue(name, settings.clone()).await.is_err() {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Sends through each of the first `nodes` nodes, as a gateway on that node would.
pub(super) async fn probe(actor: Actor, nodes: u64) {
    let actor = &actor;
    let probes = (1..=nodes).zip(&actor.addresses).map(async |(node, address)| {
        let builder = client_builder(std::slice::from_ref(address), &actor.network, u64::MAX - 100 - node);
        let client = builder
            .go_to_leader(false)
            .request_deadline(PROBE_DEADLINE)
            .build()
            .expect("the address is well-formed");
        for queue in PROBED_QUEUES.iter().cycle().take_while(|_| actor.shared.phase() == Phase::Work) {
            let began_us = determinism::now_ns() / 1_000;
            if let Err(error) = client.send(queue, ["probe"]).await {
                actor.recorder.add(EventKind::FailedProbe { node, began_us, why: error.to_string() });
            }
            tokio::time::sleep(PAUSE).await;
        }
    });
    join_all(probes).await;
    actor.shared.sending.fetch_sub(1, Relaxed);
}

/// Loads only the queues that share a shard, so that moving one of them is worthwhile.
pub(super) async fn keep_busy(actor: Actor) {
    let actor = &actor;
    let mut queues = actor.client.admin().list_queues().await.unwrap_or_default();
    queues.retain(|queue| BUSY_QUEUES.contains(&queue.name.as_str()));
    let crowded =
        queues.iter().filter(|one| queues.iter().filter(|other| other.shard == one.shard).count() > 1);
    let senders = crowded.map(async |queue| {
        while actor.shared.phase() == Phase::Work {
            let _ = actor.client.send(&queue.name, vec!["x"; BUSY_BATCH]).await;
            tokio::time::sleep(BUSY_PAUSE).await;
        }
    });
    join_all(senders).await;
    actor.shared.sending.fetch_sub(1, Relaxed);
}
