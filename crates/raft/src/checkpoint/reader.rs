//! Reads a consistent view of one durable checkpoint, for a snapshot or a backup, while newer checkpoints are
//! written.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use phalanx_storage::Error;
use phalanx_storage::checkpoint::{Manifest, ManifestFields, RowMark, RowStream};
use tokio::time::Instant;

use crate::checkpoint::writer::CheckpointStore;

/// How much memory one reader may use for the old values of rows that later checkpoints change, in bytes.
/// Further values go to disk.
const SAVED_BYTES: usize = 16 * 1024 * 1024;
/// How long a reader waits for the repair of a damaged row.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(20);
/// Pause before a damaged row is read again.
const REPAIR_PAUSE: Duration = Duration::from_millis(500);

/// An async stream over all rows of one checkpoint. A read that meets a corrupt row is retried until the row
/// is repaired, or [`REPAIR_TIMEOUT`] has passed.
pub(crate) struct CheckpointReader {
    store: Arc<CheckpointStore>,
    rows: Arc<Mutex<RowStream>>,
    manifest: Manifest,
}

impl CheckpointStore {
    /// Opens a reader on the newest durable checkpoint.
    pub(crate) async fn stream(self: &Arc<Self>) -> Result<CheckpointReader, Error> {
        self.stream_saving(SAVED_BYTES).await
    }

    /// Like [`Self::stream`], but keeps at most `bytes_max` of old values in memory.
    pub(crate) async fn stream_saving(self: &Arc<Self>, bytes_max: usize) -> Result<CheckpointReader, Error> {
        let rows = self.run_job(move |rows| rows.stream(bytes_max.min(SAVED_BYTES))).await?;
        let manifest = rows.manifest().clone();
        Ok(CheckpointReader { store: Arc::clone(self), rows: Arc::new(Mutex::new(rows)), manifest })
    }
}

impl CheckpointReader {
    pub(crate) fn fields(&self) -> &ManifestFields {
        &self.manifest.fields
    }

    pub(crate) fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The next rows, in key order; empty at the end.
    pub(crate) async fn next(&mut self) -> Result<Vec<(Bytes, Bytes)>, Error> {
        let chunk_bytes = self.store.copies().chunk_bytes;
        self.run(move |rows| rows.next(chunk_bytes)).await
    }

    /// The keys, lengths and checksums of the next rows. See [`RowStream::next_marks`].
    pub(crate) async fn next_marks(&mut self, bytes_max: usize) -> Result<Vec<RowMark>, Error> {
        self.run(move |rows| rows.next_marks(bytes_max)).await
    }

    /// Reads rows that the last [`Self::next_marks`] returned.
    pub(crate) async fn read(&self, keys: Vec<Bytes>) -> Result<Vec<(Bytes, Bytes)>, Error> {
        self.run(move |rows| rows.read(keys.iter().cloned())).await
    }

    async fn run<T: Send + 'static>(
        &self,
        read: impl Fn(&mut RowStream) -> Result<T, Error> + Clone + Send + 'static,
    ) -> Result<T, Error> {
        let until = Instant::now() + REPAIR_TIMEOUT;
        loop {
            let rows = Arc::clone(&self.rows);
            let read = read.clone();
            let outcome = self.store.run_job(move |_| read(&mut rows.lock())).await;
            // If the replica has been reopened, its commits do not preserve old values for this reader, so
            // the result may be inconsistent.
            if self.store.copies().is_closed() {
                return Err(Error::Engine {
                    operation: "read a snapshot",
                    why: "the replica was closed".to_owned(),
                });
            }
            match outcome {
                Err(Error::Corrupt { .. }) if Instant::now() < until => {
                    tokio::time::sleep(REPAIR_PAUSE).await
                }
                outcome => return outcome,
            }
        }
    }
}
