//! The gateway that docs/internals/first-change.md builds. `testing/checks/manual.py` compares the two.
#![allow(clippy::unwrap_used)]

mod connection;
mod declarations;
mod forwarder;
mod start;

use std::time::Duration;

use phalanx_client::Client;
use phalanx_gateway::{OpenDirectory, Peer};
use phalanx_gateway_testkit::{GatewayHandle, PATIENCE, start_node};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, DuplexStream};
use tokio::time::{sleep, timeout};

use start::{Config, LineGateway};

struct LineClient(BufReader<DuplexStream>);

impl LineClient {
    async fn connect(gateway: &GatewayHandle) -> Self {
        let mut client = Self(BufReader::new(gateway.socket(Peer::default())));
        client.say("ann secret").await;
        client
    }

    async fn say(&mut self, line: &str) {
        self.0.write_all(format!("{line}\n").as_bytes()).await.unwrap();
    }

    async fn ask(&mut self, line: &str) -> String {
        self.say(line).await;
        let mut response = String::new();
        timeout(PATIENCE, self.0.read_line(&mut response)).await.unwrap().unwrap();
        response.trim_end().to_owned()
    }
}

/// The number of stored messages, once the gateway has had time for its work.
async fn stored_count(native: &Client, queue: &str) -> u64 {
    sleep(Duration::from_secs(30)).await;
    let info = native.admin().queue_info(queue).await.unwrap();
    info.ready + info.leased
}

#[tokio::test(start_paused = true)]
async fn messages_are_stored_forwarded_and_delivered_in_order() {
    let (_broker, native) = start_node().await;
    let gateway = GatewayHandle::start::<LineGateway>(&native, Config::default(), OpenDirectory);
    let mut producer = LineClient::connect(&gateway).await;
    for request in ["DECLARE in", "SEND in first one", "SEND in second", "SEND in third"] {
        assert_eq!(producer.ask(request).await, "OK");
    }
    assert_eq!(native.admin().declaration_of("in").await.unwrap().1, declarations::queue());
    producer.say("FORWARD in out").await;
    assert_eq!(stored_count(&native, "in").await, 3, "nothing is lost while the target is missing");

    let mut consumer = LineClient::connect(&gateway).await;
    assert_eq!(consumer.ask("DECLARE out").await, "OK");
    assert_eq!(consumer.ask("CONSUME out").await, "first one");
    assert_eq!(consumer.ask("ACK").await, "second");
    assert_eq!(consumer.ask("DROP").await, "third");
    drop(consumer);
    assert_eq!(stored_count(&native, "in").await, 0);
    assert_eq!(stored_count(&native, "out").await, 1, "the unsettled message stays");
}

#[tokio::test(start_paused = true)]
async fn a_send_that_is_not_stored_is_not_confirmed() {
    let (_broker, native) = start_node().await;
    let gateway = GatewayHandle::start::<LineGateway>(&native, Config::default(), OpenDirectory);
    let response = LineClient::connect(&gateway).await.ask("SEND nowhere hello").await;
    assert!(response.starts_with("ERROR") && response.contains("nowhere"), "{response}");
}
