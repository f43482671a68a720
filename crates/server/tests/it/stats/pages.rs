//! Which rows a page has, and in which order.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use phalanx_client::{
    Admin, Conditions, Error, Message, QueueFilter, QueueOrder, QueueSettings, QueueStatsQuery, Schedule,
    SubscriptionSettings, TopicSettings,
};

use super::{client_of, create_with_messages, names, names_with, query, whole_page};
use crate::support::{SOON, TestCluster, eventually};

/// Three nodes with one replica per shard, so that each must ask the others. The namespace `default` has five
/// queues with 20 messages, and `other` has one queue.
async fn with_spread_queues() -> TestCluster {
    let mut cluster = TestCluster::new(3);
    (1..=3).for_each(|node| cluster.config_mut(node).cluster.replicas = 1);
    cluster.start_all().await;
    assert!((1..=3).any(|shard| cluster.node(1).state().replica(shard).is_none()));
    let client = client_of(&cluster, 1).await;
    for (name, count) in [("a.eu", 2), ("b.eu", 7), ("c.us", 0), ("D.eu.old", 7), ("e.us", 4)] {
        create_with_messages(&client, name, QueueSettings::default(), count).await;
    }
    create_with_messages(&client.in_namespace("other"), "f", QueueSettings::default(), 9).await;
    cluster
}

