//! How a node or `phalanx dev` configures and starts this gateway.

use futures::future::BoxFuture;
use phalanx_gateway::config::{ConfigError, NodeSettings};
use phalanx_gateway::push::AllowedHosts;
use phalanx_gateway::{Gateway, GatewayContext, ListenerSpec, Transport};

use crate::config::HTTP_HOSTS_KEY;
use crate::{Settings, SqsGateway};

const LISTENER: ListenerSpec = ListenerSpec {
    key: "gateway.sqs.listen",
    transport: Transport::Http,
    title: "Amazon SQS",
    // That of other local servers for these clients.
    dev_port: 9324,
    dev_hint: "export AWS_ENDPOINT_URL=http://{address}",
};

impl Gateway for SqsGateway {
    const NAME: &'static str = "sqs";
    const SYSTEM: &'static str = "Amazon SQS";
    const LISTENERS: &'static [ListenerSpec] = &[LISTENER];
    type Config = Settings;

    fn check(settings: &Settings, node: &NodeSettings) -> Result<(), ConfigError> {
        settings.check(node)
    }

    fn start(mut settings: Settings, mut context: GatewayContext) -> BoxFuture<'static, ()> {
        let listener = context.take_listener(LISTENER.key).expect("a gateway is started with a listener");
        settings.is_tls = listener.is_tls;
        settings.is_dev = context.node.is_dev;
        settings.allowed_hosts =
            AllowedHosts::parse(HTTP_HOSTS_KEY, &settings.http_hosts, &context.node).expect("it was checked");
        settings.id_salt = context.cluster_id.to_u128() as u64;
        let gateway = Self::new(settings, context.callers, &context.metrics, context.shutdown);
        Box::pin(gateway.serve(listener.clients))
    }
}
