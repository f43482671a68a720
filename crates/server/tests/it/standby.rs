//! A standby region over real gRPC: who may promote it and when, and what both regions report. Faults are
//! tested in the simulation.

use std::sync::Arc;
use std::time::{Duration, Instant};

use phalanx_client::{
    Access, AccessAction, AccessRule, Client, Error, FirstRegion, PromoteMode, Promotion, QueueSettings,
};
use phalanx_proto::channel::Channel;
use phalanx_raft::{ConnectionPurpose, Dialer};
use phalanx_server::{RunningNode, StartError};
use tokio::task::JoinHandle;
use tower::ServiceExt as _;

use crate::access::{PASSWORD, user, with_access_rules};
use crate::support::{TestCluster, eventually, http_get};

/// Starts node 1 of `standby` as a standby of `first`. The task ends when the node has been promoted.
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

fn anonymous_client(region: &TestCluster) -> Client {
    Client::builder().addresses([region.client_address(1)]).build().unwrap()
}

/// Two regions of one node each. The first has one message in the queue `orders`, on shard 1.
struct Regions {
    first: TestCluster,
    standby: TestCluster,
    /// The standby's startup, which ends with its promotion.
    following: JoinHandle<Result<RunningNode, StartError>>,
}

impl Regions {
    /// Starts both regions without access rules.
    async fn start() -> Self {
        let first = TestCluster::started(1).await;
        let client = anonymous_client(&first);
        Self::replicate(first, &client, TestCluster::new(1)).await
    }

    /// Sends the message and starts the standby. Returns when both regions report a lag that includes it.
    async fn replicate(first: TestCluster, client: &Client, mut standby: TestCluster) -> Self {
        client.admin().create_queue("orders", QueueSettings::default()).await.unwrap();
        client.send("orders", ["a"]).await.unwrap();
        let sent = Instant::now();
        let following = follow(&first, &mut standby);
        for side in [&first, &standby] {
            let has_it = |lag: &f64| *lag < sent.elapsed().as_secs_f64();
            eventually("the standby has the message", async || lag_metric(side).await.filter(has_it)).await;
        }
        // With the standby's record in a checkpoint, a restarted node knows the standby before any election.
        first.node(1).state().catalog().group.checkpoint_now().await.unwrap();
        Self { first, standby, following }
    }

    /// Stops the first region, and promotes the standby through `operator`.
    async fn fail_over(&mut self, operator: &Client) -> Promotion {
        self.first.stop_all().await;
        let report = eventually("it is promoted", async || {
            let report = operator.admin().promote(PromoteMode::Forced).await.ok();
            report.filter(|report| report.waits_for.is_none())
        })
        .await;
        let node = (&mut self.following).await.unwrap().unwrap();
        self.standby.keep(1, node);
        report
    }

    /// Restarts the first region. The standby is gone by then.
    async fn lose_standby_and_restart(&mut self) {
        self.first.stop_all().await;
        self.following.abort();
        drop((&mut self.following).await);
        self.first.start_all().await;
    }

    async fn stop(mut self) {
        self.following.abort();
        self.first.stop_all().await;
        self.standby.stop_all().await;
    }
}

