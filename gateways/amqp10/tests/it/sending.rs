//! What is accepted is stored, in order and as it came.

use std::time::Duration;

use phalanx_amqp10_wire::{
    Attach, Body, DeliveryState, Header, Map, Message, Open, Properties, Transfer, Value,
};
use phalanx_client::{Message as NativeMessage, Overflow, QueueSettings};
use phalanx_gateway::Peer;
use tokio::time::sleep;

use crate::receiving::{Scenario, bodies};
use crate::support::{RawClient, message, receiver, sender};

pub fn condition_of(outcome: DeliveryState) -> String {
    let DeliveryState::Rejected(Some(error)) = outcome else { panic!("{outcome:?}") };
    error.condition.to_string()
}

fn with_header(body: &str, header: Header) -> Message {
    Message { header: Some(header), ..message(body) }
}

pub fn with_duplicate_id(body: &str, id: &'static str) -> Message {
    Message { application_properties: Map::new().with("_AMQ_DUPL_ID", id), ..message(body) }
}

pub fn with_properties(body: &str, properties: Properties) -> Message {
    Message { properties: Some(properties), ..message(body) }
}

#[tokio::test(start_paused = true)]
async fn pipelined_sends_keep_their_order_and_only_those_beyond_the_limit_are_rejected() {
    let mut test = Scenario::with(QueueSettings { length_max: Some(200), ..QueueSettings::default() }).await;
    let sent: Vec<_> = (0..210).map(|number| number.to_string()).collect();
    for body in &sent {
        test.client.transfer(test.sender, Transfer::default(), message(body).to_bytes()).await;
    }
    for id in 0..210 {
        assert_eq!(test.client.outcome(test.sender, id).await == DeliveryState::Accepted, id < 200);
    }
    assert_eq!(bodies(&test.drain(300).await), sent[..200]);
}

#[tokio::test(start_paused = true)]
async fn a_duplicate_id_of_artemis_outlasts_the_window() {
    let window = Duration::from_secs(1);
    let mut test =
        Scenario::with(QueueSettings { dedup_window: Some(window), ..QueueSettings::default() }).await;
    test.send(&with_duplicate_id("first", "a")).await;
    sleep(20 * window).await;
    test.send(&with_duplicate_id("repeat", "a")).await;
    test.send(&with_duplicate_id("other", "b")).await;
    assert_eq!(bodies(&test.drain(9).await), ["first", "other"]);
}

#[tokio::test(start_paused = true)]
async fn every_jms_type_returns_as_it_came() {
    let mut test = Scenario::start(&[]).await;
    let types = [
        Body::Empty,
        Body::Data(vec![vec![0xAC, 0xED].into()]),
        Body::Value(Map::new().with("a", Value::Short(1)).into()),
        Body::Data(vec!["bytes".into()]),
        Body::Sequence(vec![vec![Value::Char('c'), Value::Null]]),
        Body::Value("text".into()),
    ];
    for (jms_type, body) in (0_i8..).zip(types) {
        let properties = Properties {
            message_id: Some(Value::Uuid([7; 16])),
            creation_time: Some(5),
            group_sequence: Some(u32::MAX),
            ..Properties::default()
        };
        let sent = Message {
            header: Some(Header { durable: jms_type > 2, first_acquirer: true, ..Header::default() }),
            message_annotations: Map::new().with(Value::symbol("x-opt-jms-msg-type"), jms_type),
            application_properties: Map::new().with("amount", Value::Float(1.5)),
            body,
            ..with_properties("", properties)
        };
        test.send(&sent).await;
        assert_eq!(test.drain(1).await[0].message, sent);
    }
}

