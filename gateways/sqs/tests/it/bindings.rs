//! Subscriptions of SNS that version 0.1 has made, which are bindings.

use std::time::Duration;

use phalanx_client::{Annotations, BooksQuery, Conditions, EndReason, QueueSettings};
use phalanx_gateway::Gateway as _;
use phalanx_gateway::upgrade::LevelStep;
use phalanx_gateway_sqs::SqsGateway;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::sns::{RAW, colour, elements, queue_arn};
use super::support::{Fixture, bodies};

const RED_POLICY: &str = r#"{"colour":["red"]}"#;
const RED_FILTER: &str = r#""colour" = 'red'"#;

/// A topic `t`, to which a queue `q` is subscribed.
async fn start(policy: &str, filter: &str) -> (Fixture, String) {
    let fixture = Fixture::start().await;
    let topic = fixture.topic("t", &[]).await;
    bind(&fixture, "q", policy, filter).await;
    (fixture, topic)
}

async fn bind(fixture: &Fixture, queue: &str, policy: &str, filter: &str) {
    fixture.queue(queue, json!({})).await;
    let mut annotations = Annotations::from([("sns.attribute.RawMessageDelivery".to_owned(), "True".into())]);
    if !policy.is_empty() {
        annotations.insert("sns.attribute.FilterPolicy".to_owned(), policy.to_owned().into());
        annotations.insert("sns.compares-types".to_owned(), "true".into());
    }
    let conditions = Conditions { filter: filter.to_owned(), ..Conditions::default() };
    let admin = fixture.client.admin();
    admin.create_binding_with("t.topic", queue, queue, conditions, None, annotations).await.unwrap();
}

/// What a queue has once its binding is empty.
async fn forwarded(fixture: &Fixture, queue: &str) -> Vec<Value> {
    let deadline = Instant::now() + phalanx_gateway_testkit::PATIENCE;
    while fixture.client.admin().binding_info("t.topic", queue).await.unwrap().waiting > 0 {
        assert!(Instant::now() < deadline, "the binding to {queue} does not get empty");
        sleep(Duration::from_millis(50)).await;
    }
    fixture.receive(queue).await
}

#[tokio::test(start_paused = true)]
async fn a_subscription_of_version_0_1_keeps_working_and_follows_its_policy() {
    let (fixture, topic) = start("", "").await;
    let other = fixture.another_node().await;
    let arn = fixture.subscribe(&topic, "q", &[RAW]).await;
    assert_eq!(elements(&fixture.sns("ListSubscriptions", &[]).await, "SubscriptionArn"), [arn.as_str()]);
    assert!(
        fixture.change(&arn, ("FilterPolicyScope", "MessageBody")).await.unwrap_err().contains("upgrade")
    );
    for wanted in ["red", "blue"] {
        fixture.change(&arn, ("FilterPolicy", &json!({ "colour": [wanted] }).to_string())).await.unwrap();
        for value in ["red", "blue"] {
            other.publish(&topic, value, &colour("String", value)).await;
            other.publish(&topic, value, &colour("String.Array", &json!([value]).to_string())).await;
        }
    }
    assert_eq!(bodies(&forwarded(&fixture, "q").await), ["red", "red", "blue", "blue"]);
}

