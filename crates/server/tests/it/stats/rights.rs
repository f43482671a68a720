//! A caller learns nothing about queues that it may not observe.

use futures::{StreamExt as _, stream};
use phalanx_client::{
    Access, AccessAction, AccessNames, AccessRule, BooksQuery, Client, Error, QueueSettings, QueueStatsQuery,
};
use phalanx_proto::raft::v1::CollectStatsRequest;
use phalanx_proto::raft::v1::shard_stats_client::ShardStatsClient;
use phalanx_proto::v1;
use phalanx_proto::v1::stats_client::StatsClient;
use tonic::Code;

use super::books::whole_books;
use super::{client_of, create_with_messages, names, next_round, sampling, waiting_in_namespace, whole_page};
use crate::access::{PASSWORD, user, with_access_rules};
use crate::support::{TestCluster, eventually};

/// Lets ann observe the names with these beginnings in these namespaces, and no others.
async fn allow_ann(root: &Client, places: &[(&str, &str)]) {
    let rule = |(namespace, beginning): &(&str, &str)| AccessRule {
        deny: false,
        actions: vec![AccessAction::Observe],
        namespace: Some((*namespace).into()),
        names: AccessNames::Beginning((*beginning).into()),
    };
    let ann =
        Access { name: "user:ann".into(), rules: places.iter().map(rule).collect(), ..Access::default() };
    let before = root.admin().access_list().await.unwrap().into_iter().find(|entry| entry.name == ann.name);
    let ann = Access { version: before.map_or(0, |entry| entry.version), ..ann };
    root.admin().put_access(ann, Some(PASSWORD)).await.unwrap();
}

async fn ann(cluster: &TestCluster, node: u64) -> Client {
    eventually("the node knows ann", async || user(cluster, node, "ann", PASSWORD).await.ok()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_totals_history_and_namespaces_have_only_what_the_caller_may_observe() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = sampling(with_access_rules(TestCluster::new(3), 3, dir.path(), ""), 3).await;
    let root = user(&cluster, 1, "administrator", PASSWORD).await.unwrap();
    for (name, count) in [("orders.eu", 1), ("orders.us", 2), ("orders.za", 4), ("pay", 100), ("tax", 100)] {
        create_with_messages(&root, name, QueueSettings::default(), count).await;
    }
    for namespace in ["hidden", "other", "shop"] {
        create_with_messages(&root.in_namespace(namespace), "bills", QueueSettings::default(), 0).await;
    }
    allow_ann(&root, &[("default", "orders."), ("shop", "b"), ("other", "nothing")]).await;
    next_round(&cluster, 3).await;
    assert_eq!(waiting_in_namespace(&root.admin()).await, [207, 207]);
    assert_eq!(root.admin().list_namespaces().await.unwrap(), ["default", "hidden", "other", "shop"]);

    for node in 1..=3 {
        let ann = ann(&cluster, node).await;
        let page = whole_page(&ann.admin(), &QueueStatsQuery::default()).await;
        assert_eq!(names(&page), ["orders.eu", "orders.us", "orders.za"]);
        assert_eq!((page.matching, page.totals.queues, page.totals.waiting), (3, 3, 7));
        assert_eq!(waiting_in_namespace(&ann.admin()).await, [7, 7]);
        assert!(matches!(ann.admin().queue_stats_of("pay").await, Err(Error::Denied { .. })));
        assert_eq!(whole_books(&ann.admin(), &BooksQuery::default()).await.totals.accepted, 7);
        assert!(matches!(ann.admin().books("pay").await, Err(Error::Denied { .. })));
        assert!(matches!(ann.admin().queue_history("pay").await, Err(Error::Denied { .. })));

        let elsewhere = ann.in_namespace("hidden").admin();
        assert!(matches!(
            elsewhere.queue_stats(&QueueStatsQuery::default()).await,
            Err(Error::Denied { .. })
        ));
        assert!(matches!(elsewhere.cluster_history().await, Err(Error::Denied { .. })));
        assert_eq!(elsewhere.list_namespaces().await.unwrap(), ["default", "shop"]);
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shared_walk_follows_the_rights_of_each_caller_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = with_access_rules(TestCluster::new(1), 1, dir.path(), "");
    cluster.config_mut(1).cluster.shards = 1;
    cluster.start_all().await;
    let root = user(&cluster, 1, "administrator", PASSWORD).await.unwrap();
    let create =
        async |number| create_with_messages(&root, &format!("q{number:02}"), Default::default(), 0).await;
    stream::iter(0..100).for_each_concurrent(32, create).await;
    allow_ann(&root, &[("default", "q1")]).await;
    let ann = ann(&cluster, 1).await;
    let seen =
        async |client: &Client| whole_page(&client.admin(), &QueueStatsQuery::default()).await.totals.queues;
    assert_eq!([seen(&root).await, seen(&ann).await, seen(&root).await], [100, 10, 100]);

    allow_ann(&root, &[("default", "q11")]).await;
    eventually("the node has the rule", async || ann.admin().queue_info("q10").await.err()).await;
    assert_eq!(seen(&ann).await, 1);
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn namespaces_come_in_pages_and_end_with_their_last_queue() {
    let mut cluster = TestCluster::started(1).await;
    let client = client_of(&cluster, 1).await;
    assert_eq!(client.admin().list_namespaces().await.unwrap(), [""; 0]);
    for namespace in ["a", "b", "c", "d"] {
        create_with_messages(&client.in_namespace(namespace), "q", QueueSettings::default(), 0).await;
    }
    client.in_namespace("b").admin().delete_queue("q").await.unwrap();
    let page = async |page_token: &str| {
        let request =
            v1::ListNamespacesRequest { page_size: 2, page_token: page_token.into(), ..Default::default() };
        let page = StatsClient::new(cluster.channel(1)).list_namespaces(request).await.unwrap().into_inner();
        format!("{} then {:?}", page.namespaces.join(" "), page.next_page_token)
    };
    assert_eq!([page("").await, page("c").await], [r#"a c then "c""#, r#"d then """#]);

    let for_nodes = ShardStatsClient::new(cluster.channel(1)).collect(CollectStatsRequest::default()).await;
    assert_eq!(for_nodes.unwrap_err().code(), Code::Unimplemented, "clients have no such call");
    cluster.stop_all().await;
}
