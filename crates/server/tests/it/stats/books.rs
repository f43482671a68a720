//! The books: calls that end messages are counted, and the counts can be read.

use std::time::Duration;

use phalanx_client::{
    Admin, Annotations, BooksPage, BooksQuery, EndReason, Extended, QueueSettings, TopicSettings,
};

use super::{client_of, create_with_messages};
use crate::support::{TestCluster, eventually};

/// A page for which every shard has answered.
pub(super) async fn whole_books(admin: &Admin, query: &BooksQuery) -> BooksPage {
    let whole = async || admin.list_books(query).await.ok().filter(|page| page.missing_shards.is_empty());
    eventually("all shards answer", whole).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_counts_outlive_a_move_a_failover_and_the_deletion_of_their_queue() {
    let mut cluster = TestCluster::started(3).await;
    let client = client_of(&cluster, 1).await;
    create_with_messages(&client, "orders", QueueSettings::default(), 6).await;
    let receiver = client.receiver("orders");
    let mut deliveries = receiver.receive(3, Duration::ZERO).await.unwrap();
    deliveries.remove(0).ack().await.unwrap();
    deliveries.remove(0).reject().await.unwrap();
    deliveries.remove(0).discard(EndReason::Cycle).await.unwrap();
    let admin = client.admin();
    admin.delete_messages_as("orders", &[4], EndReason::Acked).await.unwrap();
    let shard = admin.queue_stats_of("orders").await.unwrap().shard;
    let other_shard = shard % 2 + 1;
    admin.move_queue("orders", other_shard).await.unwrap();

    let leads =
        |node: &u64| cluster.node(*node).state().replica(other_shard).is_some_and(|one| one.is_leader());
    let leader = (1..=3).find(leads).unwrap_or(1);
    cluster.stop(leader).await;
    let admin = client_of(&cluster, leader % 3 + 1).await.admin();
    let books = eventually("another node leads", async || admin.books("orders").await.ok()).await;
    assert_eq!((books.accepted, books.settled, books.here, books.unread), (6, 2, 2, 2));
    assert_eq!((books.count(EndReason::Rejected), books.count(EndReason::Cycle), books.since), (1, 1, None));

    admin.delete_queue("orders").await.unwrap();
    let mut by_name = BooksQuery::default();
    by_name.names.push("orders".into());
    let deleted =
        async || whole_books(&admin, &by_name).await.books.pop().filter(|one| one.deleted_at.is_some());
    let books = eventually("the shard drops the queue", deleted).await;
    assert_eq!((books.here, books.discarded, books.count(EndReason::QueueDeleted)), (0, 4, 2));

    let elsewhere = client_of(&cluster, leader % 3 + 1).await.in_namespace("elsewhere").admin();
    let mut lately = BooksQuery::default();
    lately.discarded_within = Some(Duration::from_secs(86_400));
    lately.with_other_namespaces = true;
    assert_eq!(whole_books(&elsewhere, &lately).await.other_namespaces, ["default"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_has_topics_and_sums_of_parts_and_begins_with_the_most_discards() {
    let cluster = TestCluster::started(1).await;
    let client = client_of(&cluster, 1).await;
    let admin = client.admin();
    create_with_messages(&client, "calm", QueueSettings::default(), 1).await;
    admin.create_topic("events", TopicSettings::default()).await.unwrap();
    client.send("events", ["one", "two"]).await.unwrap();
    let mut settings = Extended::<QueueSettings>::default();
    settings.extra.parts = Some(4);
    admin.extended().create_queue("jobs", "", settings, Annotations::new()).await.unwrap();
    for _ in 0..8 {
        client.send("jobs", ["one"]).await.unwrap();
    }
    admin.purge_queue("jobs").await.unwrap();
    assert_eq!(admin.books("jobs").await.unwrap().count(EndReason::Purged), 8);

    let mut query = BooksQuery::default();
    let page = whole_books(&admin, &query).await;
    let rows: Vec<_> = page.books.iter().map(|books| (books.name.as_str(), books.discarded)).collect();
    assert_eq!(rows, [("jobs", 8), ("events", 2), ("calm", 0)]);
    query.discarded_within = Some(Duration::from_secs(86_400));
    query.limit = 1;
    let page = whole_books(&admin, &query).await;
    assert_eq!((page.books.len(), page.matching, page.totals.accepted), (1, 2, 10));
    query.names.push("jobs".into());
    assert_eq!(whole_books(&admin, &query).await.totals.accepted, 8);
}
