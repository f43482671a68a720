//! How a node or `phalanx dev` configures and starts this gateway.

use std::sync::Arc;

use futures::future::BoxFuture;
use phalanx_amqp10_wire::{AMQP_HEADER, SASL_HEADER};
use phalanx_client::{Annotations, Client};
use phalanx_gateway::config::{ConfigError, NodeSettings};
use phalanx_gateway::inspect::MessageInspector;
use phalanx_gateway::objects::{Kind, Owner, Stored};
use phalanx_gateway::upgrade::{LevelStep, UpgradePreview};
use phalanx_gateway::{Environment, Gateway, GatewayContext, ListenerSpec, Transport};
use phalanx_gateway_amqp10_kit::port;

use crate::{Settings, State, listener, objects};

/// The ports and the key are those of Microsoft's emulator.
const MAIN: ListenerSpec = ListenerSpec {
    key: "gateway.servicebus.listen",
    transport: Transport::Tcp,
    title: "Service Bus",
    dev_port: 5672,
    dev_hint: "Endpoint=sb://{address};SharedAccessKeyName=RootManageSharedAccessKey;\
               SharedAccessKey=SAS_KEY_VALUE;UseDevelopmentEmulator=true",
};
const ADMIN: ListenerSpec = ListenerSpec {
    key: "gateway.servicebus.admin_listen",
    transport: Transport::Http,
    title: "Service Bus API",
    dev_port: 5300,
    dev_hint: "the same string, or {address}; for https, trust {certificate}",
};

/// The gateway for clients of Azure Service Bus.
#[non_exhaustive]
pub struct ServiceBusGateway;

impl Gateway for ServiceBusGateway {
    const NAME: &'static str = "servicebus";
    const SYSTEM: &'static str = "Azure Service Bus";
    const INSPECTOR: Option<&'static dyn MessageInspector> = Some(&crate::inspect::Inspector);
    const LISTENERS: &'static [ListenerSpec] = &[MAIN, ADMIN];
    /// One connection string serves all clients of an SDK: AMQP, HTTP, and HTTP in TLS.
    const SHARED_PORT_PREFIXES: &'static [&'static [u8]] =
        &[&SASL_HEADER, &AMQP_HEADER, b"GET ", b"PUT ", b"POST ", b"DELETE ", port::CLIENT_HELLO];
    const DEV_CERTIFICATE_VARIABLE: Option<&'static str> = Some("SERVICEBUS_CA_FILE");
    const KINDS: &'static [Kind] = objects::KINDS;
    type Config = Settings;

    fn check(settings: &Settings, _: &NodeSettings) -> Result<(), ConfigError> {
        settings.check()
    }

    fn dev_environment(_: &Settings, address: &dyn Fn(&ListenerSpec) -> String) -> Environment {
        vec![("SERVICEBUS_CONNECTION_STRING", MAIN.dev_hint.replace("{address}", &address(&MAIN)))]
    }

    fn preview_upgrade(client: Client, step: LevelStep) -> UpgradePreview {
        Box::pin(crate::upgrade::preview_upgrade(client, step))
    }

    fn owner_of(stored: &Stored, annotations: &Annotations) -> Option<Owner> {
        objects::owner_of(stored, annotations)
    }

    fn start(settings: Settings, context: GatewayContext) -> BoxFuture<'static, ()> {
        let state = Arc::new(State::new(settings, &context));
        context.objects.serve(Arc::new(objects::source(&state)));
        port::serve(listener::endpoint(state), context)
    }
}

/// The connection string for an access key. `endpoint` is a host or a URL; `amqp://` and `http://` mean that
/// it has no TLS. `None`: it is neither.
#[must_use]
pub fn connection_string(endpoint: &str, key_id: &str, secret: &str) -> Option<String> {
    let (scheme, host) = endpoint.split_once("://").unwrap_or(("sb", endpoint));
    let host = host.trim_end_matches('/');
    let options = match scheme.to_ascii_lowercase().as_str() {
        "sb" | "amqps" | "https" => "",
        "amqp" | "http" => ";UseDevelopmentEmulator=true",
        _ => return None,
    };
    let is_host = host.parse::<http::uri::Authority>().is_ok() && !host.contains([';', '=', '@']);
    is_host.then(|| {
        format!("Endpoint=sb://{host}/;SharedAccessKeyName={key_id};SharedAccessKey={secret}{options}")
    })
}
