//! Another protocol creates a topic under a name to which a link publishes already.

use std::time::Duration;

use phalanx_client::{Annotations, Client, Extended, Peek, TopicSettings};
use phalanx_gateway::{OpenDirectory, Peer};
use phalanx_gateway_amqp10::{Amqp10Gateway, Settings};
use phalanx_gateway_testkit::{GatewayHandle, MemoryCluster};
use tokio::time::{Instant, sleep};

use super::*;

async fn subscribe_to_new_topic(native: &Client) {
    let admin = native.admin();
    admin.create_topic("news", TopicSettings::default()).await.unwrap();
    admin
        .extended()
        .create_subscription("news", "all", Extended::default(), None, Annotations::new())
        .await
        .unwrap();
}

async fn backlog(native: &Client) -> usize {
    native.admin().peek("news/all", Peek::default()).await.unwrap().messages.len()
}

#[tokio::test(start_paused = true)]
async fn a_native_subscriber_of_a_new_topic_misses_nothing_from_a_running_publisher() {
    let fixture = Fixture::start().await;
    let mut publisher = fixture.connect().await;
    let link = publisher.attach(sender("topic://news")).await.unwrap();
    subscribe_to_new_topic(&fixture.native).await;
    assert_eq!(publisher.send(link, &message("m")).await, DeliveryState::Accepted);
    assert_eq!(backlog(&fixture.native).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_new_topic_retains_all_that_is_published_after_its_creation() {
    let fixture = Fixture::start().await;
    let mut publisher = fixture.connect().await;
    let link = publisher.attach(sender("topic://news")).await.unwrap();
    let admin = fixture.native.admin();
    let settings = TopicSettings { retain: Some(Duration::from_secs(50)), ..TopicSettings::default() };
    admin.create_topic("news", settings).await.unwrap();
    assert_eq!(publisher.send(link, &message("m")).await, DeliveryState::Accepted);
    assert_eq!(admin.topic_info("news").await.unwrap().published_total, 1);
}

#[tokio::test(start_paused = true)]
async fn a_publisher_waits_for_a_slow_catalog_rather_than_miss_a_new_topic() {
    let cluster = MemoryCluster::start().await;
    let native = cluster.client(1);
    let gateway = GatewayHandle::start::<Amqp10Gateway>(&native, Settings::default(), OpenDirectory);
    let mut publisher = RawClient::new(gateway.socket(Peer::default())).open("localhost").await;
    let link = publisher.attach(sender("topic://news")).await.unwrap();
    subscribe_to_new_topic(&native).await;
    cluster.lose_responses(true);
    let outage = async {
        sleep(Duration::from_secs(2)).await;
        cluster.lose_responses(false);
    };
    let publish = async { assert_eq!(publisher.send(link, &message("m")).await, DeliveryState::Accepted) };
    tokio::join!(publish, outage);
    assert_eq!(backlog(&native).await, 1);
}

#[tokio::test(start_paused = true)]
async fn an_entity_in_another_case_hides_no_new_topic_while_the_catalog_is_slow() {
    let cluster = MemoryCluster::start().await;
    let native = cluster.client(1);
    let admin = native.admin();
    let mark = Annotations::from([("servicebus.entity".to_owned(), "{}".into())]);
    admin.extended().create_topic("news", "", Extended::default(), mark).await.unwrap();
    let gateway = GatewayHandle::start::<Amqp10Gateway>(&native, Settings::default(), OpenDirectory);
    let mut publisher = RawClient::new(gateway.socket(Peer::default())).open("localhost").await;
    let link = publisher.attach(sender("topic://News")).await.unwrap();
    service_bus::create_beside_entity(&native, "News").await;
    admin
        .extended()
        .create_subscription("News", "all", Extended::default(), None, Annotations::new())
        .await
        .unwrap();
    cluster.lose_responses(true);
    let outage = async {
        sleep(Duration::from_secs(2)).await;
        cluster.lose_responses(false);
    };
    let publish = async { assert_eq!(publisher.send(link, &message("m")).await, DeliveryState::Accepted) };
    tokio::join!(publish, outage);
    assert_eq!(admin.peek("News/all", Peek::default()).await.unwrap().messages.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn nobody_waits_in_a_namespace_without_topic_strings() {
    let fixture = Fixture::start().await;
    fixture.native.admin().create_topic("other", TopicSettings::default()).await.unwrap();
    let began_at = Instant::now();
    subscribe_to_new_topic(&fixture.native).await;
    assert!(began_at.elapsed() < Duration::from_secs(1));
}

#[tokio::test(start_paused = true)]
async fn an_absence_from_before_the_first_topic_string_is_not_relied_on() {
    let cluster = MemoryCluster::start().await;
    let native = cluster.client(1);
    let mut settings = Settings::default();
    settings.auto_create = false;
    let gateway = GatewayHandle::start::<Amqp10Gateway>(&native, settings, OpenDirectory);
    let mut publisher = RawClient::new(gateway.socket(Peer::default())).open("localhost").await;
    assert!(publisher.attach(sender("queue://news")).await.is_err());
    subscribe_to_new_topic(&native).await;
    let link = publisher.attach(sender("topic://news")).await.unwrap();
    assert_eq!(publisher.send(link, &message("m")).await, DeliveryState::Accepted);
    assert_eq!(backlog(&native).await, 1);
}

#[tokio::test(start_paused = true)]
async fn only_the_first_subscription_of_a_topic_waits() {
    let fixture = Fixture::start().await;
    fixture.connect().await.attach(sender("topic://news")).await.unwrap();
    subscribe_to_new_topic(&fixture.native).await;
    let began_at = Instant::now();
    let admin = fixture.native.admin();
    admin
        .extended()
        .create_subscription("news", "more", Extended::default(), None, Annotations::new())
        .await
        .unwrap();
    assert!(began_at.elapsed() < Duration::from_secs(1));
}
