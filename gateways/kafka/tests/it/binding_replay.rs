//! A binding that starts at records which were stored as packed batches.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use phalanx_client::{Annotations, Conditions, Error, Message, Peek, Place, QueueSettings};
use phalanx_gateway_kafka::codec::ErrorCode;
use phalanx_kafka_records::{BatchBuilder, Record};
use phalanx_operator::binding_replay::NewBinding;
use phalanx_operator::replay_check::ReplayCheck;
use tokio::time::{sleep, timeout};

use crate::support::*;
use crate::transactions::TestProducer;
use crate::whole_topics::PROTOCOLS;

async fn start(length_max: Option<u64>) -> (Fixture, TestClient) {
    let (fixture, client) = Fixture::start(&[]).await;
    let settings = QueueSettings { length_max, ..QueueSettings::default() };
    fixture.native.admin().create_queue("q", settings).await.unwrap();
    (fixture, client)
}

/// Binds partition 0 of `t`, under the name `b`.
async fn bind_to(fixture: &Fixture, target: &str, place: Place, filter: &str) -> Result<(), Error> {
    let check = ReplayCheck::new(&fixture.native, PROTOCOLS, Some(&place));
    let new = NewBinding {
        topic: "t~0",
        name: "b",
        target,
        conditions: Conditions { filter: filter.into(), ..Conditions::default() },
        start: Some(place),
        annotations: Annotations::new(),
    };
    Box::pin(new.create(&check, &|_| {})).await.map(drop)
}

async fn bind(fixture: &Fixture) {
    bind_to(fixture, "q", Place::Earliest, "").await.unwrap();
}

async fn waiting(fixture: &Fixture) -> Vec<Message> {
    sleep(Duration::from_secs(2)).await;
    let page = fixture.native.admin().peek("q", Peek { max_messages: 100, ..Peek::default() }).await.unwrap();
    page.messages.into_iter().map(|one| one.message).collect()
}

/// Consumes `q` until nothing more comes, and returns the bodies.
async fn consumed(fixture: &Fixture) -> Vec<String> {
    let mut consumer = fixture.native.consumer("q").auto_ack().open().await.unwrap();
    let mut bodies = Vec::new();
    while let Ok(delivery) = timeout(Duration::from_secs(10), futures::StreamExt::next(&mut consumer)).await {
        bodies.push(String::from_utf8_lossy(delivery.unwrap().unwrap().body()).into_owned());
    }
    consumer.close().await.unwrap();
    bodies
}

/// The names of all topics, and then those of the bindings of partition 0.
async fn objects(fixture: &Fixture) -> Vec<String> {
    let admin = fixture.native.admin();
    let topics = admin.list_topics().await.unwrap().into_iter().map(|one| one.name);
    let bindings = admin.list_bindings("t~0").await.unwrap().into_iter().map(|one| one.name);
    topics.filter(|name| name.starts_with('t')).chain(bindings).collect()
}

fn with_header(value: &'static str, header: impl Into<Bytes>) -> Record {
    let headers = vec![("h".into(), Some(header.into()))];
    Record { time_ms: 5, key: Some("k".into()), value: Some(value.into()), headers }
}

fn batch_from(records: &[Record]) -> Bytes {
    let mut builder = BatchBuilder::new(0);
    (0..).zip(records).for_each(|(offset, record)| builder.push(offset, record));
    let mut bytes = Vec::new();
    builder.finish(None, &mut bytes);
    bytes.into()
}

