//! A deletion delivers what is on its way out, and leaves nothing in the targets.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use phalanx_client::{
    Books, BooksQuery, Client, Conditions, EndReason, Extended, Place, QueueCondition, QueueSettings,
    QueueStatsQuery, Selection, SelectionAction, SubscriptionSettings, TopicSettings,
};
use phalanx_levels::{Feature, LEVEL};
use phalanx_server::routing::remote_command::run_with_retry;
use phalanx_server::status::{Reason, has_reason};
use phalanx_state_machine::command::{
    BeginRestore, CommandKind, HandOverStep, NameRestored, Transfer, TransferMessage,
};
use phalanx_state_machine::limits::{FORWARD_WINDOW_MESSAGES, SOURCES_MAX};

use crate::support::{SOON, TestCluster, eventually};
use crate::targets::hand_over;
use crate::topics::{client, drain};

const OLD_LEVEL: u32 = Feature::FinishedTransfers.level() - 1;

/// Three nodes with two shards.
pub async fn start_at(level: u32) -> (TestCluster, Client) {
    let mut cluster = TestCluster::new(3);
    cluster.founding_level = level;
    cluster.start_all().await;
    let client = client(&cluster).await;
    (cluster, client)
}

fn dead_letters_to(target: &str) -> QueueSettings {
    QueueSettings { dead_letter: Some(target.into()), ..QueueSettings::default() }
}

/// Creates a queue that is full with its one message, `old`.
async fn create_full(client: &Client, name: &str) {
    let settings = QueueSettings { length_max: Some(1), ..QueueSettings::default() };
    client.admin().create_queue(name, settings).await.unwrap();
    client.send(name, ["old"]).await.unwrap();
}

async fn reject_next(client: &Client, queue: &str) {
    client.receiver(queue).receive(1, SOON).await.unwrap().remove(0).reject().await.unwrap();
}

async fn send_and_reject(client: &Client, queue: &str, body: &str) {
    client.send(queue, [body.to_owned()]).await.unwrap();
    reject_next(client, queue).await;
}

/// The sum of the books of all queues that have had this name.
async fn books(client: &Client, name: &str) -> Books {
    let mut query = BooksQuery::default();
    query.names.push(name.to_owned());
    client.admin().list_books(&query).await.unwrap().totals
}

/// Waits until the catalog has only the rows with these names.
async fn until_only(cluster: &TestCluster, names: &[&str]) {
    let rows = || {
        cluster.node(1).state().catalog().group.read(|machine| {
            machine.catalog_state().unwrap().queues().map(|row| row.name.clone()).collect::<Vec<_>>()
        })
    };
    eventually("the deleted queues are gone", async || (rows() == names).then_some(())).await;
}

