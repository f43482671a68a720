//! The action `send`: an operator publishes one message to an exchange. Its preview is the action `route`.

use phalanx_client::AccessAction;
use phalanx_gateway::objects::{Action, Inputs, ObjectError, ObjectId, Outcome};
use phalanx_gateway::test_message::{BODY, plain_action};

use super::{Result, exchanges, route};
use crate::AmqpGateway;
use crate::management::messages::publish;
use crate::topology::Session;
use crate::topology::records::Exchange;

const DELIVERY_MODE_PERSISTENT: u8 = 2;

pub(super) fn action(session: &Session, id: &ObjectId, exchange: &Exchange) -> Result<Action> {
    if exchange.internal {
        return Err(ObjectError::Invalid("an internal exchange takes messages only from others".to_owned()));
    }
    // For the default exchange, access rules decide by the queue.
    if !exchange.name.is_empty() && !session.may(AccessAction::Send, &exchange.name) {
        return Err(ObjectError::Denied(format!("not allowed to publish to {}", id.name)));
    }
    let mut action = plain_action();
    for input in route::action(exchange).inputs {
        action.inputs.push(if input.key == route::ROUTING_KEY { input.with_hint("") } else { input });
    }
    Ok(action)
}

pub(super) async fn run(
    gateway: &AmqpGateway,
    session: &Session,
    id: &ObjectId,
    inputs: &Inputs,
    is_preview: bool,
) -> Result<Outcome> {
    let exchange = exchanges::find(session, id).await?;
    action(session, id, &exchange)?;
    let mut inputs = inputs.clone();
    let body = inputs.remove(BODY).unwrap_or_default();
    if is_preview {
        return route::run(session, id, &inputs).await;
    }
    let mut message = route::read_message(&exchange, &inputs).map_err(ObjectError::Invalid)?;
    message.body = body.into();
    message.properties.delivery_mode = Some(DELIVERY_MODE_PERSISTENT);
    let state = gateway.state();
    if !Box::pin(publish(&state.publisher, session, message)).await? {
        return Err(ObjectError::Conflict("the message has reached no queue, and is not stored".to_owned()));
    }
    Ok(Outcome::new(format!("Sent the message to exchange {}.", id.name)))
}
