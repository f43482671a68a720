//! How a node or `phalanx dev` configures and starts this gateway.

use std::sync::Arc;

use futures::future::BoxFuture;
use phalanx_amqp10_wire::{AMQP_HEADER, SASL_HEADER, Symbol, Value};
use phalanx_client::Annotations;
use phalanx_gateway::catalog_objects::CatalogObjects;
use phalanx_gateway::config::{ConfigError, NodeSettings};
use phalanx_gateway::inspect::MessageInspector;
use phalanx_gateway::objects::{Kind, Owner, Stored};
use phalanx_gateway::{Connections, Environment, Gateway, GatewayContext, ListenerSpec, Transport};
use phalanx_gateway_amqp10_kit::connection::{Budgets, FRAME_BYTES_MAX};
use phalanx_gateway_amqp10_kit::port::{self, Endpoint};

use crate::client_id::{DETECTION_POLICY, SOLE_CONNECTION, WEAK_DETECTION};
use crate::subscriptions::feed;
use crate::subscriptions::object::{self, SubscriptionCatalog};
use crate::{Condition, Settings, State};

const MAIN: ListenerSpec = ListenerSpec {
    key: "gateway.amqp10.listen",
    transport: Transport::Tcp,
    title: "AMQP 1.0, JMS",
    dev_port: 5672,
    dev_hint: "amqp://{address}",
};
const CAPABILITIES: [&str; 4] = [SOLE_CONNECTION, "ANONYMOUS-RELAY", "SHARED-SUBS", "DELAYED_DELIVERY"];

/// The gateway for clients of AMQP 1.0.
#[non_exhaustive]
pub struct Amqp10Gateway;

impl Gateway for Amqp10Gateway {
    const NAME: &'static str = "amqp10";
    const SYSTEM: &'static str = "AMQP 1.0";
    const INSPECTOR: Option<&'static dyn MessageInspector> = Some(&crate::inspect::Inspector);
    const LISTENERS: &'static [ListenerSpec] = &[MAIN];
    /// A WebSocket begins with the last.
    const SHARED_PORT_PREFIXES: &'static [&'static [u8]] = &[&SASL_HEADER, &AMQP_HEADER, b"GET "];
    const KINDS: &'static [Kind] = &[object::KIND, Connections::KIND];
    type Config = Settings;

    fn check(settings: &Settings, _: &NodeSettings) -> Result<(), ConfigError> {
        settings.check()
    }

    fn dev_environment(_: &Settings, address: &dyn Fn(&ListenerSpec) -> String) -> Environment {
        vec![("AMQP10_URL", MAIN.dev_hint.replace("{address}", &address(&MAIN)))]
    }

    fn owner_of(stored: &Stored, annotations: &Annotations) -> Option<Owner> {
        object::owner_of(stored, annotations)
    }

    fn start(settings: Settings, context: GatewayContext) -> BoxFuture<'static, ()> {
        let state = Arc::new(State::new(settings, &context));
        if let Some(broker) = &state.rabbitmq
            && !context.listeners.is_empty()
        {
            broker.note_listener();
        }
        let catalog = Box::new(SubscriptionCatalog(Arc::clone(&state)));
        let source = CatalogObjects::of::<Self>(context.callers.clone(), catalog);
        context.objects.serve(Arc::new(source.with_source(Connections::KIND.name, state.clients.clone())));
        let feeds = Box::pin(feed::create_missing(Arc::clone(&state)));
        let feeds = state.shutdown.clone().run_until_cancelled_owned(feeds);
        let serving = port::serve(endpoint(state), context);
        Box::pin(async move {
            tokio::spawn(feeds);
            serving.await;
        })
    }
}

fn endpoint(state: Arc<State>) -> Endpoint {
    let mut settings = port::settings_of(&state.node);
    settings.idle_time_out_ms = state.settings.idle_timeout_ms;
    settings.offered_capabilities = CAPABILITIES.map(Symbol::from).into();
    if let Some(broker) = &state.rabbitmq {
        // RabbitMQ's clients refuse other products, and nothing tells them from other clients.
        settings.properties = broker.properties();
        settings.offered_capabilities.push("LINK_PAIR_V1_0".into());
        // An outcome cannot span frames, so this limits its annotations.
        settings.max_frame_size = FRAME_BYTES_MAX as u32;
    }
    if !state.settings.takeover {
        settings.properties.push(Value::symbol(DETECTION_POLICY), WEAK_DETECTION);
    }
    Endpoint {
        protocol: Amqp10Gateway::NAME,
        settings,
        allows_anonymous: state.settings.allow_anonymous,
        symbol_of: Condition::standard_symbol,
        budgets: Budgets::new(&state.node.memory, &state.metrics.send_bytes, &state.memory),
        connections: state.metrics.connections.clone(),
        service: state,
        claim: None,
        http: None,
    }
}