/// The sources that have an inbox in the first target of a shard.
fn sources_in(cluster: &TestCluster, shard: u64) -> Vec<u64> {
    let replica = cluster.node(1).state().replica(shard).unwrap();
    replica.group.read(|machine| machine.next_target(0)).map(|(_, sources)| sources).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_confirmed_reject_arrives_although_its_queue_is_deleted_at_once() {
    const QUEUES: usize = 96;
    for level in [LEVEL, OLD_LEVEL] {
        let (mut cluster, client) = start_at(level).await;
        let admin = client.admin();
        admin.create_queue("failed", QueueSettings::default()).await.unwrap();
        let names: Vec<String> = (0..QUEUES).map(|number| format!("q{number:02}")).collect();
        let live = async |name: &String| {
            admin.create_queue(name, dead_letters_to("failed")).await.unwrap();
            send_and_reject(&client, name, name).await;
            admin.delete_queue(name).await.unwrap();
        };
        stream::iter(&names).for_each_concurrent(32, |name| Box::pin(live(name))).await;
        until_only(&cluster, &["failed"]).await;
        let totals = admin.list_books(&BooksQuery::default()).await.unwrap().totals;
        assert_eq!((totals.count(EndReason::DeadLettered), totals.discarded), (QUEUES as u64, 0), "{level}");
        let mut arrived = drain(&client, "failed", QUEUES).await;
        arrived.sort();
        assert_eq!(arrived, names);
        cluster.stop_all().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_for_a_full_target_outlast_their_queue_a_restart_and_a_move_of_the_target() {
    let (mut cluster, client) = start_at(LEVEL).await;
    let admin = client.admin();
    create_full(&client, "failed").await;
    for body in ["first", "second"] {
        admin.create_queue("orders", dead_letters_to("failed")).await.unwrap();
        send_and_reject(&client, "orders", body).await;
        client.send("orders", ["unread"]).await.unwrap();
        admin.delete_queue("orders").await.unwrap();
    }
    assert_eq!(admin.list_queues().await.unwrap().len(), 1);
    let waiting = eventually("the others have ended", async || {
        Some(books(&client, "orders").await).filter(|books| books.discarded == 2)
    });
    assert_eq!(waiting.await.here, 2);
    cluster.stop_all().await;
    cluster.start_all().await;
    let shard = admin.queue_info("failed").await.unwrap().queue.shard;
    admin.move_queue("failed", shard % 2 + 1).await.unwrap();
    let mut arrived = drain(&client, "failed", 3).await;
    arrived.sort();
    assert_eq!(arrived, ["first", "old", "second"]);
    until_only(&cluster, &["failed"]).await;
    let books = books(&client, "orders").await;
    assert_eq!((books.count(EndReason::DeadLettered), books.discarded, books.here), (2, 2, 0));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_dead_letters_end_with_their_target_or_when_an_operator_discards_them() {
    let (mut cluster, client) = start_at(LEVEL).await;
    let admin = client.admin();
    create_full(&client, "failed").await;
    let topic = admin.create_topic("news", TopicSettings::default()).await.unwrap();
    let failing =
        SubscriptionSettings { dead_letter: Some("failed".into()), ..SubscriptionSettings::default() };
    admin.create_subscription("news", "a", failing).await.unwrap();
    client.send("news", ["a"]).await.unwrap();
    reject_next(&client, "news/a").await;
    let queue = admin.create_queue("b", dead_letters_to("failed")).await.unwrap();
    send_and_reject(&client, "b", "b").await;
    tokio::try_join!(admin.delete_topic("news"), admin.delete_queue("b")).unwrap();
    admin.delete_queue(&format!("~draining.{}", topic.uid + 1)).await.unwrap();
    until_only(&cluster, &["failed", &format!("~draining.{}", queue.uid)]).await;
    admin.delete_queue("failed").await.unwrap();
    until_only(&cluster, &[]).await;
    for name in ["news/a", "b"] {
        assert_eq!(books(&client, name).await.count(EndReason::QueueDeleted), 1);
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_queues_that_wait_for_each_other_are_both_dropped() {
    for level in [LEVEL, OLD_LEVEL] {
        let (mut cluster, client) = start_at(level).await;
        let admin = client.admin();
        let a = admin.create_queue("a", QueueSettings::default()).await.unwrap();
        let b = admin.create_queue("b", QueueSettings::default()).await.unwrap();
        assert_ne!(a.shard, b.shard);
        // A transfer waits while its target has as many messages that stay as its limit allows.
        let mut held = Vec::new();
        for (name, target) in [("a", "b"), ("b", "a")] {
            client.send(name, ["1", "2"]).await.unwrap();
            held.extend(client.receiver(name).receive(1, SOON).await.unwrap());
            let small = QueueSettings { length_max: Some(1), ..dead_letters_to(target) };
            admin.update_queue(name, small, None).await.unwrap();
        }
        for delivery in held {
            delivery.reject().await.unwrap();
        }
        let (first, second) = tokio::join!(admin.delete_queue("a"), admin.delete_queue("b"));
        first.and(second).unwrap();
        until_only(&cluster, &[]).await;
        assert_eq!(books(&client, "a").await.count(EndReason::QueueDeleted), 2);
        cluster.stop_all().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_source_delivers_to_a_target_that_was_unreachable_at_its_deletion() {
    let (mut cluster, client) = start_at(LEVEL).await;
    let admin = client.admin();
    let far = admin.create_queue("far", QueueSettings::default()).await.unwrap();
    let queue = async |name, settings| admin.create_queue(name, settings).await.unwrap();
    for topic in ["kept", "news"] {
        admin.create_topic(topic, TopicSettings::default()).await.unwrap();
        admin.create_binding(topic, "out", "far", Conditions::default(), None).await.unwrap();
    }
    let failing = SubscriptionSettings { dead_letter: Some("far".into()), ..SubscriptionSettings::default() };
    admin.create_subscription("news", "failing", failing).await.unwrap();
    let mut forwarding = Extended::<QueueSettings>::default();
    forwarding.extra.forward_to = Some("far".into());
    admin.extended().create_queue("forwarding", "", forwarding, Default::default()).await.unwrap();
    let mut wide = Extended::from(dead_letters_to("far"));
    wide.extra.parts = Some(2);
    admin.extended().create_queue("wide", "", wide, Default::default()).await.unwrap();
    queue("moved", QueueSettings::default()).await;
    queue("owner", QueueSettings::default()).await;
    admin.create_owned_queue("owned", "owner", dead_letters_to("far"), Default::default()).await.unwrap();
    queue("auto", QueueSettings { auto_delete: true, ..dead_letters_to("far") }).await;
    hand_over(&cluster, far.shard, far.uid, HandOverStep::Close).await;

    let backlog = FORWARD_WINDOW_MESSAGES as usize + 100;
    client.send("forwarding", vec!["forwarding"; backlog]).await.unwrap();
    for name in ["kept", "news", "moved", "auto"] {
        client.send(name, [name]).await.unwrap();
    }
    reject_next(&client, "news/failing").await;
    for name in ["wide", "owned"] {
        send_and_reject(&client, name, name).await;
    }
    let moving = admin.run_on_selection("moved", Selection::default(), SelectionAction::Move("far".into()));
    moving.await.unwrap().finish().await.unwrap();
    let mut consumer = client.consumer("auto").open().await.unwrap();
    consumer.next().await.unwrap().unwrap().reject().await.unwrap();
    consumer.close().await.unwrap();
    let queues = ["forwarding", "wide", "moved", "owner"].map(|name| admin.delete_queue(name));
    let others = (admin.delete_topic("news"), admin.delete_binding("kept", "out"));
    tokio::try_join!(futures::future::try_join_all(queues), others.0, others.1).unwrap();
    client.send("kept", ["too late"]).await.unwrap();
    admin.create_topic("news", TopicSettings::default()).await.unwrap();
    assert_eq!(admin.list_bindings("kept").await.unwrap(), []);

    hand_over(&cluster, far.shard, far.uid, HandOverStep::Reopen).await;
    until_only(&cluster, &["far", "kept", "news"]).await;
    let mut arrived = Vec::new();
    let receiver = client.receiver("far");
    while let all @ [_, ..] = &receiver.receive(1_000, Duration::ZERO).await.unwrap()[..] {
        arrived.extend(all.iter().map(|one| String::from_utf8(one.body().to_vec()).unwrap()));
    }
    assert_eq!(arrived.extract_if(.., |body| body == "forwarding").count(), backlog);
    arrived.sort();
    assert_eq!(arrived, ["auto", "kept", "moved", "news", "news", "owned", "wide"]);
    let totals = admin.list_books(&BooksQuery::default()).await.unwrap().totals;
    assert_eq!(totals.count(EndReason::QueueDeleted), 0);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleting_a_binding_frees_its_topic_from_a_target_that_is_full_or_deleted() {
    for level in [LEVEL, OLD_LEVEL] {
        let (mut cluster, client) = start_at(level).await;
        let admin = client.admin();
        admin.create_topic("news", TopicSettings::default()).await.unwrap();
        for name in ["full", "gone"] {
            create_full(&client, name).await;
            admin.create_binding("news", name, name, Conditions::default(), None).await.unwrap();
        }
        client.send("news", ["x"]).await.unwrap();
        admin.delete_queue("gone").await.unwrap();
        for name in ["full", "gone"] {
            admin.delete_binding("news", name).await.unwrap();
        }
        until_only(&cluster, &["news", "full"]).await;
        assert_eq!(books(&client, "news/full").await.count(EndReason::QueueDeleted), 1);
        cluster.stop_all().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_lets_a_confirmed_reject_arrive() {
    let (mut cluster, client) = start_at(LEVEL).await;
    let admin = client.admin();
    let far = admin.create_queue("far", QueueSettings::default()).await.unwrap();
    admin.create_queue("near", dead_letters_to("far")).await.unwrap();
    hand_over(&cluster, far.shard, far.uid, HandOverStep::Close).await;
    send_and_reject(&client, "near", "x").await;
    let reopen = hand_over(&cluster, far.shard, far.uid, HandOverStep::Reopen);
    assert_eq!(tokio::join!(admin.purge_queue("near"), reopen).0.unwrap(), 0);
    assert_eq!(drain(&client, "far", 1).await, ["x"]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_seek_waits_until_a_confirmed_reject_has_arrived() {
    let (mut cluster, client) = start_at(LEVEL).await;
    let admin = client.admin();
    create_full(&client, "failed").await;
    admin.create_topic("news", TopicSettings::default()).await.unwrap();
    let failing =
        SubscriptionSettings { dead_letter: Some("failed".into()), ..SubscriptionSettings::default() };
    admin.create_subscription("news", "a", failing).await.unwrap();
    client.send("news", ["x"]).await.unwrap();
    reject_next(&client, "news/a").await;
    let seek = admin.seek_subscription("news", "a", Place::Latest);
    // It has the time to discard the message, and a slower machine only makes the test less strict.
    assert!(tokio::time::timeout(Duration::from_secs(1), seek).await.is_err());
    assert_eq!(admin.queue_info("news/a").await.unwrap().leaving, 1);
    assert_eq!(drain(&client, "failed", 2).await, ["old", "x"]);
    admin.seek_subscription("news", "a", Place::Latest).await.unwrap();
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_pass_through_a_forwarding_dead_letter_queue_that_is_deleted_with_their_source() {
    const OWN: &str = "orders/$deadletterqueue";
    for level in [LEVEL, OLD_LEVEL] {
        let (mut cluster, client) = start_at(level).await;
        let admin = client.admin();
        admin.create_queue("failed", QueueSettings::default()).await.unwrap();
        let mut forwarding = Extended::<QueueSettings>::default();
        forwarding.extra.forward_to = Some("failed".into());
        forwarding.extra.ignore_groups = true;
        let own = admin.extended().create_queue(OWN, "", forwarding, Default::default()).await.unwrap();
        let orders = admin.create_queue("orders", dead_letters_to(OWN)).await.unwrap();
        hand_over(&cluster, own.shard, own.uid, HandOverStep::Close).await;
        send_and_reject(&client, "orders", "x").await;
        let reopen = async {
            let catalog = &cluster.node(1).state().catalog().group;
            let is_deleted =
                || catalog.read(|machine| machine.catalog_state().unwrap().is_deleted(orders.uid));
            eventually("both are deleted", async || is_deleted().then_some(())).await;
            hand_over(&cluster, own.shard, own.uid, HandOverStep::Reopen).await;
        };
        tokio::join!(admin.delete_queue("orders"), reopen).0.unwrap();
        until_only(&cluster, &["failed"]).await;
        assert_eq!(books(&client, "orders").await.discarded, 0, "{level}");
        assert_eq!(drain(&client, "failed", 1).await, ["x"]);
        cluster.stop_all().await;
    }
}

/// Creates a queue, and moves one message from it to `archive`.
async fn move_from_new_queue(client: &Client, name: &str) -> u64 {
    let admin = client.admin();
    let uid = admin.create_queue(name, QueueSettings::default()).await.unwrap().uid;
    client.send(name, [name.to_owned()]).await.unwrap();
    let moving = admin.run_on_selection(name, Selection::default(), SelectionAction::Move("archive".into()));
    moving.await.unwrap().finish().await.unwrap();
    uid
}

fn first_transfer(uid: u64, source: u64) -> CommandKind {
    let messages = vec![TransferMessage { sequence: 1, ..TransferMessage::default() }];
    CommandKind::Transfer(Transfer { uid, source, messages, from_queue: true, ..Transfer::default() })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_target_forgets_deleted_sources_and_takes_no_late_retry_even_on_another_shard() {
    let (mut cluster, client) = start_at(LEVEL).await;
    let admin = client.admin();
    let archive = admin.create_queue("archive", QueueSettings::default()).await.unwrap();
    let kept = move_from_new_queue(&client, "kept").await;
    assert_eq!(drain(&client, "archive", 1).await, ["kept"]);
    let other_shard = archive.shard % 2 + 1;
    let deleted = move_from_new_queue(&client, "deleted").await;
    admin.move_queue("deleted", archive.shard).await.unwrap();
    admin.delete_queue("deleted").await.unwrap();
    assert_eq!(drain(&client, "archive", 1).await, ["deleted"]);
    eventually("it is forgotten", async || (sources_in(&cluster, archive.shard) == [kept]).then_some(()))
        .await;
    admin.move_queue("archive", other_shard).await.unwrap();
    let late =
        run_with_retry(cluster.node(1).state(), other_shard, first_transfer(archive.uid, deleted)).await;
    assert!(has_reason(&late.unwrap_err(), Reason::VersionMismatch));
    move_from_new_queue(&client, "new").await;
    assert_eq!(drain(&client, "archive", 1).await, ["new"]);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_target_with_too_many_sources_shows_it_and_heals_when_they_are_gone() {
    for upgrades in [false, true] {
        let (mut cluster, client) = start_at(OLD_LEVEL).await;
        let admin = client.admin();
        let state = cluster.node(1).state();
        // The uids of an unfinished restore count as existing, and are cheaper than that many queues.
        let reserve = BeginRestore { uid_count: SOURCES_MAX as u64 };
        let uids_above = run_with_retry(state, 0, CommandKind::BeginRestore(reserve)).await.unwrap();
        let archive = admin.create_queue("archive", QueueSettings::default()).await.unwrap();
        let send = async |source| {
            _ = run_with_retry(state, archive.shard, first_transfer(archive.uid, source)).await.unwrap()
        };
        stream::iter((uids_above + 1..).take(SOURCES_MAX)).for_each_concurrent(256, send).await;
        admin.purge_queue("archive").await.unwrap();
        move_from_new_queue(&client, "orders").await;
        eventually("the target is in trouble", async || {
            let rows = admin.queue_stats(&QueueStatsQuery::default()).await.ok()?.queues;
            rows.into_iter().find(|row| row.name == "archive" && row.condition == QueueCondition::NearlyFull)
        })
        .await;
        if upgrades {
            admin.upgrade().await.unwrap();
        }
        assert_eq!(admin.queue_info("orders").await.unwrap().leaving, 1);
        let end = NameRestored { uids_above, is_last: true, ..NameRestored::default() };
        run_with_retry(state, 0, CommandKind::NameRestored(end)).await.unwrap();
        assert_eq!(drain(&client, "archive", 1).await, ["orders"]);
        eventually("one is left", async || (sources_in(&cluster, archive.shard).len() == 1).then_some(()))
            .await;
        cluster.stop_all().await;
    }
}
