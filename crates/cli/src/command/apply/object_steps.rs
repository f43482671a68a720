//! Runs the steps that create, update and delete gateway objects.

use std::cell::Cell;

use futures::stream::{self, StreamExt as _};
use indicatif::ProgressBar;
use phalanx_gateway::objects::{Change, Definition, Footprint, ObjectError, ObjectId, Objects};

use crate::object_kinds::{change_failure, title};
use crate::terminal::output::{Failure, Outcome};

/// Maximum number of concurrent requests to gateways.
pub(super) const CONCURRENT_REQUESTS_MAX: usize = 32;

/// A change of one object.
pub(super) struct ObjectStep {
    pub(super) id: ObjectId,
    pub(super) definition: Definition,
    pub(super) change: Change,
    /// `None` for a deletion, and if the gateway is too old to tell.
    pub(super) footprint: Option<Footprint>,
}

impl ObjectStep {
    pub(super) fn is_deletion(&self) -> bool {
        self.change == Change::Deleted
    }

    async fn run(&self, objects: &Objects) -> Result<(), ObjectError> {
        if !self.is_deletion() {
            return objects
                .apply(&self.id.protocol, &self.id.namespace, &self.definition, false)
                .await
                .map(drop);
        }
        match objects.remove(&self.id).await {
            // The object was already deleted together with its parent.
            Err(ObjectError::NotFound(_)) => Ok(()),
            outcome => outcome,
        }
    }

    fn failure(&self, error: ObjectError) -> Failure {
        Failure { message: format!("{}: {error}", title(&self.id)), ..change_failure(error) }
    }
}

/// Runs all steps, or fails.
pub(super) async fn run_all(objects: &Objects, steps: Vec<&ObjectStep>, bar: &ProgressBar) -> Outcome {
    for step in run_possible(objects, steps, bar).await? {
        step.run(objects).await.map_err(|error| step.failure(error))?;
        bar.inc(1);
    }
    Ok(())
}

/// Runs as many steps as possible, and returns those that are still rejected. Only a gateway knows what a
/// definition refers to, so a rejected step is retried as long as other steps succeed.
pub(super) async fn run_possible<'a>(
    objects: &Objects,
    mut steps: Vec<&'a ObjectStep>,
    bar: &ProgressBar,
) -> Result<Vec<&'a ObjectStep>, Failure> {
    let mut concurrency = CONCURRENT_REQUESTS_MAX;
    loop {
        let mut refused = Vec::new();
        for of_kind in steps.chunk_by(|step, next| step.id.kind == next.id.kind) {
            refused.extend(run_once(objects, of_kind, concurrency, bar).await?);
        }
        if refused.len() == steps.len() {
            return Ok(refused);
        }
        // Retry one at a time and in alternating directions, so that a chain of references takes at most two
        // more rounds.
        concurrency = 1;
        steps = refused;
        steps.reverse();
    }
}

async fn run_once<'a>(
    objects: &Objects,
    steps: &[&'a ObjectStep],
    concurrency: usize,
    bar: &ProgressBar,
) -> Result<Vec<&'a ObjectStep>, Failure> {
    let has_failed = Cell::new(false);
    let startable = steps.iter().take_while(|_| !has_failed.get());
    let runs = startable.map(|&step| async move { (step, step.run(objects).await) });
    let mut running = stream::iter(runs).buffered(concurrency);
    let mut refused = Vec::new();
    let mut failures = Vec::new();
    while let Some((step, outcome)) = running.next().await {
        match outcome {
            Ok(()) => bar.inc(1),
            Err(ObjectError::NotFound(_) | ObjectError::Conflict(_) | ObjectError::Invalid(_)) => {
                refused.push(step)
            }
            Err(error) => {
                has_failed.set(true);
                failures.push(step.failure(error));
            }
        }
    }
    failures.into_iter().max_by_key(|failure| failure.exit_code).map_or(Ok(refused), Err)
}
