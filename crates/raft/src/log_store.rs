//! Implements openraft's log storage for one group, on the write-ahead log (WAL) that all groups of the node
//! share.
//!
//! Entries are readable as soon as `append` returns. openraft learns that they are durable from the WAL's
//! callback, which runs on the commit thread. Truncations and purges do not wait for a sync: the WAL keeps
//! the order of operations, so they are durable before anything that is acknowledged later. Only saving a
//! new vote waits.
//!
//! Invariant: a full disk or an overloaded WAL causes a wait, never an error, because openraft stops the
//! group on any storage error.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::{OptionalSend, RaftTypeConfig};
use phalanx_storage::wal::{DurableCallback, LogEntry, LogPosition, Wal};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::blocking;
use crate::codec::{decode_entry, decode_vote, encode_payload, encode_vote};
use crate::context::{Executor, FatalError};
use crate::pace::Latency;
use crate::types::{Entry, LogId, Types, Vote, log_id, position};
use crate::unreadable_entries::UnreadableEntries;

/// The pause before an append to an overloaded WAL is retried.
const APPEND_BACKOFF: Duration = Duration::from_millis(5);
/// The size of each read when entries are applied, in bytes.
const APPLY_BYTES: usize = 4 * 1024 * 1024;

/// The pause after entries for a follower turn out to be corrupt, so that they are not reread in a hot loop.
const DAMAGED_PAUSE: Duration = Duration::from_millis(250);

/// The function that reads from disk: [`Wal::read`], or [`Wal::read_for_peer`], which handles corruption
/// differently.
type ReadLog = fn(&Wal, u64, Range<u64>, usize) -> Result<Vec<LogEntry>, phalanx_storage::Error>;

/// One group's Raft log and vote. Clones refer to the same log.
#[derive(Clone)]
pub(crate) struct LogStore {
    wal: Arc<Wal>,
    executor: Arc<dyn Executor>,
    group: u64,
    replica: u64,
    append_bytes_max: usize,
    /// Entries that openraft expects, but that cannot be sent to a follower.
    unreadable: Arc<UnreadableEntries>,
    /// How long entries and votes take until they are durable.
    sync_times: Arc<Latency>,
    on_fatal: Arc<dyn Fn(FatalError) + Send + Sync>,
}

fn io_error(error: phalanx_storage::Error) -> io::Error {
    io::Error::other(error)
}

impl LogStore {
    pub(crate) fn new(
        wal: Arc<Wal>,
        executor: Arc<dyn Executor>,
        group: u64,
        replica: u64,
        append_bytes_max: usize,
        on_fatal: Arc<dyn Fn(FatalError) + Send + Sync>,
    ) -> Self {
        Self {
            wal,
            executor,
            group,
            replica,
            append_bytes_max,
            unreadable: Arc::default(),
            sync_times: Arc::default(),
            on_fatal,
        }
    }

    /// Records the times of this log's writes in `sync_times`, which the groups of a node share.
    pub(crate) fn measured_by(self, sync_times: Arc<Latency>) -> Self {
        Self { sync_times, ..self }
    }

    pub(crate) fn unreadable(&self) -> &Arc<UnreadableEntries> {
        &self.unreadable
    }

    /// Purges a full WAL up to `upto` directly. The Raft task may be unable to: its vote, or another command
    /// before the purge, waits for entries, and those wait for the space that the purge would free. The
    /// caller must keep asking openraft for the same purge until openraft has done it too.
    pub(crate) fn purge_if_full(&self, upto: LogPosition) {
        let is_purged = self.wal.state(self.group).purged.is_some_and(|(_, purged)| purged >= upto.1);
        if self.wal.is_full() && !is_purged {
            self.unreadable.note_purge_ahead(upto.1);
            self.wal.purge(self.group, upto, self.report_failure("purge"));
        }
    }

    /// A callback for an operation that nobody waits for. It reports a failure as fatal.
    fn report_failure(&self, what: &'static str) -> DurableCallback {
        let group = self.group;
        let on_fatal = Arc::clone(&self.on_fatal);
        Box::new(move |result| {
            if let Err(error) = result {
                on_fatal(FatalError { group: Some(group), why: format!("{what}: {error}") });
            }
        })
    }

    /// The part of `range` that the log holds: `start..end`, possibly empty.
    fn held_range(&self, range: &impl RangeBounds<u64>) -> (u64, u64) {
        let start = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(index) => index.saturating_add(1),
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        let state = self.wal.state(self.group);
        let first = state.purged.map_or(0, |(_, index)| index + 1);
        let after_last = state.last.map_or(0, |(_, index)| index + 1);
        let start = start.max(first);
        let end = end.min(after_last);
        // A log that was never purged begins at its first entry, whose index need not be 0.
        let has_entry = |index: &u64| self.wal.term_of(self.group, *index).is_some();
        if state.purged.is_some() || start >= end || has_entry(&start) {
            return (start, end);
        }
        ((start..end).find(has_entry).unwrap_or(end), end)
    }

