//! Streams. `clients/test_streams.py` compares them with RabbitMQ's.

use std::time::Duration;

use phalanx_client::{Access, Annotations, BooksQuery, EndReason, TopicSettings};
use phalanx_gateway::OpenDirectory;
use phalanx_gateway::objects::{Change, Definition};
use phalanx_gateway_amqp091::codec::method::*;
use phalanx_gateway_amqp091::codec::{FieldTable, FieldValue, Properties};
use phalanx_gateway_amqp091::{AmqpGateway, Settings};
use phalanx_gateway_testkit::{GatewayHandle, MemoryCluster};
use serde_json::json;

use crate::management::{api_beside, call, call_with};
use crate::support::{Fixture, TestClient, TestGateway, expect_method, from, table, to};

/// Longer than two sweeps.
const SWEEPS: Duration = Duration::from_secs(40);

fn stream<const N: usize>(arguments: [(&str, FieldValue); N]) -> FieldTable {
    let mut arguments = table(arguments);
    arguments.set("x-queue-type", "stream");
    arguments
}

/// Declares the stream `s`, and stores these messages in it.
async fn fill(client: &mut TestClient, bodies: &[&str]) {
    client.declare("s", stream([])).await;
    for body in bodies {
        client.publish("s", body).await;
    }
    assert_eq!(client.ready_count("s").await, bodies.len());
}

async fn read_from(client: &mut TestClient, offset: impl Into<FieldValue>, prefetch: u16) {
    client.qos(prefetch, false).await;
    let arguments = table([("x-stream-offset", offset.into())]);
    expect_method!(BasicConsumeOk, client.call(BasicConsume { arguments, ..from("s") }).await);
}

#[tokio::test(start_paused = true)]
async fn each_consumer_reads_from_its_own_offset_and_then_follows() {
    let (fixture, mut writer) = Fixture::with_queue(&[]).await;
    fill(&mut writer, &["a", "b", "c"]).await;
    let mut readers = Vec::new();
    for (offset, expected) in [
        (FieldValue::from("first"), "abcd"),
        ("last".into(), "cd"),
        ("next".into(), "d"),
        (1.into(), "bcd"),
        (99.into(), "d"),
        ("1Y".into(), "abcd"),
        (FieldValue::Timestamp(1 << 40), "d"),
    ] {
        let mut reader = fixture.gateway.connect().await;
        read_from(&mut reader, offset, 10).await;
        readers.push((reader, expected));
    }
    writer.publish("s", "d").await;
    for (mut reader, expected) in readers {
        assert_eq!(reader.deliveries(expected.len()).await.concat(), expected);
        reader.expect_silence().await;
    }
    assert_eq!(writer.ready_count("s").await, 4);
}

