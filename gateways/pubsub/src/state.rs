//! The state that all calls of one gateway share.

use phalanx_client::Id;
use phalanx_gateway::config::NodeSettings;
use phalanx_gateway::message_ids::MessageIdCache;
use phalanx_gateway::publish::Publisher;
use phalanx_gateway::push::AllowedHosts;
use phalanx_gateway::{Callers, Features, GatewayContext, MemoryPool};
use phalanx_levels::Feature;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Status;

use crate::Settings;
use crate::acks::Receipts;
use crate::lookups::Lookups;
use crate::push::Push;
use crate::schemas::Schemas;

pub(crate) struct State {
    pub(crate) settings: Settings,
    pub(crate) node: NodeSettings,
    pub(crate) cluster_id: Id,
    pub(crate) callers: Callers,
    pub(crate) features: Features,
    pub(crate) publisher: Publisher,
    pub(crate) lookups: Lookups,
    pub(crate) message_ids: MessageIdCache,
    pub(crate) receipts: Receipts,
    pub(crate) shutdown: CancellationToken,
    /// A shutdown waits for these.
    pub(crate) tasks: TaskTracker,
    /// Memory for messages on their way to subscribers.
    pub(crate) memory: MemoryPool,
    pub(crate) push: Push,
    pub(crate) schemas: Schemas,
}

impl State {
    pub(crate) fn new(settings: Settings, allowed_hosts: AllowedHosts, context: &GatewayContext) -> Self {
        let GatewayContext { callers, metrics, .. } = context;
        let delivery_bytes =
            metrics.gauge("phalanx_pubsub_delivery_bytes", "Messages on their way to subscribers.");
        Self {
            node: context.node.clone(),
            cluster_id: context.cluster_id,
            callers: callers.clone(),
            features: callers.features().clone(),
            message_ids: MessageIdCache::new(&callers.own(), context.cluster_id.to_u128() as u64),
            publisher: Publisher::new(context.node.memory.pool("calls", None), context.shutdown.clone()),
            lookups: Lookups::default(),
            receipts: Receipts::default(),
            shutdown: context.shutdown.clone(),
            tasks: TaskTracker::new(),
            memory: context.node.memory.pool("delivery", Some(&delivery_bytes)),
            push: Push::new(allowed_hosts, context),
            schemas: Schemas::default(),
            settings,
        }
    }

    pub(crate) fn require_level(&self) -> Result<(), Status> {
        if !self.features.has(Feature::PubSub) {
            return Err(Status::failed_precondition(format!(
                "Pub/Sub needs feature level {}: upgrade all nodes, and then run \
                 `phalanx cluster upgrade`.",
                Feature::PubSub.level()
            )));
        }
        Ok(())
    }
}
