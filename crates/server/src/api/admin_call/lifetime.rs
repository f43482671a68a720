//! Creations and deletions that the queue's shard must agree to, because only its log orders them with sends
//! and consumers (ADR 0100).

use std::sync::Arc;
use std::time::Duration;

use phalanx_levels::Feature;
use phalanx_proto::v1;
use phalanx_state_machine::catalog::{QueueEntry, QueueState};
use phalanx_state_machine::command::{CommandKind, DeleteQueue, EndIf, QueueKind, Redeclare};
use phalanx_state_machine::ids::QueueUid;
use tokio::time::Instant;
use tonic::{Response, Status};

use super::AdminCall;
use super::change::{change, check_not_needed};
use crate::api::retry::time_left;
use crate::auth::guards;
use crate::convert;
use crate::net::forward::CallKind;
use crate::replica::Replica;
use crate::routing::catalog_reader::{self, check_supported, has_feature};
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::run_on_leader;
use crate::routing::router;
use crate::status::{self, Reason};

/// How long a creation waits for the name of a queue that has just expired, before the client retries.
const NAME_WAIT_MAX: Duration = Duration::from_secs(1);

impl AdminCall<'_, v1::CreateQueueRequest> {
    /// Serves a request with `redeclared_uid`.
    pub(in crate::api) async fn redeclare(&self) -> Result<Response<v1::Queue>, Status> {
        check_supported(self.state, Feature::Redeclarations, "redeclared_uid")?;
        let serve = |catalog: Arc<Replica>| async move {
            let v1::CreateQueueRequest { name, redeclared_uid, .. } = &self.request;
            let row = find(&catalog, self.deadline, (&self.namespace, name), *redeclared_uid).await?;
            redeclare(self.state, &catalog, &row, self.deadline).await?;
            Ok(convert::queue_to_proto(&row))
        };
        self.at_catalog(CallKind::Write, serve).await
    }
}

impl AdminCall<'_, v1::DeleteQueueRequest> {
    /// Serves a request with a condition. The shard checks it and lets the queue expire in one step.
    pub(in crate::api) async fn delete_if(&self) -> Result<Response<v1::DeleteQueueResponse>, Status> {
        check_supported(self.state, Feature::Redeclarations, "if_empty or if_unused")?;
        let serve = |catalog: Arc<Replica>| async move {
            let v1::DeleteQueueRequest { name, uid, if_empty, if_unused, .. } = self.request.clone();
            let row = find(&catalog, self.deadline, (&self.namespace, &name), uid).await?;
            if self.caller.is_guarded {
                guards::check_deletion(&row)?;
            }
            router::check_has_one_shard(&row)?;
            if row.part().is_some() {
                return Err(status::invalid("name", "is a part: delete its partitioned queue"));
            }
            let namespace = self.namespace.clone();
            let delete = DeleteQueue { namespace, name, kind: QueueKind::Queue.into(), uid: row.uid };
            check_not_needed(&catalog, self.deadline, &delete).await?;
            if row.state() != QueueState::Deleting {
                let end = EndIf { uid: row.uid, is_empty: if_empty, is_unused: if_unused };
                let ended = run_on_shard(self.state, &row, CommandKind::EndIf(end), self.deadline).await;
                ended.map_err(explain_refusal)?;
            }
            match change(&catalog, self.deadline, CommandKind::DeleteQueue(delete)).await {
                // The shard's leader has been faster, as it deletes every expired queue.
                Err(error) if status::has_reason(&error, Reason::QueueNotFound) => {}
                deleted => _ = deleted?,
            }
            Ok(v1::DeleteQueueResponse {})
        };
        self.at_catalog(CallKind::Write, serve).await
    }
}

/// Keeps an `auto_delete` queue that was created again from ending with consumers that are already away.
///
/// # Errors
/// A retryable error, also if the queue has ended. The retry then finds the name free.
pub(super) async fn redeclare(
    state: &NodeState,
    catalog: &Replica,
    row: &QueueEntry,
    deadline: Instant,
) -> Result<(), Status> {
    if !row.settings.auto_delete || !has_feature(state, Feature::Redeclarations) {
        return Ok(());
    }
    let command = CommandKind::Redeclare(Redeclare { uid: row.uid });
    let Err(error) = run_on_shard(state, row, command, deadline).await else { return Ok(()) };
    if status::has_reason(&error, Reason::QueueGone) {
        let freed = catalog.wait_until(|machine| {
            let named = machine.catalog_state()?.lookup(&row.namespace, &row.name);
            named.is_none_or(|named| named.uid != row.uid).then_some(())
        });
        _ = tokio::time::timeout(NAME_WAIT_MAX.min(time_left(deadline) / 2), freed).await;
    }
    Err(status::unavailable(format!("the shard of {:?} has not confirmed it: {}", row.name, error.message())))
}

/// The row of a queue, in whatever state. `uid` 0: whichever has the name.
async fn find(
    catalog: &Replica,
    deadline: Instant,
    (namespace, name): (&str, &str),
    uid: QueueUid,
) -> Result<QueueEntry, Status> {
    catalog_reader::linearize(catalog, time_left(deadline)).await?;
    let row = catalog.group.read(|machine| machine.catalog_state()?.lookup(namespace, name).cloned());
    row.filter(|row| row.kind() == QueueKind::Queue && [0, row.uid].contains(&uid))
        .ok_or_else(|| status::queue_not_found(namespace, name))
}

async fn run_on_shard(
    state: &NodeState,
    row: &QueueEntry,
    command: CommandKind,
    deadline: Instant,
) -> Result<(), Status> {
    Box::pin(run_on_leader(state, row.group, command.into(), time_left(deadline))).await.map(drop)
}

/// Makes every error of an `EndIf` retryable, except a condition that does not hold. `QUEUE_GONE` does not
/// permit the deletion, because the queue may only have moved.
fn explain_refusal(error: Status) -> Status {
    let is_in_doubt = [Reason::OutcomeUnknown, Reason::DeadlineExceeded, Reason::PeerUnreachable];
    if status::has_reason(&error, Reason::VersionMismatch) {
        status::new(Reason::VersionMismatch, "the queue has messages or consumers, and was not deleted")
    } else if is_in_doubt.into_iter().any(|reason| status::has_reason(&error, reason)) {
        status::outcome_unknown(error.message())
    } else {
        status::unavailable(error.message())
    }
}
