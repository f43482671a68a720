//! A path has one owner, whichever protocol asks for another spelling of it.

use phalanx_client::{Annotations, Error, QueueSettings, SubscriptionSettings, TopicSettings};
use phalanx_gateway::Gateway as _;
use phalanx_gateway::upgrade::LevelStep;
use phalanx_gateway_servicebus::ServiceBusGateway;
use phalanx_levels::LEVEL;

use crate::administration::{call, update};
use crate::support::{Fixture, entry, receiver, sender};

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
async fn a_queue_of_another_protocol_keeps_its_path_once_it_has_a_dead_letter_queue() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    admin.create_queue("jobs", QueueSettings::default()).await.unwrap();
    let mut client = fixture.connect().await;
    client.attach(receiver("Jobs/$DeadLetterQueue")).await.unwrap();
    assert_taken(admin.create_queue("Jobs", QueueSettings::default()).await);
}

#[tokio::test(start_paused = true)]
async fn an_older_pair_keeps_both_objects_in_use_and_is_named_in_the_preview() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    for name in ["Audit", "audit", "Orders", "orders"] {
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

#[tokio::test(start_paused = true)]
async fn a_link_under_another_spelling_holds_that_and_leaves_the_queue_as_it_is() {
    let fixture = Fixture::start().await;
    let admin = fixture.native.admin();
    let mut client = fixture.connect().await;
    for (name, link) in [("jobs", receiver("Jobs")), ("mails", sender("MAILS")), ("exact", receiver("exact"))]
    {
        let version = admin.create_queue(name, QueueSettings::default()).await.unwrap().version;
        client.attach(link).await.unwrap();
        assert_eq!(admin.queue_info(name).await.unwrap().queue.version, version);
    }
    for name in ["Jobs", "MAILS"] {
        assert_taken(admin.create_queue(name, QueueSettings::default()).await);
    }
    admin.create_queue("Exact", QueueSettings::default()).await.unwrap();
}
