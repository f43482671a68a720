//! Targets on another shard that are full, unreachable, moved or deleted.

use std::time::Duration;

use phalanx_client::{
    Annotations, Client, Error, Extended, QueueSettings, SubscriptionStart, TopicName, TopicSettings,
};
use phalanx_proto::v1;
use phalanx_proto::v1::messages_client::MessagesClient;
use phalanx_server::routing::remote_command::run_with_retry;
use phalanx_state_machine::command::{CommandKind, HandOver, HandOverStep, Transfer, TransferMessage};
use tonic::{Code, Status};

use crate::support::{TestCluster, eventually};
use crate::topics::{client, drain};

/// The queue `far` has room for two messages, and gets the dead letters of `near`.
async fn start() -> (TestCluster, Client) {
    let cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let small = QueueSettings { length_max: Some(2), ..QueueSettings::default() };
    let far = client.admin().create_queue("far", small).await.unwrap();
    let to_far = QueueSettings { dead_letter: Some("far".into()), ..QueueSettings::default() };
    assert_ne!(client.admin().create_queue("near", to_far).await.unwrap().shard, far.shard);
    (cluster, client)
}

/// A queue that is closed for a move takes no command, as if its shard were down.
pub async fn hand_over(cluster: &TestCluster, shard: u64, uid: u64, step: HandOverStep) {
    let command = HandOver { uid, migration_id: 99, step: step.into(), ..HandOver::default() };
    run_with_retry(cluster.node(1).state(), shard, CommandKind::HandOver(command)).await.unwrap();
}

/// Sends one message to each of the two queues.
fn request(id: u8) -> v1::TransactRequest {
    let send = |queue: &str| v1::TransactSend {
        queue: queue.to_owned(),
        messages: vec![v1::Message { body: id.to_string().into(), ..v1::Message::default() }],
        ..v1::TransactSend::default()
    };
    v1::TransactRequest {
        request_id: vec![id; 16].into(),
        sends: vec![send("near"), send("far")],
        ..v1::TransactRequest::default()
    }
}

