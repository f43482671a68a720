//! The `ArchivePolicy` of FIFO topics.

use std::time::Duration;

use phalanx_client::{Place, TopicSettings};
use phalanx_gateway::objects::Query;
use phalanx_gateway_testkit::Operator;
use serde_json::json;

use super::objects::gateway;
use super::sns::RAW;
use super::support::{Fixture, bodies};

const STORED: &str = "t.fifo.topic";
const TWO_DAYS: &str = r#"{"MessageRetentionPeriod":"2"}"#;

async fn archived_topic() -> (Fixture, String) {
    let fixture = Fixture::start().await;
    let topic = fixture.topic("t.fifo", &[("FifoTopic", "true"), ("ArchivePolicy", TWO_DAYS)]).await;
    (fixture, topic)
}

/// Returns the hours for which the topic then retains messages.
async fn set_policy(fixture: &Fixture, topic: &str, policy: &str) -> Result<Option<u64>, String> {
    let parameters = [("TopicArn", topic), ("AttributeName", "ArchivePolicy"), ("AttributeValue", policy)];
    fixture.try_sns("SetTopicAttributes", &parameters, &[]).await?;
    let settings = fixture.client.admin().topic_info(STORED).await.unwrap().topic.settings;
    Ok(settings.retain.map(|span| span.as_secs() / 3600))
}

/// A seek fills the backlog in the background, so an empty backlog does not mean that all has arrived.
async fn replay(fixture: &Fixture) -> Vec<serde_json::Value> {
    let admin = fixture.client.admin();
    let backlog = admin.list_subscriptions(STORED).await.unwrap().remove(0);
    admin.seek_subscription(STORED, &backlog.name, Place::Earliest).await.unwrap();
    let long_poll = json!({"QueueUrl": "q.fifo", "MaxNumberOfMessages": 10, "WaitTimeSeconds": 20});
    fixture.ok("ReceiveMessage", long_poll).await["Messages"].as_array().cloned().unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn a_seek_replays_what_was_published_before_the_subscription() {
    let (fixture, topic) = archived_topic().await;
    fixture.publish(&topic, "early", &[("MessageGroupId", "g"), ("MessageDeduplicationId", "1")]).await;
    fixture.queue("q.fifo", json!({"FifoQueue": "true"})).await;
    fixture.subscribe(&topic, "q.fifo", &[RAW]).await;
    assert!(fixture.arrived("q.fifo").await.is_empty());

    assert_eq!(bodies(&replay(&fixture).await), ["early"]);
}

#[tokio::test(start_paused = true)]
async fn the_retention_follows_the_policy() {
    let (fixture, topic) = archived_topic().await;
    assert_eq!(set_policy(&fixture, &topic, r#"{"MessageRetentionPeriod":1}"#).await, Ok(Some(24)));
    assert_eq!(set_policy(&fixture, &topic, "{}").await, Ok(None));
    let refusal = set_policy(&fixture, &topic, r#"{"MessageRetentionPeriod":366}"#).await.unwrap_err();
    assert!(refusal.contains("1 to 365 days"), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn a_longer_retention_of_an_operator_stays() {
    let (fixture, topic) = archived_topic().await;
    let longer = TopicSettings { retain: Some(Duration::from_hours(100)), ..TopicSettings::default() };
    fixture.client.admin().update_topic(STORED, longer, None).await.unwrap();
    assert_eq!(set_policy(&fixture, &topic, TWO_DAYS).await, Ok(Some(100)));
    assert_eq!(set_policy(&fixture, &topic, "{}").await, Ok(Some(100)));
}

#[tokio::test(start_paused = true)]
async fn a_policy_without_its_retention_is_a_trouble_until_it_is_set_again() {
    let (fixture, topic) = archived_topic().await;
    fixture.client.admin().update_topic(STORED, TopicSettings::default(), None).await.unwrap();
    let operator = Operator::of(&gateway(&fixture.client));
    let troubled = Query::new("topic").with_only_trouble(true);
    assert_eq!(operator.names(troubled.clone()).await, ["t.fifo"]);

    assert_eq!(set_policy(&fixture, &topic, TWO_DAYS).await, Ok(Some(48)));
    assert!(operator.names(troubled).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_seek_replays_to_a_queue_that_has_forgotten_the_deduplication_id() {
    let (fixture, topic) = archived_topic().await;
    fixture.queue("q.fifo", json!({"FifoQueue": "true"})).await;
    fixture.subscribe(&topic, "q.fifo", &[RAW]).await;
    fixture.publish(&topic, "again", &[("MessageGroupId", "g"), ("MessageDeduplicationId", "1")]).await;
    let first = fixture.arrived("q.fifo").await.remove(0);
    fixture.ok("DeleteMessage", json!({"QueueUrl": "q.fifo", "ReceiptHandle": first["ReceiptHandle"]})).await;
    tokio::time::sleep(Duration::from_secs(360)).await;

    assert_eq!(bodies(&replay(&fixture).await), ["again"]);
}

#[tokio::test(start_paused = true)]
async fn only_an_operator_deletes_a_topic_with_its_archive() {
    let (fixture, topic) = archived_topic().await;
    let refusal = fixture.try_sns("DeleteTopic", &[("TopicArn", &topic)], &[]).await.unwrap_err();
    assert!(refusal.starts_with("InvalidState"), "{refusal}");
    set_policy(&fixture, &topic, "{}").await.unwrap();
    fixture.sns("DeleteTopic", &[("TopicArn", &topic)]).await;

    fixture.topic("u.fifo", &[("FifoTopic", "true"), ("ArchivePolicy", TWO_DAYS)]).await;
    let operator = Operator::of(&gateway(&fixture.client));
    operator.run("topic", "u.fifo", "delete").await.unwrap();
    assert!(operator.names(Query::new("topic")).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn creating_the_topic_again_starts_an_archive_that_was_only_stored() {
    let (fixture, _) = archived_topic().await;
    let admin = fixture.client.admin();
    admin.update_topic(STORED, TopicSettings::default(), None).await.unwrap();
    fixture.topic("t.fifo", &[("FifoTopic", "true"), ("ArchivePolicy", TWO_DAYS)]).await;
    assert_eq!(admin.topic_info(STORED).await.unwrap().topic.settings.retain, Some(Duration::from_hours(48)));
}

#[tokio::test(start_paused = true)]
async fn a_limit_of_size_on_an_archive_is_a_trouble() {
    let (fixture, _) = archived_topic().await;
    let small = TopicSettings { retain_bytes: Some(1 << 20), ..TopicSettings::default() };
    fixture.client.admin().update_topic(STORED, small, None).await.unwrap();
    let operator = Operator::of(&gateway(&fixture.client));
    assert_eq!(operator.names(Query::new("topic").with_only_trouble(true)).await, ["t.fifo"]);
}

#[tokio::test(start_paused = true)]
async fn a_file_changes_the_archive_and_its_export_has_no_native_setting() {
    let (fixture, _) = archived_topic().await;
    let operator = Operator::of(&gateway(&fixture.client));
    let spec = json!({"Attributes": {"ArchivePolicy": r#"{"MessageRetentionPeriod":3}"#}});
    operator.apply("topic", "t.fifo", spec).await.unwrap();
    let settings = fixture.client.admin().topic_info(STORED).await.unwrap().topic.settings;
    assert_eq!(settings.retain, Some(Duration::from_hours(72)));
    assert!(!operator.export().await.definitions[0].spec.contains_key("phalanx"));
}
