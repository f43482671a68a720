//! The state machine of one Raft group: the catalog, or a shard of queues.
//!
//! `apply` handles one committed log entry in three steps. It runs the timers that are due (the *sweep*),
//! applies the entry's commands in order, and then *recounts* every queue that changed: it updates that
//! queue's share of the machine's totals and indexes.
//!
//! Fields that are described as local are not replicated, and are not in the digest (the hash of the state
//! that replicas compare).
//!
//! Invariant: between entries, the timer indexes, `digest_sum`, `resident_bytes` and the dirty counters match
//! the queues.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use phalanx_levels::Feature;

use crate::catalog::Catalog;
use crate::command::{Batch, CheckDigest, CommandKind, JournalChange, JournalSweep, TermStart};
use crate::effects::Effects;
use crate::ids::{QueueUid, RaftGroupId, TimestampMs};
use crate::limits;
use crate::memory_share::IdMemory;
use crate::queue::{ApplyContext, DeferredFree, MemoryQuota, Queue};
use crate::reply::{Applied, Rejection, Reply};
use crate::wall_clock::{ApplyTime, WallClock};

pub mod accounting;
mod activity;
pub mod binding_transfer;
mod books;
mod cancel;
mod checkpoint;
mod commands;
mod damaged_page;
mod deleted_books;
mod draining;
mod enqueue_due;
mod forget;
mod graces;
mod history_gap;
mod interface;
mod invariants;
mod journal;
mod loader;
mod logs;
mod page_index;
mod pages;
mod promotion;
mod publish;
mod queries;
pub mod queue_migration;
mod queues;
mod restore;
mod sparse_pages;
mod targets;
mod tombstones;
mod transact;

pub use crate::queue::commands::restarts::{Claim, NodeProcess};
pub use crate::queue::selectors::{
    HeaderWatch, IdKey, MatchSet, ScannedMessage, Selector, SelectorView, StreamRoom,
};
pub use crate::queue::{BodyCheck, Isolation, LogProducer, LogView, MessageTransaction, OffsetMessage};
pub use activity::{QueueActivity, QueueUsage};
pub use books::BooksScope;
pub use damaged_page::replacement_page;
pub use draining::Departures;
pub use interface::{
    Changes, Conditions, ConsumerInfo, DelayedPage, Entry, GroupInfo, GroupKey, GroupKeyPage, GroupPage,
    Holder, LoadError, MachineKind, MessagePage, MessageState, OutboxMessage, OutboxPage, PeekQuery,
    PeekScope, PeekedMessage, QueueInfo, QueueNumbers, ReplayTask, RowChange, SplitPage, StateFilter,
    TransferInfo, TransferRoute,
};
pub use journal::{Journal, MovingQueue};
pub use loader::MachineLoader;
pub use page_index::{PageRange, PageRangeSearch};
pub use pages::StoredPage;
pub use phalanx_filter::{Fields, IdKind};
pub use sparse_pages::SparsePageSearch;
pub use targets::WantedRoom;

