//! What topics, subscriptions and snapshots have in common.

pub(crate) mod annotations;
pub(crate) mod mask;
pub(crate) mod page;
pub(crate) mod standalone;
pub(crate) mod values;

use phalanx_client::{AccessAction, Error};
use phalanx_gateway::Resource;
use tonic::{Code, Status};

use crate::Call;
use crate::errors::status_of;

/// Most attempts of a conditional write. One concurrent writer succeeds in each round, so this many can
/// change a resource at once.
const WRITE_ATTEMPTS_MAX: usize = 64;

/// Retries a read-modify-write while it returns `None`, which means that another writer came in between.
pub(crate) async fn retry_on_conflict<T, F>(attempt: impl Fn() -> F) -> Result<T, Status>
where
    F: Future<Output = Result<Option<T>, Status>>,
{
    for _ in 0..WRITE_ATTEMPTS_MAX {
        if let Some(done) = Box::pin(attempt()).await? {
            return Ok(done);
        }
    }
    Err(Status::aborted("The resource is changed by many requests at once. Try again."))
}

/// The outcome of a conditional write, for [`retry_on_conflict`]. A deletion is left to the next read.
pub(crate) fn unless_conflict<T>(written: Result<T, Error>) -> Result<Option<T>, Status> {
    match written {
        Err(Error::VersionMismatch { .. }) => Ok(None),
        written => unless_missing(written),
    }
}

pub(crate) fn unless_missing<T>(result: Result<T, Error>) -> Result<Option<T>, Status> {
    match result {
        Ok(found) => Ok(Some(found)),
        Err(error) if error.is_queue_missing() => Ok(None),
        Err(error) => Err(status_of(error)),
    }
}

/// Whether a failed write is known to have had no effect.
pub(crate) fn wrote_nothing(failure: &Status) -> bool {
    failure.code() != Code::Unavailable
}

/// Refuses a call before the gateway prepares it in its own name. Only a refusal is audited here, because
/// the engine audits the call itself.
pub(crate) fn check_access(
    call: &Call,
    action: AccessAction,
    project: &str,
    name: &str,
) -> Result<(), Status> {
    let resource = Resource::Name { namespace: call.state.settings.namespace(project)?, name };
    if call.allows(action, resource) { Ok(()) } else { call.require(action, resource) }
}
