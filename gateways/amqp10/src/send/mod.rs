//! A link on which a client sends. Its transfers are routed one by one, and stored in batches, in order.

mod duplicates;
mod relay;

use std::sync::Arc;

use phalanx_amqp10_wire::{Attach, AttachTarget, DeliveryState};
use phalanx_client::{AccessAction, Message};
use phalanx_gateway::RESERVED_PREFIX;
use phalanx_gateway::publish::{DELETED_QUEUES, QueuePin, Sender, UnroutedOrigin};
use phalanx_gateway_amqp10_kit::connection::{Incoming, Link, Path, Turn};
use phalanx_gateway_amqp10_kit::names::is_guarded;
use phalanx_gateway_amqp10_kit::send::{IfUnroutable, PendingTransfer, Transfers, encoded_bytes};
use phalanx_gateway_amqp10_kit::transactions::Step;

use crate::nodes::{self, Target};
use crate::overrides::Overrides;
use crate::terminus::Route;
use crate::{Condition, Error, Scope, message, transactions};
use phalanx_levels::Feature;
use relay::Relay;

/// What RabbitMQ 4 announces, and its queues take here, bytes.
const RABBITMQ_MESSAGE_BYTES_MAX: u64 = 16 * 1024 * 1024;

pub(crate) async fn serve(scope: &Scope, link: &mut Link) -> Result<(), Error> {
    let mut reply = link.reply();
    let target = if is_anonymous(link.attach()) {
        // An answer without a target would be a refusal.
        reply.target.get_or_insert_with(|| phalanx_amqp10_wire::Target::default().into());
        None
    } else {
        Some(Box::pin(find_target(scope, link, &mut reply)).await?)
    };
    if target.as_ref().is_some_and(Target::follows_rabbitmq) {
        reply.max_message_size = Some(RABBITMQ_MESSAGE_BYTES_MAX);
    }
    link.accept_ordered(reply);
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

/// Waits through an outage: a client that restores its links after a reconnect attaches each only once.
async fn find_target(scope: &Scope, link: &Link, reply: &mut Attach) -> Result<Target, Error> {
    let mut outage = scope.state.intake.publisher.outage();
    loop {
        match nodes::target(scope, link, reply).await {
            Err(error) if error.is_transient() && !link.has_ended() && outage.wait().await => {}
            result => return result,
        }
    }
}

async fn store_transfers(scope: &Scope, link: &Link, target: Option<&Target>) {
    let own = scope.clone();
    let name = scope.caller.sender_name();
    let sender = Sender::with_clients(&scope.namespace, name.as_deref(), move |queue| {
        nodes::client_for(&own, [(AccessAction::Send, queue)])
    });
    let transfers = Transfers::new(link, &scope.state.intake, sender);
    let mut relay = Relay::new();
    while let Some(arrived) = transfers.next().await {
        for (turn, pending) in arrived {
            store(scope, target, &mut relay, &turn, pending).await;
        }
    }
    transfers.finish().await;
}

async fn store(
    scope: &Scope,
    target: Option<&Target>,
    relay: &mut Relay,
    turn: &Turn,
    mut pending: PendingTransfer,
) {
    let mut outage = scope.state.intake.publisher.outage();
    pending.ends_link_if_not_found = target.is_some_and(|target| target.rabbitmq().is_some());
    pending.ends_link_with_pin = target.is_some();
    let (routes, ends_with_queue) = loop {
        let prepared = read(scope, target, relay, &pending.transfer).await.and_then(|(found, message)| {
            pending.pin.clone_from(&found.pin);
            pending.broken_pin().map_or(Ok((found, message)), Err)
        });
        let routed = match prepared {
            Ok((found, message)) => match found.rabbitmq().filter(|_| pending.txn_id().is_none()) {
                Some(node) => {
                    if target.is_some() && node.address.queue().is_some() {
                        pending.if_unroutable = IfUnroutable::EndLink;
                    }
                    pending.wait_for_path(turn, &Path::RabbitMq).await;
                    return node.session.publish(&node.address, message, pending).await;
                }
                None => {
                    let ends_with_queue = found.is_temporary() || found.rabbitmq().is_some();
                    found.route(scope, message).await.map(|routes| (routes, ends_with_queue))
                }
            },
            Err(error) => Err(error),
        };
        match routed {
            Ok(routes) => break routes,
            Err(error) if error.is_transient() && outage.wait().await => {}
            Err(error) => return refuse(scope, target, pending, error),
        }
    };
    for (queue, message) in &routes {
        if is_guarded(queue) && !scope.allows(AccessAction::Send, queue) {
            Box::pin(scope.state.callers.throttle(&scope.caller, message.size())).await;
        }
    }
    pending.wait_for(turn).await;
    if let Some(txn_id) = pending.txn_id() {
        let outcome = enlist(scope, txn_id, routes, ends_with_queue, pending.pin.as_ref());
        return pending.answer(outcome);
    }
    let bytes = encoded_bytes(routes.iter().map(|(_, message)| message));
    pending.reserve(bytes).await;
    let copies: Vec<_> = routes.iter().map(|(queue, copy)| (queue, std::slice::from_ref(copy))).collect();
    pending.store(&copies);
}

fn refuse(scope: &Scope, target: Option<&Target>, pending: PendingTransfer, error: Error) {
    let Some(txn_id) = pending.txn_id() else { return pending.refuse(error) };
    let is_relayed_to_temporary = || {
        message::decode(scope, &pending.transfer, Overrides::default())
            .is_ok_and(|sent| relay::is_for_temporary(&sent))
    };
    // A reply ends with its requester's node. A rollback would bring the request back, again and again.
    if error.condition == Condition::NotFound
        && target.map_or_else(is_relayed_to_temporary, Target::is_temporary)
    {
        let enlisted = transactions::enlist(scope, txn_id, Vec::new());
        if enlisted.is_ok() {
            scope.unrouted().count_one(UnroutedOrigin::new(DELETED_QUEUES, "", &scope.caller.description()));
        }
        return pending.answer(enlisted.map(|()| DeliveryState::Accepted));
    }
    scope.connection.transactions.note_refusal(txn_id, &error);
    pending.refuse(error);
}

async fn read<'a>(
    scope: &Scope,
    target: Option<&'a Target>,
    relay: &'a mut Relay,
    transfer: &Incoming,
) -> Result<(&'a Target, Message), Error> {
    let overrides = target.map(|target| target.overrides).unwrap_or_default();
    let mut sent = message::decode(scope, transfer, overrides)?;
    let target = match target {
        Some(target) => target,
        None => relay.target(scope, &sent).await?,
    };
    if let Some(entity) = target.service_bus() {
        drop(sent);
        return Ok((target, entity.prepare(&transfer.payload).await?));
    }
    // On the relay, only the decoded message has told its address.
    if target.overrides != overrides {
        sent = message::decode(scope, transfer, target.overrides)?;
    }
    duplicates::set_id(scope, target, &mut sent.message);
    let message = target.adapt(scope, sent.message).await?;
    // In JMS, a delivery delay holds up no other message, and a message can expire during it.
    let is_delayed = message.delay.is_some() || message.deliver_at.is_some();
    let is_affected = !message.group.is_empty() || message.ttl.is_some_and(|ttl| ttl.as_millis() == 1);
    if is_delayed && is_affected && scope.state.features.has(Feature::EnqueueDue) {
        return Ok((target, message.allow_overtaking()));
    }
    Ok((target, message))
}

fn enlist(
    scope: &Scope,
    txn_id: &[u8],
    routes: Vec<Route>,
    ends_with_queue: bool,
    pin: Option<&Arc<QueuePin>>,
) -> Result<DeliveryState, Error> {
    let outcome = if routes.is_empty() { DeliveryState::Released } else { DeliveryState::Accepted };
    let step = |(queue, message): Route| Step::Send {
        queue: queue.to_string(),
        message: Box::new(message),
        // A queue of the gateway only holds the message for others.
        ends_with_queue: ends_with_queue && !queue.starts_with(RESERVED_PREFIX),
        pin: pin.cloned(),
    };
    transactions::enlist(scope, txn_id, routes.into_iter().map(step).collect())?;
    Ok(outcome)
}
