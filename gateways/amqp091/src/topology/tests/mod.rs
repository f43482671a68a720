//! Two gateways on one node in memory. Time is simulated.

mod added_settings;
mod dead_letters;
mod delays;
mod foreign_letters;
mod foreign_queues;
mod policy_changes;
mod queues;
mod routing;
mod upgrade;

use std::time::Duration;

use phalanx_client::{Client, Delivery};
use phalanx_gateway::{Features, OpenDirectory};
use phalanx_memory::MemoryBroker;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::*;
use crate::codec::{FieldTable, Properties};

/// Longer than two sweeps.
const SWEPT: Duration = Duration::from_secs(50);

struct Fixture {
    broker: MemoryBroker,
    client: Client,
    gateways: [Topology; 2],
    /// A session of the first gateway.
    one: Session,
    /// A session of the second gateway.
    other: Session,
}

impl Fixture {
    async fn start() -> Self {
        Self::on(MemoryBroker::start().await.unwrap()).await
    }

    async fn on(broker: MemoryBroker) -> Self {
        let client = broker.client().await.unwrap();
        let callers = Callers::new(client.clone(), OpenDirectory, Features::newest());
        let memory = RelayMemory::new(phalanx_gateway::MemoryShare::default().pool("moves", None));
        let gateways = [(); 2]
            .map(|()| Topology::start(callers.clone(), Vec::new(), memory.clone(), CancellationToken::new()));
        let one = gateways[0].open(&Caller::default(), ROOT).await.unwrap();
        let other = gateways[1].open(&Caller::default(), ROOT).await.unwrap();
        Self { broker, client, gateways, one, other }
    }

    async fn queue(&self, name: &str, arguments: Value) {
        declare(&self.one, name, "durable", arguments).await.unwrap();
    }

    async fn exchange(&self, name: &str, kind: &str, arguments: Value) {
        let (auto_delete, arguments) = (name.starts_with("auto"), &table(&arguments));
        let declaration =
            ExchangeDeclaration { kind, durable: true, auto_delete, internal: false, arguments };
        self.one.exchanges().declare(name, declaration).await.unwrap();
    }

    async fn bind(&self, source: &str, queue: &str, key: &str) {
        self.one
            .bindings()
            .add(source, Destination::Queue(queue.into()), key, &FieldTable::default())
            .await
            .unwrap();
    }

    async fn link(&self, source: &str, exchange: &str, key: &str) {
        self.one
            .bindings()
            .add(source, Destination::Exchange(exchange.into()), key, &FieldTable::default())
            .await
            .unwrap();
    }

    /// The queues that the second gateway finds.
    async fn targets(&self, exchange: &str, key: &str) -> String {
        let mut route = self
            .other
            .exchanges()
            .route(exchange, key, &Properties::default(), &[], Instant::now())
            .await
            .unwrap();
        route.queues.sort();
        route.queues.join(" ")
    }

    async fn next(&self, queue: &str) -> Option<Delivery> {
        self.client.receiver(queue).receive(1, Duration::from_secs(10)).await.unwrap().pop()
    }

    async fn record_count(&self) -> usize {
        self.client.records().list(records::KIND, "").await.unwrap().len()
    }
}

async fn declare(session: &Session, name: &str, flags: &str, arguments: Value) -> Result<QueueStatus> {
    let [durable, exclusive, auto_delete] =
        ["durable", "exclusive", "auto-delete"].map(|flag| flags.contains(flag));
    session
        .queues()
        .declare(name, QueueDeclaration { durable, exclusive, auto_delete, arguments: &table(&arguments) })
        .await
}

fn table(object: &Value) -> FieldTable {
    arguments::to_table(object.as_object().unwrap())
}
