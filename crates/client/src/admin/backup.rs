//! Backup and restore of the whole cluster.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use parking_lot::Mutex;
use phalanx_proto::v1;

use super::Admin;
use crate::call::Idempotency;
use crate::client::backups_client;
use crate::error::Error;
use crate::status::Failure;

/// What a backup or a restore leaves out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupOptions {
    /// The access entries: users with the hashes of their passwords, roles, rules and quotas.
    pub without_access: bool,
}

/// What a restore has created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restored {
    /// Number of queues.
    pub queues: u64,
    /// Number of topics.
    pub topics: u64,
    /// Number of subscriptions.
    pub subscriptions: u64,
    /// Number of bindings.
    pub bindings: u64,
    /// Size of the backup, bytes.
    pub bytes: u64,
    /// Number of records.
    pub records: u64,
    /// Number of policies.
    pub policies: u64,
    /// Number of access entries.
    pub access_entries: u64,
    /// Policies and access entries of the backup whose names the cluster had already. Those stay as they
    /// are, but get the access keys of the backup.
    pub names_taken: u64,
}

impl Admin {
    /// Creates a backup of the whole cluster while it is in use. Returns the bytes of the backup file, in
    /// order. The backup has the cluster as it was at one moment after this call, with the hashes of its
    /// passwords. It is complete if the stream ends without an error; a restore checks this by a mark at the
    /// end of the file.
    ///
    /// # Errors
    /// [`Error::Unavailable`] when a Raft group cannot be read now. The stream can return it too. Start again
    /// then.
    pub async fn create_backup(
        &self,
    ) -> Result<impl Stream<Item = Result<Bytes, Error>> + Send + Unpin + use<>, Error> {
        self.create_backup_with(BackupOptions::default()).await
    }

    /// As [`Self::create_backup`], with options.
    ///
    /// # Errors
    /// As [`Self::create_backup`].
    pub async fn create_backup_with(
        &self,
        BackupOptions { without_access }: BackupOptions,
    ) -> Result<impl Stream<Item = Result<Bytes, Error>> + Send + Unpin + use<>, Error> {
        let call = self.client.shared.call(self.to_any_node(Idempotency::ReadOnly), |target, _| async move {
            backups_client(&target).create_backup(v1::CreateBackupRequest { without_access }).await
        });
        let chunks = call.await?;
        Ok(chunks.map(|chunk| match chunk {
            Ok(chunk) => Ok(chunk.data),
            Err(status) => Err(Failure::from_status(&status).error),
        }))
    }

    /// Restores a backup into this cluster, which must have no queues. Returns when everything in the backup
    /// can be used.
    ///
    /// # Errors
    /// [`Error::Invalid`] when the cluster is not empty, or the backup is damaged or cannot be read: then
    /// nothing was restored. [`Error::OutcomeUnknown`] when the connection broke at the very end: check
    /// whether the queues exist.
    pub async fn restore_backup<S>(&self, chunks: S) -> Result<Restored, Error>
    where
        S: Stream<Item = io::Result<Bytes>> + Send + 'static,
    {
        self.restore_backup_with(chunks, BackupOptions::default()).await
    }

    /// As [`Self::restore_backup`], with options.
    ///
    /// # Errors
    /// As [`Self::restore_backup`].
    pub async fn restore_backup_with<S>(&self, chunks: S, options: BackupOptions) -> Result<Restored, Error>
    where
        S: Stream<Item = io::Result<Bytes>> + Send + 'static,
    {
        let BackupOptions { without_access } = options;
        // Finds a node that answers, because the stream itself cannot be retried.
        self.status().await?;
        let target = self.client.shared.router.any_node();
        let unread = Arc::new(Mutex::new(None));
        let noted = Arc::clone(&unread);
        let frames = chunks.scan((), move |(), chunk| {
            let data = chunk.map_err(|error| *noted.lock() = Some(error)).ok();
            std::future::ready(data.map(|data| v1::BackupChunk { data, without_access }))
        });
        let answer = backups_client(&target).restore_backup(frames).await;
        if let Some(error) = unread.lock().take() {
            return Err(Error::Invalid { message: format!("the backup cannot be read: {error}") });
        }
        let restored = answer.map_err(|status| Failure::from_status(&status).error)?.into_inner();
        Ok(Restored {
            queues: restored.queues,
            topics: restored.topics,
            subscriptions: restored.subscriptions,
            bindings: restored.bindings,
            bytes: restored.bytes,
            records: restored.records,
            policies: restored.policies,
            access_entries: restored.access_entries,
            names_taken: restored.names_taken,
        })
    }
}
