//! Resolves the source of a client's receiver link.

use phalanx_amqp10_wire::{Attach, Map, Source as Terminus};
use phalanx_client::AccessAction;
use phalanx_gateway_amqp10_kit::connection::Link;
use phalanx_gateway_amqp10_kit::names::{Node, TEMPORARY_PREFIX, can_be_native};
use phalanx_gateway_amqp10_kit::rabbitmq::{Address as RabbitAddress, AttachedQueue};

use super::resolve::{Resolved, resolve};
use super::temporary::{self, TemporaryNode};
use super::{ibm, require_while_attached, service_bus};
use crate::address::{Address, MqLightAddress, NodeKind};
use crate::selector::{Filters, decline_no_local};
use crate::subscriptions::{self, Request, Subscriber};
use crate::terminus::SourceQueue;
use crate::{Error, Scope, rabbitmq, spellings};

#[derive(Default)]
pub(crate) struct Source {
    /// `None`: the link gets no messages.
    pub(crate) queue: Option<SourceQueue>,
    subscriber: Option<Subscriber>,
    /// What the link has created.
    temporary: Option<TemporaryNode>,
}

/// Checks the caller's permissions, subscribes if it is a topic, and completes the source of `reply`.
pub(crate) async fn source(scope: &Scope, link: &Link, reply: &mut Attach) -> Result<Source, Error> {
    let Some(terminus) = &mut reply.source else {
        rabbitmq::require_own_password(scope)?;
        let (subscriber, queue) = Box::pin(subscriptions::resume(scope, link, reply)).await?;
        return Ok(Source { queue, subscriber: Some(subscriber), temporary: None });
    };
    if !terminus.dynamic {
        if let Some(bus) = service_bus::namespace_for(scope, terminus.address.as_deref().unwrap_or_default())
        {
            let filters = Filters::of(terminus)?;
            let (subscriber, queue) =
                Box::pin(service_bus::source(scope, &*bus, link, terminus, filters)).await?;
            return Ok(Source { queue: Some(queue), subscriber, ..Source::default() });
        }
        return Box::pin(named_source(scope, link, terminus)).await;
    }
    let kind = NodeKind::of_capabilities(&terminus.capabilities);
    rabbitmq::require_own_password(scope)?;
    let temporary = Box::pin(TemporaryNode::create(scope, link, kind)).await?;
    terminus.address = Some(temporary.address.clone());
    terminus.dynamic_node_properties = Map::new();
    match Box::pin(named_source(scope, link, terminus)).await {
        Ok(source) => Ok(Source { temporary: Some(temporary), ..source }),
        Err(error) => {
            Box::pin(temporary.delete(scope)).await;
            Err(error)
        }
    }
}

async fn named_source(scope: &Scope, link: &Link, terminus: &mut Terminus) -> Result<Source, Error> {
    let filters = match Filters::of(terminus) {
        Ok(filters) => filters,
        Err(refusal) => return Box::pin(stream_source(scope, link, terminus)).await?.ok_or(refusal),
    };
    // An invalid selector is refused before anything is created.
    let selector = selector_for(scope, &filters, None).await?;
    let browses = is_browser(terminus);
    let action = if browses { AccessAction::Browse } else { AccessAction::Receive };
    let text = terminus.address.as_deref().unwrap_or_default();
    let kind = NodeKind::of_capabilities(&terminus.capabilities);
    if let Some(node) = rabbitmq::Node::find(scope, text, kind).await? {
        return Box::pin(rabbitmq_source(scope, link, terminus, node, selector)).await;
    }
    let mq_light = MqLightAddress::parse(text).filter(|_| kind != Some(NodeKind::Queue));
    let address = match mq_light {
        Some(MqLightAddress { topic, .. }) => Address { kind: NodeKind::Topic, name: topic },
        None => Box::pin(ibm::read_address(scope, text, kind, action)).await?.0,
    };
    let node = match resolve(scope, address, action).await? {
        Resolved::General(node) => node,
        Resolved::RabbitMq(node) => {
            return Box::pin(rabbitmq_source(scope, link, terminus, node, selector)).await;
        }
    };
    let (Node::Queue(name) | Node::NativeTopic(name) | Node::TopicString(name)) = &node;
    if matches!(node, Node::NativeTopic(_)) && !can_be_native(name) {
        return Err(Error::not_allowed(format!(
            "'{name}' can only be read through one of its subscriptions."
        )));
    }
    let is_temporary = name.starts_with(TEMPORARY_PREFIX);
    if is_temporary {
        temporary::require_creator(scope, link, name).await?;
    }
    if let Node::Queue(name) = node {
        if !is_temporary {
            require_while_attached(scope, link, action, &name)?;
        }
        if !browses {
            Box::pin(refuse_sessions(scope, &name)).await?;
        }
        decline_no_local(terminus);
        let selector = selector_for(scope, &filters, Some(name.as_str())).await?;
        let queue = SourceQueue { name, selector, browses, ..SourceQueue::default() };
        return Ok(Source { queue: Some(queue), ..Source::default() });
    }
    // IBM MQ reads these forms in the name of the link.
    let link_name = &link.attach().name;
    let is_same = |named: &MqLightAddress<'_>| {
        named.topic == name || spellings::plain(named.topic) == Some(name.as_str())
    };
    let mq_light = mq_light.or_else(|| MqLightAddress::parse(link_name).filter(is_same));
    let request = Request::new(scope, link_name, terminus, mq_light, name, filters.clone())?;
    if let Some(name) = Box::pin(subscriptions::of_service_bus(scope, link_name, &request)).await? {
        require_while_attached(scope, link, AccessAction::Receive, &name)?;
        Box::pin(refuse_sessions(scope, &name)).await?;
        decline_no_local(terminus);
        let selector = selector_for(scope, &filters, Some(name.as_str())).await?;
        let queue = SourceQueue { name, selector, ..SourceQueue::default() };
        return Ok(Source { queue: Some(queue), ..Source::default() });
    }
    let (subscriber, queue) = Box::pin(subscriptions::subscribe(scope, link, request)).await?;
    Ok(Source { queue: Some(queue), subscriber: Some(subscriber), temporary: None })
}