async fn transact(
    cluster: &TestCluster,
    request: v1::TransactRequest,
) -> Result<v1::TransactResponse, Status> {
    Ok(MessagesClient::new(cluster.channel(1)).transact(request).await?.into_inner())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_awaited_commit_is_refused_while_its_target_is_full_or_unreachable() {
    let (mut cluster, client) = start().await;
    client.send("far", ["first"]).await.unwrap();
    for bytes in [usize::MAX, 1] {
        let transaction = client.transaction().await_arrival().stage_above(bytes);
        let refused = transaction.send("near", ["x"]).send("far", ["x", "x"]).commit().await;
        assert!(matches!(refused, Err(Error::QueueFull { .. })), "{refused:?}");
    }
    let awaited = |id| v1::TransactRequest { await_arrival: true, ..request(id) };
    let far = client.admin().queue_info("far").await.unwrap().queue;
    hand_over(&cluster, far.shard, far.uid, HandOverStep::Close).await;
    assert_eq!(transact(&cluster, awaited(1)).await.unwrap_err().code(), Code::Unavailable);
    hand_over(&cluster, far.shard, far.uid, HandOverStep::Reopen).await;
    eventually("it is reachable", async || transact(&cluster, awaited(2)).await.ok()).await;
    assert!(transact(&cluster, awaited(2)).await.unwrap().repeated, "although it has filled its target");
    assert_eq!(drain(&client, "far", 2).await, ["first", "2"]);
    assert_eq!(drain(&client, "near", 1).await, ["2"]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_staged_commit_follows_a_moved_target_and_is_refused_if_its_own_queue_has_moved() {
    let (mut cluster, client) = start().await;
    let admin = client.admin();
    for (id, moved, refusal) in [(1, "far", None), (3, "near", Some(Code::InvalidArgument))] {
        let stage = v1::TransactRequest { stage: true, ..request(id) };
        let mut commit = request(id + 1);
        commit.sends[1].messages.clear();
        commit.sends[1].staged.push(stage.request_id.clone());
        transact(&cluster, stage).await.unwrap();
        let shard = admin.queue_info(moved).await.unwrap().queue.shard;
        admin.move_queue(moved, shard % 3 + 1).await.unwrap();
        assert_eq!(transact(&cluster, commit).await.err().map(|error| error.code()), refusal);
    }
    assert_eq!(drain(&client, "far", 1).await, ["1"]);
    assert_eq!(drain(&client, "near", 1).await, ["2"]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_staged_commit_that_is_repeated_after_a_move_awaits_the_outbox_of_its_earlier_shard() {
    let (mut cluster, client) = start().await;
    let admin = client.admin();
    // The target is full, so the message of the commit stays in the outbox.
    client.send("far", ["first", "second"]).await.unwrap();
    let stage = v1::TransactRequest { stage: true, ..request(1) };
    let mut commit = request(2);
    commit.sends[1].messages.clear();
    commit.sends[1].staged.push(stage.request_id.clone());
    transact(&cluster, stage).await.unwrap();
    transact(&cluster, commit.clone()).await.unwrap();
    let shard = admin.queue_info("near").await.unwrap().queue.shard;
    admin.move_queue("near", shard % 3 + 1).await.unwrap();

    commit.await_arrival = true;
    let early = transact(&cluster, commit.clone()).await;
    assert!(early.is_err(), "{early:?}");
    assert_eq!(drain(&client, "far", 3).await, ["first", "second", "1"]);
    let repeated = eventually("it has arrived", async || transact(&cluster, commit.clone()).await.ok()).await;
    assert!(repeated.repeated && repeated.arriving.is_none());
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_keeps_only_what_its_deleted_target_has_not_taken() {
    let (mut cluster, client) = start().await;
    let admin = client.admin();
    let far = admin.queue_info("far").await.unwrap().queue;
    delete_while_source_is_down(&cluster, (far.shard, far.uid), "far", Box::pin(admin.delete_queue("far")))
        .await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_keeps_only_what_the_log_of_a_deleted_topic_has_not_taken() {
    let mut cluster = TestCluster::started(3).await;
    let admin = client(&cluster).await.admin();
    let small = TopicSettings { length_max: Some(2), ..TopicSettings::default() };
    let far = admin.create_topic("far", small).await.unwrap();
    let topic = TopicName::new("", "far");
    admin
        .create_standalone_subscription(
            "reader",
            &topic,
            Extended::default(),
            SubscriptionStart::Latest,
            Annotations::new(),
        )
        .await
        .unwrap();
    let to_far = QueueSettings { dead_letter: Some("far".into()), ..QueueSettings::default() };
    admin.create_queue("near", to_far).await.unwrap();
    delete_while_source_is_down(
        &cluster,
        (far.shard, far.uid),
        "/reader",
        Box::pin(admin.delete_topic("far")),
    )
    .await;
    cluster.stop_all().await;
}

/// One of two dead letters of `near` arrives in `far`, which is deleted before `near` can be told.
async fn delete_while_source_is_down(
    cluster: &TestCluster,
    (shard, uid): (u64, u64),
    reader: &str,
    delete: impl Future<Output = Result<(), Error>>,
) {
    let client = client(cluster).await;
    let admin = client.admin();
    let next = async |queue: &str| {
        client.receiver(queue).receive(1, Duration::from_secs(20)).await.unwrap().remove(0)
    };
    for queue in ["far", "near"] {
        client.send(queue, ["1", "2"]).await.unwrap();
    }
    for _ in 0..2 {
        next("near").await.reject().await.unwrap();
    }
    let near = admin.queue_info("near").await.unwrap().queue;
    hand_over(cluster, near.shard, near.uid, HandOverStep::Close).await;
    next(reader).await.ack().await.unwrap();
    let messages = vec![TransferMessage { sequence: 1, ..TransferMessage::default() }];
    let transfer = Transfer { uid, source: near.uid, messages, from_queue: true, ..Transfer::default() };
    run_with_retry(cluster.node(1).state(), shard, CommandKind::Transfer(transfer)).await.unwrap();
    delete.await.unwrap();
    hand_over(cluster, near.shard, near.uid, HandOverStep::Reopen).await;
    let at_rest = async || admin.queue_info("near").await.ok().filter(|info| info.leaving == 0);
    assert_eq!(eventually("nothing is leaving", at_rest).await.parked, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retried_commit_waits_for_its_other_targets_after_one_of_its_queues_was_deleted() {
    let (mut cluster, client) = start().await;
    let admin = client.admin();
    client.send("far", ["a", "b"]).await.unwrap();
    // The first queue decides the shard, so a retry without it takes another path.
    for (id, position) in [(1, 0), (2, 2)] {
        let queue = format!("gone-{id}");
        admin.create_queue_beside(&queue, "near", QueueSettings::default()).await.unwrap();
        let mut commit = request(id);
        let send = v1::TransactSend { queue: queue.clone(), ..commit.sends[0].clone() };
        commit.sends.insert(position, send);
        transact(&cluster, commit.clone()).await.unwrap();
        admin.delete_queue(&queue).await.unwrap();
        commit.await_arrival = true;
        let retried =
            eventually("it is answered", async || transact(&cluster, commit.clone()).await.ok()).await;
        assert!(retried.repeated && retried.arriving.is_some(), "{retried:?}");
    }
    assert_eq!(drain(&client, "far", 4).await, ["a", "b", "1", "2"]);
    cluster.stop_all().await;
}