/// Waits until the standby knows that the first region is serving, which is an objection to a promotion.
async fn wait_for_objection(operator: &Client) {
    eventually("it sees the first region", async || {
        operator.admin().promote(PromoteMode::DryRun).await.ok()?.objections.pop()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promotion_without_force_is_rejected_while_the_first_region_serves() {
    let regions = Regions::start().await;
    let operator = anonymous_client(&regions.standby);
    wait_for_objection(&operator).await;
    let refusal = operator.admin().promote(PromoteMode::Checked).await.unwrap_err();
    assert!(refusal.to_string().contains("the first region serves"), "{refusal}");
    regions.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn force_alone_does_not_stop_a_first_region_that_serves() {
    let mut regions = Regions::start().await;
    let operator = anonymous_client(&regions.standby);
    wait_for_objection(&operator).await;
    let refusal = operator.admin().promote(PromoteMode::Forced).await.unwrap_err().to_string();
    assert!(refusal.contains("--stop-first-region") && refusal.contains("--rehearsal"), "{refusal}");

    regions.first.stop_all().await;
    operator
        .admin()
        .promote(PromoteMode::Forced)
        .await
        .expect("a region that has just stopped is no objection");
    regions.fail_over(&operator).await;
    regions.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rehearsal_leaves_the_first_region_running_also_across_its_restart() {
    let mut regions = Regions::start().await;
    let operator = anonymous_client(&regions.standby);
    let report = eventually("it is promoted", async || {
        let report = operator.admin().promote_with(PromoteMode::Checked, FirstRegion::Keep).await.ok();
        report.filter(|report| report.waits_for.is_none())
    })
    .await;
    assert!(report.is_rehearsal && report.former_cluster_id.is_none());
    let node = (&mut regions.following).await.unwrap().unwrap();
    regions.standby.keep(1, node);
    let refusal = operator.admin().promote_with(PromoteMode::Forced, FirstRegion::Stop).await.unwrap_err();
    assert!(refusal.to_string().contains("is a rehearsal"), "{refusal}");

    // A starting node asks its standbys whether they have replaced it.
    regions.first.stop_all().await;
    regions.first.start_all().await;
    let both = [regions.standby.client_address(1), regions.first.client_address(1)];
    let both = Client::builder().addresses(both).build().unwrap();
    assert_eq!(operator.receiver("orders").receive(9, Duration::ZERO).await.unwrap().len(), 1);
    both.admin().queue_info("orders").await.unwrap();
    regions.standby.stop_all().await;
    both.send("orders", ["b"]).await.expect("the first region serves the clients of the rehearsal");
    assert!(regions.first.fatal_errors().is_empty());
    regions.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_region_cannot_be_promoted() {
    let regions = Regions::start().await;
    let refusal = anonymous_client(&regions.first).admin().promote(PromoteMode::Forced).await.unwrap_err();
    assert!(refusal.to_string().contains("is no standby"), "{refusal}");
    regions.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_replicated_access_rules_decide_who_may_promote_when_the_first_region_is_gone() {
    let dir = tempfile::tempdir().unwrap();
    let [mut first, standby] = [(); 2].map(|()| with_access_rules(TestCluster::new(1), 1, dir.path(), ""));
    first.start_all().await;
    let root = user(&first, 1, "administrator", PASSWORD).await.unwrap();
    for (name, actions) in [("user:ops", AccessAction::ALL.to_vec()), ("user:shop", vec![AccessAction::Send])]
    {
        let access =
            Access { name: name.into(), rules: vec![AccessRule::everywhere(actions)], ..Access::default() };
        root.admin().put_access(access, Some(PASSWORD)).await.unwrap();
    }
    let mut regions = Regions::replicate(first, &root, standby).await;
    let ops = client_of(&regions.standby, "ops");
    wait_for_objection(&ops).await;

    regions.first.stop_all().await;
    let denied = client_of(&regions.standby, "shop").admin().promote(PromoteMode::Forced).await;
    assert!(matches!(denied, Err(Error::Denied { .. })), "{denied:?}");
    regions.fail_over(&ops).await;
    ops.admin().queue_info("orders").await.expect("the new cluster has the same users");
    regions.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promoted_standby_is_a_new_cluster_with_the_replicated_messages() {
    let mut regions = Regions::start().await;
    let operator = anonymous_client(&regions.standby);
    let report = regions.fail_over(&operator).await;
    assert_ne!(report.cluster_id, report.former_cluster_id);
    assert_eq!(operator.receiver("orders").receive(9, Duration::ZERO).await.unwrap().len(), 1);
    regions.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retried_promotion_gets_the_same_report() {
    let mut regions = Regions::start().await;
    let operator = anonymous_client(&regions.standby);
    let report = regions.fail_over(&operator).await;
    assert_eq!(operator.admin().promote(PromoteMode::Checked).await.unwrap().groups, report.groups);
    regions.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promoted_standby_does_not_list_itself_as_a_standby() {
    let mut regions = Regions::start().await;
    let operator = anonymous_client(&regions.standby);
    regions.fail_over(&operator).await;
    assert_eq!(operator.admin().standbys().await.unwrap().nodes, []);
    regions.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_region_starts_again_only_after_its_marker_file_is_deleted() {
    let mut regions = Regions::start().await;
    let operator = anonymous_client(&regions.standby);
    regions.fail_over(&operator).await;
    let refusal = regions.first.start(1).await.err().unwrap();
    assert!(refusal.to_string().contains("was replaced"), "{refusal}");
    regions.standby.stop_all().await;
    let refusal = regions.first.start(1).await.err().unwrap();
    assert!(refusal.to_string().contains("was replaced"), "its disk says so: {refusal}");

    // This is what the manual prescribes for running both clusters.
    std::fs::remove_file(regions.first.data_dir(1).join("replaced")).unwrap();
    // No process ends in a test, so the tasks of the first failed start release the log a moment later.
    let node = eventually("it starts", async || regions.first.start(1).await.ok()).await;
    regions.first.keep(1, node);
    regions.stop().await;
}

/// Delays each call, as a distant or overloaded node does.
struct SlowDialer(Arc<dyn Dialer>);

impl Dialer for SlowDialer {
    fn channel(&self, address: &str, purpose: ConnectionPurpose) -> Channel {
        let channel = self.0.channel(address, purpose);
        Channel::over(tower::service_fn(move |request: http::Request<tonic::body::Body>| {
            let channel = channel.clone();
            async move {
                tokio::time::sleep(Duration::from_millis(1_500)).await;
                channel.oneshot(request).await
            }
        }))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_region_does_not_start_although_its_successor_is_slow_to_respond() {
    let mut regions = Regions::start().await;
    let operator = anonymous_client(&regions.standby);
    regions.fail_over(&operator).await;
    regions.first.wrap_dialers(|dialer| Arc::new(SlowDialer(dialer)));
    // On another port, the successor's own calls do not reach it.
    let peer = &mut regions.first.config_mut(1).peer;
    peer.advertise = std::mem::replace(&mut peer.listen, "127.0.0.1:0".to_owned());
    let refusal = regions.first.start(1).await.err().expect("it must not serve");
    assert!(refusal.to_string().contains("was replaced"), "{refusal}");
    regions.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_standby_has_an_infinite_lag_across_a_restart_until_it_is_forgotten() {
    let mut regions = Regions::start().await;
    regions.lose_standby_and_restart().await;
    assert_eq!(lag_metric(&regions.first).await, Some(f64::INFINITY));
    let address = &regions.standby.config(1).peer.listen;
    anonymous_client(&regions.first).admin().forget_standby(address).await.unwrap();
    assert_eq!(lag_metric(&regions.first).await, None);
    regions.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_queue_moves_to_another_shard_while_a_standby_is_lost() {
    let mut regions = Regions::start().await;
    regions.lose_standby_and_restart().await;
    let client = anonymous_client(&regions.first);
    let refusal = client.admin().move_queue("orders", 2).await.unwrap_err();
    assert!(refusal.to_string().contains("while the standby"), "{refusal}");
    client.admin().move_queue("orders", 1).await.expect("naming its own shard would cancel a move");
    regions.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_disk_of_a_cluster_member_cannot_become_a_standby() {
    let mut member = TestCluster::started(1).await;
    member.stop_all().await;
    let other_region = TestCluster::new(1);
    let refusal = follow(&other_region, &mut member).await.unwrap().err().unwrap();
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
    let created = Instant::now();
    let promoted = follow(&first, &mut standby);
    let has_it = |lag: &f64| *lag < created.elapsed().as_secs_f64();
    eventually("it follows", async || lag_metric(&first).await.filter(has_it)).await;
    eventually("it is promoted", async || {
        let report = new.admin().promote_with(PromoteMode::Checked, FirstRegion::Stop).await.ok();
        report.filter(|report| report.waits_for.is_none())
    })
    .await;
    standby.keep(1, promoted.await.unwrap().unwrap());
    let why = eventually("the first region is told", async || first.fatal_errors().pop()).await;
    assert!(why.contains("has replaced this one"), "{why}");

    // In a test, a node keeps serving after a fatal error, like one that the new region has not reached.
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
