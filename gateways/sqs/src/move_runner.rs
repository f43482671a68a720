//! Moves the messages of move tasks, and continues the tasks of nodes that have stopped.
//!
//! Each active task has a record with its [`MoveOrder`]. The node that runs the task rewrites the record
//! every second; another one claims a record that has stopped changing. Both use compare and set, so a node
//! that was replaced stops at its next write. Until then two nodes may move: each message still moves once.
//!
//! This does not use an [`Election`](phalanx_gateway::Election). Nodes of version 0.1 claim every record that
//! has not changed for [`ADOPT_INTERVAL`], so only rewriting it keeps them away. The records are polled,
//! because a record counts as unchanged only between two reads that the catalog has responded to.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use phalanx_client::headers::dead_letter;
use phalanx_client::{Client, Error, MessageState, Record, Selection, SelectionAction, SelectionProgress};
use phalanx_gateway::Features;
use phalanx_gateway::metrics::GaugeGuard;
use phalanx_gateway::quote::{filter_name, filter_string};
use serde::{Deserialize, Serialize};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::gateway::State;
use crate::queue::move_task::{self, MoveTask, Status, now_ms};
use crate::queue::store;
use crate::wire::ApiError;
use crate::wire::errors::{ACCESS_DENIED, QUEUE_DOES_NOT_EXIST};

/// The record kind of move tasks. Only gateways and cluster administrators can write it, so the caller in a
/// record can be trusted.
pub(crate) const RECORD_KIND: &str = "~gateway.sqs.move-task";
/// Time between two notes of the progress. A task notices after this time that it was cancelled.
const NOTE_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two looks at the records. One that is the same in both has lost its node.
const ADOPT_INTERVAL: Duration = Duration::from_secs(5);

/// What a node needs to run a task. Stored.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct MoveOrder {
    pub(crate) task_id: String,
    /// Who has started the task. Messages move in this name, as long as its rules allow it.
    pub(crate) caller: Option<String>,
    pub(crate) source: String,
    /// `None`: each message goes to where it came from.
    pub(crate) target: Option<String>,
    /// Messages from here on came after the start. They may be moved ones that have failed again.
    pub(crate) end_sequence: u64,
    /// New with each write: writing the same value would pass for a retry, and claim nothing.
    pub(crate) claim_id: String,
    /// Where the caller could move messages at the start. They still go there when it has lost its
    /// permissions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) allowed_targets: Vec<String>,
}

/// A task that this node has claimed.
struct Runner {
    own_client: Client,
    caller_client: Client,
    features: Features,
    order: MoveOrder,
    record_version: u64,
    claimed_at: Instant,
}

/// Runs a task in the background, unless its record has another version by now (0: there is none).
pub(crate) async fn claim(
    state: &State,
    own_client: Client,
    order: MoveOrder,
    record_version: u64,
    permit: OwnedSemaphorePermit,
) -> Result<(), Error> {
    let caller_client = state.client_of(order.caller.as_deref()).in_namespace(own_client.namespace());
    let features = state.features.clone();
    let mut runner =
        Runner { own_client, caller_client, features, order, record_version, claimed_at: Instant::now() };
    match runner.renew_claim().await {
        Err(Error::VersionMismatch { .. }) => return Ok(()),
        outcome => outcome?,
    }
    let counted = GaugeGuard::new(&state.metrics.move_tasks);
    tokio::spawn(state.shutdown.clone().run_until_cancelled_owned(async move {
        if let Err(error) = runner.run().await {
            tracing::info!(queue = runner.order.source, %error, "a move task pauses until a node claims it");
        }
        drop((permit, counted));
    }));
    Ok(())
}

/// Claims the tasks whose records do not change. Never ends.
pub(crate) async fn adopt_abandoned(state: Arc<State>) {
    let mut seen: BTreeMap<&str, Vec<Record>> = BTreeMap::new();
    loop {
        tokio::time::sleep(ADOPT_INTERVAL).await;
        for namespace in state.settings.accounts.namespaces() {
            let client = state.callers.own().in_namespace(namespace);
            // After an error the time counts anew: the other nodes could not write either.
            let records = client.records().list(RECORD_KIND, "").await.unwrap_or_default();
            let before = seen.insert(namespace, records.clone()).unwrap_or_default();
            for record in records {
                if before.contains(&record)
                    && let Ok(order) = serde_json::from_slice(&record.value)
                    && let Ok(permit) = Arc::clone(&state.move_tasks).try_acquire_owned()
                    && let Err(error) = claim(&state, client.clone(), order, record.version, permit).await
                {
                    tracing::debug!(%error, "an abandoned move task was not claimed");
                }
            }
        }
    }
}

impl Runner {
    /// Runs the task. After an error the record stays, so that the task is claimed again.
    async fn run(&mut self) -> Result<(), ApiError> {
        let ended = match self.move_all().await {
            Err(error) if !error.error.is_retried() => self.note(|task| fail(task, error.error.code)).await,
            outcome => outcome,
        };
        // A queue that was deleted has taken its tasks along.
        ended.or_else(|error| if error.error == QUEUE_DOES_NOT_EXIST { Ok(()) } else { Err(error) })?;
        let records = self.own_client.records();
        Ok(records.delete(RECORD_KIND, &self.order.task_id, Some(self.record_version)).await?)
    }