#[tokio::test(start_paused = true)]
async fn the_stored_form_stays_the_same() {
    let mut test = Scenario::start(&[]).await;
    let properties = Properties {
        user_id: Some("ann".into()),
        creation_time: Some(5),
        group_id: Some("g".into()),
        group_sequence: Some(2),
        ..Properties::default()
    };
    let mut client = RawClient::new(test.fixture.gateway.socket(Peer::default()));
    client.log_in("PLAIN", "\0ann\0any").await;
    test.client = client.open("localhost").await;
    test.sender = test.client.attach(sender("in")).await.unwrap();
    test.send(&with_properties("a", properties)).await;
    let stored = test.fixture.native.receiver("in").receive(1, Duration::ZERO).await.unwrap();
    let expected = NativeMessage { priority: 4, ..NativeMessage::new("a") }
        .group("g")
        .header("phalanx-amqp10-delivery-mode", "NON_PERSISTENT")
        .header("phalanx-amqp10-user-id", "ann")
        .header("phalanx-effective-priority", "4 0")
        .header("phalanx-amqp10-creation-time", "5")
        .header("phalanx-amqp10-group-id", "g")
        .header("phalanx-amqp10-group-sequence", "2")
        .header("phalanx-amqp10-sections", &b"\0Ss\xc0\x17\r@@@@@@@@@\x83\0\0\0\0\0\0\0\x05@R\x02@"[..])
        .header("phalanx-types", "long phalanx-amqp10-creation-time\nlong phalanx-amqp10-group-sequence\n");
    assert_eq!(*stored[0].message(), expected);
}

