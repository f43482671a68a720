//! A path has one owner, whichever protocol asks for another spelling of it.

use std::time::Duration;

use phalanx_client::{Annotations, Declaration, Error, QueueSettings, SubscriptionSettings, TopicSettings};
use phalanx_gateway::Gateway as _;
use phalanx_gateway::upgrade::LevelStep;
use phalanx_gateway_servicebus::ServiceBusGateway;
use phalanx_levels::LEVEL;

use crate::administration::{call, update};
use crate::support::{Fixture, entry, message, receiver, sender};

fn assert_taken<T: std::fmt::Debug>(created: Result<T, Error>) {
    let is_taken =
        matches!(&created, Err(Error::Invalid { message }) if message.contains("another spelling"));
    assert!(is_taken, "{created:?}");
}

#[tokio::test(start_paused = true)]
async fn no_other_object_takes_the_path_of_an_entity_until_that_is_deleted() {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "Orders", "").await;
    fixture.create("Topic", "Events", "").await;
    fixture.create("Subscription", "Events/Subscriptions/Billing", "").await;
    let admin = fixture.native.admin();
    for name in ["Orders", "orders/$DeadLetterQueue", "EVENTS", "events/subscriptions/billing"] {
        assert_taken(admin.create_queue(name, QueueSettings::default()).await);
    }
    assert_taken(admin.create_subscription("events", "Billing", SubscriptionSettings::default()).await);
    assert_eq!(call(&fixture, "DELETE /Orders", "").await.status, 200);
    admin.create_queue("Orders", QueueSettings::default()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_entity_is_refused_while_another_object_has_a_spelling_of_its_path() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    admin.create_topic("ORDERS", TopicSettings::default()).await.unwrap();
    let refusal = call(&fixture, "PUT /Orders", &entry("Queue", "")).await;
    assert!(refusal.status == 400 && refusal.text.contains("ORDERS"), "{}", refusal.text);
    assert!(admin.list_queues().await.unwrap().is_empty(), "its dead-letter queue is left");
}

#[tokio::test(start_paused = true)]
async fn an_older_pair_keeps_both_objects_in_use_and_is_named_in_the_preview() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin().declaring(Declaration::recognised());
    for name in ["Audit", "audit", "orders", "Orders"] {
        admin.create_queue_with(name, QueueSettings::default(), Annotations::new()).await.unwrap();
    }
    assert_eq!(update(&fixture, "orders", &entry("Queue", "")).await, 200);
    let mut client = fixture.connect().await;
    for name in ["Orders", "orders"] {
        client.attach(receiver(&format!("{name}/$DeadLetterQueue"))).await.unwrap();
        admin.queue_info(&format!("{name}/$deadletterqueue")).await.unwrap();
    }
    let step = LevelStep { from: LEVEL - 1, to: LEVEL };
    let notes = ServiceBusGateway::preview_upgrade(fixture.native.clone(), step).await.unwrap();
    assert!(notes.len() == 1 && notes[0].text.contains("'Orders'"), "{notes:?}");
}

/// Sends through a new link, after the gateway has forgotten what it knew.
async fn send(fixture: &Fixture, path: &str) {
    tokio::time::sleep(Duration::from_secs(2)).await;
    let mut client = fixture.connect().await;
    let link = client.attach(sender(path)).await.unwrap();
    client.send(link, &message("m")).await;
}

#[tokio::test(start_paused = true)]
async fn a_path_keeps_its_queue_until_that_is_deleted() {
    let expiring = QueueSettings { expires: Some(Duration::from_hours(1)), ..QueueSettings::default() };
    let older = Declaration::recognised;
    for (first, second, declaration) in [
        ("jobs", "Jobs", Declaration::default()),
        ("jobs", "Jobs", older()),
        ("Jobs", "jobs", Declaration::default()),
    ] {
        let fixture = Fixture::start().await;
        let admin = fixture.native.admin();
        admin.declaring(declaration).create_queue(first, expiring.clone()).await.unwrap();
        send(&fixture, "Jobs").await;
        admin.create_queue(second, QueueSettings::default()).await.unwrap();
        send(&fixture, "Jobs").await;
        assert_eq!(admin.queue_info(first).await.unwrap().ready, 2);
        assert_eq!(admin.list_queues().await.unwrap().len(), 2, "nothing is created to hold a spelling");
        admin.delete_queue(first).await.unwrap();
        send(&fixture, "Jobs").await;
        assert_eq!(admin.queue_info(second).await.unwrap().ready, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_path_keeps_its_topic_and_its_subscription() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    for (topic, subscriptions) in [("news", &["all", "All"][..]), ("News", &["All", "late"])] {
        admin.create_topic(topic, TopicSettings::default()).await.unwrap();
        for name in subscriptions {
            admin.create_subscription(topic, name, SubscriptionSettings::default()).await.unwrap();
        }
    }
    send(&fixture, "News").await;
    let mut client = fixture.connect().await;
    // Its receivers would wait for ever.
    assert!(client.attach(receiver("News/Subscriptions/late")).await.is_err());
    let mut client = fixture.connect().await;
    let link = client.attach(receiver("News/Subscriptions/All")).await.unwrap();
    assert_eq!(client.drain(link, 1).await.len(), 1);
    assert_eq!(admin.queue_info("news/all").await.unwrap().delivered_total, 1);
}

#[tokio::test(start_paused = true)]
async fn the_exact_name_of_a_hidden_queue_neither_updates_nor_deletes_the_older_one() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    for name in ["jobs", "Jobs"] {
        admin.create_queue(name, QueueSettings::default()).await.unwrap();
    }
    assert_eq!(update(&fixture, "Jobs", &entry("Queue", "")).await, 400);
    let refusal = call(&fixture, "DELETE /Jobs", "").await;
    assert!(refusal.status == 400 && refusal.text.contains("means the older"), "{}", refusal.text);
    assert_eq!(call(&fixture, "DELETE /JOBS", "").await.status, 200);
    assert_eq!(admin.list_queues().await.unwrap()[0].name, "Jobs");
}