    /// Moves messages until the task is no longer active.
    async fn move_all(&mut self) -> Result<(), ApiError> {
        let Some(mut task) = self.running_task().await? else { return Ok(()) };
        let action = self.order.target.clone().map_or(SelectionAction::MoveBack, SelectionAction::Move);
        let client = self.caller_client.clone();
        let failure = match self.run_job(&client, Selection::default(), action, &mut task).await {
            Ok(None) => return Ok(()),
            Ok(Some(progress)) => (progress.homeless > 0).then_some("CouldNotDetermineMessageSource"),
            Err(error) if error.error == ACCESS_DENIED && !self.order.allowed_targets.is_empty() => {
                let Some(left_count) = Box::pin(self.move_allowed(&mut task)).await? else { return Ok(()) };
                (left_count > 0).then_some(ACCESS_DENIED.code)
            }
            Err(error) => return Err(error),
        };
        let finish = |stored: &mut MoveTask| {
            stored.moved = task.moved;
            stored.status = Status::Completed;
            if let Some(reason) = failure {
                fail(stored, reason);
            }
        };
        self.note(finish).await
    }

    /// Goes on in the gateway's name. Senders can forge the origin of a dead letter, so each job names its
    /// target. Returns how many messages are for other queues; `None`: the task is no longer active.
    async fn move_allowed(&mut self, task: &mut MoveTask) -> Result<Option<u64>, ApiError> {
        let client = self.own_client.clone();
        let is_back = self.order.target.is_none();
        for target in self.order.allowed_targets.clone() {
            let from_there = format!("{} = {}", filter_name(dead_letter::QUEUE), filter_string(&target));
            let filter = if is_back { from_there } else { String::new() };
            let selection = Selection { filter, ..Selection::default() };
            match self.run_job(&client, selection, SelectionAction::Move(target), task).await {
                Ok(None) => return Ok(None),
                Err(error) if !is_back || error.error != QUEUE_DOES_NOT_EXIST => return Err(error),
                _ => {}
            }
        }
        if !is_back {
            return Ok(Some(0));
        }
        let ready = Selection { state: Some(MessageState::Ready), ..Selection::default() };
        let job = client.admin().run_on_selection(&self.order.source, ready, SelectionAction::Count).await?;
        Ok(Some(job.before_sequence(self.order.end_sequence).finish().await?.chosen))
    }

    /// Adds what it moves to `task`. `None`: the task is no longer active.
    async fn run_job(
        &mut self,
        client: &Client,
        selection: Selection,
        action: SelectionAction,
        task: &mut MoveTask,
    ) -> Result<Option<SelectionProgress>, ApiError> {
        let job = client.admin().run_on_selection(&self.order.source, selection, action).await?;
        let mut job = job.before_sequence(self.order.end_sequence);
        if let Some(rate) = task.rate {
            job = job.rate(rate);
        }
        let moved_before = task.moved;
        let mut last = SelectionProgress::default();
        while let Some(progress) = job.next().await? {
            last = progress;
            let moved = moved_before + progress.done;
            task.moved = moved;
            if self.claimed_at.elapsed() >= NOTE_INTERVAL {
                self.renew_claim().await?;
                self.note(|stored| stored.moved = moved).await?;
                if self.running_task().await?.is_none() {
                    return Ok(None);
                }
            }
        }
        Ok(Some(last))
    }

    /// The task, if it is to go on. Confirms a cancellation.
    async fn running_task(&self) -> Result<Option<MoveTask>, ApiError> {
        let queue = store::find(&self.own_client, &self.order.source).await?.info.queue;
        let task = move_task::find_active(&queue.annotations, &self.order.task_id);
        if task.as_ref().is_some_and(|task| task.status == Status::Cancelling) {
            self.note(|task| task.status = Status::Cancelled).await?;
            return Ok(None);
        }
        Ok(task)
    }

    async fn renew_claim(&mut self) -> Result<(), Error> {
        self.claimed_at = Instant::now();
        self.order.claim_id = self.own_client.random_id().to_string();
        let value = serde_json::to_vec(&self.order).expect("texts and numbers become JSON");
        let records = self.own_client.records();
        let version = Some(self.record_version);
        self.record_version = records.put(RECORD_KIND, &self.order.task_id, value, version).await?;
        Ok(())
    }

    /// Changes the task where clients list it, if it is still active.
    async fn note(&self, change: impl Fn(&mut MoveTask)) -> Result<(), ApiError> {
        let noted = store::update(&self.own_client, &self.features, &self.order.source, |_, annotations| {
            if let Some(mut task) = move_task::find_active(annotations, &self.order.task_id) {
                change(&mut task);
                move_task::write(annotations, &MoveTask { noted_ms: now_ms(), ..task });
            }
            Ok(())
        });
        noted.await
    }
}

fn fail(task: &mut MoveTask, reason: &str) {
    task.status = Status::Failed;
    task.failure = Some(reason.to_owned());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_keep_their_stored_form() {
        for line in include_str!("../tests/stored/move-orders.jsonl").lines() {
            let order: MoveOrder = serde_json::from_str(line).unwrap();
            assert_eq!(serde_json::to_string(&order).unwrap(), line);
        }
    }
}