#[tokio::test(start_paused = true)]
async fn each_kind_of_settlement_only_makes_room() {
    let (_fixture, mut client) = Fixture::with_queue(&[]).await;
    fill(&mut client, &["a", "b", "c", "d", "e"]).await;
    read_from(&mut client, "first", 1).await;
    assert_eq!(client.deliveries(1).await, ["a"]);
    client.expect_silence().await;
    client.ack(1, false).await;
    assert_eq!(client.deliveries(1).await, ["b"]);
    client.send(BasicNack { delivery_tag: 2, multiple: true, requeue: true }).await;
    assert_eq!(client.deliveries(1).await, ["c"]);
    client.send(BasicReject { delivery_tag: 3, requeue: false }).await;
    assert_eq!(client.deliveries(1).await, ["d"]);
    client.call(TxSelect {}).await;
    client.ack(4, false).await;
    client.publish("q", "result").await;
    client.expect_silence().await;
    expect_method!(TxCommitOk, client.call(TxCommit {}).await);
    assert_eq!(client.deliveries(1).await, ["e"]);
    assert_eq!([client.ready_count("s").await, client.ready_count("q").await], [5, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_is_cancelled_with_its_stream_and_reads_nothing_of_the_next() {
    let (fixture, mut writer) = Fixture::with_queue(&[]).await;
    fill(&mut writer, &["old", "old"]).await;
    let [mut waiting, mut behind] = [fixture.gateway.connect().await, fixture.gateway.connect().await];
    read_from(&mut waiting, "next", 10).await;
    read_from(&mut behind, "first", 1).await;
    assert_eq!(behind.deliveries(1).await, ["old"]);
    let deleted = writer.call(QueueDelete { queue: "s".into(), ..Default::default() }).await;
    assert_eq!(expect_method!(QueueDeleteOk, deleted).message_count, 2);
    let deleted_at = tokio::time::Instant::now();
    fill(&mut writer, &["new"; 5]).await;
    for reader in [&mut waiting, &mut behind] {
        expect_method!(BasicCancel, reader.method().await);
    }
    // The clock is paused, and a reader's periodic check would come after 10 s.
    assert!(deleted_at.elapsed() < Duration::from_secs(5));
}

#[tokio::test(start_paused = true)]
async fn bindings_and_dead_letters_reach_a_stream_also_after_the_sweep() {
    let (_fixture, mut client) = Fixture::with_queue(&[]).await;
    fill(&mut client, &[]).await;
    client.call(QueueBind { queue: "s".into(), exchange: "amq.fanout".into(), ..Default::default() }).await;
    let dying = table([("x-message-ttl", 1.into()), ("x-dead-letter-exchange", "amq.fanout".into())]);
    client.declare("dying", dying).await;
    tokio::time::sleep(SWEEPS).await;
    let expiring = Properties { expiration: Some("1".into()), priority: Some(9), ..Default::default() };
    client.publish_with(BasicPublish { exchange: "amq.fanout".into(), ..to("") }, &expiring, "bound").await;
    client.publish("dying", "dead").await;
    tokio::time::sleep(SWEEPS).await;
    read_from(&mut client, "first", 10).await;
    assert_eq!(client.deliveries(2).await, ["bound", "dead"]);
}

#[tokio::test(start_paused = true)]
async fn retention_follows_the_lower_of_argument_and_policy_and_overtakes_a_consumer() {
    let fixture = Fixture::start().await;
    let api = api_beside(&fixture).await;
    let mut client = fixture.gateway.connect().await;
    client.declare("s", stream([("x-max-age", "1h".into())])).await;
    let settings = async || fixture.native.admin().topic_info("s").await.unwrap().topic.settings;
    let of_queues =
        json!({"pattern": "", "priority": 9, "definition": {"max-length-bytes": 1, "queue-mode": "lazy"}});
    call_with(&api, "201 PUT policies/%2F/queues", of_queues).await;
    call_with(&api, "201 PUT policies/%2F/p", json!({"pattern": "s", "definition": {"max-age": "10s"}}))
        .await;
    assert_eq!(settings().await.retain, Some(Duration::from_secs(10)));
    assert!(settings().await.retain_bytes > Some(1), "a policy for queues does not apply");

    // Each fills a page of the reader.
    let large = |letter: &str| letter.repeat(300_000);
    for letter in ["a", "b", "c"] {
        client.publish("s", &large(letter)).await;
    }
    read_from(&mut client, "first", 1).await;
    assert!(client.deliveries(1).await == [large("a")]);
    tokio::time::sleep(SWEEPS).await;
    assert_eq!(client.ready_count("s").await, 0);
    call(&api, "204 DELETE policies/%2F/p").await;
    assert_eq!(settings().await.retain, Some(Duration::from_secs(3_600)));
    client.publish("s", "d").await;
    client.ack(1, false).await;
    assert!(client.deliveries(1).await == [large("b")], "it had been fetched");
    client.ack(2, false).await;
    assert_eq!(client.deliveries(1).await, ["d"]);
    tokio::time::sleep(SWEEPS).await;
    let books = fixture.native.admin().list_books(&BooksQuery::default()).await.unwrap();
    assert_eq!(books.totals.count(EndReason::Retention), 1);
}

#[tokio::test(start_paused = true)]
async fn a_stream_whose_quota_refuses_more_bytes_still_loses_the_age_of_its_policy() {
    let fixture = Fixture::start().await;
    let api = api_beside(&fixture).await;
    let admin = fixture.native.admin();
    let mut quota = Access { name: "namespace:default".into(), ..Access::default() };
    quota.quota.bytes = 1 << 30;
    admin.put_access(quota, None).await.unwrap();
    let policy = json!({"pattern": "s", "definition": {"max-age": "10s", "max-length-bytes": 1_000}});
    call_with(&api, "201 PUT policies/%2F/p", policy).await;
    fill(&mut fixture.gateway.connect().await, &[]).await;
    call(&api, "204 DELETE policies/%2F/p").await;
    let settings = admin.topic_info("s").await.unwrap().topic.settings;
    assert_eq!((settings.retain, settings.retain_bytes), (None, Some(1_000)));
}

#[tokio::test(start_paused = true)]
async fn a_consumer_misses_nothing_through_an_outage() {
    let mut cluster = MemoryCluster::start().await;
    let gateway = TestGateway::at(&cluster, 1);
    let [mut writer, mut reader] = [gateway.connect().await, gateway.connect().await];
    fill(&mut writer, &["a"]).await;
    read_from(&mut reader, "first", 10).await;
    assert_eq!(reader.deliveries(1).await, ["a"]);
    cluster.lose_majority().await;
    tokio::time::sleep(2 * SWEEPS).await;
    cluster.heal().await;
    writer.publish("s", "b").await;
    assert_eq!(reader.deliveries(1).await, ["b"]);
}

#[tokio::test(start_paused = true)]
async fn consumers_that_stall_leave_memory_for_the_others_and_skip_nothing() {
    let fixture = Fixture::start().await;
    let mut settings = Settings::default();
    settings.memory_bytes = 1 << 20;
    let gateway = TestGateway::start(&fixture.native, settings, OpenDirectory);
    let bodies: Vec<_> = ["a", "b", "c"].map(|letter| letter.repeat(80_000)).into();
    fill(&mut gateway.connect().await, &Vec::from_iter(bodies.iter().map(String::as_str))).await;
    let mut readers = Vec::new();
    for _ in 0..12 {
        let mut reader = gateway.connect().await;
        read_from(&mut reader, "first", 1).await;
        assert!(reader.deliveries(1).await == bodies[..1]);
        readers.push(reader);
    }
    for reader in &mut readers {
        for tag in [1, 2] {
            reader.ack(tag as u64, false).await;
            assert!(reader.deliveries(1).await == bodies[tag..=tag]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn what_a_stream_cannot_do_is_refused() {
    let (fixture, mut client) = Fixture::with_queue(&[]).await;
    fixture.native.admin().create_topic("native", TopicSettings::default()).await.unwrap();
    fill(&mut client, &["a"]).await;
    for (queue, arguments, cause) in [
        ("t", stream([("x-message-ttl", 1.into())]), "not for streams"),
        ("t", stream([("x-consumer-timeout", 1.into())]), "not for streams"),
        ("t", stream([("x-max-age", "1 hour".into())]), "invalid_max_age"),
        ("s", stream([("x-max-age", "1h".into())]), "inequivalent arg 'x-max-age'"),
        ("s", table([]), "inequivalent arg 'x-queue-type'"),
        ("q", stream([]), "inequivalent arg 'x-queue-type'"),
        ("native", stream([]), "a topic has its name"),
    ] {
        client
            .send(QueueDeclare { queue: queue.into(), durable: true, arguments, ..Default::default() })
            .await;
        let error = client.channel_error().await;
        assert!(error.contains(cause), "{error}");
    }
    client.declare("small", stream([("x-max-length-bytes", 3.into())])).await;
    client.call(ConfirmSelect::default()).await;
    client.publish("small", "large").await;
    assert_eq!(client.confirms(1).await, [false]);
    client.send(from("s")).await;
    assert!(client.channel_error().await.contains("prefetch count is not set"));
    client.qos(1, false).await;
    client.send(BasicConsume { arguments: table([("x-stream-offset", "soon".into())]), ..from("s") }).await;
    assert!(client.channel_error().await.contains("invalid arg 'x-stream-offset'"));
    client.send(QueueDelete { queue: "s".into(), if_empty: true, ..Default::default() }).await;
    assert!(client.channel_error().await.contains("no condition"));
    let purge = QueuePurge { queue: "s".into(), ..Default::default() };
    assert_eq!(expect_method!(ConnectionClose, client.call(purge).await).reply_code, 540);
}

#[tokio::test(start_paused = true)]
async fn streams_and_the_exchanges_of_federation_wait_for_their_feature_level() {
    let fixture = Fixture::start().await;
    let gateway =
        TestGateway(GatewayHandle::start_at_level::<AmqpGateway>(10, &fixture.native, Settings::default()));
    let mut client = gateway.connect().await;
    client
        .send(QueueDeclare { queue: "s".into(), durable: true, arguments: stream([]), ..Default::default() })
        .await;
    assert!(client.channel_error().await.contains("feature level 11"));
    let arguments = table([("x-max-hops", 1.into())]);
    let kind = "x-federation-upstream".into();
    client.send(ExchangeDeclare { exchange: "x".into(), kind, arguments, ..Default::default() }).await;
    assert!(client.channel_error().await.contains("feature level 11"));
}

#[tokio::test(start_paused = true)]
async fn the_stored_annotation_is_written_alike_and_read() {
    let golden = include_str!("../golden/stream-annotation-11.txt").trim_end();
    let stored = Annotations::from([("amqp".to_owned(), golden.into())]);
    let (fixture, mut client) = Fixture::with_queue(&[]).await;
    let admin = fixture.native.admin();
    client.declare("new", stream([("x-max-age", "1h".into())])).await;
    let declared = admin.topic_info("new").await.unwrap().topic;
    assert_eq!(declared.annotations, stored);
    admin.create_topic_with("s", declared.settings, stored).await.unwrap();
    fixture.native.send("s", ["native"]).await.unwrap();
    read_from(&mut client, "first", 1).await;
    assert_eq!(client.deliveries(1).await, ["native"]);
}

#[tokio::test(start_paused = true)]
async fn the_management_api_shows_a_stream_and_deletes_it_with_its_virtual_host() {
    let (fixture, mut client) = Fixture::with_queue(&[]).await;
    let api = api_beside(&fixture).await;
    fill(&mut client, &["a", "b"]).await;
    read_from(&mut client, "first", 1).await;
    client.deliveries(1).await;
    let listed =
        call(&api, "200 GET queues?columns=name,type,messages,consumers,message_stats.deliver_get").await;
    let stats = json!({"deliver_get": 1});
    assert_eq!(
        listed[1],
        json!({"name": "s", "type": "stream", "messages": 2, "consumers": 1, "message_stats": stats})
    );
    call_with(&api, "400 POST queues/%2F/s/get", json!({"ackmode": "ack_requeue_false"})).await;
    call(&api, "201 PUT vhosts/copy").await;
    call_with(&api, "204 POST definitions/copy", call(&api, "200 GET definitions/%2F").await).await;
    assert_eq!(call(&api, "200 GET queues/copy/s").await["type"], "stream");
    call(&api, "204 DELETE vhosts/copy").await;
    assert!(fixture.native.in_namespace("copy").admin().list_topics().await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_applied_and_exported_with_its_bindings_and_native_settings() {
    let fixture = Fixture::start().await;
    let objects = fixture.gateway.objects().await;
    let definition = |kind, name, spec| Definition::new(kind, name, serde_json::from_value(spec).unwrap());
    let spec =
        json!({"type": "stream", "arguments": {"x-max-age": "2D"}, "phalanx": {"retain_bytes": "1GiB"}});
    let binding = json!({"source": "amq.fanout", "destination": "s"});
    for one in [definition("queue", "s", spec), definition("binding", "amq.fanout -> s", binding)] {
        assert_eq!(objects.apply("amqp", "default", &one, false).await.unwrap(), Change::Created);
    }
    let exported = objects.export("amqp", "default").await.unwrap().definitions;
    assert_eq!(exported.len(), 2);
    for one in &exported {
        assert_eq!(objects.apply("amqp", "default", one, false).await.unwrap(), Change::Unchanged);
        assert_eq!(objects.apply("amqp", "copy", one, false).await.unwrap(), Change::Created);
    }
    let copy = fixture.native.in_namespace("copy").admin().topic_info("s").await.unwrap().topic.settings;
    assert_eq!((copy.retain, copy.retain_bytes), (Some(Duration::from_secs(2 * 86_400)), Some(1 << 30)));
}
