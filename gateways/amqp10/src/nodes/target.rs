//! Resolves the target of a client's sender link.

use std::sync::Arc;

use phalanx_amqp10_wire::{Attach, AttachTarget, Map};
use phalanx_client::headers::amqp10::{PUBLISHER, TREE_KEY};
use phalanx_client::{AccessAction, Message};
use phalanx_gateway::publish::QueuePin;
use phalanx_gateway_amqp10_kit::connection::Link;
use phalanx_gateway_amqp10_kit::message::jms;
use phalanx_gateway_amqp10_kit::names::{Node, REFRESH_WAIT, TEMPORARY_PREFIX, copies, is_guarded};
use phalanx_gateway_amqp10_kit::rabbitmq::Address;
use phalanx_gateway_amqp10_kit::service_bus::Entity;
use phalanx_gateway_amqp10_kit::service_bus_jms::BusEntity;
use phalanx_gateway_amqp10_kit::topics::TREE;
use phalanx_levels::Feature;

use super::pin::{Assumption, pin};
use super::resolve::{Resolved, resolve};
use super::temporary::TemporaryNode;
use super::{ibm, require, service_bus};
use crate::address::{self, NodeKind};
use crate::overrides::Overrides;
use crate::spellings::Spellings;
use crate::subscriptions::publisher_mark;
use crate::terminus::Route;
use crate::{Error, Scope, rabbitmq};

pub(crate) struct Target {
    destination: Destination,
    pub(crate) overrides: Overrides,
    /// Set for a topic string with IBM's properties.
    spellings: Option<Box<Spellings>>,
    /// What the link has created.
    temporary: Option<TemporaryNode>,
    /// Set if the messages are prepared for the rules of one queue or topic.
    pub(crate) pin: Option<Arc<QueuePin>>,
}

enum Destination {
    Queue(Arc<str>),
    NativeTopic(Arc<str>),
    /// A queue or topic of Service Bus.
    Entity(Arc<str>, Entity),
    /// A queue or topic for a client of Service Bus, which prepares the messages itself.
    ServiceBus(Arc<dyn BusEntity>),
    TopicString(String),
    RabbitMq(rabbitmq::Node),
}

/// Checks the caller's permissions, and completes the target of `reply`.
pub(crate) async fn target(scope: &Scope, link: &Link, reply: &mut Attach) -> Result<Target, Error> {
    let Some(AttachTarget::Target(terminus)) = &mut reply.target else {
        return Err(Error::argument("A sender needs a target."));
    };
    let kind = NodeKind::of_capabilities(&terminus.capabilities);
    if !terminus.dynamic {
        let target =
            Box::pin(named_target(scope, terminus.address.as_deref().unwrap_or_default(), kind)).await?;
        if let Some(node) = target.rabbitmq() {
            node.session.attach_sender(&node.address, terminus.durable > 0).await?;
        }
        if let Some(topic) = target.topic_string() {
            // The program may just have created the topic. Without a catalog, the link goes by the cache.
            let lookup = Box::pin(scope.state.names.native_topic(&scope.namespace, topic));
            let _ = tokio::time::timeout(REFRESH_WAIT, lookup).await;
        }
        return Box::pin(target.pinned(scope)).await;
    }
    rabbitmq::require_own_password(scope)?;
    let temporary = Box::pin(TemporaryNode::create(scope, link, kind)).await?;
    terminus.address = Some(temporary.address.clone());
    // Without a lifetime policy, a node ends with its link.
    terminus.dynamic_node_properties = Map::new();
    let target = Target::new(temporary.node().into(), Overrides::default());
    Ok(Target { temporary: Some(temporary), ..target })
}

/// The target of one message of the anonymous relay.
pub(crate) async fn relay_target(scope: &Scope, to: &str, jms_dest: Option<i64>) -> Result<Target, Error> {
    let target = Box::pin(named_target(scope, to, jms_dest.and_then(NodeKind::of_jms_code))).await?;
    // A bare name creates its queue here too, whoever's rules that gets.
    if let Some(rabbitmq::Node { session, address: address @ Address::DeclaredQueue(_) }) = target.rabbitmq()
        && !to.starts_with('/')
    {
        session.attach_sender(address, false).await?;
    }
    Box::pin(target.pinned(scope)).await
}

