//! The records of a virtual host, and this gateway's copy of them.
//!
//! Invariant: routing reflects every change that was confirmed, through any gateway, before the message
//! arrived. A copy routes only messages that arrived at most [`STALENESS_MAX`] after it was last known to be
//! complete, and a change is confirmed only when it is that old.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLockReadGuard;
use phalanx_client::limits::REQUEST_DEADLINE;
use phalanx_client::{Error, Records};
use phalanx_gateway::{RecordMirror, SyncTimeout};
use tokio::sync::watch;
use tokio::time::Instant;

use super::{Destination, Entry, KIND, StoredEntry, Table, exchange_key};
use crate::error::{ReplyCode, ReplyError};
use crate::topology::errors::Result;
use crate::topology::for_each;

/// How long after a copy was last known to be complete it may still route messages. Gateways of all versions
/// must agree on this, and so must the server, which confirms the deletion of a queue only when the deletion
/// is this old.
const STALENESS_MAX: Duration = Duration::from_millis(20);

/// Reads and changes records in the gateway's own name.
pub(in crate::topology) struct RecordStore {
    records: Records,
    mirror: RecordMirror<Table>,
}

impl RecordStore {
    pub(in crate::topology) fn new(records: Records) -> Self {
        Self { mirror: RecordMirror::new(records.clone(), KIND, Table::predeclared()), records }
    }

    /// Keeps the table up to date. Never returns.
    pub(in crate::topology) async fn follow(self: Arc<Self>) {
        self.mirror.follow().await;
    }

    pub(in crate::topology) fn read(&self) -> RwLockReadGuard<'_, Table> {
        self.mirror.read()
    }

    pub(in crate::topology) fn changes(&self) -> watch::Receiver<Instant> {
        self.mirror.changes()
    }

    /// Waits until the table has all changes that were made before this call.
    pub(in crate::topology) async fn sync(&self) -> Result<()> {
        self.mirror.sync().await.map_err(unreadable)
    }

    /// Waits until the table may route a message that arrived at this time.
    pub(in crate::topology) async fn sync_for(&self, arrived_at: Instant) -> Result<()> {
        self.mirror.sync_for(arrived_at, STALENESS_MAX).await.map_err(unreadable)
    }

    /// Whether routing may count on a queue that a read has found, which began at `read_at`.
    pub(in crate::topology) fn may_rely_on_queue(&self, uid: u64, read_at: Instant) -> bool {
        read_at.elapsed() < STALENESS_MAX || self.mirror.has_found_queue(uid)
    }

    /// Waits until all gateways route with the changes that this table has.
    pub(in crate::topology) async fn wait_until_effective(&self) {
        self.mirror.wait_until_effective(STALENESS_MAX).await;
    }

    /// Stores a record. `false`: somebody else changed it first. Either way the table has the outcome.
    pub(in crate::topology) async fn put(&self, entry: &Entry, if_version: Option<u64>) -> Result<bool> {
        let value = serde_json::to_vec(entry).expect("all keys of an entry are text");
        let key = entry.key();
        self.change(if_version, || self.records.put(KIND, &key, value.clone(), if_version)).await
    }

    /// Deletes a record. Otherwise as [`Self::put`].
    pub(in crate::topology) async fn delete(&self, key: &str, if_version: Option<u64>) -> Result<bool> {
        self.change(if_version, || self.records.delete(KIND, key, if_version)).await
    }

    async fn change<T, F>(&self, if_version: Option<u64>, write: impl Fn() -> F) -> Result<bool>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let began = Instant::now();
        let mut outcome = write().await.map(drop);
        // After a lost response, a version mismatch is reported as an unknown outcome. Unlike an outage, that
        // ends the call long before its deadline. Without a version, a repetition could undo a later change.
        let may_repeat = if_version.is_some() && began.elapsed() < REQUEST_DEADLINE / 2;
        if may_repeat && outcome.as_ref().is_err_and(Error::is_outcome_unknown) {
            outcome = write().await.map(drop);
        }
        let is_done = match outcome {
            Ok(()) => true,
            Err(Error::VersionMismatch { .. }) => false,
            Err(error) => return Err(error.into()),
        };
        self.sync().await?;
        Ok(is_done)
    }

    /// Deletes records unless they have changed, and the auto-delete exchanges that lose their last binding.
    pub(in crate::topology) async fn remove_entries(&self, mut entries: Vec<Arc<StoredEntry>>) -> Result<()> {
        while !entries.is_empty() {
            let source_of = |stored: &Arc<StoredEntry>| match &stored.entry {
                Entry::Binding(binding) => Some(binding.source.clone()),
                _ => None,
            };
            let sources: BTreeSet<String> = entries.iter().filter_map(source_of).collect();
            for_each(std::mem::take(&mut entries), |stored| async move {
                self.delete(&stored.entry.key(), Some(stored.version)).await.map(drop)
            })
            .await?;
            for source in sources {
                if let Some(version) = self.abandoned_version(&source)
                    && self.delete(&exchange_key(&source), Some(version)).await?
                {
                    entries.extend(self.read().bindings_to(&Destination::Exchange(source)));
                }
            }
        }
        Ok(())
    }

    /// The version of an auto-delete exchange that has no bindings.
    fn abandoned_version(&self, exchange: &str) -> Option<u64> {
        let table = self.read();
        let found = table.exchanges.get(exchange)?;
        let is_abandoned =
            found.auto_delete && !found.is_redeclared && !table.by_source.contains_key(exchange);
        is_abandoned.then_some(table.entries.get(&exchange_key(exchange))?.version)
    }

    /// Removes the bindings from and to an exchange, unless it exists.
    pub(in crate::topology) async fn remove_bindings_of_deleted(&self, exchange: &str) -> Result<()> {
        let bindings = {
            let table = self.read();
            if table.exchanges.contains_key(exchange) {
                Vec::new()
            } else {
                table.bindings_of_exchange(exchange)
            }
        };
        self.remove_entries(bindings).await
    }
}

fn unreadable(_: SyncTimeout) -> ReplyError {
    let text = "this node cannot read exchanges and bindings from the cluster: its log says why";
    ReplyError::new(ReplyCode::InternalError, text)
}
