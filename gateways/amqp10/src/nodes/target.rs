//! Resolves the target of a client's sender link.

use std::sync::Arc;

use phalanx_amqp10_wire::{Attach, AttachTarget, Map};
use phalanx_client::headers::amqp10::PUBLISHER;
use phalanx_client::{AccessAction, Message};
use phalanx_gateway_amqp10_kit::connection::Link;
use phalanx_gateway_amqp10_kit::message::jms;
use phalanx_gateway_amqp10_kit::names::{Node, REFRESH_WAIT, TEMPORARY_PREFIX, copies, is_guarded};
use phalanx_gateway_amqp10_kit::rabbitmq::Address;
use phalanx_gateway_amqp10_kit::service_bus_jms::BusEntity;
use phalanx_levels::Feature;

use super::resolve::{Resolved, resolve};
use super::temporary::TemporaryNode;
use super::{ibm, require, service_bus};
use crate::address::NodeKind;
use crate::overrides::Overrides;
use crate::subscriptions::publisher_mark;
use crate::terminus::Route;
use crate::{Error, Scope, rabbitmq};

pub(crate) struct Target {
    destination: Destination,
    pub(crate) overrides: Overrides,
    /// What the link has created.
    temporary: Option<TemporaryNode>,
}

enum Destination {
    Queue(Arc<str>),
    NativeTopic(Arc<str>),
    /// A queue or topic of Service Bus.
    Entity(Arc<str>),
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
        return Ok(target);
    }
    rabbitmq::require_own_password(scope)?;
    let temporary = Box::pin(TemporaryNode::create(scope, link, kind)).await?;
    terminus.address = Some(temporary.address.clone());
    // Without a lifetime policy, a node ends with its link.
    terminus.dynamic_node_properties = Map::new();
    Ok(Target {
        destination: temporary.node().into(),
        overrides: Overrides::default(),
        temporary: Some(temporary),
    })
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
    Ok(target)
}

async fn named_target(scope: &Scope, text: &str, kind: Option<NodeKind>) -> Result<Target, Error> {
    if let Some(bus) = service_bus::namespace_for(scope, text) {
        let entity = bus.open(text, kind == Some(NodeKind::Topic), AccessAction::Send).await?;
        let destination = Destination::ServiceBus(entity);
        return Ok(Target { destination, overrides: Overrides::default(), temporary: None });
    }
    if let Some(node) = rabbitmq::Node::find(scope, text, kind).await? {
        return Ok(Target {
            destination: Destination::RabbitMq(node),
            overrides: Overrides::default(),
            temporary: None,
        });
    }
    let (address, mut overrides) = Box::pin(ibm::read_address(scope, text, kind, AccessAction::Send)).await?;
    let node = match resolve(scope, address, AccessAction::Send).await? {
        Resolved::General(node) => node,
        Resolved::RabbitMq(node) => {
            return Ok(Target { destination: Destination::RabbitMq(node), overrides, temporary: None });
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
        && scope.state.names.entity(&scope.namespace, name).await?.is_some()
    {
        let destination = Destination::Entity(name.as_str().into());
        return Ok(Target { destination, overrides, temporary: None });
    }
    Ok(Target { destination: node.into(), overrides, temporary: None })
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
    pub(crate) fn rabbitmq(&self) -> Option<&rabbitmq::Node> {
        if let Destination::RabbitMq(node) = &self.destination { Some(node) } else { None }
    }

    pub(crate) fn follows_rabbitmq(&self) -> bool {
        self.rabbitmq().is_some_and(rabbitmq::Node::follows_rabbitmq)
    }

    /// Gives a message what its destination needs before it is routed.
    pub(crate) async fn adapt(&self, scope: &Scope, mut message: Message) -> Result<Message, Error> {
        if self.rabbitmq().is_some_and(rabbitmq::Node::is_older_queue) {
            // RabbitMQ's gateway lowers the priority, and selectors must still see it.
            if scope.state.features.has(Feature::IgnoredPriorities) {
                jms::ignore_priority(&mut message);
            }
        } else if !self.follows_rabbitmq() && scope.state.features.has(Feature::EffectivePriorities) {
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
            | Destination::Entity(_)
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
            Destination::Entity(name) => {
                direct_route(scope, name, Box::pin(for_entity(scope, name, marked(message))).await?)
            }
            Destination::TopicString(topic) => {
                let topics = publication(scope, topic).await?;
                let mut routes: Vec<Route> = Vec::new();
                for (name, mut copy) in copies(marked(message), topics) {
                    if !is_guarded(&name) {
                        copy = Box::pin(for_entity(scope, &name, copy)).await?;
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
