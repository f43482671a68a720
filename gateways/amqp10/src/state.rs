//! The state that all connections of one gateway share, and the identity under which a link acts.

use std::collections::HashMap;
use std::ops::Deref;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use phalanx_amqp10_wire::Open;
use phalanx_gateway::config::NodeSettings;
use phalanx_gateway::message_ids::MessageIdCache;
use phalanx_gateway::publish::{Publisher, UnroutedBooks};
use phalanx_gateway::{Callers, Features, Gateway as _, GatewayContext, Interfaces, MemoryPool};
use phalanx_gateway_amqp10_kit::clients::{Clients, ListedClient};
use phalanx_gateway_amqp10_kit::names::Names;
use phalanx_gateway_amqp10_kit::rabbitmq::{Broker, Listing, Login};
use phalanx_gateway_amqp10_kit::send::{Intake, Recovery};
use phalanx_gateway_amqp10_kit::service_bus_jms::BusNamespace;
use phalanx_gateway_amqp10_kit::transactions::Transactions;
use tokio_util::sync::CancellationToken;

use crate::metrics::GatewayMetrics;
use crate::nodes::ConnectionNodes;
use crate::rabbitmq::HostConnection;
use crate::spellings::OlderSubscriptions;
use crate::subscriptions::DeletedTopics;
use crate::{Amqp10Gateway, Settings};

/// The number of connections that can use all of `transaction_bytes` at once, if the node has the memory.
const FULL_CONNECTION_COUNT: usize = 4;

pub(crate) struct State {
    pub(crate) settings: Settings,
    pub(crate) node: NodeSettings,
    pub(crate) callers: Callers,
    pub(crate) clients: Arc<Clients>,
    /// The gateway for AMQP 0-9-1, if it is on. The host starts it before this one.
    pub(crate) rabbitmq: Option<Arc<dyn Broker>>,
    /// The registry in which gateways that start after this one offer their interfaces.
    pub(crate) interfaces: Interfaces,
    pub(crate) features: Features,
    pub(crate) message_ids: MessageIdCache,
    pub(crate) names: Names,
    pub(crate) deleted_topics: DeletedTopics,
    pub(crate) older_subscriptions: OlderSubscriptions,
    pub(crate) metrics: GatewayMetrics,
    pub(crate) shutdown: CancellationToken,
    /// Memory for messages on their way to receivers.
    pub(crate) memory: MemoryPool,
    pub(crate) transaction_memory: MemoryPool,
    pub(crate) intake: Intake,
    /// The books of unroutable messages by namespace, kept while a link or a count needs them.
    unrouted: Mutex<HashMap<String, Weak<UnroutedBooks>>>,
}

/// What the links of one connection share. It ends with the last of them.
#[derive(Default)]
pub(crate) struct ConnectionState {
    /// The `open` frame as the client sent it. Its container id is the client id.
    pub(crate) open: Open,
    pub(crate) rabbitmq: HostConnection,
    /// Set for a JMS client of Service Bus, whose addresses name its entities.
    pub(crate) service_bus: Option<Arc<dyn BusNamespace>>,
    /// Cancelled when the connection has ended.
    pub(crate) ended: CancellationToken,
    pub(crate) nodes: ConnectionNodes,
    pub(crate) transactions: Transactions,
    /// Weak, because this state may outlive the socket.
    pub(crate) listed: OnceLock<Weak<ListedClient>>,
    /// The connection's entry in RabbitMQ's management API. Weak, because this state may outlive the socket.
    pub(crate) rabbitmq_listing: OnceLock<Weak<dyn Listing>>,
}

/// A caller in a namespace, with its gateway and its connection.
#[derive(Clone)]
pub(crate) struct Scope {
    pub(crate) state: Arc<State>,
    access: phalanx_gateway::Scope,
    pub(crate) connection: Arc<ConnectionState>,
}

impl State {
    pub(crate) fn new(settings: Settings, context: &GatewayContext) -> Self {
        let callers = &context.callers;
        let metrics = GatewayMetrics::new(&context.metrics);
        let transaction_bytes = settings.transaction_bytes.saturating_mul(FULL_CONNECTION_COUNT);
        Self {
            settings,
            node: context.node.clone(),
            callers: callers.clone(),
            clients: Arc::new(Clients::new(Amqp10Gateway::NAME, context)),
            rabbitmq: context.interfaces.find(),
            interfaces: context.interfaces.clone(),
            features: callers.features().clone(),
            message_ids: MessageIdCache::new(&callers.own(), context.cluster_id.to_u128() as u64),
            names: Names::new(callers.own(), callers.features().clone()),
            deleted_topics: DeletedTopics::default(),
            older_subscriptions: OlderSubscriptions::default(),
            shutdown: context.shutdown.clone(),
            memory: context.node.memory.pool("delivery", Some(&metrics.delivery_bytes)),
            transaction_memory: context.node.memory.pool_up_to("transactions", transaction_bytes, None),
            intake: Intake {
                publisher: Publisher::new(context.node.memory.pool("calls", None), context.shutdown.clone()),
                memory: context.node.memory.pool("encoded", None),
                sent: metrics.sent.clone(),
                recovery: Recovery::Reconnect,
            },
            metrics,
            unrouted: Mutex::default(),
        }
    }
}

impl Scope {
    pub(crate) fn new(
        state: &Arc<State>,
        namespace: &str,
        login: Login,
        open: Open,
        service_bus: Option<Arc<dyn BusNamespace>>,
    ) -> Self {
        let Login { caller, is_imported } = login;
        let rabbitmq = HostConnection::new(is_imported);
        Self {
            state: Arc::clone(state),
            access: phalanx_gateway::Scope::new(&state.callers, namespace, caller.renewable()),
            connection: Arc::new(ConnectionState {
                open,
                rabbitmq,
                service_bus,
                ..ConnectionState::default()
            }),
        }
    }

    /// Links share them, so an outage keeps only one task for each namespace.
    pub(crate) fn unrouted(&self) -> Arc<UnroutedBooks> {
        let client = self.own_client();
        let namespace = client.namespace().to_owned();
        let mut known = self.state.unrouted.lock();
        if let Some(books) = known.get(&namespace).and_then(Weak::upgrade) {
            return books;
        }
        known.retain(|_, books| books.strong_count() > 0);
        let books = UnroutedBooks::new(client, self.state.features.clone(), self.state.shutdown.clone());
        known.insert(namespace, Arc::downgrade(&books));
        books
    }

    pub(crate) fn client_id(&self) -> &str {
        &self.connection.open.container_id
    }

    pub(crate) fn rabbitmq_listing(&self) -> Option<Arc<dyn Listing>> {
        self.connection.rabbitmq_listing.get()?.upgrade()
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