/// The source if it is a stream, which has filters of its own. This creates nothing.
async fn stream_source(scope: &Scope, link: &Link, terminus: &mut Terminus) -> Result<Option<Source>, Error> {
    let text = terminus.address.as_deref().unwrap_or_default();
    let node = match rabbitmq::Node::find(scope, text, Some(NodeKind::Queue)).await? {
        None => rabbitmq::Node::of_own_queue(scope, text).await?,
        found => found,
    };
    let Some(node) = node.filter(rabbitmq::Node::follows_rabbitmq) else { return Ok(None) };
    let Some(name) = node.address.queue().map(str::to_owned) else { return Ok(None) };
    let node = rabbitmq::Node { address: RabbitAddress::Queue(name), ..node };
    let source = rabbitmq_source(scope, link, terminus, node, String::new()).await?;
    Ok(source.queue.as_ref().is_some_and(|queue| queue.stream_uid.is_some()).then_some(source))
}

async fn rabbitmq_source(
    scope: &Scope,
    link: &Link,
    terminus: &mut Terminus,
    node: rabbitmq::Node,
    mut selector: String,
) -> Result<Source, Error> {
    let AttachedQueue { name, is_quorum, stream_uid, retry_delay } =
        node.attach_receiver(link, terminus.durable > 0).await?;
    let browses = is_browser(terminus);
    if node.is_older_queue() {
        let (options, condition) = Filters::of(terminus)?.translate(scope, true)?;
        selector = format!("{options}{condition}");
    } else if !node.follows_rabbitmq() {
        if !browses {
            Box::pin(refuse_sessions(scope, &name)).await?;
        }
        selector = selector_for(scope, &Filters::of(terminus)?, Some(name.as_str())).await?;
    }
    decline_no_local(terminus);
    let rabbitmq = Some(node.into());
    let queue = SourceQueue {
        name,
        selector,
        browses,
        rabbitmq,
        is_quorum,
        stream_uid,
        retry_delay,
        ..SourceQueue::default()
    };
    Ok(Source { queue: Some(queue), ..Source::default() })
}

fn is_browser(terminus: &Terminus) -> bool {
    terminus.distribution_mode.as_deref() == Some("copy")
}

pub(super) async fn selector_for(
    scope: &Scope,
    filters: &Filters,
    queue: Option<&str>,
) -> Result<String, Error> {
    let (options, condition) = filters.translated(scope, queue).await?;
    Ok(format!("{options}{condition}"))
}

/// Rejects a Service Bus entity that requires sessions. These links cannot lock a session, and Azure rejects
/// them too.
async fn refuse_sessions(scope: &Scope, name: &str) -> Result<(), Error> {
    if scope.state.names.entity(&scope.namespace, name).await?.is_some_and(|entity| entity.requires_session) {
        let reason = format!("'{name}' requires sessions: a non-sessionful receiver cannot be created.");
        return Err(Error::not_allowed(reason));
    }
    Ok(())
}

impl Source {
    pub(crate) fn has_subscribed(&self) -> bool {
        self.subscriber.is_some()
    }

    /// Call it after the link's consumer has left. `true`: its queue is deleted.
    pub(crate) async fn close(self, scope: &Scope, link: &Link) -> bool {
        if let Some(SourceQueue { name, rabbitmq: Some(node), .. }) = &self.queue {
            return node.session.detach_receiver(&node.address, name).await;
        }
        let mut is_deleted = self.temporary.is_some();
        if let Some(subscriber) = self.subscriber {
            is_deleted = Box::pin(subscriber.leave(scope, link)).await;
        }
        if let Some(temporary) = self.temporary {
            Box::pin(temporary.delete(scope)).await;
        }
        is_deleted
    }
}
