//! `StartMessageMoveTask`, `ListMessageMoveTasks` and `CancelMessageMoveTask`.
//!
//! Tasks are kept with their source queue, so every node can list and cancel them. `move_runner` moves the
//! messages.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use phalanx_client::{AccessAction, Error, Queue};
use phalanx_gateway::message_ids::uuid;
use serde_json::{Value, json};

use super::listing::{self, Page};
use crate::call::{Answer, Call, QueueAddress};
use crate::move_runner::{self, MoveOrder};
use crate::queue::move_task::{self, MoveTask, Status, now_ms};
use crate::queue::{Arn, StoredQueue, name, store};
use crate::region::naming::plain;
use crate::wire::Input;
use crate::wire::errors::{ApiError, INVALID_PARAMETER_VALUE, OVER_LIMIT, RESOURCE_NOT_FOUND};

/// Most messages per second that a caller may ask for.
const RATE_MAX: i64 = 500;
/// Queues that the record of a task names. It has room for this many of the longest names.
const ALLOWED_TARGETS_MAX: usize = 400;

pub(super) async fn start(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let source_arn = input.required("SourceArn")?;
    let destination = input.text("DestinationArn")?.filter(|arn| !arn.is_empty());
    let rate = input.integer("MaxNumberOfMessagesPerSecond", 1..=RATE_MAX)?.map(|rate| rate as u32);
    let (source, stored) = find_queue(call, "SourceArn", &source_arn).await?;
    let target = match &destination {
        Some(arn) => Some(check_destination(call, &source, arn).await?),
        None => None,
    };
    check_is_dead_letter_queue(call, &source).await?;
    let allowed_targets = Box::pin(allowed_targets(call, &source, target.as_deref())).await?;
    let permit = Arc::clone(&call.state.move_tasks).try_acquire_owned();
    let permit = permit.map_err(|_| OVER_LIMIT.with("This node runs too many move tasks."))?;
    let mut id = uuid(call.request_id("StartMessageMoveTask", &source).to_u128());
    let is_of_other_call = |known: &MoveTask| {
        known.id == id && !(call.may_be_retry() && known.destination == destination && known.rate == rate)
    };
    if move_task::read(&stored.info.queue.annotations).iter().any(is_of_other_call) {
        id = uuid(source.client.random_id().to_u128());
    }
    let task = MoveTask {
        id,
        status: Status::Running,
        destination,
        rate,
        moved: 0,
        total: stored.info.ready + stored.info.parked,
        started_ms: now_ms(),
        noted_ms: now_ms(),
        failure: None,
    };
    let lost = lost_task(call, &source, &stored).await?;
    // In the caller's name, which shows that it may manage the queue.
    let begun = store::update(&source.client, &call.state.features, &source.name, |_, annotations| {
        lost.iter().for_each(|lost| move_task::write(annotations, lost));
        let known = move_task::read(annotations);
        if known.iter().any(|known| known.id == task.id) {
            return Ok(()); // an SDK repeats its call
        }
        if known.iter().any(MoveTask::is_active) {
            return Err(INVALID_PARAMETER_VALUE.with(
                "There is already a task running. Only one active task is allowed for a source queue arn at \
                 a given time.",
            ));
        }
        move_task::write(annotations, &task);
        Ok(())
    });
    begun.await?;
    let order = MoveOrder {
        task_id: task.id.clone(),
        caller: call.caller.clone(),
        source: source.name.clone(),
        target,
        end_sequence: stored.info.next_sequence,
        claim_id: String::new(),
        allowed_targets,
    };
    move_runner::claim(&call.state, call.own_client(&source), order, 0, permit).await?;
    Ok(json!({ "TaskHandle": encode_handle(&task.id, &source_arn) }).into())
}

pub(super) async fn list(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let source_arn = input.required("SourceArn")?;
    let count = input.integer("MaxResults", 1..=10)?.unwrap_or(1) as usize;
    let (source, mut stored) = find_queue(call, "SourceArn", &source_arn).await?;
    if let Some(lost) = lost_task(call, &source, &stored).await? {
        move_task::write(&mut stored.info.queue.annotations, &lost);
    }
    let tasks = move_task::read(&stored.info.queue.annotations);
    let shown: Vec<Value> = tasks.iter().take(count).map(|task| show(task, &source_arn)).collect();
    Ok(json!({ "Results": shown }).into())
}

pub(super) async fn cancel(call: &Call, mut input: Input) -> Result<Answer, ApiError> {
    let handle = input.required("TaskHandle")?;
    let (id, source_arn) = decode_handle(&handle)
        .ok_or_else(|| INVALID_PARAMETER_VALUE.with("Value for parameter TaskHandle is invalid."))?;
    let (source, stored) = find_queue(call, "SourceArn", &source_arn).await?;
    let unknown = || RESOURCE_NOT_FOUND.with("Task does not exist.");
    let moved = move_task::find_active(&stored.info.queue.annotations, &id).ok_or_else(unknown)?.moved;
    let cancelled = store::update(&source.client, &call.state.features, &source.name, |_, annotations| {
        let task = move_task::find_active(annotations, &id).ok_or_else(unknown)?;
        move_task::write(annotations, &MoveTask { status: Status::Cancelling, ..task });
        Ok(())
    });
    cancelled.await?;
    Ok(json!({ "ApproximateNumberOfMessagesMoved": moved }).into())
}

