//! RabbitMQ's addresses. The AMQP 0-9-1 gateway in this process resolves them.

mod connection;
pub(crate) mod direct_reply;
pub(crate) mod management;
mod token;

use std::sync::Arc;

use phalanx_client::{AccessAction, Client};
use phalanx_gateway::Resource;
use phalanx_gateway_amqp10_kit::connection::Link;
use phalanx_gateway_amqp10_kit::names::is_guarded;
use phalanx_gateway_amqp10_kit::rabbitmq::{Address, AttachedQueue, DELAY_QUEUE, QueueRules, Session};

use crate::address::NodeKind;
use crate::{Condition, Error, Scope, nodes};
pub(crate) use connection::{HostConnection, require_own_password, session};

/// An exchange or a queue of a virtual host.
pub(crate) struct Node {
    pub(crate) session: Arc<dyn Session>,
    pub(crate) address: Address,
}

impl Node {
    /// `None`: the address does not have one of RabbitMQ's forms.
    pub(crate) async fn find(
        scope: &Scope,
        text: &str,
        kind: Option<NodeKind>,
    ) -> Result<Option<Self>, Error> {
        // A topic string may begin with a slash too.
        let address = match kind.unwrap_or(scope.state.settings.default_node) {
            NodeKind::Topic if scope.state.rabbitmq.is_none() => None,
            NodeKind::Topic => Address::parse_v2(text)?,
            _ => Address::parse_v2(text)?.or_else(|| Address::parse_v1(text)),
        };
        let Some(mut address) = address else { return Ok(None) };
        let session = session(scope).await?;
        if let Some(name) = address.queue()
            && rules_of(scope, name).await? == QueueRules::Own
        {
            address = Address::ForeignQueue(name.to_owned());
        }
        Ok(Some(Self { session, address }))
    }

    /// `None`: the queue is not one of RabbitMQ's, or this node cannot serve it as one.
    pub(crate) async fn of_own_queue(scope: &Scope, name: &str) -> Result<Option<Self>, Error> {
        let address = match rules_of(scope, name).await? {
            QueueRules::RabbitMq => Address::Queue(name.to_owned()),
            QueueRules::OlderRabbitMq => Address::OlderQueue(name.to_owned()),
            QueueRules::Own | QueueRules::OfAddress => return Ok(None),
        };
        match session(scope).await {
            Ok(session) => Ok(Some(Self { session, address })),
            // A copy of the queue may be in a namespace that is no virtual host.
            Err(Error { condition: Condition::NotAllowed, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// A missing queue, which RabbitMQ declares for a bare name as it does for `/queue/Q`.
    pub(crate) async fn of_new_queue(scope: &Scope, name: &str) -> Result<Self, Error> {
        Ok(Self { session: session(scope).await?, address: Address::DeclaredQueue(name.to_owned()) })
    }

    /// Whether RabbitMQ's rules hold for messages and outcomes. Its permissions hold in any case.
    pub(crate) fn follows_rabbitmq(&self) -> bool {
        !matches!(self.address, Address::ForeignQueue(_) | Address::OlderQueue(_))
    }

    /// Whether the address is an [`Address::OlderQueue`].
    pub(crate) fn is_older_queue(&self) -> bool {
        matches!(self.address, Address::OlderQueue(_))
    }

    /// Returns the queue to read. The link ends when the caller may no longer read it.
    pub(crate) async fn attach_receiver(
        &self,
        link: &Link,
        is_durable: bool,
    ) -> Result<AttachedQueue, Error> {
        let queue = self.session.attach_receiver(&self.address, is_durable).await?;
        let session = Arc::clone(&self.session);
        let link = link.handle();
        let name = queue.name.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = link.ended() => {}
                () = session.locked_out(Some(&name)) => {
                    link.end(Error::unauthorized(format!("The right to read '{name}' was withdrawn.")));
                }
            }
        });
        Ok(queue)
    }
}

pub(crate) async fn rules_of(scope: &Scope, queue: &str) -> Result<QueueRules, Error> {
    match &scope.state.rabbitmq {
        Some(broker) if !is_guarded(queue) => broker.rules_of(&scope.namespace, queue).await,
        _ => Ok(QueueRules::OfAddress),
    }
}

/// The client for a commit. A permission may have allowed steps that no rule allows. Each step was checked
/// when it was enlisted.
pub(crate) fn client_for_commit<'a>(
    scope: &Scope,
    uses: impl IntoIterator<Item = (AccessAction, &'a str)>,
) -> Client {
    let uses: Vec<_> = uses.into_iter().collect();
    let lacks_rule =
        |&(action, name): &(AccessAction, &str)| !is_guarded(name) && !scope.allows(action, name);
    let delay = (AccessAction::Send, DELAY_QUEUE);
    // The cluster does not check the gateway's own client, so its checks of the other steps are made here.
    let is_allowed = |step: &(AccessAction, &str)| {
        let resource = Resource::Name { namespace: &scope.namespace, name: step.1 };
        *step == delay
            || !lacks_rule(step)
            || scope.state.callers.allows(&scope.caller.vouched(), step.0, resource, None)
    };
    match scope.connection.rabbitmq.session.get() {
        Some(session) if uses.contains(&delay) && uses.iter().all(is_allowed) => {
            scope.state.callers.own().in_namespace(session.client().namespace())
        }
        Some(session) if uses.iter().any(lacks_rule) => session.client().clone(),
        _ => nodes::client_for(scope, uses),
    }
}