/// The replicated state of one Raft group.
#[derive(Debug)]
pub struct Machine {
    kind: MachineKind,
    /// Machine time: the highest timestamp of all applied entries. It never goes back.
    now_ms: TimestampMs,
    /// The highest Raft term that a `TermStart` command has announced.
    term: u64,
    /// The highest feature level that any entry carried. It never decreases, even if a new leader has not
    /// learned of the last increase.
    level: u32,
    /// The offset from machine time to wall-clock time, as of the last entry that carried one.
    wall: WallClock,
    /// [`Batch::memory_bytes_max`] of the entry that is being applied. Valid only during that entry.
    memory_bytes_max: u64,
    applied_index: u64,
    catalog: Catalog,
    /// Queues, subscriptions and bindings. Boxed, because ascending keys leave each B-tree node half empty.
    queues: BTreeMap<QueueUid, Box<Queue>>,
    topics: BTreeMap<QueueUid, Box<Queue>>,
    /// Uids of the queues that were dropped here, so that a late command cannot create one again.
    tombstones: tombstones::Tombstones,
    /// The final message accounting (*books*) of dropped queues.
    deleted_books: deleted_books::DeletedBooks,
    /// Queues whose books an overview or a metrics scrape reads. This index saves scanning all other queues.
    notable_books: BTreeSet<QueueUid>,
    /// Queues that moved to or from another shard, or are about to.
    migrations: BTreeMap<QueueUid, queue_migration::MigrationState>,
    /// Timer index: each queue by the machine time of its next timer.
    due: BTreeSet<(TimestampMs, QueueUid)>,
    /// Timer index: each queue by the wall-clock time of its next wall-clock timer.
    wall_due: BTreeSet<(TimestampMs, QueueUid)>,
    /// Queues with schedules, by the wall-clock time of their last firing. It finds the schedules to plan
    /// again after the clock was set back.
    last_fired: BTreeSet<(TimestampMs, QueueUid)>,
    /// Queues with producers, by the machine time at which the longest idle one last sent.
    idle_producers: BTreeSet<(TimestampMs, QueueUid)>,
    /// Subscriptions that wait for the leader to propose a [`Replay`](crate::command::Replay).
    replaying: BTreeSet<QueueUid>,
    /// Queues, topics and subscriptions that have expired or are drained, and wait for the catalog to delete
    /// them.
    expired: BTreeSet<QueueUid>,
    /// Deleted queues that stay for messages on their way out.
    draining: BTreeSet<QueueUid>,
    /// Queues, topics and subscriptions that have inboxes.
    targets: BTreeSet<QueueUid>,
    /// Queues with a schedule whose next firing the leader has to compute.
    unplanned: BTreeSet<QueueUid>,
    /// Queues and topics with messages that wait for an [`EnqueueDue`](crate::command::EnqueueDue).
    enqueuing: BTreeSet<QueueUid>,
    /// Pairs of source and target for which messages wait to be transferred by the leader.
    pending_routes: BTreeSet<TransferRoute>,
    /// The number of insertions into `pending_routes`. Local.
    routes_opened_total: u64,
    /// Queues that the current entry has changed. They are recounted at its end.
    touched: Vec<QueueUid>,
    /// Queues that changed since the last checkpoint.
    dirty: BTreeSet<QueueUid>,
    dirty_rows: usize,
    dirty_bytes: u64,
    /// Queues whose rows are in a checkpoint that is not known to be durable yet.
    unconfirmed: Vec<QueueUid>,
    /// Changed rows and garbage that no queue reports, such as those of dropped queues.
    pending_changes: Changes,
    /// Page rows that the next checkpoint rewrites. Local.
    rewritten_pages: pages::RewrittenPages,
    /// Payload bytes in memory, over all queues.
    resident_bytes: u64,
    /// The queues and topics that have payloads in memory.
    resident: BTreeSet<QueueUid>,
    /// What all queues take in addition to their messages.
    id_memory: IdMemory,
    /// Sum of the digests of all queues and migrations. [`Self::digest`] adds the other state.
    digest_sum: u64,
    /// Memory of purged and dropped queues. Each entry frees a bounded part, so that no entry stalls the
    /// shard.
    deferred_frees: VecDeque<DeferredFree>,
    /// Log index and digest of recent entries, for `CheckDigest`. Local.
    recent_digests: VecDeque<(u64, u64)>,
    /// `applied_index` at the last checkpoint.
    checkpoint_index: u64,
    /// Progress of the latest restore or incoming migration on this shard.
    restoring: Option<restore::RestoreState>,
    /// Bytes of restored rows in `pending_changes`.
    restored_bytes: u64,
    /// Whether restored rows are in a checkpoint that is not known to be durable yet.
    restored_unconfirmed: bool,
    /// The change log of the queues that this replica is copying to another shard. Local.
    journal: Option<Box<Journal>>,
    /// How far a standby (an asynchronous copy of the cluster) must have copied each other shard's log: see
    /// [`Self::dependencies`]. No command reads this, so it is not in the digest.
    dependencies: BTreeMap<RaftGroupId, u64>,
}

impl Machine {
    /// Creates an empty catalog.
    #[must_use]
    pub fn catalog() -> Self {
        Self::new(MachineKind::Catalog)
    }

    /// Creates an empty shard.
    #[must_use]
    pub fn shard(group: RaftGroupId) -> Self {
        Self::new(MachineKind::Shard(group))
    }

