//! `phalanx.v1.Stats` through the Rust client, against real nodes.

mod books;
mod conditions;
mod failures;
mod history;
mod pages;
mod rights;

use phalanx_client::{Admin, Client, QueueFilter, QueueSettings, QueueStatsPage, QueueStatsQuery};
use phalanx_raft::GroupStatus;

use crate::support::{TestCluster, eventually};

/// Time between two samples, ms.
const ROUND_MS: u64 = 30_000;
/// Time from the start of a node to its first sample, ms.
const FIRST_ROUND_MS: u64 = 5_000;

/// A client that calls only this node.
async fn client_of(cluster: &TestCluster, node: u64) -> Client {
    Client::builder().addresses([cluster.client_address(node)]).go_to_leader(false).connect().await.unwrap()
}

fn query(change: impl FnOnce(&mut QueueStatsQuery)) -> QueueStatsQuery {
    let mut query = QueueStatsQuery::default();
    change(&mut query);
    query
}

/// A page for which every shard has answered. On a busy machine one may take longer than its second.
async fn whole_page(admin: &Admin, query: &QueueStatsQuery) -> QueueStatsPage {
    let whole =
        async || Some(admin.queue_stats(query).await.unwrap()).filter(|page| page.missing_shards.is_empty());
    eventually("all shards answer", whole).await
}

fn names(page: &QueueStatsPage) -> Vec<&str> {
    page.queues.iter().map(|queue| queue.name.as_str()).collect()
}

async fn names_with(admin: &Admin, filter: QueueFilter) -> String {
    names(&whole_page(admin, &query(|query| query.filter = filter)).await).join(" ")
}

async fn create_with_messages(client: &Client, name: &str, settings: QueueSettings, count: usize) {
    client.admin().create_queue(name, settings).await.unwrap();
    if count > 0 {
        client.send(name, vec!["body"; count]).await.unwrap();
    }
}

/// Advances the clocks of the nodes from 1 to `nodes` by half a minute, once all their replicas have caught
/// up, and waits until each node has sampled them.
async fn next_round(cluster: &TestCluster, nodes: u64) {
    let states: Vec<_> = (1..=nodes).map(|node| cluster.node(node).state()).collect();
    for replica in states.iter().flat_map(|state| state.replicas()) {
        let others = states.iter().filter_map(|state| state.replica(replica.id()));
        let applied = others.map(|other| other.group.status().applied).max().unwrap_or(0);
        eventually("the replica is level", async || {
            (replica.group.status().applied >= applied).then_some(())
        })
        .await;
    }
    let rounds: Vec<u64> = states.iter().map(|state| state.stats.rounds_total()).collect();
    (1..=nodes).for_each(|node| cluster.clock(node).sleep_ms(ROUND_MS));
    for (state, before) in states.iter().zip(rounds) {
        eventually("the node samples", async || (state.stats.rounds_total() > before).then_some(())).await;
    }
}

/// Started nodes that have sampled all their replicas, so that only [`next_round`] brings further rounds
/// soon.
async fn sampling(mut cluster: TestCluster, nodes: u64) -> TestCluster {
    cluster.start_all().await;
    (1..=nodes).for_each(|node| cluster.clock(node).sleep_ms(FIRST_ROUND_MS));
    for state in (1..=nodes).map(|node| cluster.node(node).state()) {
        let is_led = |status: GroupStatus| status.leader.is_some() && status.applied > 0;
        let is_ready = || state.replicas().iter().all(|replica| is_led(replica.group.status()));
        eventually("the first round is over", async || {
            (is_ready() && state.stats.rounds_total() > 0).then_some(())
        })
        .await;
    }
    next_round(&cluster, nodes).await;
    cluster
}

/// The waiting messages of each sample of a namespace, from the first one on that has any.
async fn waiting_in_namespace(admin: &Admin) -> Vec<u64> {
    let whole =
        async || Some(admin.cluster_history().await.unwrap()).filter(|all| all.missing_shards.is_empty());
    let samples = eventually("all shards answer", whole).await.samples;
    assert!(!samples.is_empty() && samples.is_sorted_by_key(|sample| sample.at), "{samples:?}");
    samples.iter().map(|sample| sample.waiting).skip_while(|waiting| *waiting == 0).collect()
}