    /// Reads the entries of `range`, or fewer if `bytes_max` is reached. Entries that are not cached are read
    /// on a blocking thread, so that a follower that is catching up delays no other task.
    pub(crate) async fn read(
        &self,
        range: impl RangeBounds<u64>,
        bytes_max: usize,
    ) -> io::Result<Vec<Entry>> {
        self.read_by(Wal::read, range, bytes_max).await
    }

    async fn read_by(
        &self,
        read_log: ReadLog,
        range: impl RangeBounds<u64>,
        bytes_max: usize,
    ) -> io::Result<Vec<Entry>> {
        loop {
            let (start, end) = self.held_range(&range);
            if start >= end {
                return Ok(Vec::new());
            }
            let read = match self.wal.read_cached(self.group, start..end, bytes_max) {
                Some(entries) => Ok(entries),
                None => {
                    let wal = Arc::clone(&self.wal);
                    let group = self.group;
                    let job = move || read_log(&wal, group, start..end, bytes_max);
                    blocking::run(&self.executor, job).await.map_err(io::Error::other)?
                }
            };
            let entries = match read {
                Ok(entries) => entries,
                // The log was purged or truncated, and perhaps appended to again, since the range was looked
                // up. Retry.
                Err(phalanx_storage::Error::NotFound { index, .. })
                    if self.held_range(&range) != (start, end)
                        || self.wal.term_of(self.group, index).is_some() =>
                {
                    continue;
                }
                // Only `read_for_peer` returns this. Record the index, so that the transport ends the stream.
                // The entry can then be purged, and the follower gets a snapshot.
                Err(phalanx_storage::Error::Corrupt { .. }) => {
                    tokio::time::sleep(DAMAGED_PAUSE).await;
                    self.unreadable.set_damaged(Some(start));
                    return Ok(Vec::new());
                }
                Err(error) => return Err(io_error(error)),
            };
            let decode = |entry: LogEntry| decode_entry(entry.term, entry.index, entry.body);
            return entries.into_iter().map(decode).collect::<Result<_, _>>().map_err(Into::into);
        }
    }

