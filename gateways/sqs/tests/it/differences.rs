//! The rows of the manual's table of differences that no other test shows.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use super::sns::{RAW, colour, queue_arn};
use super::support::{Fixture, TIMEOUT, bodies, sleep_past_timeout};

fn redrive_to(queue: &str) -> Value {
    let policy = json!({ "deadLetterTargetArn": queue_arn(queue), "maxReceiveCount": 1 });
    json!({ "RedrivePolicy": policy.to_string() })
}

#[tokio::test(start_paused = true)]
async fn purging_and_recreating_need_no_pause() {
    let fixture = Fixture::start().await;
    for _ in 0..2 {
        fixture.queue("q", json!({})).await;
        for action in ["PurgeQueue", "PurgeQueue", "DeleteQueue"] {
            fixture.ok(action, json!({ "QueueUrl": "q" })).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_changed_attribute_reaches_another_node_within_seconds() {
    let fixture = Fixture::start().await;
    let other = fixture.another_node().await;
    let url = fixture.queue("q.fifo", json!({ "FifoQueue": "true" })).await;
    let message = json!({ "QueueUrl": url, "MessageBody": "m", "MessageGroupId": "g" });
    assert_eq!(other.refused("SendMessage", message.clone()).await, "InvalidParameterValue");
    let change = json!({ "QueueUrl": url, "Attributes": { "ContentBasedDeduplication": "true" } });
    fixture.ok("SetQueueAttributes", change).await;
    sleep(Duration::from_millis(5_001)).await;
    other.ok("SendMessage", message).await;
}

#[tokio::test(start_paused = true)]
async fn retention_begins_after_the_delay_and_anew_in_a_dead_letter_queue() {
    let fixture = Fixture::start().await;
    fixture.queue("dead", json!({ "MessageRetentionPeriod": "60" })).await;
    let mut attributes = redrive_to("dead");
    attributes["MessageRetentionPeriod"] = json!("60");
    fixture.queue("q", attributes).await;
    fixture.ok("SendMessage", json!({ "QueueUrl": "q", "MessageBody": "m", "DelaySeconds": 70 })).await;
    sleep(Duration::from_secs(100)).await;
    fixture.hide("q", &fixture.receive("q").await[0], 0).await;
    fixture.move_dead_letters("q").await;
    sleep(Duration::from_secs(35)).await;
    assert_eq!(bodies(&fixture.receive("dead").await), ["m"]);
}

#[tokio::test(start_paused = true)]
async fn visibility_can_be_extended_beyond_twelve_hours() {
    let fixture = Fixture::start().await;
    fixture.queue("q", json!({ "VisibilityTimeout": (2 * TIMEOUT).to_string() })).await;
    fixture.client.send("q", ["m"]).await.unwrap();
    let message = fixture.receive("q").await.remove(0);
    sleep_past_timeout().await;
    fixture.hide("q", &message, 12 * 3_600).await;
    sleep_past_timeout().await;
    assert!(fixture.receive("q").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn some_requests_that_aws_rejects_are_accepted() {
    let fixture = Fixture::start().await;
    fixture.queue("q", json!({ "FifoQueue": "false" })).await;
    for form in ["Action=CreateQueue&QueueName=other", "Action=ListQueues"] {
        let (_, xml) = fixture.query("/000000000000/q", form).await;
        assert!(xml.contains("/other</QueueUrl>"), "{xml}");
    }
    let topic = fixture.topic("t", &[]).await;
    fixture.subscribe(&topic, "q", &[RAW]).await;
    let large = "m".repeat(256 * 1024 + 1);
    fixture.publish(&topic, &large, &colour("String.", "red")).await;
    assert_eq!(bodies(&fixture.arrived("q").await), [large.as_str()]);
}

#[tokio::test(start_paused = true)]
async fn a_query_request_gets_xml_whatever_it_accepts() {
    let fixture = Fixture::start().await;
    let request = http::Request::post("/").header("accept", "application/json");
    let response = fixture.gateway.answer(request.body("Action=ListQueues".into()).unwrap()).await;
    assert!(response.status().is_success());
    assert!(response.headers()["content-type"].to_str().unwrap().contains("xml"));
}

#[tokio::test(start_paused = true)]
async fn raw_delivery_folds_more_than_ten_attributes() {
    let fixture = Fixture::start().await;
    fixture.queue("q", json!({})).await;
    let topic = fixture.topic("t", &[]).await;
    fixture.subscribe(&topic, "q", &[RAW]).await;
    let mut form = vec![format!("Action=Publish&TopicArn={topic}&Message=m")];
    for number in 1..=11 {
        let entry = format!("MessageAttributes.entry.{number}");
        form.push(format!("{entry}.Name=a{number}&{entry}.Value.DataType=String"));
        form.push(format!("{entry}.Value.StringValue=v"));
    }
    assert!(fixture.query("/", &form.join("&")).await.0.is_success());
    let received = fixture.arrived("q").await;
    let attributes = received[0]["MessageAttributes"].as_object().unwrap();
    let folded = attributes["phalanx-more-attributes"]["StringValue"].as_str().unwrap();
    assert_eq!(attributes.len(), 10);
    assert_eq!(serde_json::from_str::<Value>(folded).unwrap().as_object().unwrap().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_queue_cannot_be_its_own_dead_letter_queue() {
    let fixture = Fixture::start().await;
    fixture.queue("q", json!({})).await;
    let change = json!({ "QueueUrl": "q", "Attributes": redrive_to("q") });
    assert_eq!(fixture.refused("SetQueueAttributes", change).await, "InvalidParameterValue");
}

#[tokio::test(start_paused = true)]
async fn an_attribute_name_above_240_bytes_is_refused() {
    let fixture = Fixture::start().await;
    fixture.queue("q", json!({})).await;
    let message = |bytes: usize| {
        let name = "n".repeat(bytes);
        let attributes = json!({ name: { "DataType": "String", "StringValue": "v" } });
        json!({ "QueueUrl": "q", "MessageBody": "m", "MessageAttributes": attributes })
    };
    fixture.ok("SendMessage", message(240)).await;
    assert_eq!(fixture.refused("SendMessage", message(241)).await, "InvalidParameterValue");
}

#[tokio::test(start_paused = true)]
async fn other_subscribers_replays_and_data_protection_are_refused() {
    let fixture = Fixture::start().await;
    let topic = fixture.topic("t", &[]).await;
    for protocol in ["lambda", "firehose", "email", "sms", "application"] {
        let refusal = fixture.try_subscribe(&topic, &format!("{protocol}://a"), &[]).await.unwrap_err();
        assert!(refusal.contains("delivers to sqs, http and https"), "{refusal}");
    }
    let replay = fixture.try_subscribe(&topic, &queue_arn("q"), &[("ReplayPolicy", r#"{"a":1}"#)]).await;
    assert!(replay.unwrap_err().contains("subscription seek"));
    let protection = fixture.try_sns("PutDataProtectionPolicy", &[("ResourceArn", &topic)], &[]).await;
    assert!(protection.unwrap_err().starts_with("InvalidAction"));
}
