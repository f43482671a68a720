//! Peeking, deferral, scheduling and deleting in batches.

use std::time::{Duration, SystemTime};

use phalanx_amqp10_wire::{Body, DeliveryState, Map, Message, Value};
use phalanx_client::unix_ms;
use phalanx_gateway_testkit::amqp10::Response;

use crate::support::{Fixture, RawClient, message, receiver};

const BY_SEQUENCE: &str = "receive-by-sequence-number";

pub fn text_of(message: &Message) -> String {
    let Body::Data(parts) = &message.body else { panic!("{message:?}") };
    String::from_utf8(parts.concat()).unwrap()
}

pub fn numbers(numbers: &[i64]) -> Map {
    Map::new().with("sequence-numbers", numbers.iter().copied().map(Value::Long).collect::<Vec<_>>())
}

pub fn deferral() -> DeliveryState {
    DeliveryState::Modified {
        delivery_failed: true,
        undeliverable_here: true,
        message_annotations: Map::new(),
    }
}

/// The body of a `schedule-message`.
pub fn for_tomorrow(body: &str) -> Map {
    let mut message = message(body);
    let time = Value::Timestamp(unix_ms(SystemTime::now() + Duration::from_secs(86_400)).cast_signed());
    message.message_annotations.push(Value::symbol("x-opt-scheduled-enqueue-time"), time);
    Map::new().with("messages", vec![Value::from(Map::new().with("message", message.to_bytes()))])
}

pub async fn peek(client: &mut RawClient, entity: &str) -> Vec<String> {
    let body = Map::new().with("from-sequence-number", 0).with("message-count", i32::MAX);
    texts(&client.manage(entity, "peek-message", body).await)
}

/// This field of each message of a response.
pub fn fields(response: &Response, name: &str) -> Vec<Value> {
    assert_eq!(response.condition, "");
    let entries =
        response.body.as_map().map_or(&[][..], |map| map.get("messages").unwrap().as_list().unwrap());
    entries.iter().map(|entry| entry.as_map().unwrap().get(name).unwrap().clone()).collect()
}

fn texts(response: &Response) -> Vec<String> {
    let text = |value: &Value| text_of(&Message::decode(value.as_binary().unwrap()).unwrap());
    fields(response, "message").iter().map(text).collect()
}

async fn with_deferred(bodies: Vec<String>) -> (Fixture, RawClient) {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "q", "").await;
    fixture.create("Topic", "t", "").await;
    fixture.create("Subscription", "t/subscriptions/s", "").await;
    let mut client = fixture.connect().await;
    let link = client.attach(receiver("q")).await.unwrap();
    for body in bodies {
        fixture.native.send("q", [body]).await.unwrap();
        let received = client.drain(link, 1).await;
        client.settle(&received[0], deferral()).await;
    }
    (fixture, client)
}

#[tokio::test(start_paused = true)]
async fn deferred_messages_come_all_or_none_and_stay_deferred_when_abandoned() {
    let (fixture, mut client) = with_deferred(vec!["a".into(), "b".into()]).await;
    fixture.native.send("q", ["active"]).await.unwrap();
    let deleting = |sequences| numbers(sequences).with("receiver-settle-mode", 0_u8);
    assert_eq!(client.manage("q", BY_SEQUENCE, deleting(&[1, 3])).await.status, 404);
    let locked = client.manage("q", BY_SEQUENCE, numbers(&[2, 1, 2])).await;
    assert_eq!(texts(&locked), ["b", "a"]);

    let mut other = fixture.connect().await;
    let tokens = Map::new().with("lock-tokens", fields(&locked, "lock-token"));
    assert_eq!(other.manage("q", "renew-lock", tokens.clone()).await.status, 200);
    other.manage("q", "update-disposition", tokens.clone().with("disposition-status", "abandoned")).await;
    assert_eq!(other.manage("q", "renew-lock", tokens).await.status, 410);
    assert_eq!(texts(&other.manage("q", BY_SEQUENCE, deleting(&[1, 2])).await), ["a", "b"]);
    assert_eq!(peek(&mut other, "q").await, ["active"]);
}

#[tokio::test(start_paused = true)]
async fn the_transfer_dead_letter_queue_has_no_message_of_the_real_one() {
    let (fixture, mut client) = with_deferred(Vec::new()).await;
    fixture.native.send("q/$deadletterqueue", ["dead"]).await.unwrap();
    let link = client.attach(receiver("q/$DeadLetterQueue")).await.unwrap();
    let received = client.drain(link, 1).await;
    client.settle(&received[0], deferral()).await;
    assert!(peek(&mut client, "q/$Transfer/$DeadLetterQueue").await.is_empty());
    assert_eq!(client.manage("q/$Transfer/$DeadLetterQueue", BY_SEQUENCE, numbers(&[1])).await.status, 404);
}

