//! Subscriptions of SNS while they, their queues and their gateways change.

use std::time::Duration;

use phalanx_client::{
    Annotations, BooksQuery, EndReason, Extended, Message, QueueSettings, SubscriptionSettings,
};
use serde_json::json;

use super::sns::{RAW, colour, envelope, queue_arn};
use super::support::{Fixture, OTHER_ACCOUNT, bodies};

const RECORD_KIND: &str = "~gateway.secret.sns.subscription";

/// A topic `t`, and a queue `q` that is not subscribed yet.
async fn start() -> (Fixture, String) {
    let fixture = Fixture::start().await;
    fixture.queue("q", json!({})).await;
    let topic = fixture.topic("t", &[]).await;
    (fixture, topic)
}

async fn add_dead_letter_queue(fixture: &Fixture, subscription: &str) {
    fixture.queue("dead", json!({})).await;
    let policy = json!({ "deadLetterTargetArn": queue_arn("dead") }).to_string();
    fixture.change(subscription, ("RedrivePolicy", &policy)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_message_is_filtered_by_the_policy_of_its_time() {
    let (fixture, topic) = start().await;
    let arn = fixture.subscribe(&topic, "q", &[RAW, ("FilterPolicy", r#"{"colour":["red","it's"]}"#)]).await;
    let other = fixture.another_node().await;
    let array = r#" ["blue","red"]"#;
    for (data_type, value) in
        [("String", "it's"), ("String", "blue"), ("String.Array", array), ("String", array)]
    {
        other.publish(&topic, value, &colour(data_type, value)).await;
    }
    other.change(&arn, ("FilterPolicyScope", "MessageBody")).await.unwrap();
    other.publish(&topic, r#"{"colour":"red"}"#, &[]).await;
    other.publish(&topic, "red", &colour("String", "red")).await;
    other.change(&arn, ("FilterPolicy", "{}")).await.unwrap();
    other.publish(&topic, "any", &[]).await;
    assert_eq!(bodies(&fixture.arrived("q").await), ["it's", array, r#"{"colour":"red"}"#, "any"]);
}

#[tokio::test(start_paused = true)]
async fn messages_keep_their_form_and_outlive_their_subscription_and_topic() {
    let (fixture, topic) = start().await;
    let arn = fixture.subscribe(&topic, "q", &[]).await;
    fixture.publish(&topic, "1", &[]).await;
    fixture.change(&arn, RAW).await.unwrap();
    fixture.publish(&topic, "2", &[]).await;
    fixture.sns("Unsubscribe", &[("SubscriptionArn", &arn)]).await;
    fixture.publish(&topic, "to nobody", &[]).await;
    assert_ne!(fixture.subscribe(&topic, "q", &[RAW]).await, arn);
    fixture.publish(&topic, "3", &[]).await;
    fixture.sns("DeleteTopic", &[("TopicArn", &topic)]).await;
    let received = fixture.receive("q").await;
    assert_eq!(envelope(&received[0])["Message"], "1");
    assert_eq!(bodies(&received[1..]), ["2", "3"]);
    assert_eq!(fixture.client.records().list(RECORD_KIND, "").await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn a_subscription_outlives_its_queue() {
    let (fixture, topic) = start().await;
    let arn = fixture.subscribe(&topic, "q", &[RAW]).await;
    fixture.publish(&topic, "old", &[]).await;
    fixture.until_relayed().await;
    fixture.client.admin().delete_queue("q").await.unwrap();
    fixture.publish(&topic, "dropped", &[]).await;
    fixture.until_relayed().await;
    assert_eq!(
        fixture.handle.metric(r#"phalanx_sqs_notifications_total{outcome="dropped",protocol="sqs"}"#),
        1
    );
    add_dead_letter_queue(&fixture, &arn).await;
    fixture.publish(&topic, "undeliverable", &[]).await;
    assert_eq!(bodies(&fixture.arrived("dead").await), ["undeliverable"]);
    fixture.queue("q", json!({})).await;
    fixture.publish(&topic, "new", &[]).await;
    assert_eq!(bodies(&fixture.arrived("q").await), ["new"]);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_a_queue_refuses_is_kept_and_holds_up_no_other() {
    let (fixture, topic) = start().await;
    fixture.queue("small", json!({ "MaximumMessageSize": "1024" })).await;
    let arn = fixture.subscribe(&topic, "small", &[RAW]).await;
    let large = "m".repeat(2_000);
    let send = || fixture.client.send("t.topic", ["1", &large, "2"].map(str::to_owned));
    send().await.unwrap();
    assert_eq!(bodies(&fixture.arrived("small").await), ["1", "2"]);
    let admin = fixture.client.admin();
    let backlog = admin.list_subscriptions("t.topic").await.unwrap().remove(0).queue;
    assert_eq!(admin.queue_info(&backlog).await.unwrap().parked, 1);
    add_dead_letter_queue(&fixture, &arn).await;
    let annotations = admin.queue_info(&backlog).await.unwrap().queue.annotations;
    assert_eq!(annotations["phalanx.feeds"], "default\tsmall\ndefault\tdead\n", "backups rely on it");
    send().await.unwrap();
    assert_eq!(bodies(&fixture.arrived("dead").await), [&large]);
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_gets_each_message_once_and_in_order_while_its_gateway_is_replaced() {
    let (mut fixture, topic) = start().await;
    let settings = QueueSettings { length_max: Some(3), ..QueueSettings::default() };
    fixture.client.admin().create_queue("short", settings).await.unwrap();
    fixture.subscribe(&topic, "short", &[RAW]).await;
    fixture.client.send("t.topic", (0..12).map(|number| number.to_string())).await.unwrap();
    let receiver = fixture.client.receiver("short");
    for number in 0..12 {
        let delivery = receiver.receive(1, Duration::from_secs(20)).await.unwrap().remove(0);
        assert_eq!(delivery.body(), &number.to_string());
        delivery.ack().await.unwrap();
        if number == 4 {
            fixture.handle.shutdown.cancel();
            fixture = fixture.another_node().await;
        }
    }
    assert!(fixture.arrived("short").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_message_above_the_limit_of_ready_bytes_holds_up_no_other() {
    let (fixture, topic) = start().await;
    let mut settings = Extended::<QueueSettings>::default();
    settings.extra.ready_bytes_max = Some(2);
    fixture.client.admin().extended().create_queue("small", "", settings, Annotations::new()).await.unwrap();
    let arn = fixture.subscribe(&topic, "small", &[RAW]).await;
    add_dead_letter_queue(&fixture, &arn).await;
    fixture.client.send("t.topic", ["1", "large", "2"]).await.unwrap();
    assert_eq!(bodies(&fixture.arrived("small").await), ["1", "2"]);
    assert_eq!(bodies(&fixture.arrived("dead").await), ["large"]);
}

#[tokio::test(start_paused = true)]
async fn attributes_may_fill_a_message_also_in_an_envelope() {
    let (fixture, topic) = start().await;
    let value = "v".repeat(1024 * 1024 - "m".len() - "colour".len() - "String".len());
    let attributes = json!({ "colour": { "DataType": "String", "StringValue": value } });
    fixture
        .ok("SendMessage", json!({ "QueueUrl": "q", "MessageBody": "m", "MessageAttributes": attributes }))
        .await;
    assert!(fixture.receive("q").await[0]["MessageAttributes"]["colour"]["StringValue"] == value);
    fixture.queue("subscribed", json!({})).await;
    fixture.subscribe(&topic, "subscribed", &[]).await;
    fixture.publish(&topic, "m", &colour("String", &value)).await;
    assert!(
        envelope(&fixture.arrived("subscribed").await[0])["MessageAttributes"]["colour"]["Value"] == value
    );
}

#[tokio::test(start_paused = true)]
async fn a_queue_of_another_account_can_subscribe() {
    let (fixture, topic) = start().await;
    fixture.query(&format!("/{OTHER_ACCOUNT}"), "Action=CreateQueue&QueueName=q").await;
    fixture.try_subscribe(&topic, &format!("arn:aws:sqs:eu-west-1:{OTHER_ACCOUNT}:q"), &[RAW]).await.unwrap();
    fixture.client.send("t.topic", ["same", "same"]).await.unwrap();
    assert_eq!(bodies(&fixture.arrived(&format!("{OTHER_ACCOUNT}/q")).await), ["same", "same"]);
    assert!(fixture.receive("q").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_another_client_has_deleted_comes_back_without_subscriptions() {
    let (fixture, topic) = start().await;
    fixture.subscribe(&topic, "q", &[]).await;
    fixture.client.admin().delete_topic("t.topic").await.unwrap();
    fixture.topic("t", &[]).await;
    assert!(!fixture.sns("ListSubscriptions", &[]).await.contains("Endpoint"));
    let (one, other) =
        tokio::join!(fixture.subscribe(&topic, "q", &[RAW]), fixture.subscribe(&topic, "q", &[RAW]));
    assert_eq!(one, other);
    fixture.publish(&topic, "m", &[]).await;
    assert_eq!(bodies(&fixture.arrived("q").await), ["m"]);
}

#[tokio::test(start_paused = true)]
async fn the_stored_forms_of_level_9_are_read() {
    let (fixture, topic) = start().await;
    let id = "01234567-89ab-8def-8123-456789abcdef";
    let stored = Message::new("waited").header("sns-topic", topic.clone());
    fixture
        .client
        .send("q", [stored.header("sns-delivery", include_str!("../stored/sns-delivery-9.json"))])
        .await
        .unwrap();
    fixture
        .client
        .admin()
        .create_subscription(
            "t.topic",
            "q-456789abcdef",
            SubscriptionSettings { strict: true, ..SubscriptionSettings::default() },
        )
        .await
        .unwrap();
    let record = include_str!("../stored/sns-subscription-9.json");
    fixture.client.records().put(RECORD_KIND, "t.topic/01234567-89ab-8def", record, None).await.unwrap();
    // It is for those who name its kind, which access rules check.
    assert_eq!(fixture.client.records().list("", "").await.unwrap(), []);
    fixture.sns("GetSubscriptionAttributes", &[("SubscriptionArn", &format!("{topic}:{id}"))]).await;
    fixture.publish(&topic, "raw", &[]).await;
    let received = fixture.arrived("q").await;
    let members =
        ["Timestamp", "SignatureVersion", "Signature"].map(|name| envelope(&received[0])[name].clone());
    assert_eq!(members, ["2026-12-23T05:19:35.000Z", "2", "c2lnbmVk"]);
    assert_eq!(received[1]["Body"], "raw");
}

#[tokio::test(start_paused = true)]
async fn no_change_drops_the_messages_that_wait_for_a_full_queue() {
    Box::pin(check_backlog_of_full_queue(false)).await;
}

#[tokio::test(start_paused = true)]
async fn the_messages_that_wait_for_a_full_queue_outlive_their_topic() {
    Box::pin(check_backlog_of_full_queue(true)).await;
}

async fn check_backlog_of_full_queue(deletes_topic: bool) {
    let (fixture, topic) = start().await;
    let settings = QueueSettings { length_max: Some(1), ..QueueSettings::default() };
    fixture.client.admin().create_queue("full", settings).await.unwrap();
    fixture.client.send("full", ["first"]).await.unwrap();
    let direct = json!({ "QueueUrl": "full", "MessageBody": "m" });
    assert_eq!(fixture.refused("SendMessage", direct).await, "OverLimit");
    let arn = fixture.subscribe(&topic, "full", &[RAW]).await;
    let red = colour("String", "red");
    fixture.publish(&topic, "1", &[]).await;
    fixture.change(&arn, ("FilterPolicy", r#"{"colour":[{"suffix":"ed"}]}"#)).await.unwrap();
    fixture.publish(&topic, "filtered", &colour("String", "blue")).await;
    fixture.publish(&topic, "2", &red).await;
    fixture.change(&arn, ("FilterPolicy", "{}")).await.unwrap();
    fixture.sns("Unsubscribe", &[("SubscriptionArn", &arn)]).await;
    assert!(!fixture.sns("ListSubscriptions", &[]).await.contains("Endpoint"));
    fixture.publish(&topic, "to nobody", &red).await;
    assert_ne!(fixture.subscribe(&topic, "full", &[RAW]).await, arn);
    fixture.publish(&topic, "3", &[]).await;
    if deletes_topic {
        // The second topic of this name must not take the backlogs of the first one along.
        for _ in 0..2 {
            fixture.sns("DeleteTopic", &[("TopicArn", &topic)]).await;
            fixture.topic("t", &[]).await;
        }
    }
    let receiver = fixture.client.receiver("full");
    for body in ["first", "1", "2", "3"] {
        let delivery = receiver.receive(1, Duration::from_secs(20)).await.unwrap().remove(0);
        assert_eq!(delivery.body(), body);
        delivery.ack().await.unwrap();
    }
    assert!(receiver.receive(1, Duration::from_secs(20)).await.unwrap().is_empty());
    let records = fixture.client.records().list(RECORD_KIND, "").await.unwrap();
    assert_eq!(records.len(), usize::from(!deletes_topic));
    let books = fixture.client.admin().list_books(&BooksQuery::default()).await.unwrap();
    assert_eq!(books.totals.count(EndReason::QueueDeleted), 0, "{books:?}");
}

#[tokio::test(start_paused = true)]
async fn waiting_messages_keep_their_policies_and_a_change_without_room_for_them_fails() {
    let (fixture, topic) = start().await;
    let settings = QueueSettings { length_max: Some(1), ..QueueSettings::default() };
    fixture.client.admin().create_queue("full", settings).await.unwrap();
    fixture.client.send("full", ["red"]).await.unwrap();
    let arn = fixture.subscribe(&topic, "full", &[RAW]).await;
    let policy = json!({ "colour": [{ "suffix": "ed" }, "x".repeat(2_500)] }).to_string();
    let mut change_count = 0;
    while fixture.change(&arn, ("FilterPolicy", &policy)).await.is_ok() {
        change_count += 1;
        assert!(change_count < 30);
        for body in ["red", "blue"] {
            fixture.publish(&topic, body, &colour("String", body)).await;
        }
    }
    assert!(change_count > 20);
    let receiver = fixture.client.receiver("full");
    for position in 0..=change_count {
        let delivery = receiver.receive(1, Duration::from_secs(20)).await.unwrap().remove(0);
        assert_eq!(delivery.body(), "red");
        delivery.ack().await.unwrap();
        if position == 5 {
            // The policies of the delivered messages have made room.
            fixture.change(&arn, ("FilterPolicy", &policy)).await.unwrap();
        }
    }
    assert!(receiver.receive(1, Duration::from_secs(20)).await.unwrap().is_empty());
}
