//! Spawns the tasks of this crate.

use std::future::Future;

use futures::FutureExt as _;
use tokio::task::JoinHandle;

/// Like `tokio::spawn`, but boxes the future to save compile time. tokio's task code is then instantiated
/// once for each output type instead of once for each future.
pub(crate) fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(task.boxed())
}
