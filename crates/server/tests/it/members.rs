//! Cluster membership: which disks are admitted and rejected, and leadership transfers.

use phalanx_levels::LEVEL;
use phalanx_proto::raft::v1::node_client::NodeClient;
use phalanx_proto::raft::v1::{HelloRequest, JoinRequest};
use phalanx_proto::v1::{
    ChangeNodeRequest, NodeChange, Placement, QueueSettings, StatusRequest, StatusResponse,
    TransferLeaderRequest,
};
use phalanx_raft::{ConnectionPurpose, RaftOptions};
use phalanx_server::StartError;
use phalanx_server::node::bootstrap::{ADMISSION_RETRY_MAX, BootstrapError};
use phalanx_state_machine::command::{CommandKind, NodeState, Tick};
use phalanx_state_machine::machine::Machine;

use crate::message_calls::{create, info, move_leader};
use crate::support::{TestCluster, eventually};

pub async fn status(cluster: &TestCluster, by: u64) -> Option<StatusResponse> {
    Some(cluster.cluster(by).status(StatusRequest::default()).await.ok()?.into_inner())
}

pub fn is_settled(placement: &Placement) -> bool {
    placement.missing == 0 && placement.doing.is_empty() && placement.leaving_nodes.is_empty()
}

pub async fn change(
    cluster: &TestCluster,
    by: u64,
    node: u64,
    change: NodeChange,
) -> Result<(), tonic::Status> {
    let request = ChangeNodeRequest { node, change: change.into(), ..ChangeNodeRequest::default() };
    cluster.cluster(by).change_node(request).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replaced_node_is_filled_up_and_its_old_disk_is_refused_for_ever() {
    let mut cluster = TestCluster::started(3).await;
    let refused = change(&cluster, 1, 3, NodeChange::Replace).await.expect_err("it is there, with its disk");
    assert!(refused.message().contains("stop it first"), "{refused}");

    cluster.crash(3).await;
    let (old_disk, old_engine) = (cluster.data_dir(9), cluster.engine(3));
    std::fs::rename(cluster.data_dir(3), &old_disk).unwrap();
    std::fs::create_dir(cluster.data_dir(3)).unwrap();
    cluster.wipe(3);
    match cluster.start(3).await {
        Err(StartError::Bootstrap(error @ BootstrapError::Wiped { .. })) => {
            assert!(error.to_string().contains("phalanx cluster replace 3"), "{error}");
        }
        other => panic!("an empty disk was let in: {:?}", other.map(drop)),
    }

    change(&cluster, 1, 3, NodeChange::Replace).await.expect("it does not answer");
    cluster.start_some(&[3]).await;
    wait_until_filled(&cluster).await;

    // Somebody starts the old machine, with the disk that was given up.
    cluster.crash(3).await;
    let mut config = cluster.config(3).clone();
    config.node.data_dir = old_disk;
    let ghost = cluster.start_with(config, old_engine).await.expect("on its disk it is a member");
    eventually("the others refuse it", async || {
        cluster
            .fatal_errors()
            .iter()
            .any(|why| why.contains("another disk has taken the place"))
            .then_some(())
    })
    .await;
    ghost.abort().await;
    cluster.start_some(&[3]).await;
    eventually("the new disk is a member still", async || {
        let status = status(&cluster, 3).await?;
        status.groups.iter().all(|group| group.state == "healthy").then_some(())
    })
    .await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_goes_where_it_is_asked_to_through_any_node() {
    let mut cluster = TestCluster::started(3).await;
    for (by, node) in [(1, 2), (2, 3), (3, 1)] {
        eventually("it leads, as asked", async || {
            let request = TransferLeaderRequest { group: 1, node };
            cluster.cluster(by).transfer_leader(request).await.ok()?;
            let status = status(&cluster, by).await?;
            let led = status.placements.iter().find(|placement| placement.group == 1)?.leader_node;
            (led == node).then_some(())
        })
        .await;
    }
    let nobody = cluster.cluster(1).transfer_leader(TransferLeaderRequest { group: 1, node: 9 }).await;
    assert!(nobody.expect_err("there is no node 9").message().contains("has no vote"));
    let nowhere = cluster.cluster(1).transfer_leader(TransferLeaderRequest { group: 99, node: 1 }).await;
    assert!(nowhere.expect_err("there is no shard 99").message().contains("no shard 99"));
    cluster.stop_all().await;
}

/// Node 3 has an empty disk, and the others know that its old one was given up.
async fn with_replaced_disk() -> TestCluster {
    let mut cluster = TestCluster::started(3).await;
    cluster.crash(3).await;
    cluster.wipe(3);
    eventually("the disk is given up", async || change(&cluster, 1, 3, NodeChange::Replace).await.ok()).await;
    let knows =
        |machine: &Machine| (machine.catalog_state()?.node(3)?.state() == NodeState::Lost).then_some(());
    cluster.node(1).state().catalog().wait_until(knows).await.unwrap();
    cluster
}

async fn wait_until_filled(cluster: &TestCluster) {
    let filled = eventually("all replicas are level on the new disk", async || {
        assert_eq!(cluster.fatal_errors(), [""; 0]);
        let status = status(cluster, 3).await?;
        let is_sound =
            status.groups.iter().all(|group| group.state == "healthy" && group.voter_nodes.len() == 3);
        (is_sound && status.groups.len() == 4 && status.placements.iter().all(is_settled)).then_some(status)
    });
    assert!(filled.await.nodes.iter().all(|node| node.state == "up"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_the_cluster_expects_waits_while_the_catalog_has_no_leader() {
    let mut cluster = with_replaced_disk().await;
    cluster.crash(2).await;
    let mut starting = tokio::spawn(cluster.start(3));
    let ended = tokio::time::timeout(ADMISSION_RETRY_MAX * 3 / 2, &mut starting).await;
    assert!(ended.is_err(), "it did not wait: {:?}", ended.unwrap().unwrap().err());
    cluster.start_some(&[2]).await;
    cluster.keep(3, starting.await.unwrap().unwrap());
    wait_until_filled(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_has_missed_its_admission_does_not_take_the_replicas_of_its_predecessor() {
    let mut cluster = TestCluster::started(3).await;
    cluster.crash(3).await;
    cluster.wipe(3);
    let Err(StartError::Bootstrap(BootstrapError::Wiped { own, .. })) = cluster.start(3).await else {
        panic!("an empty disk was let in");
    };
    eventually("the disk is given up", async || change(&cluster, 1, 3, NodeChange::Replace).await.ok()).await;
    // The test asks in the disk's name, and keeps the response to itself.
    let store_id = bytes::Bytes::copy_from_slice(&own.to_bytes());
    let member = cluster.config(3).own_member();
    let join = JoinRequest {
        node: 3,
        store_id: store_id.clone(),
        client_address: member.client,
        peer_address: member.peer,
        level: LEVEL,
        ..JoinRequest::default()
    };
    let channel =
        cluster.platform(3).dialer.channel(&cluster.config(1).peer.listen, ConnectionPurpose::Control);
    let mut peer = NodeClient::new(channel);
    eventually("the disk is admitted", async || peer.join(join.clone()).await.ok()).await;
    eventually("the plan of node 1 names the new disk", async || {
        let hello = peer.hello(HelloRequest { node: 3, ..HelloRequest::default() }).await.ok()?;
        (hello.get_ref().recorded_store_id == store_id).then_some(())
    })
    .await;
    cluster.start_some(&[3]).await;
    wait_until_filled(&cluster).await;
}

/// Raft refuses entries while its lease has lapsed. All nodes share one thread here, so the stall falls
/// between a new leader's look at its leadership and its first entry. Without that entry, the consumers of
/// earlier terms stay attached, and are given messages that nobody receives.
#[tokio::test]
async fn a_leader_that_stalls_before_its_first_entry_still_opens_its_term() {
    let cluster = TestCluster::started(3).await;
    create(&cluster, 1, "orders", QueueSettings::default()).await;
    let shard = info(&cluster, 1, "orders").await.queue.unwrap().shard;
    let replicas = [1, 2, 3].map(|node| cluster.node(node).state().replica(shard).unwrap());
    let old_term = replicas.iter().map(|replica| replica.group.status().term).max().unwrap();
    let runtime_thread = std::thread::current().id();
    for (node, replica) in (1..).zip(&replicas) {
        let leadership = replica.group.leadership();
        let mut stall = Some(RaftOptions::default().election_max);
        cluster.clock(node).on_read(move || {
            let now = leadership.borrow().clone();
            let begins_term = now.is_leader && now.term > old_term;
            if let Some(stall) =
                stall.take_if(|_| begins_term && std::thread::current().id() == runtime_thread)
            {
                std::thread::sleep(stall);
            }
        });
    }
    move_leader(&cluster, "orders").await;
    let leader = eventually("a leader takes commands", async || {
        let leader = replicas.iter().find(|replica| replica.group.status().is_leader)?;
        leader.batcher.submit(CommandKind::Tick(Tick {}).into()).await.ok().map(|_| leader)
    })
    .await;
    assert!(leader.group.read(Machine::term) > old_term);
}
