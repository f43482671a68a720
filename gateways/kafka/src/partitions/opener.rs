//! Decompresses large batches beside the runtime's threads, and only a few of these at a time.

use std::sync::Arc;

use phalanx_kafka_records::{BatchError, BatchSummary, RecordBatch};
use tokio::sync::Semaphore;

use crate::codec::ErrorCode;
use crate::error::Refusal;

/// Each may take [`phalanx_kafka_records::OPENED_BYTES_MAX`], and the window of its codec.
const DECOMPRESSIONS_MAX: usize = 4;
/// Up to this size, decompressing takes less time than handing the batch to another thread and back.
const IN_PLACE_BYTES_MAX: usize = 64 * 1024;

pub(crate) struct BatchOpener(Arc<Semaphore>);

impl Default for BatchOpener {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(DECOMPRESSIONS_MAX)))
    }
}

impl BatchOpener {
    pub(crate) async fn summarize(&self, batch: &RecordBatch) -> Result<BatchSummary, Refusal> {
        // A request may have thousands of batches.
        tokio::task::coop::consume_budget().await;
        match batch.summarize_within(IN_PLACE_BYTES_MAX) {
            Some(summary) => Ok(summary?),
            None => self.run(batch, RecordBatch::summarize).await,
        }
    }

    pub(crate) async fn run<T: Send + 'static>(
        &self,
        batch: &RecordBatch,
        read: impl FnOnce(&RecordBatch) -> Result<T, BatchError> + Send + 'static,
    ) -> Result<T, Refusal> {
        if !batch.is_compressed() {
            return Ok(read(batch)?);
        }
        let batch = batch.clone();
        self.spawn(move || read(&batch)).await
    }

    /// Runs work that decompresses one batch at a time.
    pub(crate) async fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, BatchError> + Send + 'static,
    ) -> Result<T, Refusal> {
        let slot = Arc::clone(&self.0).acquire_owned().await;
        let task = tokio::task::spawn_blocking(move || {
            let _slot = slot;
            Ok(work()?)
        });
        task.await
            .map_err(|_| Refusal::new(ErrorCode::InvalidRecord, "the records cannot be decompressed"))?
    }
}