async fn named_target(scope: &Scope, text: &str, kind: Option<NodeKind>) -> Result<Target, Error> {
    if let Some(bus) = service_bus::namespace_for(scope, text) {
        let entity = bus.open(text, kind == Some(NodeKind::Topic), AccessAction::Send).await?;
        return Ok(Target::new(Destination::ServiceBus(entity), Overrides::default()));
    }
    if let Some(node) = rabbitmq::Node::find(scope, text, kind).await? {
        return Ok(Target::new(Destination::RabbitMq(node), Overrides::default()));
    }
    let (address, mut overrides) = Box::pin(ibm::read_address(scope, text, kind, AccessAction::Send)).await?;
    let node = match resolve(scope, address, AccessAction::Send).await? {
        Resolved::General(node) => node,
        Resolved::RabbitMq(node) => {
            return Ok(Target::new(Destination::RabbitMq(node), overrides));
        }
    };
    match &node {
        Node::Queue(name) | Node::NativeTopic(name) => require(scope, AccessAction::Send, name)?,
        Node::TopicString(topic) => drop(publication(scope, topic).await?),
    }
    if overrides.wants_default_priority
        && let Node::Queue(name) = &node
    {
        overrides.priority = Some(Box::pin(ibm::default_priority(scope, name)).await?);
    }
    if let Node::Queue(name) | Node::NativeTopic(name) = &node
        && let Some(entity) = scope.state.names.entity(&scope.namespace, name).await?
    {
        return Ok(Target::new(Destination::Entity(name.as_str().into(), entity), overrides));
    }
    let whole = address::Address::parse(text, address.kind);
    let spellings = match whole.kind {
        NodeKind::Topic => Box::pin(Spellings::of(scope, text, whole.name)).await?.map(Box::new),
        NodeKind::Queue => None,
    };
    Ok(Target { spellings, ..Target::new(node.into(), overrides) })
}

/// If the queue or topic is an entity of Service Bus, treats the message as that of an SDK.
async fn for_entity(scope: &Scope, name: &str, mut message: Message) -> Result<Message, Error> {
    let Some(entity) = scope.state.names.recent_entity(&scope.namespace, name).await? else {
        return Ok(message);
    };
    entity.admit(name, &mut message)?;
    if !entity.needs_priorities && scope.state.features.has(Feature::IgnoredPriorities) {
        jms::ignore_priority(&mut message);
    }
    let is_scheduled = message.deliver_at.is_some() || message.delay.is_some_and(|delay| !delay.is_zero());
    if is_scheduled && scope.state.features.has(Feature::EnqueueDue) {
        return Ok(message.enqueue_when_due());
    }
    Ok(message)
}

async fn publication(scope: &Scope, topic: &str) -> Result<Vec<(String, String)>, Error> {
    let state = &scope.state;
    Box::pin(state.names.publication(&state.callers, &scope.caller, &scope.namespace, topic)).await
}

fn direct_route(scope: &Scope, name: &Arc<str>, message: Message) -> Result<Vec<Route>, Error> {
    // The cluster cannot check a guarded name, or a commit that a permission of RabbitMQ has a part in.
    require(scope, AccessAction::Send, name)?;
    Ok(vec![(Arc::clone(name), message)])
}

impl From<Node> for Destination {
    fn from(node: Node) -> Self {
        match node {
            Node::Queue(name) => Self::Queue(name.into()),
            Node::NativeTopic(name) => Self::NativeTopic(name.into()),
            Node::TopicString(topic) => Self::TopicString(topic),
        }
    }
}

impl Target {
    fn new(destination: Destination, overrides: Overrides) -> Self {
        Self { destination, overrides, spellings: None, temporary: None, pin: None }
    }

