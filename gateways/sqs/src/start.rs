//! How a node or `phalanx dev` configures and starts this gateway.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use phalanx_client::{Annotations, Client};
use phalanx_gateway::catalog_objects::CatalogObjects;
use phalanx_gateway::config::{ConfigError, NodeSettings};
use phalanx_gateway::inspect::MessageInspector;
use phalanx_gateway::objects::{Kind, Owner, Stored};
use phalanx_gateway::push::AllowedHosts;
use phalanx_gateway::upgrade::{LevelStep, UpgradePreview};
use phalanx_gateway::{Environment, Gateway, GatewayContext, ListenerSpec, Transport};
use tokio_util::sync::CancellationToken;

use crate::config::HTTP_HOSTS_KEY;
use crate::objects::{self, SqsCatalog};
use crate::{Settings, SqsGateway, region, sns};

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
    const INSPECTOR: Option<&'static dyn MessageInspector> = Some(&crate::inspect::Inspector);
    const LISTENERS: &'static [ListenerSpec] = &[LISTENER];
    const KINDS: &'static [Kind] = objects::KINDS;
    type Config = Settings;

    fn check(settings: &Settings, node: &NodeSettings) -> Result<(), ConfigError> {
        settings.check(node)
    }

    fn dev_environment(settings: &Settings, address: &dyn Fn(&ListenerSpec) -> String) -> Environment {
        let endpoint = format!("http://{}", address(&LISTENER));
        vec![
            ("AWS_ENDPOINT_URL", endpoint.clone()),
            // SDKs prefer these, so inherited ones would lead elsewhere.
            ("AWS_ENDPOINT_URL_SQS", endpoint.clone()),
            ("AWS_ENDPOINT_URL_SNS", endpoint),
            ("AWS_REGION", settings.region.clone()),
            ("AWS_DEFAULT_REGION", settings.region.clone()),
            ("AWS_ACCESS_KEY_ID", "test".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", "test".to_owned()),
        ]
    }

    fn preview_upgrade(client: Client, step: LevelStep) -> UpgradePreview {
        Box::pin(async move {
            let mut notes = region::preview_upgrade(&client, step).await?;
            notes.extend(sns::upgrade::bindings::preview_upgrade(client, step).await?);
            Ok(notes)
        })
    }

    fn owner_of(stored: &Stored, annotations: &Annotations) -> Option<Owner> {
        sns::topic::object::owner_of(stored, annotations)
    }

    fn start(mut settings: Settings, mut context: GatewayContext) -> BoxFuture<'static, ()> {
        let listener = context.take_listener(LISTENER.key).expect("a gateway is started with a listener");
        settings.is_tls = listener.is_tls;
        settings.memory = context.node.memory.clone();
        settings.is_dev = context.node.is_dev;
        settings.dev_set_up = CancellationToken::clone(&listener.shared.get());
        // The default of `dev` would let other machines call what listens only on this one's loopback.
        let mut node = context.node;
        node.is_dev &= listener.address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
        settings.allowed_hosts =
            AllowedHosts::parse(HTTP_HOSTS_KEY, &settings.http_hosts, &node).expect("it was checked");
        settings.id_salt = context.cluster_id.to_u128() as u64;
        let base_url = match settings.public_url.trim_end_matches('/') {
            "" => format!("{}://{}", if listener.is_tls { "https" } else { "http" }, listener.address),
            configured => configured.to_owned(),
        };
        let gateway = Self::new(settings, context.callers.clone(), &context.metrics, context.shutdown);
        let catalog = SqsCatalog { state: Arc::clone(&gateway.0), base_url };
        context.objects.serve(Arc::new(CatalogObjects::of::<Self>(context.callers, Box::new(catalog))));
        Box::pin(gateway.serve(listener.clients))
    }
}
