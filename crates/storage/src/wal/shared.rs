//! The WAL's in-memory state that appends, reads and the committer (the single writer) share. Its lock is
//! never held during disk I/O.
//!
//! A call updates its group's state immediately, so that reads see the change, and queues an operation for
//! the committer. Operations are written in the order of the calls, unless the log is full (see
//! `Committer::take_urgent`).

use super::head::NodeQuarantine;
use super::index::{EntryLocation, GroupLog};
use super::options::WalOptions;
use super::retire::DamagedSegment;
use super::slots::Files;
use super::types::{DurableCallback, LogEntry, LogPosition, LogPressure, WalStats};
use crate::error::Error;
use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The maximum number of batches whose bodies are cached. Bodies of older batches are evicted even if the
/// cache is not full.
const CACHED_BATCHES_MAX: usize = 16 * 1024;

/// A queued write, with the callback to call once it is durable.
pub(super) struct LogOperation {
    pub(super) group: u64,
    pub(super) action: LogAction,
    pub(super) done: Option<DurableCallback>,
}

pub(super) enum LogAction {
    /// Appends entries. `append_id` distinguishes them from a later append of the same indexes.
    Append {
        entries: Vec<LogEntry>,
        append_id: u64,
    },
    Vote(Bytes),
    Committed(LogPosition),
    /// Drops the entries after the position, or all entries.
    Truncate(Option<LogPosition>),
    /// Drops the entries up to and including the position.
    Purge(LogPosition),
    /// Saves the number of the group's last durable checkpoint batch.
    Checkpoint(u64),
    /// Deletes all state of the group.
    Forget,
    /// Lifts a node-wide quarantine.
    Release,
}

/// An entry that the committer has written, and where.
#[derive(Debug, Clone, Copy)]
pub(super) struct WrittenEntry {
    pub(super) group: u64,
    pub(super) index: u64,
    pub(super) append_id: u64,
    pub(super) location: EntryLocation,
}

/// How much space is left in the log.
pub(super) struct LogSpace {
    /// Space for further entries, bytes.
    pub(super) free_bytes: u64,
    pub(super) pressure: Option<LogPressure>,
}

pub(super) struct Shared {
    pub(super) groups: BTreeMap<u64, GroupLog>,
    /// Why all groups are quarantined, if they are.
    pub(super) node_quarantine: Option<String>,
    /// Operations that the committer has not taken yet.
    pub(super) pending: VecDeque<LogOperation>,
    /// The size of the entry bodies that are not durable yet, in bytes.
    pub(super) pending_bytes: usize,
    /// Committed positions that the next batch will store.
    pub(super) unwritten_committed: BTreeMap<u64, LogPosition>,
    pub(super) files: Files,
    /// The incarnation of the segment in each file, indexed by slot (file number). It seeds the segment's
    /// CRCs.
    pub(super) incarnations: Vec<u64>,
    /// The incarnation of the first segment that this process has written.
    pub(super) first_incarnation: u64,
    /// The latest estimate of the space for further entries, in bytes.
    pub(super) free_bytes: u64,
    /// The fatal error that stopped the log, if any.
    pub(super) failure: Option<Error>,
    pub(super) pressure: Option<LogPressure>,
    /// Damaged segments that have not been retired yet, by incarnation.
    pub(super) damaged: BTreeMap<u64, DamagedSegment>,
    /// For each group with entries in or before the `damaged` segments, the index up to which it must purge.
    pub(super) retire_through: BTreeMap<u64, u64>,
    /// Whether marks may be summaries.
    pub(super) writes_summaries: bool,
    pub(super) stats: WalStats,
    /// Wakes the commit loop.
    pub(super) wake: Option<Arc<dyn Fn() + Send + Sync>>,
    last_append_id: u64,
    /// The size of the cached bodies that are durable, and can therefore be evicted, in bytes.
    cache_bytes: usize,
    /// The eviction queue. For each batch, oldest first: its groups, each with the index of its last entry in
    /// the batch.
    cached_batches: VecDeque<Vec<(u64, u64)>>,
}

impl Shared {
    pub(super) fn new(groups: BTreeMap<u64, GroupLog>, node: Option<&NodeQuarantine>) -> Self {
        Self {
            groups,
            node_quarantine: node.map(|node| node.why.clone()),
            pending: VecDeque::new(),
            pending_bytes: 0,
            unwritten_committed: BTreeMap::new(),
            files: Vec::new(),
            incarnations: Vec::new(),
            first_incarnation: 0,
            free_bytes: u64::MAX,
            failure: None,
            pressure: None,
            damaged: BTreeMap::new(),
            retire_through: BTreeMap::new(),
            writes_summaries: false,
            stats: WalStats::default(),
            wake: None,
            last_append_id: 0,
            cache_bytes: 0,
            cached_batches: VecDeque::new(),
        }
    }

    pub(super) fn set_space(&mut self, space: LogSpace) {
        self.free_bytes = space.free_bytes;
        self.pressure = space.pressure;
    }

    pub(super) fn check_alive(&self) -> Result<(), Error> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    pub(super) fn quarantine_of(&self, group: u64) -> Option<String> {
        let log = self.groups.get(&group);
        if let Some(why) = log.and_then(|log| log.quarantined.clone()) {
            return Some(why);
        }
        let readmitted = log.is_some_and(|log| log.is_readmitted);
        if readmitted { None } else { self.node_quarantine.clone() }
    }

    /// Fails if the log has failed or the group is quarantined.
    pub(super) fn check_group(&self, group: u64) -> Result<(), Error> {
        self.check_alive()?;
        self.quarantine_of(group).map_or(Ok(()), |why| Err(Error::Quarantined { group, why }))
    }

