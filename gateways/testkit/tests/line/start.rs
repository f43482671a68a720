//! What the host needs to run the gateway.

use std::sync::Arc;

use futures::future::BoxFuture;
use phalanx_gateway::config::{ConfigError, NodeSettings, require_within};
use phalanx_gateway::publish::Publisher;
use phalanx_gateway::relay::RelayMemory;
use phalanx_gateway::{Callers, Gateway, GatewayContext, ListenerSpec, MemoryPool, Transport};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::connection;

const LISTENER: ListenerSpec = ListenerSpec {
    key: "gateway.line.listen",
    transport: Transport::Tcp,
    title: "Line",
    dev_port: 7070,
    dev_hint: "telnet://{address}",
};

pub struct LineGateway;

#[derive(Deserialize, Serialize)]
#[serde(default)]
pub struct Config {
    pub connections: u32,
}

impl Default for Config {
    fn default() -> Self {
        Self { connections: 1_024 }
    }
}

/// What all connections share.
pub struct State {
    pub callers: Callers,
    pub publisher: Publisher,
    pub deliveries: MemoryPool,
    pub relays: RelayMemory,
    pub shutdown: CancellationToken,
}

impl Gateway for LineGateway {
    const NAME: &'static str = "line";
    const SYSTEM: &'static str = "Line";
    const LISTENERS: &'static [ListenerSpec] = &[LISTENER];
    type Config = Config;

    fn check(config: &Config, _: &NodeSettings) -> Result<(), ConfigError> {
        require_within("gateway.line.connections", config.connections.into(), 1..=1_000_000)
    }

    fn start(config: Config, mut context: GatewayContext) -> BoxFuture<'static, ()> {
        let listener = context.take_listener(LISTENER.key).expect("a gateway is started with a listener");
        let opened = context.metrics.counter("phalanx_line_connections_total", "Connections opened.");
        let slots = Arc::new(Semaphore::new(config.connections as usize));
        let memory = &context.node.memory;
        let state = Arc::new(State {
            callers: context.callers,
            publisher: Publisher::new(memory.pool("calls", None), context.shutdown.clone()),
            deliveries: memory.pool("deliveries", None),
            relays: RelayMemory::new(memory.pool("relays", None)),
            shutdown: context.shutdown,
        });
        Box::pin(async move {
            let serve = |accepted| {
                opened.inc();
                connection::serve(accepted, Arc::clone(&state))
            };
            phalanx_gateway::accept(listener.clients, slots, &state.shutdown, serve).await;
        })
    }
}