#[tokio::test(start_paused = true)]
async fn responses_are_bounded_in_bytes() {
    let (_fixture, mut client) = with_deferred(vec!["x".repeat(1_000_000); 9]).await;
    assert_eq!(peek(&mut client, "q").await.len(), 1);
    let all = Vec::from_iter(1..=9);
    let refusal = client.manage("q", BY_SEQUENCE, numbers(&all)).await;
    assert_eq!(refusal.condition, "amqp:link:message-size-exceeded");
    assert_eq!(texts(&client.manage("q", BY_SEQUENCE, numbers(&all[..5])).await).len(), 5);
}

#[tokio::test(start_paused = true)]
async fn only_a_scheduled_message_can_be_cancelled() {
    let (fixture, mut client) = with_deferred(Vec::new()).await;
    for (target, source) in [("q", "q"), ("t", "t/subscriptions/s")] {
        let scheduled = client.manage(target, "schedule-message", for_tomorrow("later")).await;
        assert_eq!(peek(&mut client, target).await, ["later"]);
        assert!(peek(&mut client, "t/subscriptions/s").await.is_empty());
        fixture.native.send(target, ["active"]).await.unwrap();
        let own = scheduled.body.as_map().unwrap();
        for (body, status) in [(numbers(&[2]), 404), (own.clone(), 200), (own.clone(), 404)] {
            assert_eq!(client.manage(target, "cancel-scheduled-message", body).await.status, status);
        }
        assert_eq!(peek(&mut client, source).await, ["active"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_delete_takes_only_active_messages_that_are_old_enough() {
    let (fixture, mut client) = with_deferred(vec!["deferred".into()]).await;
    client.manage("q", "schedule-message", for_tomorrow("later")).await;
    for (target, source) in [("q", "q"), ("t", "t/subscriptions/s")] {
        fixture.native.send(target, ["locked"].into_iter().chain(["x"; 1_020])).await.unwrap();
        let link = client.attach(receiver(source)).await.unwrap();
        client.drain(link, 1).await;
        for (before_ms, count, deleted) in [(0, 9, 0), (i64::MAX, 1_010, 1_010), (1 << 45, 4_000, 10)] {
            let body = Map::new().with("enqueued-time-utc", Value::Timestamp(before_ms));
            let response =
                client.manage(source, "batch-delete-messages", body.with("message-count", count)).await;
            assert_eq!(response.body, Map::new().with("message-count", deleted).into());
        }
    }
    assert_eq!(peek(&mut client, "q").await, ["deferred", "later", "locked"]);
}

#[tokio::test(start_paused = true)]
async fn a_wrong_request_is_refused_with_its_reason() {
    let (_fixture, mut client) = with_deferred(Vec::new()).await;
    for (operation, body, condition) in [
        ("no-such-thing", Map::new(), "amqp:not-implemented"),
        ("peek-message", Map::new().with("message-count", "1"), "com.microsoft:argument-error"),
        ("renew-lock", Map::new(), "com.microsoft:argument-error"),
        ("get-session-state", Map::new().with("session-id", "a"), "amqp:not-allowed"),
        (BY_SEQUENCE, numbers(&[-1]), "com.microsoft:argument-error"),
        (BY_SEQUENCE, numbers(&[0, i64::MAX]), "com.microsoft:message-not-found"),
        (BY_SEQUENCE, numbers(&[1; 4_097]), "com.microsoft:argument-out-of-range"),
    ] {
        assert_eq!(client.manage("q", operation, body).await.condition, condition, "{operation}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deferred_dead_letter_is_not_in_the_transfer_dead_letter_queue() {
    let (fixture, mut client) = with_deferred(Vec::new()).await;
    fixture.native.send("q/$deadletterqueue", ["dead"]).await.unwrap();
    let link = client.attach(receiver("q/$DeadLetterQueue")).await.unwrap();
    let received = client.drain(link, 1).await;
    client.settle(&received[0], deferral()).await;
    assert_eq!(client.manage("q/$Transfer/$DeadLetterQueue", BY_SEQUENCE, numbers(&[1])).await.status, 404);
    assert_eq!(texts(&client.manage("q/$DeadLetterQueue", BY_SEQUENCE, numbers(&[1])).await), ["dead"]);
}

#[tokio::test(start_paused = true)]
async fn a_deferred_message_is_peeked_as_deferred_while_it_is_locked() {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "q", "").await;
    fixture.native.send("q", ["m"]).await.unwrap();
    let mut client = fixture.connect().await;
    let link = client.attach(receiver("q")).await.unwrap();
    let received = client.drain(link, 1).await;
    client.settle(&received[0], deferral()).await;
    assert_eq!(client.manage("q", BY_SEQUENCE, numbers(&[1])).await.status, 200);
    let body = Map::new().with("from-sequence-number", 0).with("message-count", 1);
    let peeked = fields(&client.manage("q", "peek-message", body).await, "message");
    let shown = Message::decode(peeked[0].as_binary().unwrap()).unwrap();
    assert_eq!(shown.message_annotations.get("x-opt-message-state"), Some(&Value::Int(1)));
}
