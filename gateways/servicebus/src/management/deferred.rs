//! Receives deferred messages by their sequence numbers: either all of them or none.

use std::collections::BTreeMap;

use phalanx_amqp10_wire::{Map, Value};
use phalanx_client::{ReceiveOptions, ReceivedMessage, SettleItem};
use phalanx_gateway::Reservation;

use super::{Call, Response, count_messages, respond};
use crate::locks::{DELETION_LOCK, LockOwner, LockToken};
use crate::message::DeliveryForm;
use crate::{Condition, Error};

/// A larger message must be asked for alone.
const RESPONSE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The `receiver-settle-mode` of receive-and-delete.
const MODE_DELETE: i64 = 0;

/// The locked messages, keyed by sequence number.
type Locked = BTreeMap<u64, ReceivedMessage>;

pub(super) async fn receive(call: &Call<'_>) -> Response {
    let Call { scope, entity, body, .. } = call;
    let sequences = body.sequence_numbers()?;
    let deletes = body.integer("receiver-settle-mode")? == Some(MODE_DELETE);
    let owner = call.receiver()?;
    if entity.uid == 0 {
        return Err(Error::new(Condition::MessageNotFound, format!("'{}' is empty.", entity.address)));
    }
    let form = DeliveryForm::of(scope, entity).await?;
    // Those to be deleted are locked first, too, because a later one may be missing.
    let mut locked = Locked::new();
    let mut memory = scope.state.memory.empty_reservation();
    if let Err(error) = lock_all(call, owner, &sequences, deletes, &mut locked, &mut memory).await {
        let releases: Vec<_> =
            locked.into_values().map(|message| SettleItem::release(message.token)).collect();
        // If this fails, their locks expire.
        let _ = scope.client.settle_as(&entity.name, owner.id(), &releases).await;
        return Err(error);
    }
    if deletes {
        let mut transaction = scope.client.transaction();
        for message in locked.values() {
            transaction = transaction.settle_as(&entity.name, owner.id(), SettleItem::ack(message.token));
        }
        transaction.commit().await?;
    }
    scope.state.metrics.delivered.inc_by(locked.len() as u64);
    let entry = |message: ReceivedMessage| {
        let lock = (!deletes).then_some(LockToken { owner, token: message.token });
        let mut entry = Map::new().with("message", form.received(&message, lock, true));
        if let Some(lock) = lock {
            entry.push("lock-token", Value::Uuid(lock.uuid()));
        }
        Value::from(entry)
    };
    let messages = sequences.iter().filter_map(|sequence| locked.remove(sequence));
    respond("messages", messages.map(entry).collect::<Vec<_>>())
}

/// One call returns a limited number of bytes, so a message is missing only once a call returns nothing.
async fn lock_all(
    call: &Call<'_>,
    owner: LockOwner,
    sequences: &[u64],
    deletes: bool,
    locked: &mut Locked,
    memory: &mut Reservation,
) -> Result<(), Error> {
    let mut options = ReceiveOptions::default();
    options.sequences = sequences.to_vec();
    options.keep_parked = true;
    options.expire_deferred = true;
    options.held_group = call.entity.properties.requires_session;
    options.lease = (deletes && !options.held_group).then_some(DELETION_LOCK);
    let mut bytes = 0;
    while let Some(sequence) = options.sequences.first() {
        let received = call.scope.client.receive_as(&call.entity.name, owner.id(), options.clone()).await?;
        if received.is_empty() {
            let reason =
                format!("The message {sequence} does not exist, is not deferred, is locked, or has expired.");
            return Err(Error::new(Condition::MessageNotFound, reason));
        }
        bytes += received.iter().map(|one| one.message.size()).sum::<usize>();
        locked.extend(received.into_iter().map(|one| (one.sequence, one)));
        if bytes > RESPONSE_BYTES_MAX && sequences.len() > 1 {
            let reason = format!("These messages have more than {RESPONSE_BYTES_MAX} bytes. Ask for fewer.");
            return Err(Error::new(Condition::MessageSizeExceeded, reason));
        }
        count_messages(memory, bytes)?;
        options.sequences.retain(|sequence| !locked.contains_key(sequence));
    }
    Ok(())
}
