//! A link on which a client sends. Each transfer is accepted once it is on disk on a majority.

mod destination;

use futures::FutureExt as _;
use phalanx_amqp10_wire::{DeliveryState, Value};
use phalanx_client::Message;
use phalanx_gateway::publish::Sender;
use phalanx_gateway_amqp10_kit::send::{PendingTransfer, Transfers, encoded_bytes};

use crate::address::Address;
use crate::connection::{Incoming, Link};
use crate::{Error, Scope, transactions};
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
    link.accept_ordered(reply);

    let sender = Sender::new(&scope.client, scope.caller.sender_name().as_deref());
    let transfers = Transfers::new(link, &scope.state.intake, sender);
    while let Some(arrived) = transfers.next().await {
        // The entity may have been changed, disabled or deleted since the attach.
        let current = Destination::resolve(scope, address).await;
        for (turn, mut pending) in arrived {
            pending.wait_for(&turn).await;
            match (&current, pending.txn_id()) {
                (Err(error), txn_id) => {
                    transactions::note_refusal(scope, txn_id.map(|id| &id[..]), error);
                    pending.refuse(error.clone());
                }
                (Ok(destination), Some(txn_id)) => {
                    let outcome = enlist(scope, destination, &pending.transfer, txn_id).await;
                    if let Err(error) = &outcome {
                        transactions::note_refusal(scope, Some(&txn_id[..]), error);
                    }
                    pending.answer(outcome);
                }
                (Ok(destination), None) => match decode_with_memory(destination, &mut pending).await {
                    Ok(messages) => pending.store(&[(&destination.entity.name.as_str().into(), &messages)]),
                    Err(error) => pending.refuse(error),
                },
            }
        }
    }
    transfers.finish().await;
    Ok(())
}

async fn decode_with_memory(
    destination: &Destination,
    pending: &mut PendingTransfer,
) -> Result<Vec<Message>, Error> {
    let decode = |transfer: &Incoming| destination.prepare(&transfer.payload, transfer.message_format);
    let messages = decode(&pending.transfer)?;
    let bytes = encoded_bytes(&messages);
    if pending.reserve(bytes).now_or_never().is_some() {
        return Ok(messages);
    }
    // A decoded batch of small messages is many times larger than its transfer, and counts nowhere.
    drop(messages);
    pending.reserve(bytes).await;
    decode(&pending.transfer)
}

async fn enlist(
    scope: &Scope,
    destination: &Destination,
    transfer: &Incoming,
    txn_id: &[u8],
) -> Result<DeliveryState, Error> {
    let messages = destination.prepare(&transfer.payload, transfer.message_format)?;
    transactions::send(scope, txn_id, &destination.entity, messages).await?;
    Ok(DeliveryState::Accepted)
}
