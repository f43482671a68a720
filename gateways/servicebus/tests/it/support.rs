//! A gateway on a node in memory, and what tests send to it.

use phalanx_client::Client;
use phalanx_gateway::{Directory, OpenDirectory, Peer};
use phalanx_gateway_servicebus::{ServiceBusGateway, Settings};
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
        let gateway = GatewayHandle::start::<ServiceBusGateway>(&native, settings, directory);
        Self { native, gateway, broker }
    }

    pub async fn connect(&self) -> RawClient {
        RawClient::new(self.gateway.socket(Peer::default())).open("localhost").await
    }

    /// `kind` is `Queue`, `Topic`, `Subscription` or `Rule`, and `properties` are elements of XML.
    pub async fn create(&self, kind: &str, path: &str, properties: &str) {
        let response =
            self.gateway.http(&format!("PUT /{path}"), &["host: localhost"], &entry(kind, properties)).await;
        assert_eq!(response.status, 201, "{}", response.text);
    }
}

pub fn entry(kind: &str, properties: &str) -> String {
    format!(
        "<entry xmlns='http://www.w3.org/2005/Atom'><content type='application/xml'><{kind}Description \
         xmlns='http://schemas.microsoft.com/netservices/2010/10/servicebus/connect'>{properties}\
         </{kind}Description></content></entry>"
    )
}
