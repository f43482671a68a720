//! Runs blocking jobs on the node's executor and awaits them.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use tokio::sync::oneshot;

use crate::context::Executor;

/// The job produced no result: it panicked, or its executor has shut down.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a blocking job failed: {0}")]
pub(crate) struct JobError(pub String);

/// Runs `job` on the executor. If the caller stops waiting, the job still runs to its end.
pub(crate) async fn run<T: Send + 'static>(
    executor: &Arc<dyn Executor>,
    job: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JobError> {
    let (done, result) = oneshot::channel();
    executor.blocking(Box::new(move || {
        // Catch panics, so that they do not kill the executor's thread: sled panics on corrupt data.
        let outcome = catch_unwind(AssertUnwindSafe(job)).map_err(|panic| JobError(panic_message(&*panic)));
        // The caller may have been cancelled; what matters is that the job has run.
        let _ = done.send(outcome);
    }));
    result.await.unwrap_or_else(|_| Err(JobError("the executor dropped it".to_owned())))
}

fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_else(|| "panic".to_owned())
}
