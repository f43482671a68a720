//! What operators see and change. `clients/test_operating.py` has access rules and several nodes.

mod connections;
mod definitions;
mod routing;

use phalanx_gateway::objects::{Change, Definition, ObjectError, ObjectId, Objects, Query};
use phalanx_gateway_amqp091::codec::FieldTable;
use phalanx_gateway_amqp091::codec::method::QueueBind;
use serde_json::Value as Json;

use crate::support::{Fixture, TestClient, expect_method};

/// An operator, and a client beside.
struct Operator {
    fixture: Fixture,
    objects: Objects,
    client: TestClient,
}

impl Operator {
    async fn start() -> Self {
        let fixture = Fixture::start().await;
        Self { objects: fixture.gateway.objects().await, client: fixture.gateway.connect().await, fixture }
    }

    async fn apply(
        &self,
        kind: &str,
        name: &str,
        spec: Json,
        is_dry_run: bool,
    ) -> Result<Change, ObjectError> {
        self.objects.apply("amqp", "default", &definition(kind, name, spec), is_dry_run).await
    }

    async fn create(&self, kind: &str, name: &str, spec: Json) {
        assert_eq!(self.apply(kind, name, spec, false).await.unwrap(), Change::Created);
    }

    /// Declares a queue without arguments, and binds it.
    async fn add_queue(&mut self, exchange: &str, queue: &str, key: &str, arguments: FieldTable) {
        self.client.declare(queue, FieldTable::default()).await;
        self.bind(exchange, queue, key, arguments).await;
    }

    async fn bind(&mut self, exchange: &str, queue: &str, key: &str, arguments: FieldTable) {
        let [exchange, queue, routing_key] = [exchange, queue, key].map(str::to_owned);
        let bind = QueueBind { exchange, queue, routing_key, arguments, ..Default::default() };
        expect_method!(QueueBindOk, self.client.call(bind).await);
    }

    async fn names(&self, query: Query) -> Vec<String> {
        let page = self.objects.list("amqp", &query).await.unwrap();
        page.objects.into_iter().map(|object| object.id.name).collect()
    }
}

fn definition(kind: &str, name: &str, spec: Json) -> Definition {
    Definition::new(kind, name, serde_json::from_value(spec).unwrap())
}

fn id(kind: &str, name: &str) -> ObjectId {
    ObjectId::new("amqp", kind, "default", name)
}
