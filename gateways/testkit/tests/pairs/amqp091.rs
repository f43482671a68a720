//! AMQP 0-9-1.

#[allow(dead_code)]
#[path = "../../../amqp091/tests/it/support.rs"]
pub mod support;

use futures::FutureExt as _;
use futures::future::LocalBoxFuture;
use phalanx_client::Client;
use phalanx_client::headers::amqp091::PROPERTIES;
use phalanx_gateway::OpenDirectory;
use phalanx_gateway_amqp091::Settings;
use phalanx_gateway_amqp091::codec::method::ConfirmSelect;
use phalanx_gateway_amqp091::codec::{FieldTable, FieldValue, Method, Properties};
use support::{TestGateway, expect_method, table, to};

use crate::{Adapter, FORGED, Header, Shown, header};

const QUEUE: &str = "amqp091";

pub struct Amqp {
    gateway: TestGateway,
    last: Properties,
}

impl Amqp {
    pub async fn start(native: &Client) -> Self {
        let gateway = TestGateway::start(native, Settings::default(), OpenDirectory);
        gateway.connect().await.declare(QUEUE, table([])).await;
        Self { gateway, last: Properties::default() }
    }

    async fn publish(&self, properties: Properties) -> Result<(), String> {
        let mut client = self.gateway.connect().await;
        expect_method!(ConfirmSelectOk, client.call(ConfirmSelect::default()).await);
        client.publish_with(to(QUEUE), &properties, "body").await;
        match client.method().await {
            Method::BasicAck(_) => Ok(()),
            other => Err(expect_method!(ChannelClose, other).reply_text),
        }
    }
}

impl Adapter for Amqp {
    fn name(&self) -> &'static str {
        QUEUE
    }

    fn forgeries(&self) -> Vec<Header> {
        let properties = Properties { user_id: Some(FORGED.into()), ..Properties::default() };
        vec![header(PROPERTIES, properties.to_bytes()), header("added", "v")]
    }

    fn server_headers(&self) -> &'static [&'static str] {
        &["x-death", "x-first-death-queue", "x-last-death-reason", "x-delivery-count"]
    }

    fn send<'a>(&'a mut self, headers: &'a [Header]) -> LocalBoxFuture<'a, Result<(), String>> {
        let fields =
            headers.iter().map(|(name, value)| (name.clone(), FieldValue::LongString(value.clone())));
        let headers = Some(FieldTable(fields.collect()));
        self.publish(Properties { headers, ..Properties::default() }).boxed_local()
    }

    fn receive(&mut self) -> LocalBoxFuture<'_, Shown> {
        Box::pin(async {
            let (got, properties, _) = self.gateway.connect().await.get(QUEUE, true).await.unwrap();
            let mut shown = Shown::default();
            shown.claims.push(got.exchange.into());
            shown.claims.extend(properties.user_id.clone());
            for (name, value) in properties.headers.clone().unwrap_or_default().0 {
                let (FieldValue::LongString(value) | FieldValue::ByteArray(value)) = value else {
                    panic!("header {name} is {value:?}")
                };
                shown.headers.push(header(name.strip_prefix("escaped-").unwrap_or(&name), value));
                shown.names.push(name);
            }
            self.last = properties;
            shown
        })
    }

    fn send_on(&mut self) -> LocalBoxFuture<'_, Result<(), String>> {
        // As in RabbitMQ, nobody may publish with another's name.
        self.publish(Properties { user_id: None, ..self.last.clone() }).boxed_local()
    }
}
