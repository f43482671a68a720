//! Decompresses large batches on blocking threads, with limited concurrency.

use phalanx_gateway::{MemoryPool, MemoryShare};
use phalanx_kafka_records::{BatchError, BatchSummary, OPENED_BYTES_MAX, RecordBatch};

use crate::codec::ErrorCode;
use crate::error::Refusal;

/// Maximum concurrent decompressions. A batch does not declare its decompressed size, so each reserves
/// [`OPENED_BYTES_MAX`]. A node with little memory runs fewer.
const DECOMPRESSIONS_MAX: usize = 4;
/// Up to this size, decompressing takes less time than handing the batch to another thread and back.
const IN_PLACE_BYTES_MAX: usize = 64 * 1024;

pub(crate) struct BatchOpener(MemoryPool);

impl BatchOpener {
    pub(crate) fn new(memory: &MemoryShare) -> Self {
        Self(memory.pool_up_to("decompression", DECOMPRESSIONS_MAX * OPENED_BYTES_MAX, None))
    }

    pub(crate) async fn summarize(&self, batch: &RecordBatch) -> Result<BatchSummary, Refusal> {
        // Yield to other tasks: a request may have thousands of batches.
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

    /// Runs `work` on a blocking thread, with memory for one decompressed batch at a time.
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
