//! A test message for a queue, an alias or a topic object.

use phalanx_client::AccessAction;
use phalanx_gateway::Callers;
use phalanx_gateway::catalog_objects::Viewer;
use phalanx_gateway::objects::{Object, ObjectError};
use phalanx_gateway::test_message::TestMessage;
use phalanx_gateway_amqp10_kit::names::{Names, Node, client_for, copies};

use super::TOPIC;
use crate::message::{SentMessage, ids};

pub(super) async fn run(
    callers: &Callers,
    viewer: &Viewer,
    object: &Object,
    message: TestMessage,
) -> Result<(), ObjectError> {
    let names = Names::new(callers.own(), callers.features().clone());
    let namespace = viewer.namespace();
    let message = SentMessage::of_test(message).into_native(ids::random(), 0, false);
    let message = message.map_err(|error| ObjectError::Invalid(error.into_message()))?;
    let node = match object.id.kind.as_str() {
        TOPIC => object.aliases.first().cloned().map(Node::TopicString),
        _ => names.resolve(namespace, &object.id.name).await?,
    };
    match node.ok_or_else(|| ObjectError::not_found(&object.id))? {
        Node::Queue(name) | Node::NativeTopic(name) => {
            viewer.client.send(name, [message]).await?;
        }
        Node::TopicString(topic) => {
            let topics = names.publication(callers, &viewer.caller, namespace, &topic).await?;
            let uses: Vec<_> = topics.iter().map(|(name, _)| (AccessAction::Send, name.as_str())).collect();
            let client = client_for(callers, &viewer.caller, namespace, uses);
            let mut transaction = client.transaction().await_arrival();
            for (name, copy) in copies(message, topics) {
                transaction = transaction.send(name, [copy]);
            }
            transaction.commit().await?;
        }
    }
    Ok(())
}