#[tokio::test(start_paused = true)]
async fn only_a_jms_client_gets_the_text_of_another_protocol_as_a_string() {
    let mut test = Scenario::start(&[]).await;
    let cases = [
        ("a", "", true),
        ("{}", "Application/vnd.x+JSON; charset=UTF-8", true),
        ("\u{8}\u{1}", "", false),
        ("a", "application/octet-stream", false),
    ];
    let messages = cases.map(|(body, content_type, _)| NativeMessage::new(body).content_type(content_type));
    test.fixture.native.send("in", messages).await.unwrap();
    assert_eq!(bodies(&test.drain(4).await), cases.map(|(body, ..)| body));
    test.client.detach(test.receiver).await;

    let open = Open { properties: Map::new().with(Value::symbol("product"), "QpidJMS"), ..Open::default() };
    let mut jms = RawClient::new(test.fixture.gateway.socket(Peer::default())).open_with(open).await;
    let link = jms.attach(receiver("in")).await.unwrap();
    for (body, _, is_text) in cases {
        let shown = jms.drain(link, 1).await.remove(0).message;
        assert_eq!(shown.body == Body::Value(body.into()), is_text, "{shown:?}");
        assert!(shown.header.unwrap().durable && shown.properties.unwrap().message_id.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn priority_delay_and_expiry_take_effect() {
    let mut test = Scenario::start(&[]).await;
    for (body, priority) in [("low", Some(3)), ("default", None), ("high", Some(255))] {
        test.send(&with_header(body, Header { priority, ..Header::default() })).await;
    }
    for (body, ttl) in [("late", None), ("expired", Some(65_000))] {
        let mut sent = with_header(body, Header { ttl, ..Header::default() });
        sent.message_annotations.push(Value::symbol("x-opt-delivery-delay"), 60_000);
        test.send(&sent).await;
    }
    assert_eq!(bodies(&test.drain(9).await), ["high", "default", "low"]);
    sleep(Duration::from_secs(70)).await;
    assert_eq!(bodies(&test.drain(9).await), ["late"]);
    let dead = test.dead_letter().await;
    assert_eq!(dead.message_annotations.get("x-opt-dead-letter-reason"), Some(&"expired".into()));
    assert_eq!(dead.header.unwrap().ttl, None);
}

#[tokio::test(start_paused = true)]
async fn the_relay_rejects_a_bad_message_and_goes_on() {
    let mut test = Scenario::start(&[]).await;
    let relay = test.client.attach(Attach { target: None, ..sender("") }).await.unwrap();
    let to = |address: &str| Properties { to: Some(address.to_owned()), ..Properties::default() };
    let cases = [
        (Properties::default(), "amqp:invalid-field"),
        (to("~missing"), "amqp:not-found"),
        (Properties { user_id: Some("another".into()), ..to("in") }, "amqp:unauthorized-access"),
        (Properties { group_id: Some("g".repeat(2000)), ..to("in") }, "amqp:invalid-field"),
    ];
    for (properties, condition) in cases {
        assert_eq!(
            condition_of(test.client.send(relay, &with_properties("bad", properties)).await),
            condition
        );
    }
    assert_eq!(test.client.send(relay, &with_properties("good", to("in"))).await, DeliveryState::Accepted);
    assert_eq!(bodies(&test.drain(9).await), ["good"]);
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_closes_the_connection_of_a_sender_that_takes_no_answers() {
    let mut test = Scenario::with(QueueSettings { length_max: Some(1), ..QueueSettings::default() }).await;
    for body in ["a", "b"] {
        let settled = Transfer { settled: Some(true), ..Transfer::default() };
        test.client.transfer(test.sender, settled, message(body).to_bytes()).await;
    }
    let error = test.client.closed().await.unwrap();
    assert_eq!(error.condition, "amqp:connection:forced");
    assert!(format!("{error:?}").contains("1 of 1 messages"), "{error:?}");
    assert!(test.client.skipped.is_empty(), "a client does not restore a link that was detached");
}

#[tokio::test(start_paused = true)]
async fn a_link_that_closes_the_connection_lets_the_others_answer_first() {
    let limited = |length| QueueSettings { length_max: Some(length), ..QueueSettings::default() };
    let mut test = Scenario::with(limited(200)).await;
    test.fixture.native.admin().create_queue("full", limited(1)).await.unwrap();
    let full = test.client.attach(sender("full")).await.unwrap();
    assert_eq!(test.client.send(full, &message("a")).await, DeliveryState::Accepted);
    // Finding out how many of these fit takes more calls than the refusal.
    for _ in 0..210 {
        test.client.transfer(test.sender, Transfer::default(), message("b").to_bytes()).await;
    }
    let settled = Transfer { settled: Some(true), ..Transfer::default() };
    test.client.transfer(full, settled, message("c").to_bytes()).await;
    assert_eq!(test.client.closed().await.unwrap().condition, "amqp:connection:forced");
    assert_eq!(test.client.outcome(test.sender, 199).await, DeliveryState::Accepted);
}

#[tokio::test(start_paused = true)]
async fn a_queue_whose_dead_letters_cannot_leave_rejects_in_the_end() {
    let limited = QueueSettings { length_max: Some(1), ..QueueSettings::default() };
    let mut test =
        Scenario::with(QueueSettings { overflow: Overflow::DeadLetterOldest, ..limited.clone() }).await;
    test.fixture.native.admin().update_queue("dead", limited, None).await.unwrap();
    let mut last = 0;
    for _ in 0..10 {
        last = test.client.transfer(test.sender, Transfer::default(), message("a").to_bytes()).await;
        test.client.idle(Duration::from_secs(1)).await;
    }
    test.client.idle(Duration::from_secs(40)).await;
    assert_eq!(condition_of(test.client.outcome(test.sender, last).await), "amqp:resource-limit-exceeded");
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_not_durable_outlasts_a_crash() {
    let mut test = Scenario::start(&[]).await;
    test.send(&with_header("kept", Header { durable: false, ..Header::default() })).await;
    test.fixture.broker.crash().await;
    test.fixture.broker.restart().await.unwrap();
    test.client.flow(test.receiver, 1, false).await;
    assert_eq!(bodies(&[test.client.receive(test.receiver).await]), ["kept"]);
}

#[tokio::test(start_paused = true)]
async fn a_body_or_properties_beyond_the_limit_are_rejected() {
    let mut test =
        Scenario::with(QueueSettings { body_bytes_max: Some(9), ..QueueSettings::default() }).await;
    let application_properties = Map::new().with("large", "x".repeat(1024 * 1024));
    for sent in [message("0123456789"), Message { application_properties, ..message("a") }] {
        assert!(matches!(test.client.send(test.sender, &sent).await, DeliveryState::Rejected(Some(_))));
    }
    assert!(test.drain(1).await.is_empty());
}
