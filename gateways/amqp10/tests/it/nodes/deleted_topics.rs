//! Another protocol deletes the topic of a subscriber.

use std::time::Duration;

use phalanx_amqp10_wire::condition;
use phalanx_client::{Annotations, Extended, TopicSettings};

use super::*;

/// Longer than a gateway takes to notice a deletion.
const NOTICE_TIME: Duration = Duration::from_secs(5);

#[tokio::test(start_paused = true)]
async fn a_subscriber_of_a_deleted_topic_gets_its_backlog_and_then_an_error() {
    for attach in [subscriber("news"), durable("d", "news")] {
        let fixture = Fixture::start().await;
        let admin = fixture.native.admin();
        admin.create_topic("news", TopicSettings::default()).await.unwrap();
        let client = &mut fixture.connect().await;
        let link = client.attach(attach.clone()).await.unwrap();
        fixture.native.send("news", ["backlog"]).await.unwrap();
        admin.delete_topic("news").await.unwrap();
        client.idle(NOTICE_TIME).await;
        let received = client.drain(link, 9).await;
        assert_eq!(received.len(), 1);
        client.idle(NOTICE_TIME).await;
        assert_eq!(client.settle(&received[0], DeliveryState::Accepted).await, DeliveryState::Accepted);
        assert_eq!(client.detached(link).await.unwrap().condition, condition::RESOURCE_DELETED);

        let client = &mut fixture.connect().await;
        let link = client.attach(attach).await.unwrap();
        send(client, "topic://news", "new").await;
        assert_eq!(take(client, link).await, "new");
    }
}

#[tokio::test(start_paused = true)]
async fn a_durable_subscriber_that_returns_for_its_backlog_learns_that_its_topic_was_made_anew() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    admin.create_topic("news", TopicSettings::default()).await.unwrap();
    let client = &mut fixture.connect().await;
    let link = client.attach(durable("d", "news")).await.unwrap();
    suspend(client, link).await;
    fixture.native.send("news", ["backlog"]).await.unwrap();
    admin.delete_topic("news").await.unwrap();
    admin.create_topic("news", TopicSettings::default()).await.unwrap();
    let link = client.attach(durable("d", "news")).await.unwrap();
    assert_eq!(take(client, link).await, "backlog");
    assert_eq!(client.detached(link).await.unwrap().condition, condition::RESOURCE_DELETED);

    let client = &mut fixture.connect().await;
    let link = client.attach(durable("d", "news")).await.unwrap();
    client.idle(NOTICE_TIME).await;
    fixture.native.send("news", ["native"]).await.unwrap();
    assert_eq!(take(client, link).await, "native");
    send(client, "topic://news", "jms").await;
    assert_eq!(take(client, link).await, "jms");
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_from_before_its_entity_learns_that_the_entity_was_made_anew() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    let create_entity = async || {
        let mark = Annotations::from([("servicebus.entity".to_owned(), "{}".into())]);
        admin.extended().create_topic("events", "", Extended::default(), mark).await.unwrap();
    };
    let client = &mut fixture.connect().await;
    let link = client.attach(durable("old", "Events")).await.unwrap();
    suspend(client, link).await;
    create_entity().await;
    let link = client.attach(durable("old", "Events")).await.unwrap();
    admin.delete_topic("events").await.unwrap();
    create_entity().await;
    assert_eq!(client.detached(link).await.unwrap().condition, condition::RESOURCE_DELETED);

    let client = &mut fixture.connect().await;
    let link = client.attach(durable("old", "Events")).await.unwrap();
    fixture.native.send("events", ["sdk"]).await.unwrap();
    client.idle(NOTICE_TIME).await;
    assert_eq!(take(client, link).await, "sdk");
}
