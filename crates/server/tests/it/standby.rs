//! A standby over real gRPC: who may promote it and when, and what both sides show. The simulation has the
//! faults.

use std::time::Duration;

use phalanx_client::{Access, AccessAction, AccessRule, Client, Error, PromoteMode, QueueSettings};
use phalanx_server::{RunningNode, StartError};
use tokio::task::JoinHandle;

use crate::access::{PASSWORD, user, with_access_rules};
use crate::support::{TestCluster, eventually, http_get};

/// Starts node 1 of `standby`. The task ends with its promotion.
pub fn follow(first: &TestCluster, standby: &mut TestCluster) -> JoinHandle<Result<RunningNode, StartError>> {
    standby.config_mut(1).cluster.standby_of = first.config(1).peer.listen.clone();
    tokio::spawn(standby.start(1))
}

pub async fn lag_metric(cluster: &TestCluster) -> Option<f64> {
    let (_, page) = http_get(&cluster.config(1).admin.listen, "/metrics").await;
    let line = page.lines().find(|line| line.starts_with("phalanx_standby_lag_seconds{"))?;
    line.rsplit(' ').next()?.parse().ok()
}

fn client_of(standby: &TestCluster, name: &str) -> Client {
    Client::builder().addresses([standby.client_address(1)]).user(name, PASSWORD).build().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_is_promoted_by_the_copied_rules_once_the_first_region_is_gone() {
    let dir = tempfile::tempdir().unwrap();
    let [mut first, mut standby] =
        [(); 2].map(|()| with_access_rules(TestCluster::new(1), 1, dir.path(), ""));
    first.start_all().await;
    let root = user(&first, 1, "administrator", PASSWORD).await.unwrap();
    for (name, actions) in [("user:ops", AccessAction::ALL.to_vec()), ("user:shop", vec![AccessAction::Send])]
    {
        let access =
            Access { name: name.into(), rules: vec![AccessRule::everywhere(actions)], ..Access::default() };
        root.admin().put_access(access, Some(PASSWORD)).await.unwrap();
    }
    root.admin().create_queue("orders", QueueSettings::default()).await.unwrap();
    root.send("orders", ["a"]).await.unwrap();
    let sent = std::time::Instant::now();
    let promoted = follow(&first, &mut standby);
    for side in [&first, &standby] {
        let has_it = |lag: &f64| *lag < sent.elapsed().as_secs_f64();
        eventually("the standby has the message", async || lag_metric(side).await.filter(has_it)).await;
    }
    let ops = client_of(&standby, "ops");
    eventually("it sees the first region", async || {
        ops.admin().promote(PromoteMode::DryRun).await.ok()?.objections.pop()
    })
    .await;
    let refusal = ops.admin().promote(PromoteMode::Checked).await.unwrap_err();
    assert!(refusal.to_string().contains("the first region serves"), "{refusal}");
    let refusal = root.admin().promote(PromoteMode::Forced).await.unwrap_err();
    assert!(refusal.to_string().contains("is no standby"), "{refusal}");

    first.stop_all().await;
    let denied = client_of(&standby, "shop").admin().promote(PromoteMode::Forced).await;
    assert!(matches!(denied, Err(Error::Denied { .. })), "{denied:?}");
    let report = eventually("it is promoted", async || {
        ops.admin().promote(PromoteMode::Forced).await.ok().filter(|report| report.waits_for.is_none())
    })
    .await;
    standby.keep(1, promoted.await.unwrap().unwrap());
    assert_ne!(report.cluster_id, report.former_cluster_id);
    assert_eq!(ops.admin().promote(PromoteMode::Checked).await.unwrap().groups, report.groups);
    assert_eq!(ops.receiver("orders").receive(9, Duration::ZERO).await.unwrap().len(), 1);
    assert_eq!(ops.admin().standbys().await.unwrap().nodes, []);

    let refusal = first.start(1).await.err().unwrap();
    assert!(refusal.to_string().contains("was replaced"), "{refusal}");
    standby.stop_all().await;
    let refusal = first.start(1).await.err().unwrap();
    assert!(refusal.to_string().contains("was replaced"), "its disk says so: {refusal}");

    // As the manual says for running both.
    std::fs::remove_file(first.data_dir(1).join("replaced")).unwrap();
    // Without a process that ends, the tasks of the first refused start let go of the log a moment later.
    let node = eventually("it starts", async || first.start(1).await.ok()).await;
    first.keep(1, node);
    assert_eq!(lag_metric(&first).await, Some(f64::INFINITY), "a silent standby is missed after a restart");
    let refusal = root.admin().move_queue("orders", 2).await.unwrap_err();
    assert!(refusal.to_string().contains("while the standby"), "{refusal}");
    root.admin().move_queue("orders", 1).await.expect("naming its own shard would cancel a move");
    root.admin().forget_standby(&standby.config(1).peer.listen).await.unwrap();
    assert_eq!(lag_metric(&first).await, None);
    first.stop_all().await;
    let refusal = follow(&standby, &mut first).await.unwrap().err().unwrap();
    assert!(refusal.to_string().contains("empty data directory"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_that_serves_is_told_of_a_promotion_and_refuses_the_clients_of_its_successor() {
    let mut first = TestCluster::started(1).await;
    let mut standby = TestCluster::new(1);
    let both = Client::builder().addresses([standby.client_address(1), first.client_address(1)]);
    let both = both.request_deadline(Duration::from_secs(2)).build().unwrap();
    let [old, new] =
        [&first, &standby].map(|side| Client::builder().addresses([side.client_address(1)]).build().unwrap());
    old.admin().create_queue("orders", QueueSettings::default()).await.unwrap();
    let created = std::time::Instant::now();
    let promoted = follow(&first, &mut standby);
    let has_it = |lag: &f64| *lag < created.elapsed().as_secs_f64();
    eventually("it follows", async || lag_metric(&first).await.filter(has_it)).await;
    eventually("it is promoted", async || {
        new.admin().promote(PromoteMode::Forced).await.ok().filter(|report| report.waits_for.is_none())
    })
    .await;
    standby.keep(1, promoted.await.unwrap().unwrap());
    let why = eventually("the first region is told", async || first.fatal_errors().pop()).await;
    assert!(why.contains("has replaced this one"), "{why}");

    // A test's node goes on after that, like one that has not been reached.
    both.send("orders", ["to the new cluster"]).await.unwrap();
    standby.stop_all().await;
    assert!(both.send("orders", ["to neither"]).await.is_err());
    assert_eq!(old.admin().queue_info("orders").await.unwrap().ready, 0);
    first.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_old_copy_of_colocated_queues_outlasts_a_deletion_until_the_standby_has_the_new_one() {
    let mut first = TestCluster::started(1).await;
    let mut standby = TestCluster::new(1);
    let client = Client::builder().addresses([first.client_address(1)]).build().unwrap();
    let admin = client.admin();
    let shard = admin.create_queue("orders", QueueSettings::default()).await.unwrap().shard;
    admin.create_queue_beside("beside", "orders", QueueSettings::default()).await.unwrap();
    let following = follow(&first, &mut standby);
    eventually("it follows", async || lag_metric(&first).await.filter(|lag| *lag < 1.0)).await;
    following.abort();
    drop(following.await);

    let mover = client.admin();
    let moving = tokio::spawn(async move { mover.move_queue("orders", shard % 3 + 1).await });
    let is_switched = async || {
        let current_move = admin.report().await.ok()?.queue_balance?.current_move;
        current_move.filter(|moving| moving.switched).map(drop)
    };
    eventually("the new shard serves them", is_switched).await;
    let mut deleting = std::pin::pin!(admin.delete_queue("orders"));
    assert!(tokio::time::timeout(Duration::from_secs(2), &mut deleting).await.is_err());
    client.send("beside", ["served meanwhile"]).await.unwrap();
    assert!(is_switched().await.is_some());

    admin.forget_standby(&standby.config(1).peer.listen).await.unwrap();
    eventually("the move ends", async || is_switched().await.is_none().then_some(())).await;
    assert_eq!(admin.queue_info("beside").await.unwrap().ready, 1);
    moving.abort();
    first.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_makes_its_shard_depend_on_that_of_its_target_once_there_is_a_standby() {
    let mut first = TestCluster::started(1).await;
    let client = Client::builder().addresses([first.client_address(1)]).build().unwrap();
    for name in ["from", "to"] {
        client.admin().create_queue(name, QueueSettings::default()).await.unwrap();
    }
    let [source, target] = [1, 2].map(|shard| first.node(1).state().replica(shard).unwrap());
    let needed = || source.group.read(|machine| machine.dependencies().get(&2).copied());
    client.record_relay("from", "default", "to").await.unwrap();
    assert_eq!(needed(), None);

    let mut standby = TestCluster::new(1);
    let following = follow(&first, &mut standby);
    eventually("the standby is known", async || lag_metric(&first).await).await;
    client.send("to", ["relayed"]).await.unwrap();
    let sent_index = *target.applied_index.borrow();
    client.record_relay("from", "default", "to").await.unwrap();
    assert!(needed() > Some(sent_index));
    client.record_relay("from", "default", "deleted").await.expect("a missing target holds nothing up");
    following.abort();
    first.stop_all().await;
}
