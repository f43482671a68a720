//! The `Gateway` implementation: how a node or `phalanx dev` configures and starts this gateway.

use std::time::Duration;

use futures::future::BoxFuture;
use phalanx_client::{Annotations, Client, Message};
use phalanx_gateway::config::{ConfigError, NodeSettings, split_address};
use phalanx_gateway::inspect::MessageInspector;
use phalanx_gateway::objects::{Kind, Owner, Role, Stored};
use phalanx_gateway::upgrade::{LevelStep, UpgradePreview};
use phalanx_gateway::{
    Connections, Environment, Gateway, GatewayContext, ListenerSpec, PART_MARK, Records, Transport,
};

use crate::brokers::Network;
use crate::objects::{GROUP, TOPIC};
use crate::topics::TOPIC_ID_ANNOTATION;
use crate::{KafkaGateway, Settings};

/// The name prefix of the gateway's internal queues and topics, such as the election, the journal and stages.
const INTERNAL_PREFIX: &str = "~gateway.kafka.";
const LISTENER: ListenerSpec = ListenerSpec {
    key: "gateway.kafka.listen",
    transport: Transport::Tcp,
    title: "Apache Kafka",
    dev_port: 9092,
    dev_hint: "bootstrap.servers={address}",
};
const EXTERNAL_LISTENER: ListenerSpec = ListenerSpec {
    key: "gateway.kafka.external_listen",
    title: "Apache Kafka (external)",
    dev_port: 0,
    ..LISTENER
};

impl Gateway for KafkaGateway {
    const NAME: &'static str = "kafka";
    const SYSTEM: &'static str = "Kafka";
    const INSPECTOR: Option<&'static dyn MessageInspector> = Some(&crate::inspect::Inspector);
    const LISTENERS: &'static [ListenerSpec] = &[LISTENER, EXTERNAL_LISTENER];
    const KINDS: &'static [Kind] = &[TOPIC, GROUP, Connections::KIND];
    type Config = Settings;

    fn check(settings: &Settings, node: &NodeSettings) -> Result<(), ConfigError> {
        settings.check(node)
    }

    fn dev_environment(_: &Settings, address: &dyn Fn(&ListenerSpec) -> String) -> Environment {
        vec![("KAFKA_BOOTSTRAP_SERVERS", address(&LISTENER))]
    }

    fn start(mut settings: Settings, mut context: GatewayContext) -> BoxFuture<'static, ()> {
        let mut listeners = Vec::new();
        for (spec, network) in [(LISTENER, Network::Internal), (EXTERNAL_LISTENER, Network::External)] {
            let Some(listener) = context.take_listener(spec.key) else { continue };
            let (host, mut port) =
                settings.advertised(network, &context.node).expect("the listener's address was checked");
            // With port 0, advertise the port that the listener was given.
            if port == 0 {
                port = split_address(&listener.address).map_or(0, |(_, port)| port);
            }
            tracing::info!(host, port, listener = spec.key, "advertising this address to Kafka clients");
            // An external listener that is the only one is the main one.
            if listeners.is_empty() {
                settings.host = host;
                settings.port = port;
                listeners.push((Network::Internal, listener.clients));
            } else {
                settings.external = Some((host, port));
                listeners.push((network, listener.clients));
            }
        }
        let node = &context.node;
        settings.cluster_id = context.cluster_id.to_string();
        settings.request_bytes_max = node.request_bytes_max;
        settings.memory = node.memory.clone();
        if node.is_dev {
            settings.is_alone = true;
            // In development a group usually has one member, which should not wait for others.
            settings.initial_rebalance_delay = Duration::ZERO;
        } else {
            settings.broker_id = node.id as i32;
        }
        let gateway = Self::new(settings, context.callers, &context.metrics, context.shutdown);
        context.objects.serve(gateway.objects());
        Box::pin(gateway.serve_all(listeners, context.node.retiring))
    }

    fn preview_upgrade(client: Client, step: LevelStep) -> UpgradePreview {
        Box::pin(crate::upgrade::preview_upgrade(client, step))
    }

    fn owner_of(stored: &Stored, annotations: &Annotations) -> Option<Owner> {
        if stored.name().starts_with(INTERNAL_PREFIX) {
            return Some(Owner::new("", "", Role::Internal));
        }
        let Stored::Topic(log) = stored else { return None };
        let (name, partition) = log.rsplit_once(PART_MARK)?;
        let owner = || Owner::new(TOPIC.name, name, Role::Part(format!("partition {partition}")));
        annotations.contains_key(TOPIC_ID_ANNOTATION).then(owner)
    }

    fn packed_count(message: &Message) -> Option<u32> {
        phalanx_kafka_records::packed_count(message)
    }

    fn unpack(message: &Message) -> Option<Records> {
        Some(Box::new(phalanx_kafka_records::unpack(message)?))
    }
}