#[tokio::test(start_paused = true)]
async fn earlier_records_arrive_as_the_same_messages_as_later_ones() {
    let (fixture, mut client) = start(None).await;
    let repeated = vec![("h".into(), None), ("h".into(), Some("2".into()))];
    let records = [
        with_header("plain", "1"),
        Record { value: None, ..with_header("", "tombstone") },
        Record { key: None, headers: repeated, ..with_header("odd", "") },
        with_header("large", vec![b'x'; 70_000]),
    ];
    client.produce(batch_from(&records)).await.unwrap();
    for _ in 0..2 {
        bind(&fixture).await;
    }
    client.produce(batch_from(&records)).await.unwrap();
    let messages = waiting(&fixture).await;
    assert_eq!(messages[0], Message::new("plain").group("k").header("h", "1"));
    assert_eq!(messages[..4], messages[4..]);
    assert_eq!(objects(&fixture).await, ["t~0", "t~1", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_filter_sees_the_headers_of_earlier_records() {
    let (fixture, mut client) = start(None).await;
    let records = [with_header("no", "1"), with_header("yes", "2")];
    client.produce(batch_from(&records)).await.unwrap();
    bind_to(&fixture, "q", Place::Earliest, "h = 2").await.unwrap();
    client.produce(batch_from(&records)).await.unwrap();
    assert_eq!(consumed(&fixture).await, ["yes", "yes"]);
}

#[tokio::test(start_paused = true)]
async fn a_replay_begins_at_its_place_and_at_what_a_trim_has_left() {
    for (place, trimmed, expected) in [
        (Place::Sequence(2), 0, &["c", "d"][..]),
        (Place::Time(SystemTime::UNIX_EPOCH), 0, &["a", "b", "c", "d"]),
        (Place::Earliest, 1, &["b", "c", "d"]),
        (Place::Sequence(3), 0, &[]),
    ] {
        let (fixture, mut client) = start(None).await;
        client.produce(batch(&["a", "b"])).await.unwrap();
        client.produce(batch(&["c", "d"])).await.unwrap();
        fixture.native.log("t~0").trim(trimmed).await.unwrap();
        bind_to(&fixture, "q", place, "").await.unwrap();
        assert_eq!(consumed(&fixture).await, expected);
        assert_eq!(objects(&fixture).await, ["t~0", "t~1", "b"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_replay_leaves_out_aborted_records_and_waits_for_an_open_transaction() {
    let (fixture, mut client) = start(None).await;
    let mut producer = TestProducer::init(fixture.gateway.connect()).await;
    for (value, commits) in [("committed", true), ("aborted", false)] {
        producer.stage(value, 1).await;
        assert_eq!(producer.end(commits).await, ErrorCode::None);
    }
    producer.stage("open", 2).await;
    let ending = async {
        sleep(Duration::from_secs(5)).await;
        client.produce(batch(&["a", "b"])).await.unwrap();
        assert_eq!(producer.end(true).await, ErrorCode::None);
    };
    tokio::join!(Box::pin(bind(&fixture)), Box::pin(ending));
    assert_eq!(consumed(&fixture).await, ["committed", "open", "a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_replay_into_a_full_target_goes_on_without_a_gap_or_a_duplicate() {
    let (fixture, mut client) = start(Some(500)).await;
    let values: Vec<String> = (0..3_000).map(|number| number.to_string()).collect();
    let values: Vec<&str> = values.iter().map(String::as_str).collect();
    client.produce(batch(&values[..2_500])).await.unwrap();
    assert!(timeout(Duration::from_secs(20), Box::pin(bind(&fixture))).await.is_err());
    client.produce(batch(&values[2_500..2_900])).await.unwrap();
    // This outlasts the windows of deduplication ids and request ids.
    sleep(Duration::from_secs(360)).await;
    let error = bind_to(&fixture, "q", Place::Earliest, "h = 1").await.unwrap_err();
    assert!(error.to_string().contains("t~0~b~replay"), "{error}");
    let producing = async {
        sleep(Duration::from_secs(1)).await;
        client.produce(batch(&values[2_900..])).await.unwrap();
        consumed(&fixture).await
    };
    let ((), bodies) = tokio::join!(Box::pin(bind(&fixture)), Box::pin(producing));
    assert!(bodies == values, "{} of {}", bodies.len(), values.len());
    assert_eq!(objects(&fixture).await, ["t~0", "t~1", "b"]);
}

#[tokio::test(start_paused = true)]
async fn two_replays_at_once_deliver_each_record_once() {
    let (fixture, mut client) = start(None).await;
    client.produce(batch(&["a", "b"])).await.unwrap();
    let bind = || Box::pin(bind_to(&fixture, "q", Place::Earliest, ""));
    let (first, second) = tokio::join!(bind(), bind());
    assert!(first.is_ok() || second.is_ok(), "{first:?}, {second:?}");
    assert_eq!(consumed(&fixture).await, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_binding_that_is_refused_leaves_nothing_behind() {
    let (fixture, mut client) = start(None).await;
    client.produce(batch(&["a", "b"])).await.unwrap();
    for (target, filter) in [("missing", ""), ("t~0", ""), ("q", "no filter")] {
        bind_to(&fixture, target, Place::Earliest, filter).await.unwrap_err();
        assert_eq!(objects(&fixture).await, ["t~0", "t~1"], "{target}");
    }
    assert_eq!(waiting(&fixture).await, []);
}
