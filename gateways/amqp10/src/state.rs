//! What all connections of one gateway share, and in whose name a link acts.

use std::sync::{Arc, OnceLock, Weak};

use phalanx_amqp10_wire::Open;
use phalanx_client::{AccessAction, Client};
use phalanx_gateway::config::NodeSettings;
use phalanx_gateway::message_ids::MessageIdCache;
use phalanx_gateway::{Caller, Callers, FeatureLevel, Gateway as _, GatewayContext, MemoryPool, Resource};
use phalanx_gateway_amqp10_kit::clients::{Clients, ListedClient};
use phalanx_gateway_amqp10_kit::names::Names;
use phalanx_gateway_amqp10_kit::rabbitmq::{Broker, Login};
use phalanx_gateway_amqp10_kit::send::Batcher;
use phalanx_gateway_amqp10_kit::transactions::{self, Transactions};
use tokio_util::sync::CancellationToken;

use crate::metrics::GatewayMetrics;
use crate::nodes::ConnectionNodes;
use crate::rabbitmq::HostConnection;
use crate::{Amqp10Gateway, Error, Settings};

/// Messages on their way to all receivers together, bytes.
const DELIVERY_MEMORY_BYTES: usize = 256 * 1024 * 1024;

pub(crate) struct State {
    pub(crate) settings: Settings,
    pub(crate) node: NodeSettings,
    pub(crate) callers: Callers,
    pub(crate) clients: Arc<Clients>,
    /// The gateway for AMQP 0-9-1, if it is on. The host starts it before this one.
    pub(crate) rabbitmq: Option<Arc<dyn Broker>>,
    pub(crate) level: FeatureLevel,
    pub(crate) message_ids: MessageIdCache,
    pub(crate) names: Names,
    pub(crate) metrics: GatewayMetrics,
    pub(crate) shutdown: CancellationToken,
    /// For messages on their way to receivers.
    pub(crate) memory: MemoryPool,
    pub(crate) transaction_memory: MemoryPool,
    pub(crate) batcher: Batcher,
}

/// What the links of one connection share. It ends with the last of them.
#[derive(Default)]
pub(crate) struct ConnectionState {
    /// As the client has sent it. Its container id is the client id.
    pub(crate) open: Open,
    pub(crate) rabbitmq: HostConnection,
    /// Cancelled when the connection has ended.
    pub(crate) ended: CancellationToken,
    pub(crate) nodes: ConnectionNodes,
    pub(crate) transactions: Transactions,
    /// Weak, because this state may outlive the socket.
    pub(crate) listed: OnceLock<Weak<ListedClient>>,
}

/// A caller in a namespace.
#[derive(Clone)]
pub(crate) struct Scope {
    pub(crate) state: Arc<State>,
    pub(crate) namespace: Arc<str>,
    pub(crate) caller: Caller,
    /// Acts in the caller's name, in that namespace.
    pub(crate) client: Client,
    pub(crate) connection: Arc<ConnectionState>,
}

impl State {
    pub(crate) fn new(settings: Settings, context: &GatewayContext) -> Self {
        let callers = &context.callers;
        let metrics = GatewayMetrics::new(&context.metrics);
        Self {
            settings,
            node: context.node.clone(),
            callers: callers.clone(),
            clients: Arc::new(Clients::new(Amqp10Gateway::NAME, context)),
            rabbitmq: context.interfaces.find(),
            level: FeatureLevel::new(callers.own()),
            message_ids: MessageIdCache::new(&callers.own(), context.cluster_id.to_u128() as u64),
            names: Names::new(callers.own()),
            shutdown: context.shutdown.clone(),
            memory: MemoryPool::new(DELIVERY_MEMORY_BYTES, Some(metrics.delivery_bytes.clone())),
            transaction_memory: MemoryPool::new(transactions::MEMORY_BYTES, None),
            batcher: Batcher::default(),
            metrics,
        }
    }
}

impl Scope {
    pub(crate) fn new(state: &Arc<State>, namespace: &str, login: Login, open: Open) -> Self {
        let Login { caller, is_imported } = login;
        let rabbitmq = HostConnection::new(is_imported);
        Self {
            state: Arc::clone(state),
            namespace: namespace.into(),
            client: state.callers.client_of(&caller).in_namespace(namespace),
            caller,
            connection: Arc::new(ConnectionState { open, rabbitmq, ..ConnectionState::default() }),
        }
    }

    pub(crate) fn client_id(&self) -> &str {
        &self.connection.open.container_id
    }

    pub(crate) fn listed(&self) -> Option<Arc<ListedClient>> {
        self.connection.listed.get()?.upgrade()
    }

    /// Acts in the gateway's name, in the namespace. [`Self::require`] comes first.
    pub(crate) fn own_client(&self) -> Client {
        self.state.callers.own().in_namespace(&*self.namespace)
    }

    /// Whether the access rules allow the caller an action on the object of Phalanx with this name.
    pub(crate) fn allows(&self, action: AccessAction, name: &str) -> bool {
        let resource = Resource::Name { namespace: &self.namespace, name };
        self.state.callers.allows(&self.caller, action, resource, None)
    }

    /// As [`Self::allows`], and the audit log records it as `operation`.
    pub(crate) fn require(
        &self,
        action: AccessAction,
        name: &str,
        operation: &'static str,
    ) -> Result<(), Error> {
        let resource = Resource::Name { namespace: &self.namespace, name };
        if self.state.callers.allows(&self.caller, action, resource, Some(operation)) {
            return Ok(());
        }
        let user = &self.caller.user;
        Err(Error::unauthorized(format!(
            "Unauthorized access: {user} lacks the right {action:?} on '{name}'."
        )))
    }
}
