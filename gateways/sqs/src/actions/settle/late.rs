//! Receipt handles whose lease has ended.
//!
//! In a standard queue such a handle still deletes and hides, as long as nobody else has the message. In a
//! FIFO queue it does only if the lease ended because an earlier message of the group was made visible again:
//! in SQS that lease would still last. Deleting twice succeeds in both.

use std::time::Duration;

use futures::future::try_join_all;
use phalanx_client::{Error, Peek, SettleItem, SettleOutcome};
use phalanx_levels::Feature;

use super::{Change, Delivery, invalid_handle, not_in_flight};
use crate::call::{Call, QueueAddress};
use crate::message::ReceiptHandle;
use crate::queue::StoredQueue;
use crate::wire::ApiError;
use crate::wire::input::invalid_value;

/// Returns a result for each delivery, in order. The cluster has allowed the caller to settle in this queue.
pub(super) async fn settle(
    call: &Call,
    address: &QueueAddress,
    deliveries: Vec<&Delivery>,
) -> Result<Vec<Result<(), ApiError>>, Error> {
    // Another queue may have this name by now, and its messages have the same sequences.
    let queue = call.current_queue(address).await?;
    let mut calls = Vec::new();
    for delivery in deliveries {
        calls.push(settle_one(call, address, &queue, delivery));
    }
    try_join_all(calls).await
}

async fn settle_one(
    call: &Call,
    address: &QueueAddress,
    queue: &StoredQueue,
    delivery: &Delivery,
) -> Result<Result<(), ApiError>, Error> {
    let handle = delivery.handle;
    Ok(match delivery.change {
        _ if handle.queue_uid != queue.info.queue.uid => Err(invalid_handle(&delivery.text)),
        Change::Delete if delete(call, address, queue.is_fifo(), handle).await? => Ok(()),
        Change::Delete => {
            Err(invalid_value("ReceiptHandle", &delivery.text, "The receipt handle has expired."))
        }
        Change::Hide(time) if hide(call, address, queue.is_fifo(), handle, time).await? => Ok(()),
        // It has returned already, which is what the caller wants.
        Change::Hide(Duration::ZERO)
            if queue.is_fifo() && is_stored(call, address, handle.sequence).await? =>
        {
            Ok(())
        }
        Change::Hide(_) if !queue.is_fifo() && is_stored(call, address, handle.sequence).await? => Ok(()),
        Change::Hide(_) => Err(not_in_flight(delivery)),
    })
}

/// A delivery that ended with its group is no finished attempt while its visibility timeout lasts.
fn attempts_max(is_fifo: bool, handle: ReceiptHandle) -> u32 {
    if is_fifo { handle.attempt.saturating_sub(1) } else { u32::MAX }
}

/// Returns whether the message is now hidden for this time.
async fn hide(
    call: &Call,
    address: &QueueAddress,
    is_fifo: bool,
    handle: ReceiptHandle,
    time: Duration,
) -> Result<bool, Error> {
    if !call.state.features.has(Feature::ReceiverOptions) {
        return Ok(false);
    }
    let nack = [SettleItem::late_nack(handle.token, handle.sequence, attempts_max(is_fifo, handle), time)];
    match address.client.settle_as(&address.name, handle.consumer, &nack).await {
        // The client's handle may have numbers that no delivery has.
        Err(Error::Invalid { .. }) => Ok(false),
        outcomes => Ok(outcomes? == [SettleOutcome::Nacked]),
    }
}

/// Returns whether the call succeeds.
async fn delete(
    call: &Call,
    address: &QueueAddress,
    is_fifo: bool,
    handle: ReceiptHandle,
) -> Result<bool, Error> {
    if call.state.features.has(Feature::GatewayOptions) {
        let ack = [SettleItem::late_ack(handle.token, handle.sequence, attempts_max(is_fifo, handle))];
        let outcomes = address.client.settle_as(&address.name, handle.consumer, &ack).await?;
        return Ok(!is_fifo || outcomes == [SettleOutcome::Acked]);
    }
    // A cluster without late acks deletes by sequence, for callers that may manage the queue.
    if !is_fifo {
        match address.client.admin().delete_messages(&address.name, &[handle.sequence]).await {
            Err(Error::Denied { .. }) => {}
            outcome => return outcome.map(|_| true),
        }
    }
    Ok(!is_stored(call, address, handle.sequence).await?)
}

/// Whether the queue still has a message. A receiver may learn that without the permission to browse.
async fn is_stored(call: &Call, address: &QueueAddress, sequence: u64) -> Result<bool, Error> {
    let peek = Peek { max_messages: 1, sequences: vec![sequence], ..Peek::default() };
    Ok(!call.own_client(address).admin().peek(&address.name, peek).await?.messages.is_empty())
}
