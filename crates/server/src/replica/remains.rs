//! Saves the raw bytes of damaged pages before their bodies are declared lost, so that an operator can still
//! try to salvage them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use phalanx_raft::damage::KeepRemains;
use phalanx_state_machine::ids::{QueueUid, RaftGroupId, Sequence};
use phalanx_storage::Error;
use phalanx_storage::disk::Disk;

/// The subdirectory of `node.data_dir` that holds the saved pages.
pub(crate) const REMAINS_DIR: &str = "damaged";

/// The directory in which a node saves damaged pages.
#[derive(Clone)]
pub struct RemainsFolder {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
}

impl RemainsFolder {
    pub(crate) fn new(disk: Arc<dyn Disk>, data_dir: &Path) -> Self {
        Self { disk, dir: data_dir.join(REMAINS_DIR) }
    }

    /// Writes one page to a file, and blocks until the file is durable. `first` is the page's first sequence.
    /// Returns the file's path relative to the data directory.
    pub(crate) fn save(
        &self,
        shard: RaftGroupId,
        uid: QueueUid,
        first: Sequence,
        remains: &[u8],
    ) -> Result<String, Error> {
        let name = format!("{shard}-{uid}-{first}.page");
        self.disk.create_dir_all(&self.dir)?;
        let file = self.disk.create(&self.dir.join(&name))?;
        file.write_at(0, remains)?;
        file.sync_data()?;
        self.disk.sync_dir(&self.dir)?;
        Ok(format!("{REMAINS_DIR}/{name}"))
    }

    /// Returns the callback through which the Raft layer saves the damaged pages of `shard`.
    pub(crate) fn keeper(self, shard: RaftGroupId) -> KeepRemains {
        Box::new(move |uid, first, remains| self.save(shard, uid, first, remains).map(drop))
    }
}