    /// Creates an empty machine of either kind.
    #[must_use]
    pub fn new(kind: MachineKind) -> Self {
        let mut machine = Self {
            kind,
            now_ms: 0,
            term: 0,
            level: 0,
            wall: WallClock::default(),
            memory_bytes_max: 0,
            applied_index: 0,
            catalog: Catalog::new(),
            queues: BTreeMap::new(),
            topics: BTreeMap::new(),
            tombstones: tombstones::Tombstones::default(),
            deleted_books: deleted_books::DeletedBooks::default(),
            notable_books: BTreeSet::new(),
            migrations: BTreeMap::new(),
            due: BTreeSet::new(),
            wall_due: BTreeSet::new(),
            last_fired: BTreeSet::new(),
            idle_producers: BTreeSet::new(),
            replaying: BTreeSet::new(),
            expired: BTreeSet::new(),
            draining: BTreeSet::new(),
            targets: BTreeSet::new(),
            unplanned: BTreeSet::new(),
            enqueuing: BTreeSet::new(),
            pending_routes: BTreeSet::new(),
            routes_opened_total: 0,
            touched: Vec::new(),
            dirty: BTreeSet::new(),
            dirty_rows: 0,
            dirty_bytes: 0,
            unconfirmed: Vec::new(),
            pending_changes: Changes::default(),
            rewritten_pages: BTreeMap::new(),
            resident_bytes: 0,
            resident: BTreeSet::new(),
            id_memory: IdMemory::default(),
            digest_sum: 0,
            deferred_frees: VecDeque::new(),
            recent_digests: VecDeque::new(),
            checkpoint_index: 0,
            restoring: None,
            restored_bytes: 0,
            restored_unconfirmed: false,
            journal: None,
            dependencies: BTreeMap::new(),
        };
        machine.record_digest();
        machine
    }

    /// Whether this is the catalog or a shard.
    #[must_use]
    pub fn kind(&self) -> MachineKind {
        self.kind
    }

    /// Applies one committed entry: first the timers that are due, then the commands in order. Never panics,
    /// whatever the entry contains.
    pub fn apply(&mut self, entry: Entry) -> Applied {
        let mut effects = Effects::kept();
        let replies = self.apply_entry(&entry, &mut effects);
        Applied { replies, effects: effects.into_list() }
    }

    /// Like [`Self::apply`], but produces no effects. A replica without consumer streams uses this to avoid
    /// building a delivery for each lease.
    pub fn apply_without_effects(&mut self, entry: Entry) -> Applied {
        Applied { replies: self.apply_entry(&entry, &mut Effects::dropped()), effects: Vec::new() }
    }

    fn apply_entry(&mut self, entry: &Entry, effects: &mut Effects) -> Vec<Reply> {
        // A batch in a newer format cannot be interpreted safely, so none of it is applied, not even its
        // time.
        if entry.batch.version > Batch::VERSION {
            let rejected = |_| Reply::Rejected(Rejection::Unsupported);
            self.applied_index = self.applied_index.max(entry.index);
            return entry.batch.commands.iter().map(rejected).collect();
        }
        let last_entry_ms = self.now_ms;
        self.now_ms = self.now_ms.max(entry.batch.now_ms);
        self.level = self.level.max(entry.batch.level);
        self.memory_bytes_max =
            if Feature::IdMemory.is_in(self.level) { entry.batch.memory_bytes_max } else { 0 };
        if Feature::LevelInBatches.is_in(entry.batch.level) {
            self.wall.set(entry.batch.wall_offset_ms, self.now_ms);
        }
        // A new leader's first entry. Consumers could not reconnect while there was no leader, so their grace
        // periods and the waits for them are extended before the sweep would end them.
        if let [only] = &entry.batch.commands[..]
            && matches!(&only.kind, Some(CommandKind::TermStart(start)) if start.term > self.term)
        {
            self.keep_graces_since(last_entry_ms, effects);
            self.await_consumers_since(last_entry_ms, effects);
        }
        self.sweep(effects);
        let mut replies = Vec::with_capacity(entry.batch.commands.len());
        let mut sent = 0;
        let deferred_before = self.deferred_frees.len();
        for command in &entry.batch.commands {
            let reply = match &command.kind {
                None => Reply::Rejected(Rejection::Unsupported),
                Some(CommandKind::CheckDigest(check)) => self.check_digest(check),
                Some(kind) if self.kind == MachineKind::Catalog => {
                    self.catalog.apply(self.now_ms, self.wall, kind)
                }
                Some(kind) => {
                    let reply = self.apply_shard(kind, effects);
                    if self.journal.is_some() {
                        self.journal_command(kind, &reply);
                    }
                    reply
                }
            };
            sent += sent_count(&reply);
            replies.push(reply);
        }
        self.applied_index = self.applied_index.max(entry.index);
        self.finish_entry(effects);
        self.finish_journal_entry();
        // The more an entry allocates, the more it frees, so that the backlog of deferred frees stays
        // bounded. Even the smallest item takes two steps: one to free it, and one to see that nothing is
        // left.
        let added = self.deferred_frees.len() - deferred_before;
        self.free_deferred(sent / limits::FREE_SENDS_PER_CHUNK + 2 * added);
        replies
    }

    fn apply_time(&self) -> ApplyTime {
        ApplyTime {
            ms: self.now_ms,
            wall: self.wall,
            level: self.level,
            memory_bytes_max: self.memory_bytes_max,
        }
    }

