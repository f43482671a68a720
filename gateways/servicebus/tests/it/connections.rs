//! Connections: their limits, their end, and clients that misbehave.

use std::time::Duration;

use phalanx_amqp10_wire::{
    AMQP_HEADER, Body, DeliveryState, Frame, Map, Message, Open, Properties, Transfer, condition,
};
use phalanx_gateway::{OpenDirectory, Peer};
use phalanx_gateway_servicebus::{Settings, connection_string};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::time::{Instant, sleep, timeout};

use crate::support::{Fixture, RawClient, message, receiver, sender};

const CONNECTIONS: &str = "phalanx_servicebus_connections";
const DELIVERY_BYTES: &str = "phalanx_servicebus_delivery_bytes";

async fn with_queue() -> (Fixture, RawClient, u16) {
    let fixture = Fixture::start().await;
    fixture.create("Queue", "jobs", "").await;
    let mut client = fixture.connect().await;
    let link = client.attach(sender("jobs")).await.unwrap();
    (fixture, client, link)
}

fn put_token() -> Message {
    let application_properties = Map::new().with("operation", "put-token").with("name", "jobs");
    Message { application_properties, body: Body::Value("any".into()), ..Message::default() }
}

#[tokio::test(start_paused = true)]
async fn links_beyond_the_limit_are_refused_and_the_others_work() {
    let (fixture, mut client, first) = with_queue().await;
    for _ in 1..1024 {
        client.attach(sender("jobs")).await.unwrap();
    }
    assert_eq!(
        client.attach(sender("jobs")).await.unwrap_err().condition,
        condition::RESOURCE_LIMIT_EXCEEDED
    );
    assert_eq!(client.send(first, &message("still")).await, DeliveryState::Accepted);
    client.detach(first).await;
    client.attach(sender("jobs")).await.unwrap();
    drop(client);
    fixture.gateway.until_metric("phalanx_servicebus_links", 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_never_reads_holds_little_and_is_closed() {
    let (fixture, mut client, link) = with_queue().await;
    let large = message(&"x".repeat(500_000));
    for _ in 0..60 {
        assert_eq!(client.send(link, &large).await, DeliveryState::Accepted);
    }
    let mut deaf = fixture.connect().await;
    let unread = deaf.attach(receiver("jobs")).await.unwrap();
    deaf.flow(unread, u32::MAX / 2, false).await;
    sleep(Duration::from_secs(10)).await;
    let held = fixture.gateway.metric(DELIVERY_BYTES);
    assert!((1..12_000_000).contains(&held), "{held}");
    let other = client.attach(receiver("jobs")).await.unwrap();
    assert_eq!(client.drain(other, 1).await[0].tag.len(), 16);
    drop(client);
    // Heartbeats do not save it.
    sleep(Duration::from_secs(150)).await;
    deaf.write(Frame::default()).await;
    fixture.gateway.until_metric(CONNECTIONS, 0).await;
    fixture.gateway.until_metric(DELIVERY_BYTES, 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_client_that_reads_no_responses_is_not_read_either() {
    let fixture = Fixture::start().await;
    let mut client = fixture.connect().await;
    let requests = client.attach(sender("$cbs")).await.unwrap();
    let responses = client.attach(receiver("$cbs")).await.unwrap();
    client.flow(responses, u32::MAX / 2, false).await;
    let properties = Properties { message_id: Some("x".repeat(30_000).into()), ..Properties::default() };
    let request = Message { properties: Some(properties), ..put_token() }.to_bytes();
    let flood = async {
        for _ in 0..1000 {
            client.transfer(requests, Transfer::default(), request.clone()).await;
        }
    };
    assert!(timeout(Duration::from_secs(5), flood).await.is_err());
    assert!(fixture.gateway.metric(DELIVERY_BYTES) < 2 << 20);
    assert!(fixture.gateway.metric("phalanx_servicebus_send_bytes") < 17 << 20);
}

#[tokio::test(start_paused = true)]
async fn messages_that_wait_for_credit_hold_up_no_other_response() {
    let fixture = Fixture::start().await;
    let mut client = fixture.connect().await;
    let requests = client.attach(sender("$cbs")).await.unwrap();
    client.attach(receiver("$cbs")).await.unwrap();
    let properties = Properties { message_id: Some("x".repeat(30_000).into()), ..Properties::default() };
    let request = Message { properties: Some(properties), ..put_token() };
    for _ in 0..50 {
        client.send(requests, &request).await;
    }
    assert_eq!(client.manage("missing", "renew-lock", Map::new()).await.status, 404);
}

#[tokio::test(start_paused = true)]
async fn a_response_goes_to_the_link_that_its_request_names() {
    let fixture = Fixture::start().await;
    let mut client = fixture.connect().await;
    let requests = client.attach(sender("$cbs")).await.unwrap();
    assert!(matches!(client.send(requests, &put_token()).await, DeliveryState::Rejected(_)));
    for link in
        [client.attach(receiver("$cbs")).await.unwrap(), client.attach(receiver("$cbs")).await.unwrap()]
    {
        let properties = Properties {
            message_id: Some(u64::from(link).into()),
            reply_to: Some(format!("link-{link}")),
            ..Properties::default()
        };
        client.send(requests, &Message { properties: Some(properties.clone()), ..put_token() }).await;
        client.flow(link, 1, false).await;
        assert_eq!(
            client.receive(link).await.message.properties.unwrap().correlation_id,
            properties.message_id
        );
    }
}

#[tokio::test(start_paused = true)]
async fn heartbeats_come_within_the_timeout_of_the_client() {
    let fixture = Fixture::start().await;
    let open = Open { idle_time_out: Some(1000), ..Open::default() };
    let mut client = RawClient::new(fixture.gateway.socket(Peer::default())).open_with(open).await;
    for _ in 0..5 {
        let started = Instant::now();
        assert_eq!(client.read().await, Frame::default());
        assert!(started.elapsed() < Duration::from_secs(1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_handshake_that_is_wrong_or_unfinished_ends_the_connection() {
    let fixture = Fixture::start().await;
    let lying = [AMQP_HEADER, [0xff; 8]].concat();
    for (bytes, seconds_max) in [(&b"AMQ"[..], 21), (&AMQP_HEADER, 21), (b"AMQP\0\0\x09\x01", 1), (&lying, 1)]
    {
        let mut socket = fixture.gateway.socket(Peer::default());
        socket.write_all(bytes).await.unwrap();
        let mut answer = Vec::new();
        timeout(Duration::from_secs(seconds_max), socket.read_to_end(&mut answer)).await.unwrap().unwrap();
        assert_eq!(answer.starts_with(b"AMQP"), bytes.len() >= 8, "{answer:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_confirms_what_is_being_stored_and_tells_clients_to_reconnect() {
    let (fixture, mut client, link) = with_queue().await;
    let id = client.transfer(link, Transfer::default(), message("last").to_bytes()).await;
    // The answer shows that the transfer has been read.
    client.attach(receiver("$cbs")).await.unwrap();
    fixture.gateway.shutdown.cancel();
    assert_eq!(client.closed().await.unwrap().condition, condition::CONNECTION_FORCED);
    assert_eq!(client.outcome(link, id).await, DeliveryState::Accepted);
}

#[tokio::test(start_paused = true)]
async fn the_host_name_chooses_the_namespace() {
    let mut settings = Settings::default();
    settings.hosts = "localhost=shop".to_owned();
    let fixture = Fixture::start_with(settings, OpenDirectory).await;
    fixture.create("Queue", "jobs", "").await;
    fixture.connect().await.attach(sender("jobs")).await.unwrap();
    let mut other = RawClient::new(fixture.gateway.socket(Peer::default())).open("elsewhere").await;
    assert_eq!(other.attach(sender("jobs")).await.unwrap_err().condition, condition::NOT_FOUND);
}

/// With the key of the example in RFC 6455.
async fn upgrade(fixture: &Fixture, headers: &str) -> (String, DuplexStream) {
    let mut socket = fixture.gateway.socket(Peer::default());
    let request = format!(
        "GET /$servicebus/websocket HTTP/1.1\r\nHost: localhost\r\nUpgrade: WebSocket\r\n{headers}\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    );
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(socket.read_u8().await.unwrap().into());
    }
    (head, socket)
}

#[tokio::test(start_paused = true)]
async fn a_websocket_carries_bytes_however_they_are_cut_and_keeps_other_sites_out() {
    let fixture = Fixture::start().await;
    let (head, mut socket) = upgrade(&fixture, "Sec-WebSocket-Protocol: chat, AMQPWSB10").await;
    assert!(head.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo=") && head.contains(": AMQPWSB10"), "{head}");
    for byte in AMQP_HEADER {
        socket.write_all(&[0x82, 0x81, 0, 0, 0, 0, byte]).await.unwrap();
    }
    let mut answer = [0; 10];
    socket.read_exact(&mut answer).await.unwrap();
    assert_eq!(answer[2..], AMQP_HEADER);

    assert!(upgrade(&fixture, "Sec-WebSocket-Protocol: chat").await.0.starts_with("HTTP/1.1 400"));
    let page = "Sec-WebSocket-Protocol: amqp\r\nUser-Agent: Mozilla/5.0\r\nOrigin: https://other.example";
    assert!(upgrade(&fixture, page).await.0.starts_with("HTTP/1.1 403"));
}

#[test]
fn a_connection_string_does_without_tls_only_if_its_endpoint_says_so() {
    let text = |endpoint| connection_string(endpoint, "id", "secret");
    let secure = "Endpoint=sb://bus:1/;SharedAccessKeyName=id;SharedAccessKey=secret";
    assert_eq!(text("bus:1").unwrap(), secure);
    assert_eq!(text("amqps://bus:1/").unwrap(), secure);
    assert_eq!(text("amqp://bus:1").unwrap(), format!("{secure};UseDevelopmentEmulator=true"));
    assert_eq!(["", "bus/queue", "ftp://bus", "bus;a"].map(text), [const { None }; 4]);
}
