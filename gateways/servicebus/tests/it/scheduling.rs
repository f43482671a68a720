//! A scheduled message enters its entity when it is due.

use std::time::{Duration, SystemTime};

use phalanx_amqp10_wire::{Body, DeliveryState, Map, Message, Properties, Value};
use phalanx_client::unix_ms;
use tokio::time::sleep;

use crate::administration::{assert_has, call, update, xml};
use crate::management::{numbers, peek, text_of};
use crate::rules::{SUBSCRIPTION, add, remove, without_rules};
use crate::sessions::{WITH_SESSIONS, session_receiver};
use crate::support::{Fixture, RawClient, entry, message, receiver, sender};

const DELAY: Duration = Duration::from_secs(60);

fn scheduled(body: &str) -> Message {
    let time = Value::Timestamp(unix_ms(SystemTime::now() + DELAY).cast_signed());
    let message_annotations = Map::new().with(Value::symbol("x-opt-scheduled-enqueue-time"), time);
    Message { message_annotations, ..message(body) }
}

async fn send(client: &mut RawClient, target: &str, messages: &[Message]) {
    let link = client.attach(sender(target)).await.unwrap();
    for message in messages {
        assert_eq!(client.send(link, message).await, DeliveryState::Accepted);
    }
    client.detach(link).await;
}

/// Returns a new connection, since an idle one does not last that long.
async fn when_due(fixture: &Fixture) -> RawClient {
    sleep(2 * DELAY).await;
    fixture.connect().await
}

