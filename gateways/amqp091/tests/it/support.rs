//! A gateway with a node in memory, and a client that sends exactly the frames that a test names.

use std::ops::Deref;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use phalanx_client::Client;
use phalanx_gateway::{Directory, OpenDirectory, Peer};
use phalanx_gateway_amqp091::codec::method::*;
use phalanx_gateway_amqp091::codec::{
    self, FieldTable, FieldValue, Frame, PROTOCOL_HEADER, Payload, Properties,
};
use phalanx_gateway_amqp091::{AmqpGateway, Settings};
use phalanx_gateway_testkit::{
    GatewayHandle, GatewayParts, MemoryBroker, MemoryCluster, PATIENCE, start_node,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

const FRAME_BYTES: usize = codec::FRAME_BYTES_MIN as usize;

/// The fields of a method that must be of this kind.
macro_rules! expect_method {
    ($kind:ident, $method:expr) => {
        match $method {
            phalanx_gateway_amqp091::codec::Method::$kind(method) => method,
            other => panic!("expected {}, got {other:?}", stringify!($kind)),
        }
    };
}
pub(crate) use expect_method;

pub struct Fixture {
    pub broker: MemoryBroker,
    pub native: Client,
    pub gateway: TestGateway,
}

impl Fixture {
    pub async fn start() -> Self {
        let (broker, native) = start_node().await;
        let gateway = TestGateway::start(&native, Settings::default(), OpenDirectory);
        Self { broker, native, gateway }
    }

    /// Also connects a client, which declares the queue `q` and stores these messages in it.
    pub async fn with_queue(bodies: &[&str]) -> (Self, TestClient) {
        let fixture = Self::start().await;
        let mut client = fixture.gateway.connect().await;
        client.fill("q", bodies).await;
        (fixture, client)
    }
}

/// Serves only the management API.
pub fn start_management(native: &Client, settings: Settings) -> GatewayHandle {
    let (handle, GatewayParts { callers, metrics, shutdown, incoming }) =
        GatewayHandle::new(native, OpenDirectory);
    let gateway = AmqpGateway::new(settings, callers, &metrics, shutdown.clone());
    tokio::spawn(gateway.serve_management(incoming, shutdown));
    handle
}

pub struct TestGateway(pub GatewayHandle);

impl Deref for TestGateway {
    type Target = GatewayHandle;

    fn deref(&self) -> &GatewayHandle {
        &self.0
    }
}

impl TestGateway {
    pub fn start(native: &Client, settings: Settings, directory: impl Directory) -> Self {
        Self(GatewayHandle::start::<AmqpGateway>(native, settings, directory))
    }

    pub fn at(cluster: &MemoryCluster, node_id: u64) -> Self {
        Self(GatewayHandle::start_at::<AmqpGateway>(cluster, node_id, Settings::default(), OpenDirectory))
    }

    /// A client that has sent `connection.start-ok`, and the answer.
    pub async fn log_in(&self, peer: Peer, mechanism: &str, response: &[u8]) -> (TestClient, Method) {
        let mut client = TestClient {
            frame_max: FRAME_BYTES,
            socket: self.socket(peer),
            input: BytesMut::new(),
            channel: 0,
        };
        client.socket.write_all(&PROTOCOL_HEADER).await.unwrap();
        expect_method!(ConnectionStart, client.method().await);
        let names = ["authentication_failure_close", "connection.blocked", "consumer_cancel_notify"];
        let started = ConnectionStartOk {
            client_properties: table([("capabilities", table(names.map(|name| (name, true.into()))).into())]),
            mechanism: mechanism.to_owned(),
            response: Bytes::copy_from_slice(response),
            locale: "en_US".to_owned(),
        };
        let answer = client.call(started).await;
        (client, answer)
    }

    /// A client without heartbeats whose channel 1 is open.
    pub async fn connect(&self) -> TestClient {
        self.log_in(Peer::default(), "PLAIN", b"\0guest\0guest").await.0.open(0).await
    }
}

pub struct TestClient {
    pub socket: DuplexStream,
    /// The channel that it sends on.
    pub channel: u16,
    /// The largest frame that it reads.
    pub frame_max: usize,
    input: BytesMut,
}

impl TestClient {
    /// Finishes the handshake, and opens channel 1.
    pub async fn open(mut self, heartbeat: u16) -> Self {
        self.send(ConnectionTuneOk { channel_max: 100, frame_max: FRAME_BYTES as u32, heartbeat }).await;
        expect_method!(
            ConnectionOpenOk,
            self.call(ConnectionOpen { virtual_host: "/".into(), ..Default::default() }).await
        );
        self.open_channel(1).await;
        self
    }

    pub async fn open_channel(&mut self, channel: u16) {
        self.channel = channel;
        expect_method!(ChannelOpenOk, self.call(ChannelOpen::default()).await);
    }

    pub async fn send_frame(&mut self, channel: u16, payload: Payload) {
        let mut bytes = BytesMut::new();
        Frame { channel, payload }.encode(&mut bytes);
        self.socket.write_all(&bytes).await.unwrap();
    }

    pub async fn send(&mut self, method: impl Into<Method>) {
        self.send_frame(self.channel, Payload::Method(method.into())).await;
    }

    /// `None`: the gateway has closed the socket.
    pub async fn frame(&mut self) -> Option<Payload> {
        loop {
            if let Some(frame) = Frame::decode(&mut self.input, self.frame_max - 8).unwrap() {
                return Some(frame.payload);
            }
            let read = tokio::time::timeout(PATIENCE, self.socket.read_buf(&mut self.input)).await;
            if read.expect("the gateway sends nothing").unwrap() == 0 {
                return None;
            }
        }
    }

    pub async fn method(&mut self) -> Method {
        match self.frame().await {
            Some(Payload::Method(method)) => method,
            other => panic!("expected a method, got {other:?}"),
        }
    }

    pub async fn call(&mut self, method: impl Into<Method>) -> Method {
        self.send(method).await;
        self.method().await
    }

    pub async fn expect_silence(&mut self) {
        let frame = tokio::time::timeout(Duration::from_secs(1), self.frame()).await;
        assert!(frame.is_err(), "expected nothing, got {frame:?}");
    }

    /// The text with which the gateway closes the channel. Opens the channel again.
    pub async fn channel_error(&mut self) -> String {
        let close = expect_method!(ChannelClose, self.method().await);
        self.send(ChannelCloseOk {}).await;
        self.open_channel(self.channel).await;
        close.reply_text
    }

    /// The message that follows a method.
    pub async fn content(&mut self) -> (Properties, String) {
        let Some(Payload::Header { body_bytes, properties }) = self.frame().await else {
            panic!("no header")
        };
        let mut body = Vec::new();
        while (body.len() as u64) < body_bytes {
            let Some(Payload::Body(part)) = self.frame().await else { panic!("no body") };
            body.extend_from_slice(&part);
        }
        (Properties::decode(properties).unwrap(), String::from_utf8(body).unwrap())
    }

    pub async fn declare(&mut self, queue: &str, arguments: FieldTable) {
        expect_method!(
            QueueDeclareOk,
            self.call(QueueDeclare { queue: queue.into(), durable: true, arguments, ..Default::default() })
                .await
        );
    }

    /// Declares a queue, and stores messages in it.
    pub async fn fill(&mut self, queue: &str, bodies: &[&str]) {
        self.declare(queue, table([])).await;
        for body in bodies {
            self.publish(queue, body).await;
        }
        assert_eq!(self.ready_count(queue).await, bodies.len());
    }

    pub async fn ready_count(&mut self, queue: &str) -> usize {
        let declare = QueueDeclare { queue: queue.into(), passive: true, ..Default::default() };
        expect_method!(QueueDeclareOk, self.call(declare).await).message_count as usize
    }

    pub async fn publish(&mut self, queue: &str, body: &str) {
        self.publish_with(to(queue), &Properties::default(), body).await;
    }

    pub async fn publish_with(&mut self, method: BasicPublish, properties: &Properties, body: &str) {
        let mut bytes = BytesMut::new();
        codec::write_method(&mut bytes, self.channel, &method.into());
        codec::write_content(&mut bytes, self.channel, properties, body.as_bytes(), FRAME_BYTES);
        self.socket.write_all(&bytes).await.unwrap();
    }

    /// Publishes a mandatory message that reaches the queue after half a second.
    pub async fn publish_delayed(&mut self, queue: &str, body: &str) {
        let declare = ExchangeDeclare {
            exchange: "later".into(),
            kind: "x-delayed-message".into(),
            arguments: table([("x-delayed-type", "direct".into())]),
            ..Default::default()
        };
        expect_method!(ExchangeDeclareOk, self.call(declare).await);
        let bind = QueueBind {
            queue: queue.into(),
            exchange: "later".into(),
            routing_key: queue.into(),
            ..Default::default()
        };
        expect_method!(QueueBindOk, self.call(bind).await);
        let properties = Properties { headers: Some(table([("x-delay", 500.into())])), ..Default::default() };
        let publish = BasicPublish { exchange: "later".into(), mandatory: true, ..to(queue) };
        self.publish_with(publish, &properties, body).await;
    }

    /// Whether each of the first `count` publishes of the channel was acked.
    pub async fn confirms(&mut self, count: usize) -> Vec<bool> {
        let mut confirms = Vec::new();
        while confirms.len() < count {
            let (tag, multiple, is_ack) = match self.method().await {
                Method::BasicAck(ack) => (ack.delivery_tag as usize, ack.multiple, true),
                other => (expect_method!(BasicNack, other).delivery_tag as usize, false, false),
            };
            assert!(tag == confirms.len() + 1 || (multiple && tag > confirms.len()), "{tag} is out of order");
            confirms.resize(tag, is_ack);
        }
        confirms
    }

    pub async fn qos(&mut self, prefetch_count: u16, global: bool) {
        expect_method!(BasicQosOk, self.call(BasicQos { prefetch_size: 0, prefetch_count, global }).await);
    }

    /// Returns the consumer tag.
    pub async fn consume(&mut self, queue: &str) -> String {
        expect_method!(BasicConsumeOk, self.call(from(queue)).await).consumer_tag
    }

    /// The bodies of the next deliveries. A redelivered one ends with `*`.
    pub async fn deliveries(&mut self, count: usize) -> Vec<String> {
        let mut bodies = Vec::new();
        for _ in 0..count {
            let is_redelivered = expect_method!(BasicDeliver, self.method().await).redelivered;
            bodies.push(self.content().await.1 + if is_redelivered { "*" } else { "" });
        }
        bodies
    }

    pub async fn ack(&mut self, delivery_tag: u64, multiple: bool) {
        self.send(BasicAck { delivery_tag, multiple }).await;
    }

    pub async fn get(&mut self, queue: &str, no_ack: bool) -> Option<(BasicGetOk, Properties, String)> {
        let got = match self.call(BasicGet { ticket: 0, queue: queue.into(), no_ack }).await {
            Method::BasicGetEmpty(_) => return None,
            other => expect_method!(BasicGetOk, other),
        };
        let (properties, body) = self.content().await;
        Some((got, properties, body))
    }

    /// Removes the ready messages of a queue, and returns their bodies.
    pub async fn drain(&mut self, queue: &str) -> Vec<String> {
        let mut bodies = Vec::new();
        while let Some((.., body)) = self.get(queue, true).await {
            bodies.push(body);
        }
        bodies
    }
}

pub fn to(queue: &str) -> BasicPublish {
    BasicPublish { routing_key: queue.into(), ..Default::default() }
}

pub fn from(queue: &str) -> BasicConsume {
    BasicConsume { queue: queue.into(), ..Default::default() }
}

pub fn table<const N: usize>(entries: [(&str, FieldValue); N]) -> FieldTable {
    FieldTable(entries.map(|(name, value)| (name.to_owned(), value)).into())
}
