//! The handshake, heartbeats, malformed frames and the end of a connection.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use phalanx_client::AccessAction;
use phalanx_gateway::{AccessKey, Caller, Directory, LoginError, OpenDirectory, Peer, Resource};
use phalanx_gateway_amqp091::Settings;
use phalanx_gateway_amqp091::codec::method::*;
use phalanx_gateway_amqp091::codec::{PROTOCOL_HEADER, Payload};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, sleep};

use crate::support::{Fixture, TestGateway, expect_method, table, to};

const TOKEN_LIFE: Duration = Duration::from_secs(10);

/// The secret `token-of-NAME` proves the user `NAME` for a while.
struct TokenDirectory;

impl Directory for TokenDirectory {
    fn access_key(&self, _: &str) -> Option<AccessKey> {
        None
    }
    fn is_proof_required(&self) -> bool {
        true
    }
    fn log_in<'a>(&'a self, _: &'a str, secret: &'a str) -> BoxFuture<'a, Result<Caller, LoginError>> {
        Box::pin(async {
            let name = secret.strip_prefix("token-of-").ok_or(LoginError::Refused("no token".into()))?;
            Ok(Caller::proven(&format!("user:{name}"), Some(Instant::now() + TOKEN_LIFE)))
        })
    }
    fn allows(&self, _: &str, _: AccessAction, _: Resource<'_>, _: Option<&'static str>) -> bool {
        true
    }
}

fn header(body_bytes: u64) -> Payload {
    Payload::Header { body_bytes, properties: Bytes::from_static(&[0, 0]) }
}