#[tokio::test(start_paused = true)]
async fn a_subscription_of_version_0_1_filters_arrays_by_element() {
    let (fixture, topic) = start(RED_POLICY, RED_FILTER).await;
    bind(&fixture, "but", r#"{"colour":[{"anything-but":"red"}]}"#, r#""colour" != 'red'"#).await;
    let range = r#"{"colour":[{"numeric":[">",5,"<",20]}]}"#;
    bind(&fixture, "range", range, r#"("colour" > 5 and "colour" < 20)"#).await;
    for (body, data_type, value) in [
        ("both", "String.Array", r#"["blue", "r\u0065d"]"#),
        ("plain", "String", "red"),
        ("only", "String.Array", r#"["red"]"#),
        ("text", "String", r#"["red"]"#),
        ("around", "String.Array", "[1, 30]"),
        ("within", "String.Array", "[1, 7]"),
        ("exponent", "Number", "1.0E1"),
    ] {
        fixture.publish(&topic, body, &colour(data_type, value)).await;
    }
    let received = forwarded(&fixture, "q").await;
    assert_eq!(bodies(&received), ["both", "plain", "only"]);
    assert_eq!(received[0]["MessageAttributes"].as_object().unwrap().len(), 1);
    assert_eq!(bodies(&forwarded(&fixture, "but").await), ["both", "text", "around", "within", "exponent"]);
    assert_eq!(bodies(&forwarded(&fixture, "range").await), ["within", "exponent"]);
}

#[tokio::test(start_paused = true)]
async fn the_first_arrays_of_two_nodes_arrive_and_leave_the_stored_form_of_level_10() {
    let (fixture, topic) = start(RED_POLICY, RED_FILTER).await;
    let other = fixture.another_node().await;
    let array = colour("String.Array", r#"["red"]"#);
    tokio::join!(fixture.publish(&topic, "m", &array), other.publish(&topic, "m", &array));
    assert_eq!(bodies(&forwarded(&fixture, "q").await), ["m", "m"]);
    let binding = fixture.client.admin().list_bindings("t.topic").await.unwrap().remove(0);
    assert_eq!(binding.conditions.filter, include_str!("../stored/sns-binding-filter-10.txt").trim_end());
    assert!(binding.annotations.contains_key("sns.reads-verdicts"));
}

#[tokio::test(start_paused = true)]
async fn a_subscription_of_version_0_1_feeds_a_recreated_queue() {
    let (fixture, topic) = start("", "").await;
    let arn = fixture.subscribe(&topic, "q", &[RAW]).await;
    fixture.publish(&topic, "old", &[]).await;
    assert_eq!(bodies(&forwarded(&fixture, "q").await), ["old"]);
    fixture.ok("DeleteQueue", json!({ "QueueUrl": "q" })).await;
    fixture.publish(&topic, "meanwhile", &[]).await;
    let partitioned = json!({ "QueueName": "q", "Attributes": { "PhalanxParts": "2" } });
    let refusal = fixture.attempt("CreateQueue", &partitioned, None).await.body.to_string();
    assert!(refusal.contains("cannot feed a partitioned queue"), "{refusal}");
    fixture.queue("q", json!({})).await;
    fixture.publish(&topic, "new", &[]).await;
    assert_eq!(bodies(&forwarded(&fixture, "q").await), ["meanwhile", "new"]);
    assert_eq!(fixture.subscribe(&topic, "q", &[RAW]).await, arn);
}

#[tokio::test(start_paused = true)]
async fn subscribing_a_missing_queue_replaces_its_subscription_of_version_0_1() {
    let (fixture, topic) = start("", "").await;
    fixture.ok("DeleteQueue", json!({ "QueueUrl": "q" })).await;
    fixture.subscribe(&topic, "q", &[RAW]).await;
    assert!(fixture.client.admin().list_bindings("t.topic").await.unwrap().is_empty());
    fixture.queue("q", json!({})).await;
    fixture.publish(&topic, "new", &[]).await;
    assert_eq!(bodies(&fixture.arrived("q").await), ["new"]);
}

#[tokio::test(start_paused = true)]
async fn a_subscription_of_version_0_1_compares_with_types() {
    let (fixture, topic) = start(r#"{"colour":[{"anything-but":1}]}"#, r#""colour" != 1"#).await;
    bind(&fixture, "but", r#"{"colour":[{"anything-but":"1"}]}"#, r#""colour" != '1'"#).await;
    bind(&fixture, "number", r#"{"colour":[1,0.5]}"#, r#"("colour" = 1 or "colour" = 0.5)"#).await;
    bind(&fixture, "text", r#"{"colour":["1"]}"#, r#""colour" = '1'"#).await;
    for (body, data_type, value) in [
        ("word", "String", "red"),
        ("digit", "String", "1"),
        ("one", "Number", "1"),
        ("half", "Number", ".5"),
    ] {
        fixture.publish(&topic, body, &colour(data_type, value)).await;
    }
    fixture.publish(&topic, "none", &[]).await;
    assert_eq!(bodies(&forwarded(&fixture, "q").await), ["word", "digit", "half"]);
    assert_eq!(bodies(&forwarded(&fixture, "but").await), ["word", "one", "half"]);
    assert_eq!(bodies(&forwarded(&fixture, "number").await), ["one", "half"]);
    assert_eq!(bodies(&forwarded(&fixture, "text").await), ["digit"]);
}

#[tokio::test(start_paused = true)]
async fn a_policy_of_version_0_1_takes_all_that_it_took_until_it_is_set_again() {
    let policy = r#"{"colour":[1]}"#;
    let (fixture, topic) = start(policy, r#""colour" = 1"#).await;
    let admin = fixture.client.admin();
    let mut old = admin.list_bindings("t.topic").await.unwrap().remove(0);
    old.annotations.remove("sns.compares-types");
    admin.update_binding_with("t.topic", "q", old.conditions, Some(old.annotations), None).await.unwrap();
    assert_eq!(preview(&fixture, 8).await, [false, true]);
    assert_eq!(preview(&fixture, 10).await, [true]);
    fixture.publish(&topic, "array", &colour("String.Array", "[1, 2]")).await;
    fixture.publish(&topic, "before", &colour("String", "1")).await;
    let arn = fixture.subscribe(&topic, "q", &[RAW]).await;
    fixture.change(&arn, ("FilterPolicy", policy)).await.unwrap();
    fixture.publish(&topic, "after", &colour("String", "1")).await;
    assert_eq!(bodies(&forwarded(&fixture, "q").await), ["array", "before"]);
    assert!(preview(&fixture, 10).await.is_empty());
}

/// Whether each note on an upgrade to level 10 is about a dormant setting.
async fn preview(fixture: &Fixture, from: u32) -> Vec<bool> {
    let notes =
        SqsGateway::preview_upgrade(fixture.client.clone(), LevelStep { from, to: 10 }).await.unwrap();
    notes.iter().map(|note| note.is_dormant).collect()
}

/// Takes the next message of a queue, which must have this body.
async fn expect_next(fixture: &Fixture, queue: &str, body: &str) {
    let receiver = fixture.client.receiver(queue);
    let delivery = receiver.receive(1, Duration::from_secs(20)).await.unwrap().remove(0);
    assert_eq!(String::from_utf8_lossy(delivery.body()), body);
    delivery.ack().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn each_end_of_a_binding_without_a_queue_gives_its_backlog_to_the_dead_letter_queue() {
    for action in ["Unsubscribe", "DeleteTopic"] {
        let (fixture, topic) = start(RED_POLICY, RED_FILTER).await;
        fixture.queue("dead", json!({})).await;
        let arn = fixture.subscribe(&topic, "q", &[RAW]).await;
        let redrive = json!({ "deadLetterTargetArn": queue_arn("dead") }).to_string();
        fixture.change(&arn, ("RedrivePolicy", &redrive)).await.unwrap();
        fixture.ok("DeleteQueue", json!({ "QueueUrl": "q" })).await;
        for (body, value) in [("1", "red"), ("filtered", "blue"), ("2", "red")] {
            fixture.publish(&topic, body, &colour("String", value)).await;
        }
        fixture.change(&arn, ("FilterPolicy", r#"{"colour":["blue"]}"#)).await.unwrap();
        assert_eq!(fixture.subscribe(&topic, "q", &[RAW]).await, arn);
        let other = fixture.try_subscribe(&topic, &queue_arn("q"), &[("RawMessageDelivery", "false")]).await;
        assert!(other.unwrap_err().contains("different attributes"));
        match action {
            "Unsubscribe" => fixture.sns(action, &[("SubscriptionArn", &arn)]).await,
            _ => fixture.sns(action, &[("TopicArn", &topic)]).await,
        };
        assert!(!fixture.sns("ListSubscriptions", &[]).await.contains(&arn), "{action}");
        for body in ["1", "2"] {
            expect_next(&fixture, "dead", body).await;
        }
        assert!(fixture.receive("dead").await.is_empty(), "{action}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_gets_the_backlog_of_its_ended_binding() {
    let (fixture, topic) = start("", "").await;
    fixture.ok("DeleteQueue", json!({ "QueueUrl": "q" })).await;
    let settings = QueueSettings { length_max: Some(1), ..QueueSettings::default() };
    fixture.client.admin().create_queue("q", settings).await.unwrap();
    let arn = fixture.subscribe(&topic, "q", &[RAW]).await;
    for body in ["1", "2"] {
        fixture.publish(&topic, body, &[]).await;
    }
    fixture.sns("Unsubscribe", &[("SubscriptionArn", &arn)]).await;
    for body in ["1", "2"] {
        expect_next(&fixture, "q", body).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_backlog_is_kept_if_its_redrive_policy_cannot_be_followed() {
    let (fixture, topic) = start("", "").await;
    let admin = fixture.client.admin();
    let annotations = Annotations::from([("sns.attribute.RedrivePolicy".to_owned(), "dead".into())]);
    admin.update_binding_with("t.topic", "q", Conditions::default(), Some(annotations), None).await.unwrap();
    fixture.ok("DeleteQueue", json!({ "QueueUrl": "q" })).await;
    fixture.publish(&topic, "kept", &[]).await;
    fixture.sns("DeleteTopic", &[("TopicArn", &topic)]).await;
    let kept = admin.list_standalone_subscriptions(None).await.unwrap().remove(0);
    assert_eq!(admin.queue_info(&kept.subscription.queue).await.unwrap().ready, 1);
    let books = admin.list_books(&BooksQuery::default()).await.unwrap();
    assert_eq!(books.totals.count(EndReason::QueueDeleted), 0, "{books:?}");
}
