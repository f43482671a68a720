//! Members of a cluster: which disks are admitted and refused, and transfers of leadership.

use phalanx_proto::v1::{
    ChangeNodeRequest, NodeChange, Placement, StatusRequest, StatusResponse, TransferLeaderRequest,
};
use phalanx_server::StartError;
use phalanx_server::node::bootstrap::BootstrapError;

use crate::support::{TestCluster, eventually};

async fn status(cluster: &TestCluster, by: u64) -> Option<StatusResponse> {
    Some(cluster.cluster(by).status(StatusRequest::default()).await.ok()?.into_inner())
}

fn is_settled(placement: &Placement) -> bool {
    placement.missing == 0 && placement.doing.is_empty() && placement.leaving_nodes.is_empty()
}

async fn change(cluster: &TestCluster, by: u64, node: u64, change: NodeChange) -> Result<(), tonic::Status> {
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
    let filled = eventually("all replicas are level on the new disk", async || {
        let status = status(&cluster, 3).await?;
        let sound =
            status.groups.iter().all(|group| group.state == "healthy" && group.voter_nodes.len() == 3);
        (sound && status.groups.len() == 4 && status.placements.iter().all(is_settled)).then_some(status)
    });
    assert!(filled.await.nodes.iter().all(|node| node.state == "up"));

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