#[tokio::test(start_paused = true)]
async fn other_protocols_are_told_which_one_is_spoken() {
    let fixture = Fixture::start().await;
    let cases: [(&[u8], &[u8]); 3] = [
        (b"AMQP\x03\x01\0\0", &PROTOCOL_HEADER),
        (b"\x16\x03\x01\x02\0\x01\0\x01", &PROTOCOL_HEADER),
        (b"GET /api/overview HTTP/1.1\r\n\r\n", b"HTTP/1.1 400"),
    ];
    for (request, expected) in cases {
        let (mut socket, mut answer) = (fixture.gateway.socket(Peer::default()), Vec::new());
        socket.write_all(request).await.unwrap();
        socket.read_to_end(&mut answer).await.unwrap();
        assert!(answer.starts_with(expected), "{answer:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_mechanism_accepts_only_what_proves_a_caller() {
    let fixture = Fixture::start().await;
    let gateway = TestGateway::start(&fixture.native, Settings::default(), TokenDirectory);
    let amqplain =
        |secret: &str| table([("LOGIN", "ann".into()), ("PASSWORD", secret.into())]).to_bytes().slice(4..);
    let cases: [(&str, &[u8], Option<&str>, bool); 9] = [
        ("PLAIN", b"\0ann\0token-of-ann", None, true),
        ("PLAIN", b"ann\0ann\0token-of-ann", None, true),
        ("PLAIN", b"\0ann\0wrong", Some("cert:ann"), false),
        ("PLAIN", b"ann", None, false),
        ("AMQPLAIN", &amqplain("token-of-ann"), None, true),
        ("AMQPLAIN", &amqplain("wrong"), None, false),
        ("EXTERNAL", b"", Some("cert:ann"), true),
        ("EXTERNAL", b"cert:ann", None, false),
        ("ANONYMOUS", b"", None, false),
    ];
    for (mechanism, response, certificate, is_accepted) in cases {
        let peer = Peer { certificate_name: certificate.map(str::to_owned), ..Peer::default() };
        match (gateway.log_in(peer, mechanism, response).await.1, is_accepted) {
            (Method::ConnectionTune(_), true)
            | (Method::ConnectionClose(ConnectionClose { reply_code: 403, .. }), false) => {}
            (other, _) => panic!("{mechanism} {response:?}: {other:?}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_lasts_as_long_as_the_tokens_of_its_caller() {
    let fixture = Fixture::start().await;
    let gateway = TestGateway::start(&fixture.native, Settings::default(), TokenDirectory);
    let renew = async |secret: &'static str| {
        let mut client = gateway.log_in(Peer::default(), "PLAIN", b"\0\0token-of-ann").await.0.open(0).await;
        sleep(TOKEN_LIFE / 2).await;
        client.channel = 0;
        (
            client.call(ConnectionUpdateSecret { new_secret: secret.into(), reason: String::new() }).await,
            client,
        )
    };
    assert_eq!(expect_method!(ConnectionClose, renew("token-of-bob").await.0).reply_code, 530);
    let (answer, mut client) = renew("token-of-ann").await;
    expect_method!(ConnectionUpdateSecretOk, answer);
    let renewed = Instant::now();
    assert_eq!(expect_method!(ConnectionClose, client.method().await).reply_code, 320);
    assert!(renewed.elapsed() >= TOKEN_LIFE);
}

#[tokio::test(start_paused = true)]
async fn limits_outside_those_offered_are_refused() {
    let fixture = Fixture::start().await;
    for (channel_max, frame_max) in [(2048, 0), (0, 4095), (0, 131_073)] {
        let (mut client, _) = fixture.gateway.log_in(Peer::default(), "PLAIN", b"\0a\0b").await;
        let answer = client.call(ConnectionTuneOk { channel_max, frame_max, heartbeat: 0 }).await;
        assert_eq!(expect_method!(ConnectionClose, answer).reply_code, 530);
    }
}

#[tokio::test(start_paused = true)]
async fn frames_may_exceed_the_agreed_size_up_to_the_offered_one() {
    let fixture = Fixture::start().await;
    let (mut client, _) = fixture.gateway.log_in(Peer::default(), "PLAIN", b"\0a\0b").await;
    client.send(ConnectionTuneOk { channel_max: 1, frame_max: 4_096, heartbeat: 0 }).await;
    client.call(ConnectionOpen { virtual_host: "/".into(), ..Default::default() }).await;
    client.open_channel(1).await;
    client.fill("q", &[]).await;
    client.send(to("q")).await;
    client.send_frame(1, header(9_000)).await;
    client.send_frame(1, Payload::Body(vec![0; 9_000].into())).await;
    assert_eq!(client.ready_count("q").await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_silent_socket_holds_its_place_only_until_the_handshake_times_out() {
    let fixture = Fixture::start().await;
    let mut settings = Settings::default();
    settings.connections_max = 1;
    let gateway = TestGateway::start(&fixture.native, settings, OpenDirectory);
    let (mut silent, start) = (gateway.socket(Peer::default()), Instant::now());
    assert!(gateway.socket(Peer::default()).read_u8().await.is_err());
    assert_eq!(start.elapsed(), Duration::ZERO, "the second one is closed at once");
    assert!(silent.read_u8().await.is_err());
    gateway.connect().await;
}

#[tokio::test(start_paused = true)]
async fn heartbeats_keep_a_connection_and_two_silent_intervals_end_it() {
    let fixture = Fixture::start().await;
    let mut client = fixture.gateway.log_in(Peer::default(), "PLAIN", b"\0a\0b").await.0.open(2).await;
    for _ in 0..10 {
        assert_eq!(client.frame().await, Some(Payload::Heartbeat));
        client.send_frame(0, Payload::Heartbeat).await;
    }
    let silent_since = Instant::now();
    while client.frame().await.is_some() {}
    assert_eq!(silent_since.elapsed().as_secs(), 4);
}

#[tokio::test(start_paused = true)]
async fn frames_out_of_place_close_the_connection_with_their_code() {
    let fixture = Fixture::start().await;
    let method = |method: Method| Payload::Method(method);
    let publish = || method(to("q").into());
    let cases = [
        (504, 2, vec![publish()]),
        (504, 1, vec![method(ChannelOpen::default().into())]),
        (530, 101, vec![method(ChannelOpen::default().into())]),
        (503, 0, vec![method(TxSelect {}.into())]),
        (503, 1, vec![method(TxSelectOk {}.into())]),
        (505, 1, vec![header(1)]),
        (505, 1, vec![publish(), publish()]),
        (505, 1, vec![publish(), Payload::Body("a".into())]),
        (501, 1, vec![publish(), header(1), Payload::Body("ab".into())]),
        (501, 1, vec![publish(), header(u64::MAX)]),
        (501, 1, vec![Payload::Body(vec![0; 200_000].into())]),
        (540, 1, vec![method(BasicPublish { immediate: true, ..to("q") }.into()), header(0)]),
        (540, 1, vec![method(BasicRecover { requeue: false }.into())]),
    ];
    for (case, (code, channel, frames)) in cases.into_iter().enumerate() {
        let mut client = fixture.gateway.connect().await;
        for frame in frames {
            client.send_frame(channel, frame).await;
        }
        assert_eq!(expect_method!(ConnectionClose, client.method().await).reply_code, code, "case {case}");
        client.send_frame(0, method(ConnectionCloseOk {}.into())).await;
        assert_eq!(client.frame().await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn the_messages_of_two_channels_may_interleave() {
    let (_fixture, mut client) = Fixture::with_queue(&[]).await;
    client.open_channel(2).await;
    client.send_frame(1, Payload::Method(to("q").into())).await;
    client.send_frame(1, header(4)).await;
    client.send_frame(1, Payload::Body("la".into())).await;
    client.publish("q", "first").await;
    assert_eq!(client.drain("q").await, ["first"]);
    client.send_frame(1, Payload::Body("st".into())).await;
    client.channel = 1;
    assert_eq!(client.drain("q").await, ["last"]);
}

#[tokio::test(start_paused = true)]
async fn a_channel_that_both_sides_close_at_once_can_be_opened_again() {
    let (_fixture, mut client) = Fixture::with_queue(&[]).await;
    client.ack(7, false).await;
    client.publish("q", "ignored").await;
    let close = expect_method!(ChannelClose, client.call(ChannelClose::default()).await);
    assert_eq!((close.reply_code, close.class_id, close.method_id), (406, 60, 80));
    expect_method!(ChannelCloseOk, client.call(ChannelCloseOk {}).await);
    client.open_channel(1).await;
    assert_eq!(client.ready_count("q").await, 0);
}

#[tokio::test(start_paused = true)]
async fn what_was_sent_before_the_end_of_a_connection_is_carried_out() {
    for is_clean in [true, false] {
        let (fixture, mut client) = Fixture::with_queue(&["a", "b"]).await;
        client.consume("q").await;
        client.deliveries(2).await;
        client.ack(1, false).await;
        client.publish("q", "c").await;
        if is_clean {
            client.channel = 0;
            expect_method!(ConnectionCloseOk, client.call(ConnectionClose::default()).await);
        } else {
            drop(client);
            sleep(Duration::from_millis(500)).await;
        }
        assert_eq!(fixture.gateway.connect().await.drain("q").await, ["b", "c"]);
        assert_eq!(fixture.gateway.metric("phalanx_amqp_consumers"), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_writes_on_after_its_close_still_gets_the_answer() {
    let (_fixture, mut client) = Fixture::with_queue(&[]).await;
    client.send_frame(0, Payload::Method(ConnectionClose::default().into())).await;
    client.publish("q", &"x".repeat(1_000_000)).await;
    expect_method!(ConnectionCloseOk, client.method().await);
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_returns_deliveries_and_tells_clients_to_reconnect() {
    let (fixture, mut client) = Fixture::with_queue(&["a"]).await;
    client.consume("q").await;
    client.deliveries(1).await;
    fixture.gateway.shutdown.cancel();
    assert_eq!(expect_method!(ConnectionClose, client.method().await).reply_code, 320);
    let other = TestGateway::start(&fixture.native, Settings::default(), OpenDirectory);
    assert_eq!(other.connect().await.drain("q").await, ["a"]);
}
