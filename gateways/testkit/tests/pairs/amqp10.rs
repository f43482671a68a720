//! The two gateways on AMQP 1.0: Service Bus, and the one for all other clients.

use futures::FutureExt as _;
use futures::future::LocalBoxFuture;
use phalanx_amqp10_wire::{Body, DeliveryState, Message, Properties, Value};
use phalanx_client::headers::amqp10::{SECTIONS, USER_ID};
use phalanx_client::headers::dead_letter::{ATTEMPTS, HISTORY, ORIGIN, QUEUE, REASON};
use phalanx_client::{Client, QueueSettings};
use phalanx_gateway::{Gateway, OpenDirectory, Peer};
use phalanx_gateway_amqp10::Amqp10Gateway;
use phalanx_gateway_servicebus::ServiceBusGateway;
use phalanx_gateway_testkit::GatewayHandle;
use phalanx_gateway_testkit::amqp10::{RawClient, receiver, sender};

use crate::{Adapter, FORGED, Header, ODD_KEY, Shown, header};

pub struct Amqp10 {
    name: &'static str,
    gateway: GatewayHandle,
    last: Message,
}

impl Amqp10 {
    pub async fn start<G: Gateway>(native: &Client) -> Self {
        native.admin().create_queue(G::NAME, QueueSettings::default()).await.unwrap();
        let gateway = GatewayHandle::start::<G>(native, G::Config::default(), OpenDirectory);
        Self { name: G::NAME, gateway, last: Message::default() }
    }

    async fn connect(&self) -> RawClient {
        RawClient::new(self.gateway.socket(Peer::default())).open("localhost").await
    }

    async fn transfer(&self, message: Message) -> Result<(), String> {
        let mut client = self.connect().await;
        let link = client.attach(sender(self.name)).await.unwrap();
        match client.send(link, &message).await {
            DeliveryState::Accepted => Ok(()),
            other => Err(format!("{other:?}")),
        }
    }
}

impl Adapter for Amqp10 {
    fn name(&self) -> &'static str {
        self.name
    }

    fn forgeries(&self) -> Vec<Header> {
        let mut kept = Message::default();
        kept.message_annotations.push(Value::symbol("x-opt-sequence-number"), FORGED);
        vec![
            header(SECTIONS, kept.to_bytes()),
            header(USER_ID, FORGED),
            header(QUEUE, FORGED),
            header(REASON, "rejected"),
            header(ATTEMPTS, "5"),
            header(ORIGIN, "1 1 1"),
            header(HISTORY, "1 rejected 5 forged"),
        ]
    }

    fn send<'a>(&'a mut self, headers: &'a [Header]) -> LocalBoxFuture<'a, Result<(), String>> {
        // IBM's REST API returns only text, and a `data` section is bytes.
        let mut sent = Message { body: Body::Value("body".into()), ..Message::default() };
        for (name, value) in headers {
            let value = str::from_utf8(value).map_or_else(|_| Value::Binary(value.clone()), Value::from);
            sent.application_properties.push(name.as_str(), value);
        }
        // Service Bus passes a user id on without a check, and its clients know that.
        let user_id = (self.name == ServiceBusGateway::NAME).then(|| FORGED.into());
        sent.properties =
            Some(Properties { user_id, group_id: Some(ODD_KEY.to_owned()), ..Properties::default() });
        self.transfer(sent).boxed_local()
    }

    fn receive(&mut self) -> LocalBoxFuture<'_, Shown> {
        Box::pin(async {
            let mut client = self.connect().await;
            let link = client.attach(receiver(self.name)).await.unwrap();
            client.flow(link, 1, false).await;
            let received = client.receive(link).await;
            assert_eq!(client.settle(&received, DeliveryState::Accepted).await, DeliveryState::Accepted);
            self.last = received.message;
            let mut shown = Shown::default();
            let annotations = self.last.message_annotations.iter().filter_map(|(_, value)| value.as_str());
            shown.claims.extend(annotations.map(|text| text.to_owned().into()));
            if self.name == Amqp10Gateway::NAME {
                // Only that user could send it on.
                shown.claims.extend(self.last.properties.get_or_insert_default().user_id.take());
            }
            for (name, value) in self.last.application_properties.clone() {
                let name = name.as_str().unwrap();
                shown.names.push(name.to_owned());
                shown.headers.push(match value {
                    Value::String(text) => header(name, text),
                    Value::Binary(bytes) => header(name, bytes),
                    other => panic!("property {name} is {other:?}"),
                });
            }
            shown
        })
    }

    fn send_on(&mut self) -> LocalBoxFuture<'_, Result<(), String>> {
        self.transfer(self.last.clone()).boxed_local()
    }
}
