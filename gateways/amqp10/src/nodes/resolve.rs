//! Finds the node behind an address that is not in RabbitMQ's form, or creates a missing queue. The queue
//! decides whose rules hold, and not the form of its address.

use phalanx_client::AccessAction;
use phalanx_gateway_amqp10_kit::names::Node;
use phalanx_gateway_amqp10_kit::stored_names::{NEW_QUEUES_OF_RABBITMQ, NEW_QUEUES_RECORD};

use super::require;
use crate::address::{Address, NodeKind};
use crate::{Error, NewQueues, Scope, default_targets, rabbitmq};

/// Names of temporary queues that are gone, and addresses that mean something else to another broker.
const UNCREATED_PREFIXES: [&str; 5] = ["~", "/", "$", "amq.", "amqp."];

pub(super) enum Resolved {
    General(Node),
    /// A queue that RabbitMQ's gateway has declared, or will declare when the link attaches.
    RabbitMq(rabbitmq::Node),
}

/// Follows an alias, or creates a missing queue. `action` is what the caller is about to do.
pub(super) async fn resolve(
    scope: &Scope,
    address: Address<'_>,
    action: AccessAction,
) -> Result<Resolved, Error> {
    let node = match Box::pin(find(scope, address)).await {
        Ok(Some(node)) => node,
        Ok(None) => return Box::pin(create(scope, address.name, action)).await,
        Err(error) if error.is_transient() => return Err(error),
        Err(error) => return rabbitmq::require_own_password(scope).and(Err(error)),
    };
    Box::pin(default_targets::follow(scope, address.name)).await?;
    // A stream is a topic.
    if let Node::Queue(name) | Node::NativeTopic(name) = &node
        && let Some(declared) = Box::pin(rabbitmq::Node::of_own_queue(scope, name)).await?
    {
        return Ok(Resolved::RabbitMq(declared));
    }
    rabbitmq::require_own_password(scope)?;
    Ok(Resolved::General(node))
}

async fn find(scope: &Scope, address: Address<'_>) -> Result<Option<Node>, Error> {
    let Address { kind, name } = address;
    if kind == NodeKind::Topic {
        return Ok(Some(Node::TopicString(name.to_owned())));
    }
    if let Some(node) = Box::pin(scope.state.names.resolve(&scope.namespace, name)).await? {
        return Ok(Some(node));
    }
    // JMS programs for Service Bus come here on a shared port. A new queue would hide their entity.
    Box::pin(scope.state.names.service_bus_entity(&scope.namespace, name)).await
}

async fn create(scope: &Scope, name: &str, action: AccessAction) -> Result<Resolved, Error> {
    let is_plain = !UNCREATED_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) && !name.contains("::");
    let may_create = scope.state.settings.auto_create && is_plain;
    if may_create && follows_rabbitmq(scope).await? {
        require_free(scope, name).await?;
        return Ok(Resolved::RabbitMq(rabbitmq::Node::of_new_queue(scope, name).await?));
    }
    rabbitmq::require_own_password(scope)?;
    // Whoever may not use a name does not learn whether it exists.
    require(scope, action, name)?;
    if !(may_create && scope.allows(AccessAction::Manage, name)) {
        return Err(Error::not_found(name));
    }
    require_free(scope, name).await?;
    scope.require(AccessAction::Manage, name, "amqp10/create")?;
    Box::pin(default_targets::create_queue(scope, name)).await?;
    // A client of RabbitMQ that starts at the same time may have been first.
    if let Some(declared) = Box::pin(rabbitmq::Node::of_own_queue(scope, name)).await? {
        return Ok(Resolved::RabbitMq(declared));
    }
    Ok(Resolved::General(Node::Queue(name.to_owned())))
}

async fn require_free(scope: &Scope, name: &str) -> Result<(), Error> {
    // A queue of that name would take the place of the subscription.
    if Box::pin(scope.state.names.is_subscription_path(&scope.namespace, name)).await? {
        return Err(Error::not_found(name));
    }
    scope.state.names.require_unreserved(&scope.namespace, name).await
}

async fn follows_rabbitmq(scope: &Scope) -> Result<bool, Error> {
    match scope.state.settings.new_queues {
        NewQueues::Artemis => Ok(false),
        NewQueues::RabbitMq => Ok(true),
        NewQueues::Namespace => {
            let (kind, key) = NEW_QUEUES_RECORD;
            let record = scope.own_client().records().get(kind, key).await?;
            Ok(record.is_some_and(|record| record.value.trim_ascii() == NEW_QUEUES_OF_RABBITMQ.as_bytes()))
        }
    }
}
