//! A cluster that grows, shrinks and restarts without an operator's commands.

use phalanx_proto::v1::{NodeChange, QueueSettings, StatusResponse, TransferLeaderRequest};
use phalanx_server::StartError;
use phalanx_server::node::bootstrap::BootstrapError;
use phalanx_server::node::departure::clear_after_departure;
use phalanx_storage::checkpoint::MemoryEngine;

use crate::members::{change, is_settled, status};
use crate::message_calls::{create, info};
use crate::support::{TestCluster, eventually};

/// Nodes on these machines, configured as pods are: three found the cluster, and the others join it.
async fn started_on(machines: &[&str]) -> TestCluster {
    let mut cluster = TestCluster::new(machines.len() as u64);
    for (id, machine) in (1..).zip(machines) {
        let config = cluster.config_mut(id);
        config.node.machine = (*machine).to_owned();
        config.cluster.auto_shards = false;
        config.cluster.auto_balance = true;
        config.cluster.join = config.peers.iter().map(|peer| &*peer.peer).collect::<Vec<_>>().join(",");
        config.peers.truncate(3);
    }
    cluster.start_all().await;
    cluster
}

async fn settled(
    cluster: &TestCluster,
    what: &str,
    holds: impl Fn(&StatusResponse) -> bool,
) -> StatusResponse {
    let is_calm = |now: &StatusResponse| !now.rebalancing && now.placements.iter().all(is_settled);
    eventually(what, async || status(cluster, 1).await.filter(|now| is_calm(now) && holds(now))).await
}

fn all_have_a_share(now: &StatusResponse, count: usize) -> bool {
    let has_share = |node: &phalanx_proto::v1::NodeStatus| node.replicas > 0 && !node.machine.is_empty();
    now.nodes.len() == count && now.nodes.iter().all(has_share)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_get_their_share_leave_together_and_come_back_on_their_disks() {
    let mut cluster = started_on(&["a", "a", "b", "b", "c"]).await;
    create(&cluster, 1, "orders", QueueSettings::default()).await;
    let is_spread = |now: &StatusResponse| all_have_a_share(now, 5) && now.critical_domains.is_empty();
    let grown = settled(&cluster, "no machine has a majority", is_spread).await;

    assert!(cluster.node(3).drain().await.unwrap_err().contains("fewer nodes"));
    assert!(cluster.node(4).leave().await.unwrap_err().contains("not drained"));
    assert_eq!(tokio::join!(cluster.node(4).drain(), cluster.node(5).drain()), (Ok(()), Ok(())));
    // Node 5 is killed before it can leave.
    cluster.crash(5).await;
    cluster.node(4).leave().await.unwrap();
    cluster.stop(4).await;
    let shrunk = settled(&cluster, "node 4 is gone", |now| now.nodes.len() == 4).await;
    let [domain] = &shrunk.critical_domains[..] else { panic!("{shrunk:?}") };
    assert_eq!((&*domain.kind, &*domain.name, domain.groups.len()), ("machine", "a", 4));

    // The mark of another disk, as after a version that does not know marks has made a new member here.
    let [mark, stale_mark] = [4, 5].map(|id| cluster.data_dir(id).join("departure.removed"));
    std::fs::copy(mark, stale_mark).unwrap();
    for id in [4, 5] {
        clear_after_departure(&cluster.data_dir(id)).unwrap();
    }
    cluster.set_engine(4, std::sync::Arc::new(MemoryEngine::new()));
    cluster.config_mut(5).node.machine = "d".to_owned();
    cluster.start_some(&[4, 5]).await;
    let back = settled(&cluster, "both are back", |now| is_spread(now) && now.nodes[4].machine == "d").await;
    assert_ne!(back.nodes[3].disk, grown.nodes[3].disk);
    assert_eq!(back.nodes[4].disk, grown.nodes[4].disk);
    assert!(info(&cluster, 4, "orders").await.queue.is_some());
    assert_eq!(cluster.fatal_errors(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_does_not_get_its_turn_to_stop_until_the_last_one_is_back() {
    let mut cluster = TestCluster::started(3).await;
    cluster.node(1).wait_for_turn_to_stop().await;
    assert!(cluster.node(2).try_turn_to_stop().await.is_some(), "node 1 is about to stop");
    cluster.stop(1).await;
    assert!(cluster.node(2).try_turn_to_stop().await.is_some(), "node 1 is down");
    cluster.start_some(&[1]).await;
    cluster.node(2).wait_for_turn_to_stop().await;
    assert!(cluster.node(1).state().health.was_ready());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_hear_that_an_operator_has_moved_a_leader() {
    let cluster = TestCluster::started(3).await;
    let has_heard = |id| cluster.node(id).state().peers.get(2).unwrap().presence.lock().holds_leaders();
    assert!(!(1..=3).any(has_heard));
    let request = TransferLeaderRequest { group: 1, node: 3 };
    eventually("it is moved", async || cluster.cluster(2).transfer_leader(request).await.ok()).await;
    eventually("all have heard", async || (1..=3).all(has_heard).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_pod_waits_on_an_empty_volume_until_it_is_replaced() {
    let mut cluster = started_on(&["a", "b", "c"]).await;
    let cluster_id = cluster.node(1).state().cluster();
    cluster.stop(1).await;
    cluster.wipe(1);
    cluster.config_mut(1).kubernetes.stateful_set = "phalanx".to_owned();
    let applied = || cluster.node(2).state().catalog().group.progress().applied;
    let before = applied();
    let starting = tokio::spawn(cluster.start(1));
    eventually("it has asked", async || (applied() > before).then_some(())).await;
    eventually("the disk is given up", async || change(&cluster, 2, 1, NodeChange::Replace).await.ok()).await;
    assert_eq!(starting.await.unwrap().unwrap().state().cluster(), cluster_id);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn empty_founders_found_no_cluster_while_a_seed_has_one() {
    let survivor = TestCluster::started(1).await;
    let mut founders = TestCluster::new(2);
    founders.config_mut(1).cluster.join.clone_from(&survivor.config(1).peer.listen);
    let outcome = tokio::select! {
        first = founders.start(1) => first.map(drop),
        second = founders.start(2) => second.map(drop),
    };
    assert!(matches!(outcome, Err(StartError::Bootstrap(BootstrapError::NotAdmitted { .. }))), "{outcome:?}");
}
