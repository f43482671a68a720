//! A link on which a client sends. Each transfer is answered when it is on disk on a majority.

mod destination;

use std::sync::Arc;

use bytes::Bytes;
use phalanx_amqp10_wire::{DeliveryState, Value};
use phalanx_gateway_amqp10_kit::send::{Pipeline, UnknownOutcome, provisional, refuse, renew_credit};

use crate::address::Address;
use crate::connection::{Incoming, Link, LinkEvent};
use crate::{Error, Scope};
pub(crate) use destination::Destination;

/// The size up to which the SDKs fill a batch, bytes.
const BATCH_BYTES_MAX: u64 = 1024 * 1024;
const BATCH_SIZE_PROPERTY: &str = "com.microsoft:max-message-batch-size";

pub(crate) async fn serve(scope: &Scope, address: &Address, link: &mut Link) -> Result<(), Error> {
    let destination = Destination::of(scope, address).await?;
    let bytes_max = destination.entity.message_bytes_max();
    let mut reply = link.reply();
    reply.max_message_size = Some(bytes_max);
    reply.properties.push(Value::symbol(BATCH_SIZE_PROPERTY), bytes_max.min(BATCH_BYTES_MAX) as i64);
    link.accept(reply);
    renew_credit(link);

    let client = scope.client.clone();
    let (pipeline, all_answered) = Pipeline::new(
        link,
        &scope.namespace,
        &scope.caller,
        Box::new(move |_| client.clone()),
        &scope.state.metrics.sent,
        UnknownOutcome::Reject,
    );
    let mut events = Vec::new();
    'link: while link.next_events(&mut events).await {
        // The entity may have been changed, disabled or deleted since the attach.
        let current = Destination::resolve(scope, address).await.map(Arc::new);
        for event in std::mem::take(&mut events) {
            let LinkEvent::Transfer(transfer) = event else { continue };
            match (&current, &transfer.state) {
                (Err(error), _) if transfer.settled => {
                    refuse(link, &transfer, error.clone());
                    break 'link;
                }
                (Err(error), _) => refuse(link, &transfer, error.clone()),
                (Ok(destination), Some(DeliveryState::Transactional { txn_id, .. })) => {
                    match enlist(scope, destination, &transfer, txn_id) {
                        Ok(state) => link.settle(transfer.delivery, state),
                        Err(error) => refuse(link, &transfer, error),
                    }
                }
                (Ok(destination), _) => {
                    let queue = destination.entity.name.as_str().into();
                    scope.state.batcher.add(&pipeline, queue, destination.clone(), transfer);
                }
            }
        }
        renew_credit(link);
    }
    // A client may detach right behind its last transfer, and take the answer to mean that all are stored.
    drop(pipeline);
    let _ = all_answered.await;
    Ok(())
}

fn enlist(
    scope: &Scope,
    destination: &Destination,
    transfer: &Incoming,
    txn_id: &Bytes,
) -> Result<DeliveryState, Error> {
    let messages = destination.prepare(&transfer.payload, transfer.message_format)?;
    crate::transactions::send(scope, txn_id, &destination.entity.name, messages)?;
    Ok(provisional(txn_id, DeliveryState::Accepted))
}
