//! Pins a sender to the rules for which it prepares its messages. Its link outlives a queue that is deleted
//! and created again, as in Artemis, unless the new one has other rules. Then it ends, as in RabbitMQ.

use std::sync::Arc;

use phalanx_client::Error as ClientError;
use phalanx_gateway::publish::{NameHolder, QueuePin};
use phalanx_gateway_amqp10_kit::rabbitmq::QueueRules;
use phalanx_gateway_amqp10_kit::service_bus::Entity;

use crate::{Condition, Error, Scope, rabbitmq};

/// What a sender takes its queue or topic for.
#[derive(Clone, Copy)]
pub(super) enum Assumption {
    /// The general rules hold, and those of this entity of Service Bus, if any.
    General(Option<Entity>),
    /// Likewise, at an address of RabbitMQ.
    Foreign(Option<Entity>),
    RabbitMq,
    OlderRabbitMq,
}

/// Fails with a transient error if the name has changed hands since it was resolved.
pub(super) async fn pin(scope: &Scope, name: &str, assumption: Assumption) -> Result<Arc<QueuePin>, Error> {
    let uid = match holder(scope, name, assumption, 0).await? {
        NameHolder::Missing => 0,
        NameHolder::Suitable(uid) => uid,
        NameHolder::Unsuitable => {
            return Err(Error::new(Condition::ServerBusy, format!("'{name}' has just been created again.")));
        }
    };
    let scope = scope.clone();
    let queue: Arc<str> = name.into();
    Ok(Arc::new(QueuePin::new(name, uid, move |pinned_uid| {
        let scope = scope.clone();
        let queue = Arc::clone(&queue);
        Box::pin(async move {
            match holder(&scope, &queue, assumption, pinned_uid).await {
                Ok(holder) => Ok(holder),
                Err(error) if error.is_transient() => {
                    Err(ClientError::Unavailable { message: error.description })
                }
                // For example, the caller may not use the virtual host of the new queue.
                Err(_) => Ok(NameHolder::Unsuitable),
            }
        })
    })))
}

async fn holder(
    scope: &Scope,
    name: &str,
    assumption: Assumption,
    pinned_uid: u64,
) -> Result<NameHolder, Error> {
    // The uid comes first. If the rules below are already those of a later queue, no send reaches that one.
    let uid = match scope.own_client().admin().uid_of(name).await {
        Err(error) if error.is_queue_missing() || matches!(error, ClientError::Invalid { .. }) => {
            return Ok(NameHolder::Missing);
        }
        found => found?,
    };
    let is_suitable = uid == pinned_uid || Box::pin(holds(scope, name, assumption)).await?;
    Ok(if is_suitable { NameHolder::Suitable(uid) } else { NameHolder::Unsuitable })
}

async fn holds(scope: &Scope, name: &str, assumption: Assumption) -> Result<bool, Error> {
    let entity = || scope.state.names.entity(&scope.namespace, name);
    Ok(match assumption {
        Assumption::General(assumed) => {
            rabbitmq::Node::of_own_queue(scope, name).await?.is_none() && entity().await? == assumed
        }
        Assumption::Foreign(assumed) => {
            rabbitmq::rules_of(scope, name).await? == QueueRules::Own && entity().await? == assumed
        }
        Assumption::RabbitMq => rabbitmq::rules_of(scope, name).await? != QueueRules::Own,
        Assumption::OlderRabbitMq => rabbitmq::rules_of(scope, name).await? == QueueRules::OlderRabbitMq,
    })
}
