//! Responses have a form that the SDK of each language can parse.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_amqp10_wire::{DeliveryState, Map, Open, Value};
use phalanx_gateway::Peer;

use crate::administration::{assert_has, call, update, xml};
use crate::support::{Fixture, RawClient, entry, message, receiver, sender};

#[tokio::test(start_paused = true)]
async fn a_target_keeps_its_scheme_and_may_come_wrapped_in_another_url() {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "t", "").await;
    let targets = "ForwardTo=https://localhost/t ForwardDeadLetteredMessagesTo=sb://localhost/t";
    fixture.create("Queue", "q", &xml(targets)).await;
    assert_has(&fixture, "q", targets).await;

    let stored: BTreeMap<&str, &str> =
        serde_json::from_str(include_str!("../stored/forward-schemes-10.json")).unwrap();
    let annotations = fixture.native.admin().queue_info("q").await.unwrap().queue.annotations;
    for (key, scheme) in stored {
        assert_eq!(annotations[key], scheme);
    }

    for (given, shown) in [("t", "sb"), ("https://localhost/sb://localhost/t", "https")] {
        assert_eq!(update(&fixture, "q", &entry("Queue", &xml(&format!("ForwardTo={given}")))).await, 200);
        assert_has(&fixture, "q", &format!("ForwardTo={shown}://localhost/t")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_or_topic_has_no_time_of_access_until_it_is_used() {
    let fixture = Fixture::start().await;
    let never = "AccessedAt=0001-01-01T00:00:00Z";
    for (kind, name) in [("Queue", "q"), ("Topic", "t")] {
        fixture.create(kind, name, "").await;
        assert_has(&fixture, name, never).await;
        fixture.native.send(name, ["m"]).await.unwrap();
        assert!(!call(&fixture, &format!("GET /{name}"), "").await.text.contains(&xml(never)));
    }
}

#[tokio::test(start_paused = true)]
async fn dotnet_is_shown_a_placeholder_for_a_short_duration_and_does_not_store_it() {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "q", &xml("AutoDeleteOnIdle=PT1M")).await;
    assert_has(&fixture, "q", "AutoDeleteOnIdle=PT1M").await;
    let agent = "user-agent: azsdk-net-Messaging.ServiceBus/7.20.1";
    let text = fixture.gateway.http("GET /$Resources/Queues", &[agent], "").await.text;
    assert!(text.contains(&xml("AutoDeleteOnIdle=PT5M0.001S")), "{text}");
    for (sent, stored) in [("PT5M0.001S", "PT1M"), ("PT5M", "PT5M")] {
        let body = entry("Queue", &xml(&format!("AutoDeleteOnIdle={sent}")));
        assert_eq!(fixture.gateway.http("PUT /q", &[agent, "if-match: *"], &body).await.status, 200);
        assert_has(&fixture, "q", &format!("AutoDeleteOnIdle={stored}")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn what_the_sdks_cast_is_delivered_with_their_type() {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "q", "").await;
    let mut sent = message("m");
    sent.message_annotations.push(Value::symbol("x-opt-scheduled-enqueue-time"), Value::Long(5));
    sent.message_annotations.push(Value::symbol("x-opt-partition-key"), Value::symbol("key"));
    sent.application_properties.push("DeadLetterReason", Value::Int(404));
    sent.application_properties.push("DeadLetterErrorDescription", Value::Null);
    let mut client = fixture.connect().await;
    let link = client.attach(sender("q")).await.unwrap();
    assert_eq!(client.send(link, &sent).await, DeliveryState::Accepted);

    let link = client.attach(receiver("q")).await.unwrap();
    let shown = client.drain(link, 1).await.remove(0).message;
    assert_eq!(shown.message_annotations.get("x-opt-scheduled-enqueue-time"), Some(&Value::Timestamp(5)));
    assert_eq!(shown.message_annotations.get("x-opt-partition-key"), Some(&Value::from("key")));
    assert_eq!(shown.application_properties.get("DeadLetterReason"), Some(&Value::from("404")));
    assert_eq!(shown.application_properties.get("DeadLetterErrorDescription"), None);
}

#[tokio::test(start_paused = true)]
async fn the_legacy_sdk_for_java_gets_tags_that_differ_as_text() {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "q", "").await;
    fixture.native.send("q", ["m"; 300]).await.unwrap();
    let properties = Map::new().with(Value::symbol("product"), "MSJavaClient");
    let open = Open { properties, ..Open::default() };
    let mut client = RawClient::new(fixture.gateway.socket(Peer::default())).open_with(open).await;
    let link = client.attach(receiver("q")).await.unwrap();
    let received = client.drain(link, 300).await;
    let texts: BTreeSet<_> = received.iter().map(|one| String::from_utf8_lossy(&one.tag)).collect();
    assert_eq!(texts.len(), 300);
    assert_eq!(client.settle(&received[200], DeliveryState::Accepted).await, DeliveryState::Accepted);
}
