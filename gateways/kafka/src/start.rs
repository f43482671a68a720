//! How a node or `phalanx dev` configures and starts this gateway, and shows its objects to people.

use std::time::Duration;

use futures::future::BoxFuture;
use phalanx_client::{Annotations, Message};
use phalanx_gateway::config::{ConfigError, NodeSettings, split_address};
use phalanx_gateway::{Gateway, GatewayContext, ListenerSpec, PART_MARK, Part, Records, Transport};

use crate::topics::TOPIC_ID_ANNOTATION;
use crate::{KafkaGateway, Settings};

const LISTENER: ListenerSpec = ListenerSpec {
    key: "gateway.kafka.listen",
    transport: Transport::Tcp,
    title: "Apache Kafka",
    dev_port: 9092,
    dev_hint: "bootstrap.servers={address}",
};

impl Gateway for KafkaGateway {
    const NAME: &'static str = "kafka";
    const SYSTEM: &'static str = "Kafka";
    const LISTENERS: &'static [ListenerSpec] = &[LISTENER];
    type Config = Settings;

    fn check(settings: &Settings, node: &NodeSettings) -> Result<(), ConfigError> {
        settings.check(node)
    }

    fn start(mut settings: Settings, mut context: GatewayContext) -> BoxFuture<'static, ()> {
        let listener = context.take_listener(LISTENER.key).expect("a gateway is started with a listener");
        let node = &context.node;
        (settings.host, settings.port) =
            settings.advertised(node).expect("the listener's address was checked");
        // Port 0 has asked for any free one.
        if settings.port == 0 {
            settings.port = split_address(&listener.address).map_or(0, |(_, port)| port);
        }
        tracing::info!(host = settings.host, port = settings.port, "clients of Kafka are told this address");
        settings.cluster_id = context.cluster_id.to_string();
        settings.request_bytes_max = node.request_bytes_max;
        if node.is_dev {
            settings.is_alone = true;
            // A developer's group mostly has one member, which should not wait for others.
            settings.initial_rebalance_delay = Duration::ZERO;
        } else {
            settings.broker_id = node.id as i32;
        }
        let gateway = Self::new(settings, context.callers, &context.metrics, context.shutdown);
        Box::pin(gateway.serve(listener.clients))
    }

    fn part_of(topic: &str, annotations: &Annotations) -> Option<Part> {
        let (name, partition) = topic.rsplit_once(PART_MARK)?;
        annotations.contains_key(TOPIC_ID_ANNOTATION).then(|| Part {
            part: format!("partition {partition}"),
            whole_kind: "topic",
            whole_name: name.to_owned(),
        })
    }

    fn packed_count(message: &Message) -> Option<u32> {
        phalanx_kafka_records::packed_count(message)
    }

    fn unpack(message: &Message) -> Option<Records> {
        Some(Box::new(phalanx_kafka_records::unpack(message)?))
    }
}