    async fn pinned(self, scope: &Scope) -> Result<Self, Error> {
        let (name, assumption): (&str, _) = match &self.destination {
            // No other kind of object gets such a name.
            Destination::Queue(name) | Destination::NativeTopic(name) if is_guarded(name) => return Ok(self),
            Destination::Queue(name) | Destination::NativeTopic(name) => (name, Assumption::General(None)),
            Destination::Entity(name, entity) => (name, Assumption::General(Some(*entity))),
            Destination::RabbitMq(node) => match &node.address {
                Address::Queue(name) | Address::DeclaredQueue(name) => (name, Assumption::RabbitMq),
                Address::OlderQueue(name) => (name, Assumption::OlderRabbitMq),
                Address::ForeignQueue(name) => {
                    (name, Assumption::Foreign(scope.state.names.entity(&scope.namespace, name).await?))
                }
                Address::Exchange { .. } | Address::ExchangeV1 { .. } => return Ok(self),
            },
            // These are looked up for each message.
            Destination::ServiceBus(_) | Destination::TopicString(_) => return Ok(self),
        };
        let pin = Some(pin(scope, name, assumption).await?);
        Ok(Self { pin, ..self })
    }

    /// Whether a queue with other rules has taken the name.
    pub(crate) fn is_replaced(&self) -> bool {
        self.pin.as_ref().is_some_and(|pin| pin.is_broken())
    }

    pub(crate) fn rabbitmq(&self) -> Option<&rabbitmq::Node> {
        if let Destination::RabbitMq(node) = &self.destination { Some(node) } else { None }
    }

    pub(crate) fn follows_rabbitmq(&self) -> bool {
        self.rabbitmq().is_some_and(rabbitmq::Node::follows_rabbitmq)
    }

    /// Gives a message what its destination needs before it is routed.
    pub(crate) async fn adapt(&self, scope: &Scope, mut message: Message) -> Result<Message, Error> {
        if !self.follows_rabbitmq() && scope.state.features.has(Feature::EffectivePriorities) {
            jms::align_priority(&mut message, self.overrides.default_priority());
        }
        match self.rabbitmq().map(|node| &node.address) {
            Some(Address::ForeignQueue(name)) => Box::pin(for_entity(scope, name, message)).await,
            _ => Ok(message),
        }
    }

    pub(crate) fn service_bus(&self) -> Option<&Arc<dyn BusEntity>> {
        if let Destination::ServiceBus(entity) = &self.destination { Some(entity) } else { None }
    }

    pub(crate) fn topic_string(&self) -> Option<&str> {
        if let Destination::TopicString(topic) = &self.destination { Some(topic) } else { None }
    }

    pub(crate) fn is_temporary(&self) -> bool {
        match &self.destination {
            Destination::Queue(name) => name.starts_with(TEMPORARY_PREFIX),
            Destination::TopicString(topic) => topic.starts_with(TEMPORARY_PREFIX),
            Destination::NativeTopic(_)
            | Destination::Entity(..)
            | Destination::ServiceBus(_)
            | Destination::RabbitMq(_) => false,
        }
    }

    pub(crate) async fn route(&self, scope: &Scope, message: Message) -> Result<Vec<Route>, Error> {
        let marked = |message: Message| message.header(PUBLISHER, publisher_mark(scope));
        match &self.destination {
            Destination::RabbitMq(node) => node.session.route(&node.address, message).await,
            Destination::Queue(name) => direct_route(scope, name, message),
            Destination::NativeTopic(name) => direct_route(scope, name, marked(message)),
            Destination::ServiceBus(entity) => {
                direct_route(scope, &Arc::from(entity.name()), marked(message))
            }
            Destination::Entity(name, _) => {
                direct_route(scope, name, Box::pin(for_entity(scope, name, marked(message))).await?)
            }
            Destination::TopicString(topic) => {
                let (topic, mut other_key) = match &self.spellings {
                    Some(spellings) => Box::pin(spellings.choose(scope, topic)).await?,
                    None => (topic.as_str(), None),
                };
                let topics = publication(scope, topic).await?;
                let mut routes: Vec<Route> = Vec::new();
                for (name, mut copy) in copies(marked(message), topics) {
                    if !is_guarded(&name) {
                        copy = Box::pin(for_entity(scope, &name, copy)).await?;
                    } else if let Some(key) = other_key.take_if(|_| name == TREE) {
                        copy = copy.header(TREE_KEY, key);
                    }
                    routes.push((name.into(), copy));
                }
                Ok(routes)
            }
        }
    }

    pub(crate) async fn close(self, scope: &Scope, _: &Link) {
        if let Some(temporary) = self.temporary {
            Box::pin(temporary.delete(scope)).await;
        }
    }
}
