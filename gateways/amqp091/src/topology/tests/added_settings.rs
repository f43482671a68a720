//! What declarations and policies add to native queues, and how it outlasts their owners' calls.

use phalanx_client::{Annotations, Extended, QueueSettings};

use super::foreign_queues::{assert_rejected_reach, policy_to_queue, to_queue, with_native};
use super::*;

const SECOND: Option<Duration> = Some(Duration::from_secs(1));

#[tokio::test(start_paused = true)]
async fn an_owner_that_creates_and_updates_its_queue_again_keeps_what_a_client_has_declared() {
    let own = QueueSettings { lease: SECOND, ..QueueSettings::default() };
    let fixture = with_native(own.clone()).await;
    let admin = fixture.client.admin();
    let arguments = json!({
        "x-queue-type": "quorum",
        "x-dead-letter-exchange": "amq.fanout",
        "x-message-ttl": 60_000,
        "x-max-length": 5,
        "x-max-length-bytes": 100,
        "x-delivery-limit": 2,
        "x-single-active-consumer": true,
    });
    fixture.queue("q", arguments).await;
    let declared = fixture.settings("q").await;
    admin.create_queue("q", own.clone()).await.unwrap();
    admin.update_queue("q", own.clone(), None).await.unwrap();
    let annotations = Annotations::from([("team".to_owned(), "billing".into())]);
    admin.extended().update_queue("q", own.clone().into(), Some(annotations.clone()), None).await.unwrap();
    admin.extended().create_queue("q", "", own.clone().into(), annotations).await.unwrap();
    assert_eq!(fixture.settings("q").await, declared);

    // A value that the owner has named is its own, and goes when it is no longer named.
    admin.update_queue("q", QueueSettings { ttl: SECOND, ..own.clone() }, None).await.unwrap();
    assert_eq!(admin.update_queue("q", own.clone(), None).await.unwrap().settings.ttl, None);
    let read = admin.queue_info("q").await.unwrap().queue.annotations;
    let cleared = admin.extended().update_queue("q", Extended::from(own), Some(read), None).await.unwrap();
    assert_eq!((&cleared.settings.dead_letter, cleared.annotations.len()), (&None, 1));
}

#[tokio::test(start_paused = true)]
async fn the_exchange_of_a_policy_does_not_disturb_the_owner_of_a_queue() {
    let fixture = with_native(QueueSettings::default()).await;
    let admin = fixture.client.admin();
    fixture.queue("dead", json!({})).await;
    fixture.policy(policy_to_queue("dead")).await;
    fixture.queue("q", json!({})).await;
    admin.create_queue("q", QueueSettings::default()).await.unwrap();
    admin.update_queue("q", QueueSettings::default(), None).await.unwrap();
    assert_rejected_reach(&fixture, "dead").await;
    let mut settings = fixture.settings("q").await;
    settings.dead_letter = Some("dead".into());
    let queue = admin.extended().update_queue("q", settings, None, None).await.unwrap();
    assert!(queue.settings.dead_letter_on.is_empty() && queue.annotations.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_rejected_message_is_parked_if_an_operator_has_taken_the_declared_exchange_away() {
    let fixture = Fixture::start().await;
    fixture.queue("q", to_queue("dead")).await;
    let admin = fixture.client.admin();
    let mut settings = fixture.settings("q").await;
    settings.dead_letter = None;
    admin.extended().update_queue("q", settings, None, None).await.unwrap();
    fixture.client.send("q", ["m"]).await.unwrap();
    fixture.next("q").await.unwrap().reject().await.unwrap();
    assert_eq!(admin.queue_info("q").await.unwrap().parked, 1);
}

#[tokio::test(start_paused = true)]
async fn native_settings_that_override_arguments_are_named() {
    let fixture = Fixture::start().await;
    let arguments = json!({"x-message-ttl": 0, "x-max-length": 5, "x-dead-letter-exchange": "amq.fanout"});
    fixture.queue("q", arguments.clone()).await;
    let admin = fixture.client.admin();
    let overrides = async || {
        json!(fixture.one.queues().overrides(&admin.extended().queue_info("q").await.unwrap().queue()))
    };
    assert_eq!(overrides().await, json!({}));
    let mut settings = fixture.settings("q").await;
    settings.ttl = SECOND;
    settings.dead_letter = None;
    admin.extended().update_queue("q", settings, None, None).await.unwrap();
    assert_eq!(overrides().await, json!({"ttl": "1s", "dead_letter": "none"}));
    fixture.queue("q", arguments).await;
    assert_eq!(overrides().await, json!({"ttl": "1s"}));
}
