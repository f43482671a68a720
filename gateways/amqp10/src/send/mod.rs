//! A link on which a client sends. Its transfers are routed one by one, and stored in batches, in order.

mod relay;

use std::sync::Arc;

use bytes::Bytes;
use phalanx_amqp10_wire::{Attach, AttachTarget, DeliveryState};
use phalanx_client::{AccessAction, Message};
use phalanx_gateway_amqp10_kit::connection::{Incoming, Link, LinkEvent};
use phalanx_gateway_amqp10_kit::send::{
    PendingTransfer, Pipeline, UnknownOutcome, provisional, refuse, renew_credit,
};
use phalanx_gateway_amqp10_kit::transactions::Step;

use crate::nodes::{self, Target};
use crate::terminus::Route;
use crate::{Error, Scope, message, transactions};
use relay::Relay;

pub(crate) async fn serve(scope: &Scope, link: &mut Link) -> Result<(), Error> {
    let mut reply = link.reply();
    let target = if is_anonymous(link.attach()) {
        // An answer without a target would be a refusal.
        reply.target.get_or_insert_with(|| phalanx_amqp10_wire::Target::default().into());
        None
    } else {
        Some(Box::pin(nodes::target(scope, link, &mut reply)).await?)
    };
    link.accept(reply);
    store_transfers(scope, link, target.as_ref()).await;
    if let Some(target) = target {
        Box::pin(target.close(scope, link)).await;
    }
    Ok(())
}

fn is_anonymous(attach: &Attach) -> bool {
    let is_dynamic = matches!(&attach.target, Some(AttachTarget::Target(target)) if target.dynamic);
    !is_dynamic && attach.target_address().is_none_or(str::is_empty)
}

async fn store_transfers(scope: &Scope, link: &Link, target: Option<&Target>) {
    let sender = scope.clone();
    let (pipeline, all_answered) = Pipeline::new(
        link,
        &scope.namespace,
        &scope.caller,
        Box::new(move |queue| nodes::client_for(&sender, [(AccessAction::Send, queue)])),
        &scope.state.metrics.sent,
        UnknownOutcome::EndLink,
    );
    let mut relay = Relay::new();
    let mut events = Vec::new();
    renew_credit(link);
    'link: while link.next_events(&mut events).await {
        for event in std::mem::take(&mut events) {
            let LinkEvent::Transfer(transfer) = event else { continue };
            let is_transactional = matches!(transfer.state, Some(DeliveryState::Transactional { .. }));
            let routes = match read(scope, target, &mut relay, &transfer).await {
                Ok((found, message)) => match found.rabbitmq().filter(|_| !is_transactional) {
                    Some(node) => {
                        let is_for_queue = target.is_some() && node.address.queue().is_some();
                        let pending =
                            PendingTransfer { pipeline: Arc::clone(&pipeline), transfer, is_for_queue };
                        node.session.publish(&node.address, message, pending).await;
                        continue;
                    }
                    None => found.route(scope, message).await,
                },
                Err(error) => Err(error),
            };
            let answer = match (routes, &transfer.state) {
                (Err(error), _) => Err(error),
                (Ok(routes), Some(DeliveryState::Transactional { txn_id, .. })) => {
                    enlist(scope, txn_id, routes)
                }
                (Ok(routes), _) if routes.is_empty() => Ok(DeliveryState::Released),
                (Ok(routes), _) => {
                    scope.state.batcher.add_copies(&pipeline, routes, transfer).await;
                    continue;
                }
            };
            match answer {
                Ok(state) => link.settle(transfer.delivery, state),
                Err(error) => {
                    refuse(link, &transfer, error);
                    if transfer.settled {
                        break 'link;
                    }
                }
            }
        }
        renew_credit(link);
    }
    // A client may detach right behind its last transfer, and take the answer to mean that all are stored.
    drop(pipeline);
    let _ = all_answered.await;
}

async fn read<'a>(
    scope: &Scope,
    target: Option<&'a Target>,
    relay: &'a mut Relay,
    transfer: &Incoming,
) -> Result<(&'a Target, Message), Error> {
    let sent = message::decode(scope, transfer)?;
    let target = match target {
        Some(target) => target,
        None => relay.target(scope, &sent).await?,
    };
    Ok((target, sent.message))
}

fn enlist(scope: &Scope, txn_id: &Bytes, routes: Vec<Route>) -> Result<DeliveryState, Error> {
    let outcome = if routes.is_empty() { DeliveryState::Released } else { DeliveryState::Accepted };
    let step = |(queue, message): Route| Step::Send { queue: queue.to_string(), message: Box::new(message) };
    transactions::enlist(scope, txn_id, routes.into_iter().map(step).collect())?;
    Ok(provisional(txn_id, outcome))
}
