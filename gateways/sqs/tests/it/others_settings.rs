//! Creations and updates of objects whose settings operators and other protocols have made.

use std::time::Duration;

use phalanx_client::{Annotations, DeadLetterReason, Declaration, Extended, QueueSettings};
use serde_json::json;

use super::support::Fixture;

const TO_DEAD: &str =
    r#"{"deadLetterTargetArn":"arn:aws:sqs:us-east-1:000000000000:dead","maxReceiveCount":20}"#;

#[tokio::test(start_paused = true)]
async fn a_creation_is_refused_if_the_existing_queue_would_not_act_on_an_attribute() {
    let fixture = Fixture::start().await;
    let admin = fixture.client.admin();
    fixture.queue("dead", json!({})).await;
    let mut unordered = Extended::<QueueSettings>::default();
    unordered.extra.ignore_groups = true;
    admin.extended().create_queue("q.fifo", "", unordered, Annotations::new()).await.unwrap();
    let dead_letter_on = vec![DeadLetterReason::Expired];
    let expiring = QueueSettings { dead_letter: Some("dead".into()), dead_letter_on, ..Default::default() };
    admin.create_queue("q", expiring).await.unwrap();
    for (name, attributes) in
        [("q.fifo", json!({"FifoQueue": "true"})), ("q", json!({"RedrivePolicy": TO_DEAD}))]
    {
        let input = json!({"QueueName": name, "Attributes": attributes});
        assert_eq!(fixture.refused("CreateQueue", input).await, "QueueAlreadyExists");
    }
}

#[tokio::test(start_paused = true)]
async fn a_creation_with_tags_that_the_queue_lacks_is_refused_unless_the_queue_is_older() {
    let fixture = Fixture::start().await;
    let input = |name: &str, team: &str| json!({"QueueName": name, "tags": {"team": team}});
    for _ in 0..2 {
        fixture.ok("CreateQueue", input("q", "a")).await;
    }
    assert_eq!(fixture.refused("CreateQueue", input("q", "b")).await, "QueueAlreadyExists");
    let admin = fixture.client.admin().declaring(Declaration::recognised());
    admin.create_queue("older", QueueSettings::default()).await.unwrap();
    fixture.ok("CreateQueue", input("older", "a")).await;
}

#[tokio::test(start_paused = true)]
async fn a_redrive_policy_does_not_replace_the_dead_letter_routing_of_another_gateway() {
    let fixture = Fixture::start().await;
    let admin = fixture.client.admin();
    fixture.queue("dead", json!({})).await;
    admin.create_queue("~gateway.other.transit", QueueSettings::default()).await.unwrap();
    let routed = QueueSettings { dead_letter: Some("~gateway.other.transit".into()), ..Default::default() };
    admin.create_queue("q", routed).await.unwrap();
    for policy in [TO_DEAD, ""] {
        let input = json!({"QueueUrl": "q", "Attributes": {"RedrivePolicy": policy}});
        assert_eq!(fixture.refused("SetQueueAttributes", input).await, "InvalidAttributeValue");
    }
    let input = json!({"QueueUrl": "q", "Attributes": {"MessageRetentionPeriod": "60"}});
    fixture.ok("SetQueueAttributes", input).await;
    let extra = admin.extended().queue_info("q").await.unwrap().extra;
    assert!(extra.ttl_retroactive && !extra.targets_by_name);
}

#[tokio::test(start_paused = true)]
async fn a_new_filter_policy_keeps_the_other_settings_and_annotations_of_a_backlog() {
    let fixture = Fixture::start().await;
    let admin = fixture.client.admin();
    let topic = fixture.topic("t", &[]).await;
    fixture.queue("q", json!({})).await;
    let subscription = fixture.subscribe(&topic, "q", &[]).await;
    let read = async || admin.list_subscriptions("t.topic").await.unwrap().remove(0);
    let mut backlog = read().await;
    backlog.settings.ttl = Some(Duration::from_hours(1));
    backlog.annotations.insert("team".into(), "shop".into());
    let annotations = Some(backlog.annotations);
    admin
        .update_subscription_with("t.topic", &backlog.name, backlog.settings, annotations, None)
        .await
        .unwrap();

    fixture.change(&subscription, ("FilterPolicy", r#"{"kind":["a"]}"#)).await.unwrap();
    let backlog = read().await;
    assert!(backlog.settings.filter.contains("kind"), "{backlog:?}");
    assert!(backlog.settings.ttl.is_some() && backlog.annotations.contains_key("team"), "{backlog:?}");
}

#[tokio::test(start_paused = true)]
async fn a_new_archive_period_keeps_the_limits_of_an_operator() {
    let fixture = Fixture::start().await;
    let admin = fixture.client.admin();
    let attributes = [("FifoTopic", "true"), ("ArchivePolicy", r#"{"MessageRetentionPeriod":2}"#)];
    let topic = fixture.topic("t.fifo", &attributes).await;
    let read = async || admin.topic_info("t.fifo.topic").await.unwrap().topic.settings;
    let mut expected = read().await;
    expected.retain_bytes = Some(1 << 30);
    expected.length_max = Some(5_000);
    admin.update_topic("t.fifo.topic", expected.clone(), None).await.unwrap();

    let policy = ("AttributeValue", r#"{"MessageRetentionPeriod":3}"#);
    let parameters = [("TopicArn", &*topic), ("AttributeName", "ArchivePolicy"), policy];
    fixture.try_sns("SetTopicAttributes", &parameters, &[]).await.unwrap();
    expected.retain = Some(Duration::from_hours(72));
    assert_eq!(read().await, expected);
}
