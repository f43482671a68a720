//! Share sessions: the partitions that a member fetches from this gateway.
//!
//! Any connection may use a session. The session ends when the connection that opened it closes.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use phalanx_client::{Client, Id};
use ring::digest::{SHA256, digest};
use tokio_util::sync::CancellationToken;

use super::partition::SharePartition;
use super::store::ShareStore;
use super::{PartitionId, in_time};
use crate::api::in_order;
use crate::codec::ErrorCode;
use crate::gateway::GatewayState;
use crate::limits::SHARE_SESSION_PARTITIONS_MAX;

pub(super) const OPENING_EPOCH: i32 = 0;
pub(super) const CLOSING_EPOCH: i32 = -1;

pub(super) type Partitions = BTreeMap<PartitionId, Arc<SharePartition>>;

pub(crate) struct ShareSessions {
    own: Client,
    sessions_max: usize,
    table: Mutex<SessionTable>,
    partitions: Mutex<PartitionTable>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct SessionKey {
    pub(super) group: String,
    /// The member's consumer id in the engine. It is the same at all gateways.
    pub(super) holder: Id,
}

#[derive(Clone, Default)]
pub(super) struct ShareSession {
    pub(super) partitions: Partitions,
    /// Cancelled when the session is closed or replaced.
    pub(super) ended: CancellationToken,
    connection: u64,
    next_epoch: i32,
}

#[derive(Default)]
struct SessionTable {
    by_key: HashMap<SessionKey, ShareSession>,
    partition_count: usize,
}

#[derive(Default)]
struct PartitionTable {
    by_queue: HashMap<String, Weak<SharePartition>>,
    /// The size of the table after the last pruning. Unused entries are pruned when the size has doubled.
    pruned_count: usize,
}

impl SessionKey {
    pub(super) fn new(group: &str, member: &str) -> Self {
        let hash = *digest(&SHA256, member.as_bytes()).as_ref().first_chunk().expect("it has 32 bytes");
        Self { group: group.to_owned(), holder: Id::from_u128(u128::from_be_bytes(hash)) }
    }
}

impl ShareSessions {
    pub(crate) fn new(own: Client, sessions_max: usize) -> Self {
        Self { own, sessions_max, table: Mutex::default(), partitions: Mutex::default() }
    }

    /// The state of a partition that all sessions of a group share.
    pub(super) fn partition(&self, group: &str, id: PartitionId) -> Arc<SharePartition> {
        let store = ShareStore::new(&self.own, group, id);
        let mut table = self.partitions.lock();
        if let Some(known) = table.by_queue.get(&store.queue).and_then(Weak::upgrade) {
            return known;
        }
        if table.by_queue.len() > 2 * table.pruned_count {
            table.by_queue.retain(|_, partition| partition.strong_count() > 0);
            table.pruned_count = table.by_queue.len();
        }
        let partition = Arc::new(SharePartition::new(store));
        table.by_queue.insert(partition.store.queue.clone(), Arc::downgrade(&partition));
        partition
    }

    /// Opens, continues or closes a session, depending on `epoch`. Returns the resulting session.
    pub(super) fn advance(
        &self,
        key: &SessionKey,
        epoch: i32,
        connection: u64,
        added: &Partitions,
        forgotten: &[PartitionId],
    ) -> Result<ShareSession, ErrorCode> {
        let mut table = self.table.lock();
        if epoch == CLOSING_EPOCH {
            return table.close(key).ok_or(ErrorCode::ShareSessionNotFound);
        }
        if epoch == OPENING_EPOCH {
            // The member keeps the locks of an earlier session.
            table.close(key);
            table.by_key.insert(key.clone(), ShareSession { connection, ..ShareSession::default() });
        }
        let SessionTable { by_key, partition_count } = &mut *table;
        let session = by_key.get_mut(key).ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch != session.next_epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        *partition_count -= session.partitions.len();
        for (id, partition) in added {
            // The partition's offset may have been reset while the group had no members.
            if session.partitions.insert(*id, Arc::clone(partition)).is_none() {
                partition.wake();
            }
        }
        for id in forgotten {
            session.partitions.remove(id);
        }
        *partition_count += session.partitions.len();
        let session = session.clone();
        if table.by_key.len() > self.sessions_max || table.partition_count > SHARE_SESSION_PARTITIONS_MAX {
            table.close(key);
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        Ok(session)
    }
}

impl SessionTable {
    fn close(&mut self, key: &SessionKey) -> Option<ShareSession> {
        let session = self.by_key.remove(key)?;
        self.partition_count -= session.partitions.len();
        session.ended.cancel();
        Some(session)
    }
}

/// Releases the records of the members whose connection has closed. If that fails, their locks expire.
pub(crate) async fn close_sessions_of(gateway: &GatewayState, connection: u64) {
    let mut releases = Vec::new();
    {
        let mut table = gateway.share_sessions.table.lock();
        let own = table.by_key.iter().filter(|(_, session)| session.connection == connection);
        for key in own.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            let holder = key.holder;
            for partition in table.close(&key).unwrap_or_default().partitions.into_values() {
                releases.push(async move { in_time(partition.release_all(holder)).await });
            }
        }
    }
    in_order(releases).await;
}
