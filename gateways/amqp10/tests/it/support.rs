//! A gateway on a node in memory.

use std::time::Duration;

use phalanx_amqp10_wire::Open;
use phalanx_client::Client;
use phalanx_gateway::{Directory, OpenDirectory, Peer};
use phalanx_gateway_amqp10::{Amqp10Gateway, Settings};
pub use phalanx_gateway_testkit::amqp10::{RawClient, message, receiver, sender};
use phalanx_gateway_testkit::{GatewayHandle, MemoryBroker, start_node};

pub struct Fixture {
    pub native: Client,
    pub gateway: GatewayHandle,
    pub broker: MemoryBroker,
}

impl Fixture {
    pub async fn start() -> Self {
        Self::start_with(Settings::default(), OpenDirectory).await
    }

    pub async fn start_with(settings: Settings, directory: impl Directory) -> Self {
        let (broker, native) = start_node().await;
        let gateway = GatewayHandle::start::<Amqp10Gateway>(&native, settings, directory);
        Self { native, gateway, broker }
    }

    pub async fn start_at_level(level: u32) -> Self {
        let broker = MemoryBroker::start_at_level(level).await.unwrap();
        let native = broker.client().await.unwrap();
        let gateway = GatewayHandle::start_at_level::<Amqp10Gateway>(level, &native, Settings::default());
        Self { native, gateway, broker }
    }

    /// Removes the messages of a queue through the native API, one at a time. Returns their bodies.
    pub async fn take_all(&self, queue: &str) -> Vec<String> {
        let receiver = self.native.receiver(queue).auto_ack();
        let mut bodies = Vec::new();
        while let Some(one) = receiver.receive(1, Duration::from_secs(2)).await.unwrap().pop() {
            bodies.push(String::from_utf8_lossy(&one.message().body).into_owned());
        }
        bodies
    }

    pub async fn connect(&self) -> RawClient {
        self.connect_as("tests").await
    }

    pub async fn connect_as(&self, client_id: &str) -> RawClient {
        let open = Open { container_id: client_id.to_owned(), ..Open::default() };
        RawClient::new(self.gateway.socket(Peer::default())).open_with(open).await
    }
}
