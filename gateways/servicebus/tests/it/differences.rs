//! The rows of the manual's table of differences that no other test shows.

use std::time::Duration;

use bytes::Bytes;
use phalanx_amqp10_wire::{DeliveryState, Map, Message as AmqpMessage, Value};
use phalanx_client::Message;
use tokio::time::sleep;

use crate::administration::{assert_has, call, xml};
use crate::forwarding::bodies;
use crate::management::text_of;
use crate::receiving::Links;
use crate::sessions::{WITH_SESSIONS, session, session_receiver};
use crate::support::{Fixture, entry, message, receiver};

/// Two such bodies exceed 1 MiB.
const LARGE_BYTES: usize = 600_000;

#[tokio::test(start_paused = true)]
async fn messages_are_dead_lettered_while_their_target_is_full() {
    let mut links = Links::to_queue(&xml("MaxSizeInMegabytes=1")).await;
    links.fixture.create("Queue", "source", &xml("ForwardTo=q")).await;
    let large = |text: &str| Message::new(text.repeat(LARGE_BYTES));
    links.fixture.native.send("source", [large("1"), large("2").ttl(Duration::from_secs(2))]).await.unwrap();
    let kept = bodies(&links.fixture, "source/$deadletterqueue").await;
    assert!(kept.len() == 1 && kept[0].starts_with(b"2"));
    links.fixture.native.send("source", ["3"]).await.unwrap();
    for text in ["1", "3"] {
        let received = links.next().await;
        assert!(text_of(&received.message).starts_with(text));
        links.client.settle(&received, DeliveryState::Accepted).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_is_forwarded_eight_times() {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "q0", "").await;
    for hops in 1..=9 {
        fixture.create("Queue", &format!("q{hops}"), &xml(&format!("ForwardTo=q{}", hops - 1))).await;
    }
    for (first, last) in [("q8", "q0"), ("q9", "q1/$deadletterqueue")] {
        fixture.native.send(first, [first]).await.unwrap();
        assert_eq!(bodies(&fixture, last).await, [first]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_default_time_to_live_of_a_source_does_not_follow_its_messages() {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "q", "").await;
    fixture.create("Queue", "source", &xml("ForwardTo=q DefaultMessageTimeToLive=PT2S")).await;
    fixture.native.send("source", ["m"]).await.unwrap();
    assert_eq!(bodies(&fixture, "q").await, ["m"]);
}

#[tokio::test(start_paused = true)]
async fn an_expired_message_leaves_the_rest_of_its_session() {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "q", WITH_SESSIONS).await;
    let sent = [Message::new("short").ttl(Duration::from_secs(1)), Message::new("long")];
    fixture.native.send("q", sent.map(|one| one.group("ann"))).await.unwrap();
    assert_eq!(bodies(&fixture, "q").await, ["long"]);
}

#[tokio::test(start_paused = true)]
async fn a_partitioned_express_queue_keeps_one_order_through_a_crash() {
    let mut fixture = Fixture::start().await;
    let properties = xml("EnablePartitioning=true EnableExpress=true SupportOrdering=false");
    fixture.create("Queue", "q", &properties).await;
    let sent = ["1", "2", "3", "4"];
    fixture.native.send("q", sent.map(|key| Message::new(key).group(key))).await.unwrap();
    fixture.broker.crash().await;
    fixture.broker.restart().await.unwrap();
    assert_eq!(bodies(&fixture, "q").await, sent);
}

#[tokio::test(start_paused = true)]
async fn locks_and_sizes_have_wider_ranges() {
    let fixture = Fixture::start().await;
    let properties = "LockDuration=PT12H MaxSizeInMegabytes=1048576";
    fixture.create("Queue", "q", &xml(properties)).await;
    assert_has(&fixture, "q", properties).await;
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_has_a_number_and_room_of_its_own() {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "Q", &xml("MaxSizeInMegabytes=1")).await;
    let mut links = Links::attach(fixture).await;
    let large = message(&"x".repeat(LARGE_BYTES));
    for outcome in [DeliveryState::Accepted, DeliveryState::Rejected(None)] {
        links.send(large.clone()).await;
        let received = links.next().await;
        links.client.settle(&received, outcome).await;
    }
    links.receiver = links.client.attach(receiver("Q/$DeadLetterQueue")).await.unwrap();
    let shown = links.next().await.message.message_annotations;
    assert_eq!(shown.get("x-opt-sequence-number"), Some(&Value::Long(1)));
    assert_eq!(shown.get("x-opt-enqueue-sequence-number"), Some(&Value::Long(2)));
    assert_eq!(shown.get("x-opt-deadletter-source"), Some(&"q".into()));
    links.send(large).await;
}

#[tokio::test(start_paused = true)]
async fn properties_return_sorted_by_name() {
    let mut links = Links::to_queue("").await;
    let application_properties = Map::new().with("b", 1).with("a", 2);
    links.send(AmqpMessage { application_properties, ..message("m") }).await;
    assert_eq!(links.next().await.message.application_properties, Map::new().with("a", 2).with("b", 1));
}

#[tokio::test(start_paused = true)]
async fn the_time_of_access_goes_back_when_a_message_expires() {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "q", &xml("DefaultMessageTimeToLive=PT5S")).await;
    sleep(Duration::from_secs(5)).await;
    fixture.native.send("q", ["m"]).await.unwrap();
    let before = call(&fixture, "GET /q", "").await.text;
    sleep(Duration::from_secs(10)).await;
    let after = call(&fixture, "GET /q", "").await.text;
    assert!(after.split("AccessedAt>").nth(1).unwrap() < before.split("AccessedAt>").nth(1).unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_large_session_state_is_refused() {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "q", WITH_SESSIONS).await;
    let mut client = fixture.connect().await;
    client.attach(session_receiver("q", Some("ann"))).await.unwrap();
    let largest = Bytes::from(vec![7; 1024 * 1024]);
    client.manage("q", "set-session-state", session("ann").with("session-state", largest.clone())).await;
    assert_eq!(crate::sessions::state_of(&mut client, "q", "ann").await, Some(largest));
    let body = session("ann").with("session-state", Bytes::from(vec![7; 1024 * 1024 + 1]));
    let refusal = client.manage("q", "set-session-state", body).await;
    assert_eq!(refusal.condition, "amqp:link:message-size-exceeded");
}

#[tokio::test(start_paused = true)]
async fn only_jms_selects_browses_and_subscribes() {
    let mut links = Links::to_queue("").await;
    links.fixture.create("Topic", "t", "").await;
    let mut selecting = receiver("q");
    selecting.source.as_mut().unwrap().filter.push(Value::symbol("jms-selector"), "a = 1");
    let mut browsing = receiver("q");
    browsing.source.as_mut().unwrap().distribution_mode = Some("copy".into());
    for (attach, reason) in [(selecting, "filter"), (browsing, "browse"), (receiver("t"), "is a topic")] {
        assert!(links.client.attach(attach).await.unwrap_err().description.contains(reason));
    }
}

#[tokio::test(start_paused = true)]
async fn unsupported_http_requests_are_refused() {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "q", "").await;
    for option in ["$filter", "$orderby"] {
        assert_eq!(call(&fixture, &format!("GET /$Resources/queues?{option}=a"), "").await.status, 400);
    }
    for name in ["FilteringMessagesBeforePublishing", "EnableSubscriptionPartitioning"] {
        let response = call(&fixture, "PUT /t", &entry("Topic", &xml(&format!("{name}=true")))).await;
        assert!(response.status == 400 && response.text.contains(name), "{}", response.text);
    }
}
