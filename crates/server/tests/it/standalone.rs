//! Standalone subscriptions over real gRPC: their life beyond the topic's, their backlogs and their rights.

use std::time::{Duration, UNIX_EPOCH};

use futures::TryStreamExt as _;
use phalanx_client::{
    Access, AccessAction, AccessRule, Annotations, Client, Error, Message, Quota, ReceiveOptions, SettleItem,
    StandaloneSubscription, SubscriptionSettings, SubscriptionStart, TopicName, TopicSettings,
};

use crate::access::{PASSWORD, denied, rule, user, with_access_rules};
use crate::support::{TestCluster, eventually};
use crate::topics::{client, drain, settings_for};

/// Subscribes to the topic `orders` of the namespace `shop`.
async fn subscribe(
    client: &Client,
    name: &str,
    pattern: &str,
    start: SubscriptionStart,
) -> Result<StandaloneSubscription, Error> {
    let topic = TopicName::new("shop", "orders");
    let settings = settings_for(pattern, "").into();
    client.admin().create_standalone_subscription(name, &topic, settings, start, Annotations::new()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backlog_outlives_its_topic_a_move_and_a_restore_and_the_last_expiry_takes_the_log() {
    let mut cluster = TestCluster::started(3).await;
    let client = client(&cluster).await;
    let shop = client.in_namespace("shop");
    let topic = shop.admin().create_topic("orders", TopicSettings::default()).await.unwrap();
    shop.admin().create_subscription("orders", "plain", settings_for("", "")).await.unwrap();
    subscribe(&client, "orders", "", SubscriptionStart::Latest).await.unwrap();
    shop.send("orders", ["kept"]).await.unwrap();
    shop.admin().delete_topic("orders").await.unwrap();
    let log = format!("~deleted.{}", topic.uid);
    for name in ["orders", &log] {
        let refused = shop.send(name, ["late"]).await;
        assert!(matches!(refused, Err(Error::QueueNotFound { .. } | Error::QueueGone { .. })), "{refused:?}");
    }
    shop.admin().create_topic("orders", TopicSettings::default()).await.unwrap();
    assert_eq!(shop.send("orders", ["for nobody"]).await.unwrap()[0].matched, 0);
    let shard = topic.shard % 2 + 1;
    shop.admin().move_queue(&log, shard).await.unwrap();
    let moved = client.admin().standalone_subscription("orders").await.unwrap();
    assert_eq!(moved.subscription.shard, shard);
    assert_eq!(moved.topic, None);
    let backup: Vec<_> = client.admin().create_backup().await.unwrap().try_collect().await.unwrap();
    cluster.stop_all().await;

    let mut cluster = TestCluster::started(1).await;
    let client = Client::connect([cluster.client_address(1)]).await.unwrap();
    client.admin().restore_backup(futures::stream::iter(backup.into_iter().map(Ok))).await.unwrap();
    assert_eq!(drain(&client, "/orders", 1).await, ["kept"]);
    let expiring = SubscriptionSettings { expires: Some(Duration::from_secs(1)), ..settings_for("", "") };
    client.admin().update_subscription("", "orders", expiring, None).await.unwrap();
    let shop = client.in_namespace("shop").admin();
    eventually("the log goes", async || (shop.list_topics().await.unwrap().len() == 1).then_some(())).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_backlog_brings_back_exactly_what_was_unsettled_and_matches() {
    let mut cluster = TestCluster::started(1).await;
    let client = Client::connect([cluster.client_address(1)]).await.unwrap();
    let admin = client.admin();
    let shop = client.in_namespace("shop");
    shop.admin().create_topic("orders", TopicSettings::default()).await.unwrap();
    subscribe(&client, "all", "", SubscriptionStart::Latest).await.unwrap();
    let order = |key: &'static str| Message::new(key).routing_key(key);
    shop.send("orders", ["eu.1", "eu.2", "us.3"].map(order)).await.unwrap();
    let consumer = client.random_id();
    let mut options = ReceiveOptions::default();
    options.messages = 3;
    let received = client.receive_as("/all", consumer, options).await.unwrap();
    client.settle_as("/all", consumer, &[SettleItem::ack(received[1].token)]).await.unwrap();
    subscribe(&client, "copy", "", SubscriptionStart::BacklogOf("/all".into())).await.unwrap();
    shop.send("orders", [order("eu.4")]).await.unwrap();
    admin.purge_queue("/all").await.unwrap();
    subscribe(&client, "eu", "eu.*", SubscriptionStart::Latest).await.unwrap();
    for name in ["all", "eu"] {
        assert_eq!(admin.seek_to_backlog_of("", name, "/copy").await.unwrap(), 1);
        assert_eq!(admin.seek_backlog_since("", name, UNIX_EPOCH, false).await.unwrap(), 1);
    }
    assert_eq!(drain(&client, "/all", 3).await, ["eu.1", "us.3", "eu.4"]);
    assert_eq!(drain(&client, "/eu", 2).await, ["eu.1", "eu.4"]);
    for (admin, topic) in [(admin, None), (shop.admin(), Some("orders"))] {
        let first = admin.standalone_subscriptions_page(topic, 2, "").await.unwrap();
        let last = admin.standalone_subscriptions_page(topic, 2, &first.next_page_token).await.unwrap();
        let names: Vec<_> = first.items.iter().chain(&last.items).map(|one| &one.subscription.name).collect();
        assert_eq!(names, ["all", "copy", "eu"]);
        assert_eq!(last.next_page_token, "");
    }
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_who_manages_the_topic_decides_what_a_standalone_subscription_gets() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = with_access_rules(TestCluster::new(1), 1, dir.path(), "");
    cluster.start_all().await;
    let root = user(&cluster, 1, "administrator", PASSWORD).await.unwrap();
    root.in_namespace("shop").admin().create_topic("orders", TopicSettings::default()).await.unwrap();
    let rules = vec![rule(&[AccessAction::Manage], "/ann")];
    let ann = Access { name: "user:ann".into(), rules, ..Access::default() };
    root.admin().put_access(ann, Some(PASSWORD)).await.unwrap();
    let ann = eventually("the node knows ann", async || user(&cluster, 1, "ann", PASSWORD).await.ok()).await;
    denied(subscribe(&ann, "ann", "", SubscriptionStart::Latest).await, "orders");
    for name in ["ann", "bob"] {
        subscribe(&root, name, "eu.*", SubscriptionStart::Latest).await.unwrap();
    }
    let quota = Quota { queues: 2, ..Quota::default() };
    let namespace = Access { name: "namespace:default".into(), quota, ..Access::default() };
    root.admin().put_access(namespace, None).await.unwrap();
    let third = subscribe(&root, "third", "", SubscriptionStart::Latest).await;
    assert!(third.unwrap_err().to_string().contains("may have 2"));

    let admin = ann.admin();
    assert_eq!(admin.list_standalone_subscriptions(None).await.unwrap().len(), 1);
    denied(admin.standalone_subscription("bob").await, "/bob");
    denied(admin.seek_to_backlog_of("", "ann", "/bob").await, "/bob");
    denied(admin.update_subscription("", "ann", settings_for("", ""), None).await, "orders");
    let patient = SubscriptionSettings { max_deliveries: Some(99), ..settings_for("eu.*", "") };
    admin.update_subscription("", "ann", patient, None).await.unwrap();
    admin.delete_subscription("", "ann").await.unwrap();
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_may_receive_and_browse_a_topic_subscribes_without_power_over_others() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = with_access_rules(TestCluster::new(1), 1, dir.path(), "");
    cluster.start_all().await;
    let root = user(&cluster, 1, "administrator", PASSWORD).await.unwrap();
    root.in_namespace("shop").admin().create_topic("orders", TopicSettings::default()).await.unwrap();
    subscribe(&root, "billing", "", SubscriptionStart::Latest).await.unwrap();
    let mut clients = Vec::new();
    for (name, actions) in [
        ("receiver", vec![AccessAction::Receive]),
        ("browser", vec![AccessAction::Browse]),
        ("team", vec![AccessAction::Receive, AccessAction::Browse]),
    ] {
        let on_topic = AccessRule { namespace: Some("shop".into()), ..rule(&actions, "orders") };
        let rules = vec![on_topic, rule(&[AccessAction::Manage], "/team")];
        let entry = Access { name: format!("user:{name}"), rules, ..Access::default() };
        root.admin().put_access(entry, Some(PASSWORD)).await.unwrap();
        clients.push(eventually("it is known", async || user(&cluster, 1, name, PASSWORD).await.ok()).await);
    }
    let team = clients.pop().unwrap();
    for lacking in &clients {
        denied(subscribe(lacking, "team", "", SubscriptionStart::Latest).await, "orders");
    }
    subscribe(&team, "team", "eu.*", SubscriptionStart::Latest).await.unwrap();
    denied(team.admin().delete_subscription("", "billing").await, "/billing");
    denied(team.in_namespace("shop").admin().delete_topic("orders").await, "orders");
    // Otherwise it could undo the filter by which the topic's owner detaches it.
    denied(team.admin().update_subscription("", "team", settings_for("", ""), None).await, "orders");
    cluster.stop_all().await;
}
