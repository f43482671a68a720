//! The state that all connections of one gateway share, and the identity under which a link or a request
//! acts.

use std::ops::Deref;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};

use phalanx_gateway::config::NodeSettings;
use phalanx_gateway::message_ids::MessageIdCache;
use phalanx_gateway::publish::Publisher;
use phalanx_gateway::{Caller, Callers, Features, Gateway as _, GatewayContext, Interfaces, MemoryPool};
use phalanx_gateway_amqp10_kit::clients::{Clients, ListedClient};
use phalanx_gateway_amqp10_kit::send::{Intake, Recovery};
use phalanx_gateway_amqp10_kit::transactions::Transactions;
use tokio_util::sync::CancellationToken;

use crate::metrics::GatewayMetrics;
use crate::{ServiceBusGateway, Settings};

pub(crate) struct State {
    pub(crate) settings: Settings,
    pub(crate) node: NodeSettings,
    pub(crate) callers: Callers,
    pub(crate) interfaces: Interfaces,
    pub(crate) clients: Arc<Clients>,
    pub(crate) entities: crate::entity::Entities,
    pub(crate) features: Features,
    pub(crate) intake: Intake,
    pub(crate) rule_locks: crate::rules::RuleLocks,
    pub(crate) message_ids: MessageIdCache,
    pub(crate) metrics: GatewayMetrics,
    pub(crate) shutdown: CancellationToken,
    /// Only in `phalanx dev`: cancelled when it has applied its files and run its init commands.
    pub(crate) dev_set_up: Option<Arc<CancellationToken>>,
    /// Memory for messages on their way to receivers.
    pub(crate) memory: MemoryPool,
    pub(crate) transaction_memory: MemoryPool,
}

/// What the links of one connection share. It ends with the last of them.
#[derive(Default)]
pub(crate) struct ConnectionState {
    pub(crate) sessions: crate::sessions::HeldSessions,
    pub(crate) transactions: Transactions,
    /// Weak, because this state may outlive the socket.
    pub(crate) listed: OnceLock<Weak<ListedClient>>,
    /// The client is azure-servicebus, the predecessor of the current SDK for Java.
    pub(crate) is_legacy_java_sdk: AtomicBool,
}

/// A caller in a namespace, with its gateway and its connection.
#[derive(Clone)]
pub(crate) struct Scope {
    pub(crate) state: Arc<State>,
    access: phalanx_gateway::Scope,
    /// An HTTP request has an empty one of its own.
    pub(crate) connection: Arc<ConnectionState>,
}

impl State {
    pub(crate) fn new(settings: Settings, context: &GatewayContext) -> Self {
        let callers = &context.callers;
        let metrics = GatewayMetrics::new(&context.metrics);
        let dev_listener = context.listeners.first().filter(|_| context.node.is_dev);
        Self {
            settings,
            node: context.node.clone(),
            callers: callers.clone(),
            interfaces: context.interfaces.clone(),
            clients: Arc::new(Clients::new(ServiceBusGateway::NAME, context)),
            entities: crate::entity::Entities::default(),
            features: callers.features().clone(),
            intake: Intake {
                publisher: Publisher::new(context.node.memory.pool("calls", None), context.shutdown.clone()),
                memory: context.node.memory.pool("encoded", None),
                sent: metrics.sent.clone(),
                recovery: Recovery::Retry,
            },
            rule_locks: crate::rules::RuleLocks::default(),
            message_ids: MessageIdCache::new(&callers.own(), context.cluster_id.to_u128() as u64),
            shutdown: context.shutdown.clone(),
            dev_set_up: dev_listener.map(|(_, listener)| listener.shared.get()),
            memory: context.node.memory.pool("delivery", Some(&metrics.delivery_bytes)),
            transaction_memory: context.node.memory.pool("transactions", None),
            metrics,
        }
    }
}

impl Scope {
    pub(crate) fn new(state: &Arc<State>, namespace: &str, caller: Caller) -> Self {
        Self {
            state: Arc::clone(state),
            access: phalanx_gateway::Scope::new(&state.callers, namespace, caller),
            connection: Arc::default(),
        }
    }

    /// Another caller on the same connection.
    pub(crate) fn with_caller(&self, caller: Caller) -> Self {
        Self { connection: Arc::clone(&self.connection), ..Self::new(&self.state, &self.namespace, caller) }
    }

    pub(crate) fn listed(&self) -> Option<Arc<ListedClient>> {
        self.connection.listed.get()?.upgrade()
    }
}

impl Deref for Scope {
    type Target = phalanx_gateway::Scope;

    fn deref(&self) -> &Self::Target {
        &self.access
    }
}
