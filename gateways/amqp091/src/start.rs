//! How a node or `phalanx dev` configures and starts this gateway.

use std::sync::Arc;

use futures::future::{BoxFuture, OptionFuture};
use futures::{StreamExt as _, stream};
use phalanx_client::{Annotations, Client};
use phalanx_gateway::config::{ConfigError, NodeSettings};
use phalanx_gateway::inspect::MessageInspector;
use phalanx_gateway::objects::{Kind, Owner, Stored};
use phalanx_gateway::upgrade::{LevelStep, UpgradePreview};
use phalanx_gateway::{Environment, Gateway, GatewayContext, ListenerSpec, Transport};
use phalanx_gateway_amqp10_kit::rabbitmq::Broker;

use crate::config::node_name;
use crate::objects::{self, AmqpObjects};
use crate::topology::records;
use crate::{AmqpGateway, Settings};

const AMQP: ListenerSpec = ListenerSpec {
    key: "gateway.amqp.listen",
    transport: Transport::Tcp,
    title: "RabbitMQ",
    dev_port: 5672,
    dev_hint: "amqp://guest:guest@{address}/",
};
const MANAGEMENT: ListenerSpec = ListenerSpec {
    key: "gateway.amqp.management_listen",
    transport: Transport::Http,
    title: "RabbitMQ's API",
    dev_port: 15672,
    dev_hint: "http://guest:guest@{address}/api/overview",
};
const PROMETHEUS: ListenerSpec = ListenerSpec {
    key: "gateway.amqp.prometheus_listen",
    transport: Transport::Http,
    title: "RabbitMQ's metrics",
    dev_port: 0,
    dev_hint: "http://{address}/metrics",
};

impl Gateway for AmqpGateway {
    const NAME: &'static str = "amqp";
    const SYSTEM: &'static str = "RabbitMQ";
    const INSPECTOR: Option<&'static dyn MessageInspector> = Some(&crate::inspect::Inspector);
    const LISTENERS: &'static [ListenerSpec] = &[AMQP, MANAGEMENT, PROMETHEUS];
    const KINDS: &'static [Kind] = objects::KINDS;
    const RECORD_KINDS: &'static [&'static str] = &[records::KIND];
    type Config = Settings;

    fn check(settings: &Settings, _: &NodeSettings) -> Result<(), ConfigError> {
        settings.check()
    }

    fn dev_environment(_: &Settings, address: &dyn Fn(&ListenerSpec) -> String) -> Environment {
        vec![
            // Clients differ in what an empty path means.
            ("AMQP_URL", format!("amqp://guest:guest@{}/%2F", address(&AMQP))),
            ("RABBITMQ_MANAGEMENT_URL", format!("http://guest:guest@{}", address(&MANAGEMENT))),
        ]
    }

    fn preview_upgrade(client: Client, step: LevelStep) -> UpgradePreview {
        Box::pin(crate::topology::preview_upgrade(client, step))
    }

    fn owner_of(stored: &Stored, annotations: &Annotations) -> Option<Owner> {
        objects::owner_of(stored, annotations)
    }

    fn start(mut settings: Settings, mut context: GatewayContext) -> BoxFuture<'static, ()> {
        let amqp = context.take_listener(AMQP.key);
        let management = context.take_listener(MANAGEMENT.key);
        let prometheus = context.take_listener(PROMETHEUS.key);
        settings.id_salt = context.cluster_id.to_u128() as u64;
        settings.node_id = context.node.id;
        settings.is_dev = context.node.is_dev;
        settings.memory = context.node.memory;
        settings.console = context.node.console;
        settings.node_name = node_name(context.node.id);
        for (listener, plain, encrypted) in [
            (&amqp, "amqp", "amqp/ssl"),
            (&management, "http", "https"),
            (&prometheus, "http/prometheus", "https/prometheus"),
        ] {
            if let Some(listener) = listener
                && let Ok(address) = listener.address.parse()
            {
                settings.listeners.push((if listener.is_tls { encrypted } else { plain }, address));
            }
        }
        let shutdown = context.shutdown;
        let gateway = Self::new(settings, context.callers, &context.metrics, shutdown.clone());
        context.objects.serve(Arc::new(AmqpObjects::new(gateway.clone())));
        context.interfaces.offer::<dyn Broker>(Arc::new(gateway.clone()));
        let prometheus =
            prometheus.map(|listener| gateway.clone().serve_scrapes(listener.clients, shutdown.clone()));
        let management =
            management.map(|listener| gateway.clone().serve_management(listener.clients, shutdown));
        // Even without a listener, `serve` ends the gateway's background work at the shutdown.
        let clients = amqp.map_or_else(|| stream::pending().boxed(), |listener| listener.clients);
        Box::pin(async move {
            tokio::join!(
                OptionFuture::from(management),
                OptionFuture::from(prometheus),
                gateway.serve(clients)
            );
        })
    }
}