/// The names on a page of [`with_spread_queues`], and the number of matching queues. Checks that the totals
/// cover all five queues, whatever the page shows.
async fn summary(admin: &Admin, query: QueueStatsQuery) -> String {
    let page = whole_page(admin, &query).await;
    assert_eq!((page.totals.queues, page.totals.waiting, page.is_estimate), (5, 20, false));
    assert!(page.queues.iter().all(|queue| queue.trend.last() == Some(&queue.waiting)), "{page:?}");
    format!("{} of {}", names(&page).join(" "), page.matching)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_orders_and_pages_all_shards_also_those_of_which_it_has_no_replica() {
    let mut cluster = with_spread_queues().await;
    let by_waiting = |offset, reverse| {
        query(|all| {
            (all.order, all.offset, all.limit, all.reverse) = (QueueOrder::Waiting, offset, 2, reverse)
        })
    };
    for node in 1..=3 {
        let admin = client_of(&cluster, node).await.admin();
        assert_eq!(summary(&admin, QueueStatsQuery::default()).await, "D.eu.old a.eu b.eu c.us e.us of 5");
        assert_eq!(summary(&admin, by_waiting(0, false)).await, "D.eu.old b.eu of 5");
        assert_eq!(summary(&admin, by_waiting(2, false)).await, "e.us a.eu of 5");
        assert_eq!(summary(&admin, by_waiting(4, false)).await, "c.us of 5");
        assert_eq!(summary(&admin, by_waiting(u32::MAX, false)).await, " of 5");
        assert_eq!(summary(&admin, by_waiting(2, true)).await, "e.us D.eu.old of 5");
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_selects_the_queues_of_all_shards_by_name_and_pattern() {
    let mut cluster = with_spread_queues().await;
    for node in 1..=3 {
        let admin = client_of(&cluster, node).await.admin();
        assert_eq!(summary(&admin, query(|all| all.name = "d.EU".into())).await, "D.eu.old of 1");
        assert_eq!(summary(&admin, query(|all| all.name = "*.us".into())).await, "c.us e.us of 2");
        assert_eq!(summary(&admin, query(|all| all.pattern = "*.eu".into())).await, "a.eu b.eu of 2");
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_leaves_hidden_and_internal_queues_out_of_rows_and_counts() {
    let mut cluster = with_spread_queues().await;
    for node in 1..=3 {
        let admin = client_of(&cluster, node).await.admin();
        let hiding = whole_page(&admin, &query(|all| all.hidden_prefix = "b.".into())).await;
        assert_eq!((hiding.queues.len(), hiding.matching, hiding.totals.waiting), (4, 4, 13));
        let internal = whole_page(&admin, &query(|all| all.internal_prefix = "c.".into())).await;
        assert_eq!((internal.matching, internal.totals.queues, internal.totals.waiting), (4, 4, 20));
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_finds_the_queues_and_namespaces_of_other_nodes() {
    let mut cluster = with_spread_queues().await;
    for node in 1..=3 {
        let admin = client_of(&cluster, node).await.admin();
        // Waits until this node gets a response from every shard.
        whole_page(&admin, &QueueStatsQuery::default()).await;
        assert_eq!(admin.queue_stats_of("b.eu").await.unwrap().waiting, 7);
        assert_eq!(admin.list_namespaces().await.unwrap(), ["default", "other"]);
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_with_an_overlong_name_is_rejected() {
    let mut cluster = TestCluster::started(1).await;
    let client = client_of(&cluster, 1).await;
    let refused = client.admin().queue_stats(&query(|all| all.name = "n".repeat(2_000))).await;
    assert!(matches!(refused, Err(Error::Invalid { .. })), "{refused:?}");
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_row_counts_each_message_in_its_state_and_filters_find_it() {
    let mut cluster = TestCluster::started(1).await;
    let client = client_of(&cluster, 1).await;
    let admin = client.admin();
    create_with_messages(&client, "failed", QueueSettings::default(), 0).await;
    let settings =
        QueueSettings { dead_letter: Some("failed".into()), length_max: Some(20), ..Default::default() };
    create_with_messages(&client, "jobs", QueueSettings { lease: Some(10 * SOON), ..settings }, 7).await;
    create_with_messages(&client, "small", QueueSettings { length_max: Some(5), ..Default::default() }, 4)
        .await;
    client.send("jobs", [Message::new("body").delay(Duration::from_secs(3_600))]).await.unwrap();
    let yearly = Schedule { name: "yearly".into(), cron: "@yearly".into(), ..Default::default() };
    admin.put_schedule("failed", yearly).await.unwrap();
    assert_eq!(names_with(&admin, QueueFilter::DeadLetters).await, "failed", "also while it is empty");
    let receiver = client.receiver("jobs");
    let mut held = receiver.receive(4, SOON).await.unwrap();
    held.remove(0).ack().await.unwrap();
    held.remove(0).park().await.unwrap();
    held.remove(0).reject().await.unwrap();
    let arrived = async || (admin.queue_info("jobs").await.unwrap().leaving == 0).then_some(());
    eventually("the dead letter has arrived", arrived).await;

    let jobs = admin.queue_stats_of("jobs").await.unwrap();
    assert_eq!((jobs.waiting, jobs.delayed, jobs.in_flight, jobs.parked, jobs.consumers), (3, 1, 1, 1, 1));
    assert_eq!((jobs.fullness, jobs.dead_letter.as_str(), jobs.oldest_age.is_some()), (0.3, "failed", true));
    assert_eq!((jobs.sent_total, jobs.delivered_total, jobs.acked_total), (8, 4, 1));
    assert!(jobs.acked_per_second > 0.0 && jobs.sent_per_second == 8.0 * jobs.acked_per_second, "{jobs:?}");
    assert_eq!(names_with(&admin, QueueFilter::Parked).await, "jobs");
    assert_eq!(names_with(&admin, QueueFilter::NearlyFull).await, "small");
    assert_eq!(names_with(&admin, QueueFilter::Scheduled).await, "failed");
    let page = whole_page(&admin, &query(|all| all.order = QueueOrder::Condition)).await;
    assert_eq!(names(&page), ["small", "jobs", "failed"]);
    let totals = page.totals;
    assert_eq!((totals.in_trouble, totals.in_flight, totals.parked, totals.dead_letters), (3, 1, 1, 1));
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscriptions_are_listed_and_topics_bindings_and_outboxes_are_not() {
    let mut cluster = TestCluster::started(1).await;
    let client = client_of(&cluster, 1).await;
    let admin = client.admin();
    admin.create_topic("events", TopicSettings { length_max: Some(10), ..Default::default() }).await.unwrap();
    admin.create_subscription("events", "billing", SubscriptionSettings::default()).await.unwrap();
    let near = admin.create_queue("near", QueueSettings::default()).await.unwrap();
    assert_ne!(admin.create_queue("far", QueueSettings::default()).await.unwrap().shard, near.shard);
    admin.create_binding("events", "copy", "near", Conditions::default(), None).await.unwrap();
    client.send("events", ["one", "two"]).await.unwrap();
    client.transaction().send("near", ["three"]).send("far", ["four"]).commit().await.unwrap();

    let page = whole_page(&admin, &QueueStatsQuery::default()).await;
    assert_eq!(names(&page), ["events/billing", "far", "near"]);
    let billing = admin.queue_stats_of("events/billing").await.unwrap();
    assert_eq!((billing.is_subscription, billing.waiting), (true, 2));
    assert_eq!(billing.fullness, 0.2, "its backlog fills the topic");
    for name in ["events", "events/copy", "nothing"] {
        assert!(matches!(admin.queue_stats_of(name).await, Err(Error::QueueNotFound { .. })), "{name}");
        assert!(matches!(admin.queue_history(name).await, Err(Error::QueueNotFound { .. })), "{name}");
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queries_share_the_walk_over_a_large_shard_for_two_seconds() {
    let mut cluster = TestCluster::new(1);
    cluster.config_mut(1).cluster.shards = 1;
    cluster.start_all().await;
    let client = client_of(&cluster, 1).await;
    let all: Vec<String> = (0..200).map(|number| format!("q{number:03}")).collect();
    let create = |name| create_with_messages(&client, name, QueueSettings::default(), 0);
    stream::iter(all.iter().map(String::as_str)).for_each_concurrent(32, create).await;
    let (admin, everything) = (client.admin(), query(|all| all.limit = 1_000));
    assert_eq!(names(&whole_page(&admin, &everything).await), all);
    assert_eq!(names(&whole_page(&admin, &QueueStatsQuery::default()).await), all[..100]);

    let read_at = async || whole_page(&admin, &everything).await.queues[0].read_at;
    eventually("two queries have one walk", async || (read_at().await == read_at().await).then_some(()))
        .await;
    client.send("q199", ["body"]).await.unwrap();
    cluster.clock(1).sleep_ms(2_000);
    assert_eq!(whole_page(&admin, &everything).await.totals.waiting, 1);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outbox_is_listed_and_counted_while_it_has_parked_messages() {
    let mut cluster = TestCluster::started(1).await;
    let client = client_of(&cluster, 1).await;
    let admin = client.admin();
    create_with_messages(&client, "near", QueueSettings::default(), 0).await;
    create_with_messages(&client, "far", QueueSettings { length_max: Some(1), ..Default::default() }, 1)
        .await;
    client.transaction().send("near", ["one"]).send("far", ["two"]).commit().await.unwrap();
    admin.delete_queue("far").await.unwrap();

    let outbox = eventually("the message is parked", async || {
        Some(names_with(&admin, QueueFilter::Parked).await).filter(|name| name.starts_with("~outbox."))
    })
    .await;
    assert_eq!(whole_page(&admin, &QueueStatsQuery::default()).await.totals.parked, 1);
    assert_eq!(admin.queue_stats_of(&outbox).await.unwrap().parked, 1);
    cluster.stop_all().await;
}
