//! Temporary queues and topics. Each ends with the link that created it.
//!
//! Those of a connection belong to an *owner*: an empty queue, on which the gateway keeps a consumer. If the
//! gateway crashes, the owner expires and they are deleted with it.

use phalanx_client::{AccessAction, Annotations, QueueSettings};
use phalanx_gateway::RESERVED_PREFIX;
use phalanx_gateway_amqp10_kit::connection::Link;
use phalanx_gateway_amqp10_kit::names::{
    Node, TEMPORARY_PREFIX, TEMPORARY_TOPIC_PREFIX, TEMPORARY_TREE, marker_of,
};
use tokio_util::sync::CancellationToken;

use super::{queue_settings, random_id, require_while_attached};
use crate::address::NodeKind;
use crate::declarations;
use crate::subscriptions::ORPHAN_LIFETIME;
use crate::{Condition, Error, Scope};

/// Who may receive from this name may have temporary nodes. A rule for their own names would open those of
/// all callers.
const RULE_NAME: &str = "amqp.temp";

pub(super) struct TemporaryNode {
    pub(super) address: String,
    /// Itself, or the marker of a topic.
    queue: String,
}

#[derive(Clone)]
pub(super) struct Owner {
    name: String,
    lost: CancellationToken,
}

impl TemporaryNode {
    pub(super) async fn create(scope: &Scope, link: &Link, kind: Option<NodeKind>) -> Result<Self, Error> {
        require_while_attached(scope, link, AccessAction::Receive, RULE_NAME)?;
        let is_topic = kind == Some(NodeKind::Topic);
        if is_topic {
            scope.state.names.ensure_topic(&scope.namespace, TEMPORARY_TREE).await?;
        }
        let prefix = if is_topic { TEMPORARY_TOPIC_PREFIX } else { TEMPORARY_PREFIX };
        let address = format!("{prefix}{}.{}", scope.connection.nodes.id, random_id());
        let queue = if is_topic { marker_of(&address) } else { address.clone() };
        let Owner { name: owner, lost } = Owner::of(scope).await?;
        let admin = scope.own_client().admin().declaring(declarations::temporary_queue());
        admin.create_owned_queue(&queue, &owner, queue_settings(), Annotations::new()).await?;
        let link = link.handle();
        tokio::spawn(async move {
            if lost.run_until_cancelled(link.ended()).await.is_none() {
                link.end(Error::new(Condition::ResourceDeleted, "The temporary node has expired."));
            }
        });
        Ok(Self { address, queue })
    }

    pub(super) fn node(&self) -> Node {
        let address = self.address.clone();
        if address == self.queue { Node::Queue(address) } else { Node::TopicString(address) }
    }

    pub(super) async fn delete(self, scope: &Scope) {
        if let Err(error) = scope.own_client().admin().delete_queue(&self.queue).await {
            tracing::debug!(%error, queue = self.queue, "a temporary queue is left to its owner");
        }
        scope.state.names.forget(&scope.namespace, &self.queue);
    }
}

/// Checks that the connection created the temporary node, since no other may receive from it.
pub(super) async fn require_creator(scope: &Scope, link: &Link, address: &str) -> Result<(), Error> {
    if address.starts_with(TEMPORARY_TOPIC_PREFIX) {
        let marker = scope.state.names.kind(&scope.namespace, &marker_of(address)).await?;
        marker.ok_or_else(|| Error::not_found(address))?;
    }
    if address.rsplit('.').nth(1) != Some(&scope.connection.nodes.id) {
        return Err(Error::new(
            Condition::ResourceLocked,
            format!("'{address}' belongs to another connection."),
        ));
    }
    require_while_attached(scope, link, AccessAction::Receive, RULE_NAME)
}

impl Owner {
    async fn of(scope: &Scope) -> Result<Self, Error> {
        let mut current = scope.connection.nodes.owner.lock().await;
        match &*current {
            Some(owner) if !owner.lost.is_cancelled() => Ok(owner.clone()),
            _ => Ok(current.insert(Box::pin(Self::create(scope)).await?).clone()),
        }
    }

    async fn create(scope: &Scope) -> Result<Self, Error> {
        let name = format!("{RESERVED_PREFIX}amqp10.owner.{}", random_id());
        let client = scope.own_client();
        let settings = QueueSettings { expires: Some(ORPHAN_LIFETIME), ..QueueSettings::default() };
        client.admin().create_queue(&name, settings).await?;
        let mut consumer = client.consumer(&name).open_deadline(ORPHAN_LIFETIME).open_encoded(0).await?;
        let lost = CancellationToken::new();
        let owner = Self { name: name.clone(), lost: lost.clone() };
        let ended = scope.connection.ended.clone();
        tokio::spawn(async move {
            // No outage ends the stream, only the end of the owner.
            let expired = async { while consumer.next().await.is_ok() {} };
            if ended.run_until_cancelled(expired).await.is_some() {
                lost.cancel();
            }
            if let Err(error) = client.admin().delete_queue(&name).await {
                tracing::debug!(%error, queue = name, "an owner is left to expire");
            }
        });
        Ok(owner)
    }
}
