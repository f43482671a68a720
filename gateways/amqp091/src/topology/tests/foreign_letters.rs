//! Messages of other protocols that pass a dead-letter exchange.

use phalanx_amqp10_wire::{
    Body, Header, Message as Sections, Properties as Amqp10Properties, Value as Typed,
};
use phalanx_client::Message;
use phalanx_client::headers::dead_letter::{FIRST_ORIGIN, HISTORY, ORIGIN};
use phalanx_client::headers::{REGISTRY, amqp10, kafka, pubsub, servicebus, sqs, stored_name, types};
use phalanx_gateway::message_ids::Origin;
use phalanx_gateway::relay::carry_over;
use phalanx_gateway_amqp10_kit::message::{from_native, jms, to_native};

use super::dead_letters::expiring_to;
use super::*;
use crate::message::AmqpMessage;
use crate::message::amqp10::convert_delivery;

/// Messages of `first` expire twice, and then are in `last`.
async fn chain() -> Fixture {
    let fixture = Fixture::start().await;
    fixture.queue("first", expiring_to("second")).await;
    fixture.queue("second", expiring_to("last")).await;
    fixture.queue("last", json!({})).await;
    fixture
}

async fn pass(fixture: &Fixture, message: Message) -> Message {
    fixture.client.send("first", [message]).await.unwrap();
    let delivery = fixture.next("last").await.expect("it has passed both exchanges");
    let message = delivery.message().clone();
    delivery.ack().await.unwrap();
    message
}

fn headers_of(message: Message) -> FieldTable {
    AmqpMessage::from_message(message, "last").properties.headers.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_keeps_the_headers_and_fields_of_its_senders_protocol() {
    let fixture = chain().await;
    let of_sqs = REGISTRY.iter().find(|reservation| reservation.owner == "sqs").unwrap().names;
    let others = [kafka::EXTRAS, pubsub::LONG_KEYS, amqp10::SUBJECT, types::LIST, servicebus::PARTITION_KEY];
    let names = of_sqs.iter().chain(&others).chain(&["CC", "x-last-death-queue"]);
    let names = names.map(ToString::to_string).chain((0..200).map(|number| format!("h{number}")));
    let sent = names.fold(Message::new("body"), |all, name| all.header(name, "v"));
    let sent = sent.group("g").reply_to("r".repeat(1_000)).traceparent("t");
    let got = pass(&fixture, sent.clone()).await;
    let mut kept = Message { routing_key: String::new(), deduplication_id: String::new(), ..got.clone() };
    kept.headers.retain(|name, _| sent.headers.contains_key(name));
    assert_eq!(kept, sent);
    assert!(!got.headers.contains_key("traceparent") && !got.headers.contains_key("escaped-CC"));

    let headers = headers_of(got);
    assert_eq!(headers.get("x-death").unwrap().as_array().unwrap().len(), 2);
    for (name, text) in [
        ("x-last-death-queue", "second"),
        ("escaped-x-last-death-queue", "v"),
        ("escaped-CC", "v"),
        ("h199", "v"),
        ("traceparent", "t"),
    ] {
        let found: Vec<_> =
            headers.0.iter().filter(|(key, _)| key == name).map(|(_, value)| value.as_str()).collect();
        assert_eq!(found, [Some(text)], "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_keeps_its_first_origin_and_no_user_header_becomes_private() {
    let fixture = chain().await;
    let sent = Message::new("body").header(stored_name(FIRST_ORIGIN), "7 7 7");
    let got = pass(&fixture, sent.header(stored_name(sqs::SENDER), "ann")).await;
    let uid = fixture.client.admin().queue_info("first").await.unwrap().queue.uid;
    let origin = Origin::first(&got).unwrap();
    assert_eq!((origin.queue_uid, origin.sequence), (uid, 1));
    assert_eq!(got.headers[FIRST_ORIGIN], format!("{uid} 1 {}", origin.sent_ms));
    assert!(!got.headers.contains_key(sqs::SENDER));
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_keeps_its_sections_but_not_its_expiry() {
    let fixture = chain().await;
    let properties = Amqp10Properties {
        message_id: Some(Typed::Ulong(7)),
        subject: Some("anvils".into()),
        creation_time: Some(5),
        ..Amqp10Properties::default()
    };
    let mut sent = Sections {
        header: Some(Header { ttl: Some(60_000), ..Header::default() }),
        properties: Some(Amqp10Properties { absolute_expiry_time: Some(60_005), ..properties.clone() }),
        body: Body::Value("text".into()),
        ..Sections::default()
    };
    sent.application_properties.push("n", 5);
    let of_service_bus = to_native(sent.clone(), Default::default(), true);
    let of_jms = jms::to_native(sent.clone(), Default::default(), true).unwrap();
    for stored in [of_service_bus, of_jms] {
        let got = pass(&fixture, stored.header(servicebus::PARTITION_KEY, "p")).await;
        assert_eq!(got.headers[servicebus::PARTITION_KEY], "p");
        let mut at_address = jms::restore(&got);
        convert_delivery("last", &got, &mut at_address);
        assert_eq!(at_address.message_annotations.get("x-opt-deaths").unwrap().as_list().unwrap().len(), 2);
        for shown in [from_native(&got), at_address] {
            assert_eq!((shown.properties.as_ref(), &shown.body), (Some(&properties), &sent.body));
            assert_eq!(shown.application_properties.get("n"), Some(&5.into()));
            assert_eq!(shown.header.unwrap().ttl, None);
        }
        assert_eq!(AmqpMessage::from_message(got, "last").properties.message_id.unwrap(), "7");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_with_the_most_headers_that_nodes_accept_arrives() {
    let fixture = chain().await;
    let large = Message::new("large").header(sqs::TYPES, "{}").header("a", vec![b'a'; 1 << 20]);
    let got = pass(&fixture, large).await;
    assert_eq!((got.headers["a"].len(), &got.headers[sqs::TYPES][..]), (1 << 20, &b"{}"[..]));
    let full = Message::new("full").header(sqs::TEXTS, vec![b'a'; (3 << 19) - 8_192]);
    assert_eq!(pass(&fixture, full).await.body, "full");
}

#[test]
fn below_its_feature_level_a_dead_letter_is_stored_as_older_gateways_store_it() {
    let stored = Message::new("body").header(sqs::TYPES, "{}").group("g");
    let letter = AmqpMessage::from_message(stored.clone(), "q");
    let older = Features::at(10);
    let expected = letter.clone().into_stored(&older).unwrap().group("g");
    assert_eq!(letter.into_dead_letter(&stored, &older).unwrap(), expected);
}

#[test]
fn the_stored_first_origin_stays_the_same_and_counts_until_a_move() {
    let golden = include_str!("../../../tests/golden/first-origin.txt").trim_end();
    let died = |message: Message, origin: &str, history: &str| {
        carry_over(&message.header(ORIGIN, origin.to_owned()).header(HISTORY, history.to_owned()))
    };
    let first = died(Message::default(), "7 9 1000", "2000 expired 0 a");
    assert_eq!(first, Message::default().header("phalanx-dead-letter-first-origin", golden));
    assert_eq!(died(first.clone(), "8 1 2000", "2000 expired 0 a\n3000 rejected 1 b"), first);
    let moved = died(first, "9 1 3000", "2000 expired 0 a\n3000 moved 0 b\n4000 expired 0 c");
    assert_eq!(moved.headers[FIRST_ORIGIN], "9 1 3000");
    assert_eq!(died(Message::default(), "7 0 1000", "1000 overflow 0 a"), Message::default());
}