#[tokio::test(start_paused = true)]
async fn a_scheduled_message_is_counted_in_its_topic_and_reaches_the_subscriptions_of_its_due_time() {
    let fixture = Fixture::start().await;
    fixture.create("Topic", "t", "").await;
    fixture.create("Subscription", "t/subscriptions/again", "").await;
    send(&mut fixture.connect().await, "t", &[scheduled("x")]).await;
    assert_has(&fixture, "t", "d2p1:ScheduledMessageCount=1").await;
    assert_has(&fixture, "t/subscriptions/again", "MessageCount=0").await;
    assert_eq!(call(&fixture, "DELETE /t/subscriptions/again", "").await.status, 200);
    let subscriptions = ["t/subscriptions/again", "t/subscriptions/new"];
    for path in subscriptions {
        fixture.create("Subscription", path, "").await;
    }
    let mut client = when_due(&fixture).await;
    assert_eq!(client.manage("t", "cancel-scheduled-message", numbers(&[1])).await.status, 404);
    assert_has(&fixture, "t", "d2p1:ScheduledMessageCount=0").await;
    for path in subscriptions {
        assert_eq!(peek(&mut client, path).await, ["x"]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_rules_of_the_due_time_count_also_when_forwarding() {
    for (properties, source) in [("", SUBSCRIPTION), ("<ForwardTo>ledger</ForwardTo>", "ledger")] {
        let (fixture, mut client) = without_rules(properties).await;
        assert_eq!(add(&mut client, "old", "kind = 'a'", Some("SET seen = 1")).await, 200);
        let of_kind =
            |kind: &str| Message { application_properties: Map::new().with("kind", kind), ..scheduled(kind) };
        send(&mut client, "orders", &["a", "b"].map(of_kind)).await;
        assert_eq!(remove(&mut client, "old").await, 200);
        assert_eq!(add(&mut client, "new", "kind = 'b'", None).await, 200);
        assert_eq!(peek(&mut when_due(&fixture).await, source).await, ["b"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_due_message_goes_behind_the_backlog_of_its_session_with_a_new_number_and_time() {
    for (target, source) in [("q", "q"), ("t", "t/subscriptions/s"), ("forwards", "q")] {
        let fixture = Fixture::start().await;
        fixture.create("Queue", "q", WITH_SESSIONS).await;
        fixture.create("Queue", "forwards", &xml("ForwardTo=q")).await;
        fixture.create("Topic", "t", "").await;
        fixture.create("Subscription", "t/subscriptions/s", WITH_SESSIONS).await;
        let properties = Some(Properties { group_id: Some("ann".into()), ..Properties::default() });
        let sent = [scheduled("late"), message("1"), message("2")]
            .map(|one| Message { properties: properties.clone(), ..one });
        send(&mut fixture.connect().await, target, &sent).await;
        let mut client = when_due(&fixture).await;
        let link = client.attach(session_receiver(source, Some("ann"))).await.unwrap();
        client.flow(link, 3, false).await;
        let mut before = (None, None);
        for body in ["1", "2", "late"] {
            let received = client.receive(link).await.message;
            assert_eq!(text_of(&received), body, "{target}");
            let number = received.message_annotations.get("x-opt-sequence-number").unwrap().as_i64();
            let time = received.message_annotations.get("x-opt-enqueued-time").unwrap().as_timestamp();
            assert!(number > before.0 && time >= before.1, "{target}");
            before = (number, time);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_with_a_scheduled_message_is_not_idle() {
    let fixture = Fixture::start().await;
    fixture.create("Topic", "t", &xml("AutoDeleteOnIdle=PT10S")).await;
    send(&mut fixture.connect().await, "t", &[scheduled("x")]).await;
    sleep(DELAY / 2).await;
    assert_has(&fixture, "t", "d2p1:ScheduledMessageCount=1").await;
    sleep(2 * DELAY).await;
    assert!(fixture.native.admin().topic_info("t").await.is_err());
}

#[tokio::test(start_paused = true)]
async fn an_action_delays_a_copy_until_the_time_at_which_it_would_expire() {
    let (fixture, mut client) = without_rules("").await;
    let action = "SET sys.TimeToLive = '00:01:30'; SET sys.ScheduledEnqueueTimeUtc = sys.ExpiresAtUtc";
    assert_eq!(add(&mut client, "later", "sys.Size > 1", Some(action)).await, 200);
    assert_eq!(add(&mut client, "now", "sys.Size = 1 AND sys.ExpiresAtUtc IS NULL", None).await, 200);
    send(&mut client, "orders", &[message("late"), message("1")]).await;
    assert_has(&fixture, SUBSCRIPTION, "MessageCount=1").await;
    assert_eq!(peek(&mut when_due(&fixture).await, SUBSCRIPTION).await, ["1", "late"]);
}

#[tokio::test(start_paused = true)]
async fn a_scheduled_message_gets_the_time_to_live_that_its_topic_has_when_it_is_due() {
    let (fixture, mut client) = without_rules("").await;
    let topic = |ttl: &str| entry("Topic", &xml(&format!("DefaultMessageTimeToLive={ttl}")));
    assert_eq!(add(&mut client, "expires", "sys.ExpiresAtUtc IS NOT NULL", None).await, 200);
    assert_eq!(update(&fixture, "orders", &topic("PT5S")).await, 200);
    send(&mut client, "orders", &[scheduled("x")]).await;
    assert_eq!(update(&fixture, "orders", &topic("PT2M")).await, 200);
    assert_eq!(peek(&mut when_due(&fixture).await, SUBSCRIPTION).await, ["x"]);
    sleep(2 * DELAY).await;
    assert_has(&fixture, SUBSCRIPTION, "MessageCount=0").await;
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_scheduled_via_another_entity_reaches_its_destination() {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "via", "").await;
    fixture.create("Queue", "out", "").await;
    let mut client = fixture.connect().await;
    let mut links = Vec::new();
    for mut attach in [sender("via/$management"), receiver("via/$management")] {
        attach.properties.push(Value::symbol("com.microsoft:transfer-destination-address"), "out");
        links.push(client.attach(attach).await.unwrap());
    }
    let item = Value::Map(Map::new().with("message", Value::Binary(scheduled("x").to_bytes())));
    let request = Message {
        application_properties: Map::new().with("operation", "com.microsoft:schedule-message"),
        body: Body::Value(Value::Map(Map::new().with("messages", Value::List(vec![item])))),
        ..Message::default()
    };
    assert_eq!(client.send(links[0], &request).await, DeliveryState::Accepted);
    client.flow(links[1], 1, false).await;
    let response = client.receive(links[1]).await.message;
    assert_eq!(response.application_properties.get("statusCode"), Some(&Value::Int(200)));
    let mut client = when_due(&fixture).await;
    assert_eq!(peek(&mut client, "out").await, ["x"]);
    assert!(peek(&mut client, "via").await.is_empty());
}
