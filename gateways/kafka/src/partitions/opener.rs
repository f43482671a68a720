//! Decompresses large batches beside the runtime's threads, and only a few of these at a time.

use phalanx_gateway::{MemoryPool, MemoryShare};
use phalanx_kafka_records::{BatchError, BatchSummary, OPENED_BYTES_MAX, RecordBatch};

use crate::codec::ErrorCode;
use crate::error::Refusal;

/// A batch does not tell its size, so each reserves [`OPENED_BYTES_MAX`]. A small node runs fewer at a time.
const DECOMPRESSIONS_MAX: usize = 4;
/// Up to this size, decompressing takes less time than handing the batch to another thread and back.
const IN_PLACE_BYTES_MAX: usize = 64 * 1024;

pub(crate) struct BatchOpener(MemoryPool);

impl BatchOpener {
    pub(crate) fn new(memory: &MemoryShare) -> Self {
        Self(memory.pool_up_to("decompression", DECOMPRESSIONS_MAX * OPENED_BYTES_MAX, None))
    }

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
        let memory = self.0.reserve(OPENED_BYTES_MAX).await;
        let task = tokio::task::spawn_blocking(move || {
            let _memory = memory;
            Ok(work()?)
        });
        task.await
            .map_err(|_| Refusal::new(ErrorCode::InvalidRecord, "the records cannot be decompressed"))?
    }
}
