//! Checks and repairs the storage that all groups of a node share: the WAL, and the checkpoint store as a
//! whole.

use std::path::PathBuf;
use std::sync::Arc;

use futures::future::BoxFuture;
use phalanx_storage::Error;
use phalanx_storage::checkpoint::{Engine, StoreCondition};
use phalanx_storage::wal::Wal;

use crate::blocking;
use crate::groups::Groups;

impl Groups {
    /// What the checkpoint store knows of its own damage. Does not touch the disk.
    #[must_use]
    pub fn store_condition(&self) -> StoreCondition {
        self.context().engine.condition()
    }

    /// Runs a job that blocks on the node's log or its checkpoint store.
    ///
    /// # Errors
    /// Those of the job; [`Error::Engine`] if it panics.
    pub fn on_disk<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Wal, &dyn Engine) -> Result<T, Error> + Send + 'static,
    ) -> BoxFuture<'_, Result<T, Error>> {
        let context = Arc::clone(self.context());
        Box::pin(async move {
            let outcome =
                blocking::run(&self.context().executor, move || job(&context.wal, &*context.engine));
            outcome
                .await
                .map_err(|failed| Error::Engine { operation: "check the disk", why: failed.to_string() })?
        })
    }

    /// Quarantines the checkpoint store, continues with an empty one, and returns the old one's new path.
    /// Close all shards first. Afterwards reopen them, which refills them, and rewrite the catalog's
    /// checkpoint.
    ///
    /// # Errors
    /// When no new store can be created. The catalog's checkpoint must still be rewritten.
    pub fn set_store_aside(&self) -> BoxFuture<'_, Result<PathBuf, Error>> {
        Box::pin(async move {
            let why = Error::Corrupt {
                what: "the checkpoint store".to_owned(),
                why: "it is being replaced".to_owned(),
            };
            for group in self.all() {
                group.store().checkpoint().suspend(why.clone()).await;
            }
            self.on_disk(|_, engine| engine.set_aside()).await
        })
    }
}
