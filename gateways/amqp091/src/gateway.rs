//! The gateway, and the state that its connections share.

use std::fmt;
use std::sync::Arc;

use phalanx_gateway::message_ids::MessageIdCache;
use phalanx_gateway::metrics::Metrics;
use phalanx_gateway::publish::Publisher;
use phalanx_gateway::relay::RelayMemory;
use phalanx_gateway::{Callers, Connections, Gateway as _, IncomingClients, MemoryPool};
use tokio::sync::{Mutex, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::config::Settings;
use crate::connection;
use crate::management::{BriefQuestions, QUESTIONS_MAX};
use crate::metrics::AmqpMetrics;
use crate::publish::DirectReplies;
use crate::registry::Registry;
use crate::topology::Topology;
use crate::users::Logins;

/// Serves clients of RabbitMQ. Clones share everything.
#[derive(Clone)]
pub struct AmqpGateway(pub(crate) Arc<GatewayState>);

pub(crate) struct GatewayState {
    /// Tells this gateway from the others, and from earlier ones of its node.
    pub(crate) id: u64,
    pub(crate) settings: Settings,
    pub(crate) callers: Callers,
    pub(crate) logins: Logins,
    pub(crate) topology: Topology,
    pub(crate) message_ids: MessageIdCache,
    pub(crate) registry: Registry,
    pub(crate) connections: Connections,
    /// Turns to ask the other gateways.
    pub(crate) questions: Semaphore,
    pub(crate) brief_questions: BriefQuestions,
    /// Held from counting the connections under a limit until the new one is listed.
    pub(crate) admission: parking_lot::Mutex<()>,
    pub(crate) metrics: AmqpMetrics,
    pub(crate) publisher: Publisher,
    pub(crate) replies: DirectReplies,
    /// Memory for messages whose frames are still arriving. Slow senders of large messages do not block small
    /// ones.
    pub(crate) arriving_memory: MemoryPool,
    /// Held by the one connection whose interleaved messages may exceed `arriving_memory`.
    pub(crate) overdraft: Arc<Mutex<()>>,
    /// Memory for work that the gateway completes on its own, so clients can safely wait for it.
    pub(crate) publish_memory: MemoryPool,
    /// Memory for data that stays until a client acts. Waiting for it could deadlock, so a reservation fails
    /// when the pool is full.
    pub(crate) retained_memory: MemoryPool,
    /// Memory for deliveries that wait for their clients. When it is half full, all consumers fetch less.
    /// When it is full, they release what their clients do not read.
    pub(crate) delivery_memory: MemoryPool,
    pub(crate) shutdown: CancellationToken,
}

impl GatewayState {
    pub(crate) fn cluster_name(&self) -> String {
        self.topology.cluster_name().unwrap_or_else(|| self.settings.cluster_name.clone())
    }
}

impl AmqpGateway {
    /// Starts the background tasks of a gateway. They end after `shutdown`.
    #[must_use]
    pub fn new(settings: Settings, callers: Callers, metrics: &Metrics, shutdown: CancellationToken) -> Self {
        let metrics = AmqpMetrics::register(metrics);
        let pool = |name, bytes_max, gauge| settings.memory.pool_up_to(name, bytes_max, Some(gauge));
        Self(Arc::new(GatewayState {
            id: rand::random(),
            topology: Topology::start(
                callers.clone(),
                settings.virtual_hosts.clone(),
                RelayMemory::new(settings.memory.pool("moves", None)),
                shutdown.clone(),
            ),
            logins: Logins::start(callers.clone(), shutdown.clone()),
            message_ids: MessageIdCache::new(&callers.own(), settings.id_salt),
            registry: Registry::default(),
            admission: parking_lot::Mutex::default(),
            questions: Semaphore::new(QUESTIONS_MAX),
            brief_questions: BriefQuestions::default(),
            connections: Connections::new(Self::NAME, settings.node_id, callers.clone()),
            publisher: Publisher::new(settings.memory.pool("calls", None), shutdown.clone()),
            replies: DirectReplies::new(callers.own(), callers.features().clone(), shutdown.clone()),
            arriving_memory: pool("arriving", settings.memory_bytes / 2, &metrics.arriving_bytes),
            overdraft: Arc::default(),
            publish_memory: pool("publish", settings.memory_bytes, &metrics.publish_bytes),
            retained_memory: pool("retained", settings.memory_bytes / 2, &metrics.retained_bytes),
            delivery_memory: pool("delivery", settings.memory_bytes, &metrics.delivery_bytes),
            settings,
            callers,
            metrics,
            shutdown,
        }))
    }

    /// Serves AMQP until the shutdown. Then it confirms what it has read, closes all connections with
    /// `CONNECTION_FORCED`, and returns their deliveries.
    pub async fn serve(self, incoming: IncomingClients) {
        let state = &self.0;
        let slots = Arc::new(Semaphore::new(state.settings.connections_max));
        let serve = |accepted| connection::serve(Arc::clone(state), accepted);
        phalanx_gateway::accept(incoming, slots, &state.shutdown, serve).await;
        state.topology.stop().await;
    }

    pub(crate) fn state(&self) -> Arc<GatewayState> {
        Arc::clone(&self.0)
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.0.settings
    }

    pub(crate) fn callers(&self) -> &Callers {
        &self.0.callers
    }

    pub(crate) fn logins(&self) -> &Logins {
        &self.0.logins
    }

    pub(crate) fn topology(&self) -> &Topology {
        &self.0.topology
    }

    pub(crate) fn metrics(&self) -> &AmqpMetrics {
        &self.0.metrics
    }

    pub(crate) fn registry(&self) -> &Registry {
        &self.0.registry
    }
}

impl fmt::Debug for AmqpGateway {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AmqpGateway").field("settings", self.settings()).finish_non_exhaustive()
    }
}
