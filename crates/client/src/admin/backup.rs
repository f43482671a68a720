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

/// Options for a backup or a restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupOptions {
    /// Omits the access entries: users with their password hashes, roles, rules and quotas.
    pub without_access: bool,
}

/// A summary of what a restore has created.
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
    /// Size of the backup, in bytes.
    pub bytes: u64,
    /// Number of records.
    pub records: u64,
    /// Number of policies.
    pub policies: u64,
    /// Number of access entries.
    pub access_entries: u64,
    /// Number of policies and access entries in the backup whose names already existed in the cluster. The
    /// existing ones are kept, but get the backup's access keys.
    pub names_taken: u64,
}

impl Admin {
    /// Creates an online backup of the whole cluster, and returns the backup file as a stream of bytes.
    ///
    /// The backup is a snapshot of the cluster at one moment after this call began, and includes password
    /// hashes. It is complete if the stream ends without an error; a restore verifies that by a marker at the
    /// end of the file.
    ///
    /// # Errors
    /// The call or its stream returns [`Error::Unavailable`] if a Raft group cannot be read at the moment. In
    /// that case, start the backup again.
    pub async fn create_backup(
        &self,
    ) -> Result<impl Stream<Item = Result<Bytes, Error>> + Send + Unpin + use<>, Error> {
        self.create_backup_with(BackupOptions::default()).await
    }

    /// Creates a backup like [`Self::create_backup`], with options.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::create_backup`].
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
    /// is ready for use.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the cluster is not empty, or if the backup is corrupt or unreadable.
    /// Nothing was restored in that case. Returns [`Error::OutcomeUnknown`] if the connection broke at the
    /// very end: check whether the queues exist.
    pub async fn restore_backup<S>(&self, chunks: S) -> Result<Restored, Error>
    where
        S: Stream<Item = io::Result<Bytes>> + Send + 'static,
    {
        self.restore_backup_with(chunks, BackupOptions::default()).await
    }

    /// Restores a backup like [`Self::restore_backup`], with options.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::restore_backup`].
    pub async fn restore_backup_with<S>(&self, chunks: S, options: BackupOptions) -> Result<Restored, Error>
    where
        S: Stream<Item = io::Result<Bytes>> + Send + 'static,
    {
        let BackupOptions { without_access } = options;
        // First find a node that responds, because the stream itself cannot be retried.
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
