//! How a node or `phalanx dev` configures and starts this gateway.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use phalanx_client::{Annotations, Client};
use phalanx_gateway::catalog_objects::CatalogObjects;
use phalanx_gateway::config::{ConfigError, NodeSettings};
use phalanx_gateway::http::DRAIN_MAX;
use phalanx_gateway::inspect::MessageInspector;
use phalanx_gateway::objects::{Kind, Owner, Stored};
use phalanx_gateway::push::AllowedHosts;
use phalanx_gateway::upgrade::{LevelStep, UpgradePreview};
use phalanx_gateway::{Environment, Gateway, GatewayContext, ListenerSpec, Transport};

use crate::config::PUSH_HOSTS_KEY;
use crate::objects::snapshot_counts::WithSnapshotCounts;
use crate::objects::{self, PubSubCatalog};
use crate::{Settings, State, listener, push, schemas};

const LISTENER: ListenerSpec = ListenerSpec {
    key: "gateway.pubsub.listen",
    transport: Transport::Grpc,
    title: "Google Pub/Sub",
    // That of Google's emulator.
    dev_port: 8085,
    dev_hint: "export PUBSUB_EMULATOR_HOST={address}  # Java and .NET need code: docs/protocols/pubsub.md",
};

/// The gateway for clients of Google Cloud Pub/Sub.
#[non_exhaustive]
pub struct PubSubGateway;

impl Gateway for PubSubGateway {
    const NAME: &'static str = "pubsub";
    const SYSTEM: &'static str = "Google Pub/Sub";
    const INSPECTOR: Option<&'static dyn MessageInspector> = Some(&crate::inspect::Inspector);
    const LISTENERS: &'static [ListenerSpec] = &[LISTENER];
    const KINDS: &'static [Kind] = objects::KINDS;
    const RECORD_KINDS: &'static [&'static str] = &[schemas::SCHEMA_KIND];
    type Config = Settings;

    fn check(settings: &Settings, node: &NodeSettings) -> Result<(), ConfigError> {
        settings.check(node)
    }

    fn dev_environment(_: &Settings, address: &dyn Fn(&ListenerSpec) -> String) -> Environment {
        vec![("PUBSUB_EMULATOR_HOST", address(&LISTENER))]
    }

    fn owner_of(stored: &Stored, annotations: &Annotations) -> Option<Owner> {
        objects::owner_of(stored, annotations)
    }

    fn preview_upgrade(client: Client, step: LevelStep) -> UpgradePreview {
        Box::pin(push::preview_upgrade(client, step))
    }

    fn start(mut settings: Settings, mut context: GatewayContext) -> BoxFuture<'static, ()> {
        let port = context.take_listener(LISTENER.key).expect("a gateway is started with a listener");
        if context.node.is_dev && settings.public_url.is_empty() {
            settings.public_url = format!("http://{}", settings.listen);
        }
        // The default of `dev` would let other machines call what listens only on this one's loopback.
        let mut node = context.node.clone();
        node.is_dev &= port.address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
        let hosts = AllowedHosts::parse(PUSH_HOSTS_KEY, &settings.push_hosts, &node).expect("it was checked");
        let state = Arc::new(State::new(settings, hosts, &context));
        let catalog = Box::new(PubSubCatalog(Arc::clone(&state)));
        let objects = CatalogObjects::of::<Self>(context.callers.clone(), catalog);
        context.objects.serve(Arc::new(WithSnapshotCounts { objects, callers: context.callers }));
        let metrics = context.metrics;
        Box::pin(async move {
            state.tasks.spawn(push::run(Arc::clone(&state)));
            listener::serve(&state, port.clients, &metrics).await;
            state.tasks.close();
            if tokio::time::timeout(DRAIN_MAX, state.tasks.wait()).await.is_err() {
                tracing::info!(tasks = state.tasks.len(), "calls of Pub/Sub took too long to finish");
            }
        })
    }
}