    pub(super) fn check_group_limit(&self, group: u64, options: &WalOptions) -> Result<(), Error> {
        let groups_max = options.groups_max();
        if self.groups.len() as u64 >= groups_max && !self.groups.contains_key(&group) {
            return Err(Error::TooManyGroups { groups_max });
        }
        Ok(())
    }

    /// Makes all checks that can reject an append. If they pass, [`Self::append`] cannot fail.
    pub(super) fn check_append(
        &self,
        group: u64,
        entries: &[LogEntry],
        options: &WalOptions,
    ) -> Result<(), Error> {
        self.check_group(group)?;
        self.check_group_limit(group, options)?;
        let mut expected = self.groups.get(&group).and_then(GroupLog::next_index);
        let bytes_max = options.record_bytes_max();
        let mut bytes = 0;
        for entry in entries {
            let next = expected.unwrap_or(entry.index);
            if entry.index != next || entry.index == u64::MAX {
                return Err(Error::OutOfOrder { group, expected: next, got: entry.index });
            }
            expected = Some(next + 1);
            if entry.body.len() as u64 > bytes_max {
                return Err(Error::TooLarge { bytes: entry.body.len() as u64, bytes_max });
            }
            bytes += entry.body.len();
        }
        // A full log accepts the append regardless of the limit below. After a rejection the caller would
        // wait and retry, and so could never issue the purge that frees space.
        if (self.pending_bytes + bytes) as u64 > self.free_bytes {
            return Ok(());
        }
        // With nothing pending, any append is accepted. Otherwise one above the limit would be rejected
        // forever.
        if self.pending_bytes > 0 && self.pending_bytes + bytes > options.pending_bytes_max {
            let pending_bytes = self.pending_bytes as u64;
            let bytes_max = options.pending_bytes_max as u64;
            return Err(Error::Overloaded { pending_bytes, bytes_max });
        }
        Ok(())
    }

    pub(super) fn append(&mut self, group: u64, entries: Vec<LogEntry>, done: DurableCallback) {
        self.last_append_id += 1;
        let append_id = self.last_append_id;
        let log = self.groups.entry(group).or_default();
        for entry in &entries {
            log.append_waiting(entry, append_id);
            self.pending_bytes += entry.body.len();
        }
        self.pending.push_back(LogOperation {
            group,
            action: LogAction::Append { entries, append_id },
            done: Some(done),
        });
    }

    /// Returns the waker if this is the first operation since the committer emptied `pending`. Call it after
    /// releasing the lock.
    pub(super) fn waker_if_first(&self) -> Option<Arc<dyn Fn() + Send + Sync>> {
        if self.pending.len() == 1 { self.wake.clone() } else { None }
    }

    pub(super) fn queue_control(&mut self, group: u64, action: LogAction, done: DurableCallback) {
        self.apply_in_memory(group, &action);
        self.pending.push_back(LogOperation { group, action, done: Some(done) });
    }

    pub(super) fn apply_in_memory(&mut self, group: u64, action: &LogAction) {
        let freed = self.apply_control(group, action);
        self.cache_bytes -= freed;
    }

    /// Applies a control operation to the state that callers see. Returns the cached bytes that this freed.
    fn apply_control(&mut self, group: u64, action: &LogAction) -> usize {
        if matches!(action, LogAction::Release) {
            self.node_quarantine = None;
            self.groups.values_mut().for_each(|log| log.is_readmitted = false);
            return 0;
        }
        if matches!(action, LogAction::Forget) {
            let freed = self.groups.remove(&group).map_or(0, |mut log| log.clear());
            self.unwritten_committed.remove(&group);
            if self.node_quarantine.is_some() {
                self.groups.entry(group).or_default().is_readmitted = true;
            }
            return freed;
        }
        let log = self.groups.entry(group).or_default();
        match action {
            LogAction::Vote(vote) => log.vote = Some(vote.clone()),
            LogAction::Truncate(kept) => return log.truncate(kept.map(|(_, index)| index)),
            LogAction::Purge(upto) => return log.purge(*upto),
            LogAction::Checkpoint(batch) => log.checkpoint_batch = log.checkpoint_batch.max(*batch),
            LogAction::Committed(position) => log.committed = Some(*position),
            LogAction::Append { .. } | LogAction::Forget | LogAction::Release => {
                unreachable!("handled by append() and above")
            }
        }
        0
    }

    /// Records the locations of a durable batch's entries, and evicts the oldest bodies if the cache is over
    /// its limit.
    pub(super) fn mark_stored(&mut self, written: &[WrittenEntry], cache_bytes_max: usize) {
        let mut last_indexes: Vec<(u64, u64)> = Vec::new();
        for run in written.chunk_by(|a, b| a.group == b.group) {
            let Some(log) = self.groups.get_mut(&run[0].group) else {
                continue; // forgotten in the meantime
            };
            for entry in run {
                self.cache_bytes += log.mark_stored(entry.index, entry.append_id, entry.location);
            }
            last_indexes.push((run[0].group, run[run.len() - 1].index));
        }
        if !last_indexes.is_empty() {
            self.cached_batches.push_back(last_indexes);
        }
        while self.cache_bytes > cache_bytes_max || self.cached_batches.len() > CACHED_BATCHES_MAX {
            let Some(oldest) = self.cached_batches.pop_front() else { break };
            for (group, index) in oldest {
                if let Some(log) = self.groups.get_mut(&group) {
                    self.cache_bytes -= log.evict(index);
                }
            }
        }
    }
}
