//! What the gateway stores with a message. Messages outlast upgrades, so these forms never change.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use phalanx_amqp10_wire::{Body, DeliveryState, Map, Message, Properties, Value};
use phalanx_client::{Message as NativeMessage, Peek};

use crate::management::{numbers, peek};
use crate::support::{Fixture, message, receiver, sender};

const GOLDEN: &str = "tests/stored/messages-9.txt";

fn with_every_field() -> Message {
    let values = [
        Value::Null,
        Value::Bool(true),
        Value::Ubyte(1),
        Value::Ushort(2),
        Value::Uint(3),
        Value::Ulong(4),
        Value::Byte(-5),
        Value::Short(-6),
        Value::Int(-7),
        Value::Long(-8),
        Value::Float(1.5),
        Value::Double(2.5),
        Value::Decimal32([1; 4]),
        Value::Decimal64([2; 8]),
        Value::Decimal128((0x303c_u128 << 112 | 125).to_be_bytes()),
        Value::Char('ä'),
        Value::Timestamp(9),
        Value::Uuid([10; 16]),
        Value::Binary(Bytes::from_static(b"\0\xff")),
        Value::from("text"),
        Value::symbol("name"),
        Value::List(vec![Value::Int(11)]),
    ];
    let mut all = message("data");
    for value in values {
        all.application_properties.push(format!("a {}", value.type_name()), value);
    }
    all.message_annotations.push(Value::symbol("x-opt-partition-key"), "key");
    all.message_annotations.push(Value::symbol("x-own"), 12);
    all.properties = Some(Properties {
        message_id: Some("id".into()),
        to: Some("to".into()),
        subject: Some("subject".into()),
        group_id: Some("session".into()),
        group_sequence: Some(13),
        creation_time: Some(14),
        reply_to_group_id: Some("other session".into()),
        ..Properties::default()
    });
    all
}

fn samples() -> [Message; 5] {
    let with_body = |body| Message { body, ..Message::default() };
    let properties = Properties {
        message_id: Some(Value::Ulong(7)),
        group_id: Some(String::new()),
        ..Properties::default()
    };
    [
        with_every_field(),
        Message { properties: Some(properties), ..message("of the empty session") },
        with_body(Body::Value("string".into())),
        with_body(Body::Value(Map::new().with("a", 1).into())),
        with_body(Body::Sequence(vec![vec![Value::Int(1)]])),
    ]
}

#[tokio::test(start_paused = true)]
async fn messages_of_level_9_are_written_and_read_as_they_were() {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "q", "").await;
    let mut client = fixture.connect().await;
    let link = client.attach(sender("q")).await.unwrap();
    for sample in samples() {
        assert_eq!(client.send(link, &sample).await, DeliveryState::Accepted);
    }
    let mut text = String::new();
    for peeked in fixture.native.admin().peek("q", Peek::default()).await.unwrap().messages {
        let NativeMessage { body, group, headers, .. } = peeked.message;
        text += &format!("body '{}', group '{}'\n", body.escape_ascii(), group.escape_ascii());
        for (name, value) in BTreeMap::from_iter(headers) {
            text += &format!("  {name}: '{}'\n", value.escape_ascii());
        }
    }
    if std::env::var_os("PHALANX_GOLDEN_WRITE").is_some() && !std::fs::exists(GOLDEN).unwrap() {
        std::fs::write(GOLDEN, &text).unwrap();
    }
    assert_eq!(text, std::fs::read_to_string(GOLDEN).unwrap());

    let link = client.attach(receiver("q")).await.unwrap();
    client.flow(link, 5, false).await;
    for sample in samples() {
        let read = client.receive(link).await.message;
        assert_eq!(read.body, sample.body);
        assert!(sample.properties.is_none() || read.properties == sample.properties, "{read:?}");
        for (name, value) in sample.application_properties.iter() {
            assert_eq!(read.application_properties.get(name.as_str().unwrap()), Some(value));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_ticket_and_the_times_of_an_action_of_level_9_keep_their_meaning() {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "q", "").await;
    let scheduled = NativeMessage::new("scheduled")
        .delay(Duration::from_secs(600))
        .header("phalanx-servicebus-schedule-ticket", "4611686018427387904");
    let changed = NativeMessage::new("changed")
        .header("phalanx-servicebus-ttl-ms", "5000")
        .header("phalanx-servicebus-scheduled-ms", "6000");
    fixture.native.send("q", [scheduled, changed]).await.unwrap();
    let mut client = fixture.connect().await;
    assert_eq!(client.manage("q", "cancel-scheduled-message", numbers(&[1 << 62])).await.status, 200);
    assert_eq!(peek(&mut client, "q").await, ["changed"]);
    let link = client.attach(receiver("q")).await.unwrap();
    let read = client.drain(link, 1).await.remove(0).message;
    assert_eq!(read.header.unwrap().ttl, Some(5_000));
    assert_eq!(read.message_annotations.get("x-opt-scheduled-enqueue-time"), Some(&Value::Timestamp(6_000)));
}