    /// The memory quota for a queue's group states and changed headers. A subscription uses its topic's
    /// quota.
    fn state_quota(&self, queue: &Queue) -> MemoryQuota {
        self.topic_of(queue).unwrap_or(queue).room(self.memory_bytes_max)
    }

    /// Runs the timers that are due, within the work budget of one entry. The rest is left to the next entry.
    fn sweep(&mut self, effects: &mut Effects) {
        let mut budget = limits::DUE_PER_ENTRY_MAX;
        let mut forget = limits::FORGET_PER_ENTRY_MAX;
        for uid in self.due_queues() {
            if budget == 0 || forget == 0 {
                break;
            }
            let sweep = JournalSweep { uid, timers_max: budget as u32, forgotten_max: forget as u32 };
            journal::record(&mut self.journal, uid, || JournalChange::Sweep(sweep));
            self.sweep_queue(uid, &mut budget, &mut forget, 0, effects);
        }
    }

    /// Runs the due timers of one queue or topic. Decrements `budget` for each timer, and `forget` for each
    /// expired id that is evicted. `shift_ms` is 0, except when this shard replays the journal of a queue
    /// that is moving here. It is then this shard's machine time minus that of the source shard.
    fn sweep_queue(
        &mut self,
        uid: QueueUid,
        budget: &mut usize,
        forget: &mut usize,
        shift_ms: i64,
        effects: &mut Effects,
    ) {
        let now = self.apply_time();
        if let Some(topic) = self.topics.get_mut(&uid) {
            mark_touched(&mut self.touched, topic);
            topic.sweep(&mut ApplyContext::new(now, effects, None), budget, forget, shift_ms);
            self.expired.extend(topic.has_expired().then_some(uid));
            self.release_stable(uid, effects);
        } else {
            let mut has_expired = false;
            self.with_queue(uid, effects, |queue, context| {
                queue.sweep(context, budget, forget, shift_ms);
                has_expired = queue.has_expired();
                Reply::Done
            });
            // Record the expiry at once, so that the commands of this same entry already get `QueueGone`.
            self.expired.extend(has_expired.then_some(uid));
        }
    }

    /// Handles a leader change. Streams end with the leader that served them, so all consumers are detached.
    fn start_term(&mut self, start: TermStart, effects: &mut Effects) -> Reply {
        if start.term <= self.term {
            return Reply::Done;
        }
        self.term = start.term;
        let uids: Vec<QueueUid> =
            self.queues.iter().filter(|(_, queue)| queue.has_attached()).map(|(uid, _)| *uid).collect();
        uids.into_iter().for_each(|uid| self.detach_all(uid, effects));
        Reply::Done
    }

    fn detach_all(&mut self, uid: QueueUid, effects: &mut Effects) {
        journal::record(&mut self.journal, uid, || JournalChange::DetachAll(uid));
        self.with_queue(uid, effects, |queue, context| {
            queue.await_attached(context);
            queue.detach_all(context);
            Reply::Done
        });
    }

    /// Compares this replica's digest after an earlier entry with the leader's digest after the same entry.
    fn check_digest(&self, check: &CheckDigest) -> Reply {
        let known = self.recent_digests.iter().rev().find(|(index, _)| *index == check.index);
        match known {
            Some((_, digest)) => Reply::Digest { agrees: *digest == check.digest },
            None => Reply::Rejected(Rejection::Invalid("no digest of that index is known here".into())),
        }
    }
}

/// Records that a queue is about to change, so that it is recounted at the end of the entry.
fn mark_touched(touched: &mut Vec<QueueUid>, queue: &mut Queue) {
    if queue.touch() {
        touched.push(queue.uid());
    }
}

/// Looks up a queue or topic. It takes the two maps, so that the caller can still borrow other fields.
fn queue_mut<'a>(
    queues: &'a mut BTreeMap<QueueUid, Box<Queue>>,
    topics: &'a mut BTreeMap<QueueUid, Box<Queue>>,
    uid: QueueUid,
) -> Option<&'a mut Queue> {
    queues.get_mut(&uid).or_else(|| topics.get_mut(&uid)).map(Box::as_mut)
}

/// The number of messages that the command with this reply has appended.
fn sent_count(reply: &Reply) -> usize {
    match reply {
        Reply::Sent(sent) => sent.count as usize,
        Reply::Appended(all) => all.iter().flatten().map(|batch| batch.new_messages as usize).sum(),
        Reply::Transacted { sent, .. } => sent.iter().map(|sent| sent.count as usize).sum(),
        _ => 0,
    }
}

fn invalid(text: &str) -> Reply {
    Reply::Rejected(Rejection::Invalid(text.into()))
}

fn queue_gone() -> Reply {
    Reply::Rejected(Rejection::QueueGone)
}
