//! Moves a queue to another shard while it stays open for clients (ADR 0030).
//!
//! The source shard's leader runs each attempt up to the switch in the catalog. The catalog's leader does the
//! rest, as in [`super::queue_migration`].
//!
//! Invariant: only the task that began an attempt requests its switch, so until then that task may reopen the
//! queue without asking the catalog.

mod attempt;
mod destination;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use phalanx_state_machine::catalog::Migration;
use phalanx_state_machine::command::{CommandKind, MoveStep, StepMove};
use phalanx_state_machine::ids::{QueueUid, RaftGroupId};
use phalanx_state_machine::machine::Machine;
use tonic::Status;

use crate::replica::{CATALOG, Replica};
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::run_with_retry;
use crate::status::{self, Reason};
use attempt::Attempt;

/// Number of attempts after which a move is aborted.
const ATTEMPTS_MAX: u32 = 8;
/// Interval between checks whether this node leads the source shard, while a queue is moving.
const LEADER_POLL: Duration = Duration::from_millis(50);

/// The move that the catalog asks for.
#[derive(Clone, Copy)]
struct WantedMove {
    uid: QueueUid,
    from: RaftGroupId,
    migration: Migration,
}

impl WantedMove {
    fn find(machine: &Machine) -> Option<Self> {
        let entry = machine.catalog_state()?.migrating().next()?;
        let migration = entry.migration.filter(|moving| moving.is_live && !moving.given_up)?;
        Some(Self { uid: entry.uid, from: entry.group, migration })
    }

    fn step(&self, step: MoveStep) -> StepMove {
        StepMove { uid: self.uid, migration_id: self.migration.id, step: step.into(), ..StepMove::default() }
    }
}

/// Why an attempt has ended without a switch.
enum MoveFailure {
    /// A retry may succeed.
    Interrupted(String),
    /// The move is aborted.
    Final(String),
}

impl From<String> for MoveFailure {
    fn from(why: String) -> Self {
        Self::Interrupted(why)
    }
}

impl From<Status> for MoveFailure {
    fn from(error: Status) -> Self {
        let why = error.message().to_owned();
        // `Unsupported` is retried, because a shard may not have learned the new feature level yet.
        let may_pass = status::is_transient(&error) || status::has_reason(&error, Reason::Unsupported);
        if may_pass { Self::Interrupted(why) } else { Self::Final(why) }
    }
}

/// Executes the moves whose source shard this node leads, until the node stops.
pub async fn run(state: Arc<NodeState>) {
    let work = async {
        while let Some(wanted) = state.catalog().wait_until(WantedMove::find).await {
            if let Some(source) = state.replica(wanted.from).filter(|replica| replica.is_leader()) {
                let mut leadership = source.group.leadership();
                tokio::select! {
                    biased;
                    () = leadership.wait_for(|now| !now.is_leader).map(drop) => {}
                    () = source.stop.cancelled() => {}
                    _ = make_attempt(&state, &source, wanted).boxed() => {}
                }
            }
            tokio::time::sleep(LEADER_POLL).await;
        }
    };
    state.stop.run_until_cancelled(work).await;
}

/// Makes one attempt at a move. Returns `None` if the catalog did not respond, the move has changed, or the
/// attempt was interrupted.
async fn make_attempt(state: &NodeState, source: &Replica, asked: WantedMove) -> Option<()> {
    if asked.migration.attempts >= ATTEMPTS_MAX {
        let why = "its shard changed its leader, or queues were created beside it, during every attempt";
        return give_up(state, asked, why.to_owned()).await;
    }
    let id = record(state, asked.step(MoveStep::Begin)).await.ok()?;
    let current = |machine: &Machine| {
        WantedMove::find(machine).filter(|now| now.migration.id == id && !now.migration.is_outdated)
    };
    // This node's copy of the catalog may be stale. Each attempt reserves uids above its id, which shows when
    // the copy has the attempt.
    let begun = |machine: &Machine| (machine.catalog_state()?.last_uid() > id).then(|| current(machine));
    let wanted = state.catalog().wait_until(begun).await?.filter(|wanted| wanted.from == source.id())?;
    let mut over = state.catalog().wait_until(|machine| current(machine).is_none().then_some(())).boxed();
    let attempt = Attempt::new(state, source, wanted);
    let outcome = tokio::select! {
        biased;
        _ = &mut over => return None,
        outcome = attempt.run().boxed() => outcome,
    };
    match outcome {
        Ok(()) => _ = record(state, wanted.step(MoveStep::Switch)).await.ok()?,
        Err(MoveFailure::Interrupted(why)) if wanted.migration.attempts < ATTEMPTS_MAX => {
            tracing::info!(uid = wanted.uid, why, "retrying a move");
            return None;
        }
        Err(MoveFailure::Interrupted(why) | MoveFailure::Final(why)) => give_up(state, wanted, why).await?,
    }
    over.await
}

async fn give_up(state: &NodeState, wanted: WantedMove, reason: String) -> Option<()> {
    tracing::warn!(uid = wanted.uid, reason, "a move was aborted: the queue stays on its shard");
    record(state, StepMove { reason, ..wanted.step(MoveStep::GiveUp) }).await.ok().map(drop)
}

/// Records a step of the move in the catalog. Returns the id of the newest attempt.
async fn record(state: &NodeState, step: StepMove) -> Result<u64, Status> {
    run_with_retry(state, CATALOG, CommandKind::StepMove(step)).boxed().await
}
