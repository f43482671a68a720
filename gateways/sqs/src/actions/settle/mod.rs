//! `DeleteMessage`, `ChangeMessageVisibility`, and both for batches.

mod late;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use phalanx_client::{Id, SettleItem, SettleOutcome};
use serde_json::{Value, json};

use super::batch::{failed, read_entries};
use crate::call::{Answer, Call, QueueAddress};
use crate::message::ReceiptHandle;
use crate::wire::Input;
use crate::wire::errors::{ApiError, RECEIPT_HANDLE_IS_INVALID};
use crate::wire::input::{invalid_value, missing, shortened};

/// Longest visibility timeout, seconds.
const VISIBILITY_SECONDS_MAX: i64 = 43_200;

/// What happens to a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Delete,
    /// The message is hidden for this time from now.
    Hide(Duration),
}

impl Change {
    fn read_visibility(input: &mut Input) -> Result<Self, ApiError> {
        let seconds = input.integer("VisibilityTimeout", 0..=VISIBILITY_SECONDS_MAX)?;
        let seconds = seconds.ok_or_else(|| missing("VisibilityTimeout"))?;
        Ok(Self::Hide(Duration::from_secs(seconds as u64)))
    }

    fn item(self, token: u64) -> SettleItem {
        match self {
            Self::Delete => SettleItem::ack(token),
            Self::Hide(Duration::ZERO) => SettleItem::nack(token, None),
            Self::Hide(time) => SettleItem::extend(token, Some(time)),
        }
    }
}

/// A handle as its caller gave it, and what it stands for.
struct Delivery {
    text: String,
    handle: ReceiptHandle,
    change: Change,
}

pub(super) async fn delete(call: &Call, input: Input) -> Result<Answer, ApiError> {
    settle_one(call, input, |_| Ok(Change::Delete)).await
}

pub(super) async fn change_visibility(call: &Call, input: Input) -> Result<Answer, ApiError> {
    settle_one(call, input, Change::read_visibility).await
}

pub(super) async fn delete_batch(call: &Call, input: Input) -> Result<Answer, ApiError> {
    settle_batch(call, input, |_| Ok(Change::Delete)).await
}

pub(super) async fn change_visibility_batch(call: &Call, input: Input) -> Result<Answer, ApiError> {
    settle_batch(call, input, Change::read_visibility).await
}

async fn settle_one(
    call: &Call,
    mut input: Input,
    read_change: impl Fn(&mut Input) -> Result<Change, ApiError> + Send + Sync,
) -> Result<Answer, ApiError> {
    let address = call.queue_address(&mut input).await?;
    let delivery = read_delivery(&mut input, read_change)?;
    settle(call, &address, &[delivery]).await?.remove(0).map(|()| Answer::default())
}

async fn settle_batch(
    call: &Call,
    mut input: Input,
    read_change: impl Fn(&mut Input) -> Result<Change, ApiError> + Send + Sync,
) -> Result<Answer, ApiError> {
    let address = call.queue_address(&mut input).await?;
    let entries = read_entries(&mut input, "Entries")?;
    call.find_queue(&address).await?;
    let mut ids = Vec::new();
    let mut deliveries = Vec::new();
    let mut failures = Vec::new();
    for (id, mut entry) in entries {
        match read_delivery(&mut entry, &read_change) {
            Ok(delivery) => {
                ids.push(id);
                deliveries.push(delivery);
            }
            Err(error) => failures.push(failed(&id, &error)),
        }
    }
    let results = settle(call, &address, &deliveries).await?;
    let mut successes: Vec<Value> = Vec::new();
    for (id, result) in ids.iter().zip(results) {
        match result {
            Ok(()) => successes.push(json!({ "Id": id })),
            Err(error) => failures.push(failed(id, &error)),
        }
    }
    Ok(json!({ "Successful": successes, "Failed": failures }).into())
}

/// A handle of another queue settles nothing, because its consumer and token are unknown there.
fn read_delivery(
    input: &mut Input,
    read_change: impl Fn(&mut Input) -> Result<Change, ApiError>,
) -> Result<Delivery, ApiError> {
    let text = input.required("ReceiptHandle")?;
    let change = read_change(input)?;
    let handle = ReceiptHandle::decode(&text).ok_or_else(|| invalid_handle(&text))?;
    Ok(Delivery { text, handle, change })
}

/// Settles deliveries of one queue. Returns a result for each, in order. An error of the cluster fails the
/// whole call: SDKs retry calls, not entries, and retrying entries that succeeded does no harm.
async fn settle(
    call: &Call,
    address: &QueueAddress,
    deliveries: &[Delivery],
) -> Result<Vec<Result<(), ApiError>>, ApiError> {
    let mut by_consumer: BTreeMap<Id, Vec<usize>> = BTreeMap::new();
    for (index, delivery) in deliveries.iter().enumerate() {
        by_consumer.entry(delivery.handle.consumer).or_default().push(index);
    }
    let calls = by_consumer.into_iter().map(|(consumer, indexes)| async move {
        let items: Vec<SettleItem> = indexes
            .iter()
            .map(|index| deliveries[*index].change.item(deliveries[*index].handle.token))
            .collect();
        let outcomes = address.client.settle_as(&address.name, consumer, &items).await;
        (indexes, outcomes)
    });
    let mut results: Vec<Result<(), ApiError>> = deliveries.iter().map(|_| Ok(())).collect();
    let mut late = Vec::new();
    for (indexes, outcomes) in join_all(calls).await {
        for (index, outcome) in indexes.into_iter().zip(outcomes?) {
            match judge(&deliveries[index], outcome) {
                Judgement::Done => {}
                Judgement::Late => late.push(index),
                Judgement::Failed(error) => results[index] = Err(error),
            }
        }
    }
    if !late.is_empty() {
        let settled = late::settle(call, address, late.iter().map(|index| &deliveries[*index]).collect());
        for (index, result) in late.iter().zip(settled.await?) {
            results[*index] = result;
        }
    }
    Ok(results)
}

/// What the outcome of a settle means for its caller.
enum Judgement {
    Done,
    /// The lease had ended, maybe because an earlier attempt of this call has settled the delivery.
    Late,
    Failed(ApiError),
}

fn judge(delivery: &Delivery, outcome: SettleOutcome) -> Judgement {
    match (delivery.change, outcome) {
        (Change::Delete, SettleOutcome::Acked | SettleOutcome::Rejected)
        | (Change::Hide(_), SettleOutcome::Extended { .. })
        | (Change::Hide(Duration::ZERO), SettleOutcome::Nacked) => Judgement::Done,
        (Change::Hide(_), SettleOutcome::Acked | SettleOutcome::Rejected) => {
            Judgement::Failed(not_in_flight(delivery))
        }
        _ => Judgement::Late,
    }
}

fn invalid_handle(text: &str) -> ApiError {
    let text = shortened(text);
    RECEIPT_HANDLE_IS_INVALID
        .with(format!("The input receipt handle \"{text}\" is not a valid receipt handle."))
}

fn not_in_flight(delivery: &Delivery) -> ApiError {
    let reason = "Message does not exist or is not available for visibility timeout change.";
    invalid_value("ReceiptHandle", &delivery.text, reason)
}