/// The task that no node will continue, marked as failed. Its node stopped before it had stored the order, or
/// was of a version without orders.
async fn lost_task(
    call: &Call,
    source: &QueueAddress,
    stored: &StoredQueue,
) -> Result<Option<MoveTask>, Error> {
    let tasks = move_task::read(&stored.info.queue.annotations);
    let Some(task) = tasks.into_iter().find(|task| task.is_silent(now_ms())) else { return Ok(None) };
    let order = call.own_client(source).records().get(move_runner::RECORD_KIND, &task.id).await?;
    let failure = Some("The node that moved the messages has stopped.".to_owned());
    Ok(order.is_none().then_some(MoveTask { status: Status::Failed, failure, ..task }))
}

fn show(task: &MoveTask, source_arn: &str) -> Value {
    json!({
        "TaskHandle": (task.status == Status::Running).then(|| encode_handle(&task.id, source_arn)),
        "Status": task.status,
        "SourceArn": source_arn,
        "DestinationArn": task.destination,
        "MaxNumberOfMessagesPerSecond": task.rate,
        "ApproximateNumberOfMessagesMoved": task.moved,
        "ApproximateNumberOfMessagesToMove": task.total,
        "FailureReason": task.failure,
        "StartedTimestamp": task.started_ms,
    })
}

/// The queue that a parameter names by its ARN.
async fn find_queue(
    call: &Call,
    parameter: &str,
    arn: &str,
) -> Result<(QueueAddress, StoredQueue), ApiError> {
    let unknown = || {
        let text = format!("The resource that you specified for the {parameter} parameter doesn't exist.");
        RESOURCE_NOT_FOUND.with(text)
    };
    let arn: Arn = arn.parse().map_err(|()| unknown())?;
    let address = call.address(&arn.account, &arn.resource).map_err(|_| unknown())?;
    let address = call.in_region(address).await?;
    match store::find(&address.client, &address.name).await {
        Ok(stored) => Ok((address, stored)),
        Err(Error::QueueNotFound { .. }) => Err(unknown()),
        Err(error) => Err(error.into()),
    }
}

/// Returns the name of the destination.
async fn check_destination(call: &Call, source: &QueueAddress, arn: &str) -> Result<String, ApiError> {
    let (target, _) = find_queue(call, "DestinationArn", arn).await?;
    if target.account != source.account {
        return Err(INVALID_PARAMETER_VALUE.with("The destination must be in the account of the source."));
    }
    if name::is_fifo(&target.name) != name::is_fifo(&source.name) {
        return Err(INVALID_PARAMETER_VALUE.with("The destination must be of the same type as the source."));
    }
    Ok(target.name)
}

/// The queues to which the caller may move the messages now: `target`, or those whose dead letters they are.
async fn allowed_targets(
    call: &Call,
    source: &QueueAddress,
    target: Option<&str>,
) -> Result<Vec<String>, ApiError> {
    if call.caller.is_none() || !call.may(AccessAction::Manage, &source.client, &source.name) {
        return Ok(Vec::new());
    }
    let mut names = match target {
        Some(target) => vec![target.to_owned()],
        None => {
            let leads_here = |queue: &Queue| queue.settings.dead_letter.as_ref() == Some(&source.name);
            let page = Page::read(&mut Input::new(json!({ "MaxResults": ALLOWED_TARGETS_MAX }))?)?;
            listing::list(&call.own_client(source), page, leads_here).await?.0
        }
    };
    // Another name may be that of a subscription, which needs the right to its topic.
    names.retain(|one| name::is_valid(&plain(one)) && call.may(AccessAction::Send, &source.client, one));
    Ok(names)
}

async fn check_is_dead_letter_queue(call: &Call, source: &QueueAddress) -> Result<(), ApiError> {
    let leads_here = |queue: &Queue| queue.settings.dead_letter.as_ref() == Some(&source.name);
    let page = Page::read(&mut Input::new(json!({ "MaxResults": 1 }))?)?;
    // The caller need not see the queues that lead here.
    if listing::list(&call.own_client(source), page, leads_here).await?.0.is_empty() {
        return Err(INVALID_PARAMETER_VALUE.with("Source queue must be configured as a Dead Letter Queue."));
    }
    Ok(())
}

fn encode_handle(id: &str, source_arn: &str) -> String {
    STANDARD.encode(json!({ "taskId": id, "sourceArn": source_arn }).to_string())
}

fn decode_handle(handle: &str) -> Option<(String, String)> {
    let handle = STANDARD.decode(handle).ok()?;
    crate::wire::json::check_size(&handle).ok()?;
    let handle: Value = serde_json::from_slice(&handle).ok()?;
    let text = |name: &str| handle.get(name)?.as_str().map(str::to_owned);
    Some((text("taskId")?, text("sourceArn")?))
}