    /// Retries the append until the WAL accepts it. This must not wait for disk space, because the calling
    /// task also performs the purges that would free some.
    async fn append_with_retry(&self, entries: Vec<LogEntry>, flushed: IOFlushed<Types>) -> io::Result<()> {
        // The WAL drops the callback of a rejected append, so openraft's callback is shared between the
        // attempts.
        let flushed = Arc::new(parking_lot::Mutex::new(Some(flushed)));
        loop {
            let slot = Arc::clone(&flushed);
            let sync_times = Arc::clone(&self.sync_times);
            let began_at = Instant::now();
            let done: DurableCallback = Box::new(move |result| {
                sync_times.record(began_at);
                if let Some(flushed) = slot.lock().take() {
                    flushed.io_completed(result.map_err(io_error));
                }
            });
            match self.wal.append(self.group, entries.clone(), done) {
                Ok(()) => return Ok(()),
                Err(error) if error.is_retryable() => tokio::time::sleep(APPEND_BACKOFF).await,
                Err(error) => return Err(io_error(error)),
            }
        }
    }
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        self.read(range, usize::MAX).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        let vote = self.wal.state(self.group).vote;
        vote.map(|bytes| decode_vote(&bytes)).transpose().map_err(Into::into)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let entries = self.read_by(Wal::read_for_peer, start..end, self.append_bytes_max).await?;
        // A purge that bypassed openraft may have removed the first entries. The follower's WAL would reject
        // entries after a gap, and its process would stop.
        let starts_at_range = entries.first().is_none_or(|first| first.log_id.index == start);
        Ok(if starts_at_range { entries } else { Vec::new() })
    }

    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = self.held_range(&range);
        // The stream's state: the store, the next index to read, and the entries already read.
        let state = (self.clone(), start, Vec::new().into_iter());
        futures::stream::try_unfold(state, move |(store, next, mut read)| async move {
            if let Some(entry) = read.next() {
                return Ok(Some((entry, (store, next, read))));
            }
            if next >= end {
                return Ok(None);
            }
            let mut read = store.read(next..end, APPLY_BYTES).await?.into_iter();
            let next = next + read.len() as u64;
            let Some(entry) = read.next() else {
                return Err(io::Error::other(format!("entry {next} vanished while it was read")));
            };
            Ok(Some((entry, (store, next, read))))
        })
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let state = self.wal.state(self.group);
        let id = |(term, index)| log_id(term, index);
        Ok(LogState { last_purged_log_id: state.purged.map(id), last_log_id: state.last.map(id) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        // The same vote is saved again, marked as committed, when its candidate has won. Raft needs only the
        // term and the candidate to survive a crash, and those are durable already. Not waiting saves the
        // leader and its voters a sync each in every election.
        if self.read_vote().await?.is_some_and(|durable| durable.leader_id == vote.leader_id) {
            self.wal.save_vote(
                self.group,
                encode_vote(vote, self.replica),
                self.report_failure("save a vote"),
            );
            return Ok(());
        }
        let began_at = Instant::now();
        let (done, saved) = oneshot::channel();
        let done: DurableCallback = Box::new(move |result| {
            // openraft stops waiting only when the group is closed.
            let _ = done.send(result);
        });
        self.wal.save_vote(self.group, encode_vote(vote, self.replica), done);
        let saved = saved.await;
        self.sync_times.record(began_at);
        match saved {
            Ok(result) => result.map_err(io_error),
            Err(_) => Err(io::Error::other("the log was closed before the vote was saved")),
        }
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let Some(committed) = committed else { return Ok(()) };
        self.wal.save_committed(self.group, position(&committed)).map_err(io_error)
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let state = self.wal.state(self.group);
        // The commit position may refer to an entry that was lost with a torn tail. openraft would look for
        // that entry and fail to start. Dropping the position is safe, because the leader sends it again.
        let last = state.last.map(|(_, index)| index);
        let known = state.committed.filter(|(_, index)| Some(*index) <= last);
        Ok(known.map(|(term, index)| log_id(term, index)))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = <Types as RaftTypeConfig>::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let stored = |entry: Entry| {
            let (term, index) = position(&entry.log_id);
            LogEntry { index, term, body: encode_payload(&entry.payload) }
        };
        let entries: Vec<LogEntry> = entries.into_iter().map(stored).collect();
        if entries.is_empty() {
            callback.io_completed(Ok(()));
            return Ok(());
        }
        self.append_with_retry(entries, callback).await
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        self.unreadable.set_damaged(None);
        self.wal.truncate_after(
            self.group,
            last_log_id.as_ref().map(position),
            self.report_failure("truncate"),
        );
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        self.wal.purge(self.group, position(&log_id), self.report_failure("purge"));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use openraft::EntryPayload;
    use phalanx_storage::disk::SimDisk;
    use phalanx_storage::wal::WalOptions;

    use super::*;

    /// Counts its jobs, and runs them at once.
    #[derive(Default)]
    struct CountingExecutor(AtomicUsize);

    impl Executor for CountingExecutor {
        fn blocking(&self, job: Box<dyn FnOnce() + Send>) {
            self.0.fetch_add(1, Ordering::Relaxed);
            job();
        }
    }

    /// A log with the entries 6 to 9, and a cache of that size.
    fn purged_log(cache_bytes: usize, executor: Arc<CountingExecutor>) -> LogStore {
        let options = WalOptions { cache_bytes, ..WalOptions::small() };
        let wal = Arc::new(Wal::open(Arc::new(SimDisk::new(1)), Path::new("/wal"), options).unwrap());
        let entry = |index| LogEntry { index, term: 1, body: encode_payload(&EntryPayload::Blank) };
        wal.append(3, (1..=9).map(entry).collect(), Box::new(|result| result.unwrap())).unwrap();
        wal.purge(3, (1, 5), Box::new(|result| result.unwrap()));
        while wal.commit_pending().unwrap() {}
        LogStore::new(wal, executor, 3, 7, 1024, Arc::new(|fatal| panic!("{fatal}")))
    }

    async fn indexes_from(log: &mut LogStore, start: u64) -> Vec<u64> {
        let entries = log.limited_get_log_entries(start, 9).await.unwrap();
        entries.iter().map(|entry| entry.log_id.index).collect()
    }

    #[tokio::test]
    async fn read_that_would_begin_later_than_asked_is_empty() {
        let mut log = purged_log(32 * 1024, Arc::default());
        assert_eq!(indexes_from(&mut log, 6).await, [6, 7, 8]);
        assert!(indexes_from(&mut log, 4).await.is_empty(), "entries 4 and 5 are gone: 6 must not follow 3");
    }

    #[tokio::test]
    async fn entries_purged_from_a_full_log_are_unreadable_until_openraft_purges_them() {
        let mut log = purged_log(32 * 1024, Arc::default());
        log.purge_if_full((1, 7));
        assert_eq!(indexes_from(&mut log, 6).await, [6, 7, 8], "a log with space is left to openraft");

        let entry = |index| LogEntry { index, term: 1, body: vec![0; 16 * 1024].into() };
        log.wal.append(3, (10..100).map(entry).collect(), Box::new(drop)).unwrap();
        log.purge_if_full((1, 7));
        assert_eq!(log.wal.state(3).purged, Some((1, 7)));
        assert!(log.unreadable.contains(6) && log.unreadable.contains(7) && !log.unreadable.contains(8));

        log.unreadable.note_known_purge(6);
        assert_eq!(log.unreadable.purged_ahead(), Some(7));
        log.unreadable.note_known_purge(7);
        assert!(!log.unreadable.contains(7));
    }

    #[tokio::test]
    async fn only_entries_that_have_left_the_cache_are_read_by_the_executor() {
        for (cache_bytes, jobs) in [(32 * 1024, 0), (0, 1)] {
            let executor = Arc::new(CountingExecutor::default());
            let mut log = purged_log(cache_bytes, Arc::clone(&executor));
            assert_eq!(indexes_from(&mut log, 6).await, [6, 7, 8]);
            assert_eq!(executor.0.load(Ordering::Relaxed), jobs);
        }
    }
}
