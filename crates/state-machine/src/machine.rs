//! The state machine of one Raft group: the catalog, or a shard of queues.
//!
//! `apply` first does what is due by time, then the commands in order, then recounts every queue it touched.
//! Invariant: between entries, the indexes by time, `digest_sum`, `resident_bytes` and the dirty counters
//! match the queues.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::catalog::Catalog;
use crate::command::{Batch, CheckDigest, CommandKind, JournalChange, JournalSweep, TermStart};
use crate::digest;
use crate::effects::Effects;
use crate::feature_level::{ID_MEMORY_LEVEL, LEVEL_IN_BATCHES};
use crate::ids::{QueueUid, RaftGroupId, TimestampMs};
use crate::limits;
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
mod enqueue_due;
mod graces;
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
mod transact;

pub use crate::queue::commands::restarts::{Claim, NodeProcess};
pub use crate::queue::selectors::{
    HeaderWatch, IdKey, MatchSet, ScannedMessage, Selector, SelectorView, StreamRoom,
};
pub use crate::queue::{BodyCheck, Isolation, LogProducer, LogView, MessageTransaction, OffsetMessage};
pub use activity::{QueueActivity, QueueUsage};
pub use books::BooksScope;
pub use damaged_page::replacement_page;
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
    now_ms: TimestampMs,
    /// Highest leader term seen.
    term: u64,
    /// The highest feature level that an entry named. It never falls, even if a new leader has not heard of
    /// the last rise.
    level: u32,
    /// The time of day, as of the last entry that carries one.
    wall: WallClock,
    /// [`Batch::memory_bytes_max`] of the entry that is being applied. Not part of the state.
    memory_bytes_max: u64,
    applied_index: u64,
    catalog: Catalog,
    /// Queues and subscriptions. Boxed, since rising keys leave half of each node of the map empty.
    queues: BTreeMap<QueueUid, Box<Queue>>,
    topics: BTreeMap<QueueUid, Box<Queue>>,
    /// Queues that were dropped here: a late command must not create one again.
    tombstones: BTreeSet<QueueUid>,
    deleted_books: deleted_books::DeletedBooks,
    /// The queues that an overview or a scrape reads the books of, so that it need not walk the others.
    notable_books: BTreeSet<QueueUid>,
    /// Queues that moved to or from another shard, or are about to.
    migrations: BTreeMap<QueueUid, queue_migration::MigrationState>,
    /// Queues by the machine time at which something is due in them.
    due: BTreeSet<(TimestampMs, QueueUid)>,
    /// Queues by the time of day at which something is due in them.
    wall_due: BTreeSet<(TimestampMs, QueueUid)>,
    /// Queues with schedules, by the last time of day at which one fired.
    last_fired: BTreeSet<(TimestampMs, QueueUid)>,
    /// Subscriptions that wait for a [`Replay`](crate::command::Replay).
    replaying: BTreeSet<QueueUid>,
    /// Queues and subscriptions that have expired, until the catalog has them dropped.
    expired: BTreeSet<QueueUid>,
    /// Queues with a schedule whose next firing the leader has to work out.
    unplanned: BTreeSet<QueueUid>,
    /// Queues and topics with messages that wait for an [`EnqueueDue`](crate::command::EnqueueDue).
    enqueuing: BTreeSet<QueueUid>,
    /// Routes on which messages wait for their transfer.
    pending_routes: BTreeSet<TransferRoute>,
    /// How often a route was added to `pending_routes`. Not part of the state.
    routes_opened_total: u64,
    /// Queues that this entry changed.
    touched: Vec<QueueUid>,
    /// Queues that changed since the last checkpoint.
    dirty: BTreeSet<QueueUid>,
    dirty_rows: usize,
    dirty_bytes: u64,
    /// Queues whose rows were taken for a checkpoint that is not known to be durable yet.
    unconfirmed: Vec<QueueUid>,
    /// Changed rows and garbage that no queue reports, such as those of dropped queues.
    pending_changes: Changes,
    /// Pages that the next checkpoint writes again. Not part of the state.
    rewritten_pages: pages::RewrittenPages,
    resident_bytes: u64,
    /// The queues and topics that have some of these bytes.
    resident: BTreeSet<QueueUid>,
    /// See [`Self::id_memory_bytes`].
    id_memory_bytes: u64,
    /// Sum of the digests of all queues, tombstones and migrations.
    digest_sum: u64,
    /// Memory of purged and dropped queues. Each entry frees a part of it.
    deferred_frees: VecDeque<DeferredFree>,
    /// Log index and digest of recent entries. Not part of the state.
    recent_digests: VecDeque<(u64, u64)>,
    /// `applied_index` at the last checkpoint.
    checkpoint_index: u64,
    /// The newest backup or migration that was loaded into this shard.
    restoring: Option<restore::RestoreState>,
    /// Bytes of restored rows in `pending_changes`.
    restored_bytes: u64,
    /// Restored rows were taken for a checkpoint that is not known to be durable yet.
    restored_unconfirmed: bool,
    /// Changes of queues that this replica copies to another shard. Not part of the state.
    journal: Option<Box<Journal>>,
    /// See [`Self::dependencies`]. No command reads them, so they are not in the digest.
    dependencies: BTreeMap<RaftGroupId, u64>,
}

impl Machine {
    /// An empty catalog.
    #[must_use]
    pub fn catalog() -> Self {
        Self::new(MachineKind::Catalog)
    }

    /// An empty shard.
    #[must_use]
    pub fn shard(group: RaftGroupId) -> Self {
        Self::new(MachineKind::Shard(group))
    }

    /// An empty machine.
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
            tombstones: BTreeSet::new(),
            deleted_books: deleted_books::DeletedBooks::default(),
            notable_books: BTreeSet::new(),
            migrations: BTreeMap::new(),
            due: BTreeSet::new(),
            wall_due: BTreeSet::new(),
            last_fired: BTreeSet::new(),
            replaying: BTreeSet::new(),
            expired: BTreeSet::new(),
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
            id_memory_bytes: 0,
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

    /// Applies one committed entry: first what is due by time, then the commands in order. Never panics,
    /// whatever the entry says.
    pub fn apply(&mut self, entry: Entry) -> Applied {
        let mut effects = Effects::kept();
        let replies = self.apply_entry(&entry, &mut effects);
        Applied { replies, effects: effects.into_list() }
    }

    /// As [`Self::apply`], for a replica that has no consumers to tell. It saves making a delivery for each
    /// lease.
    pub fn apply_without_effects(&mut self, entry: Entry) -> Applied {
        Applied { replies: self.apply_entry(&entry, &mut Effects::dropped()), effects: Vec::new() }
    }

    fn apply_entry(&mut self, entry: &Entry, effects: &mut Effects) -> Vec<Reply> {
        if entry.batch.version > Batch::VERSION {
            let refused = |_| Reply::Rejected(Rejection::Unsupported);
            self.applied_index = self.applied_index.max(entry.index);
            return entry.batch.commands.iter().map(refused).collect();
        }
        let last_entry_ms = self.now_ms;
        self.now_ms = self.now_ms.max(entry.batch.now_ms);
        self.level = self.level.max(entry.batch.level);
        self.memory_bytes_max = if self.level >= ID_MEMORY_LEVEL { entry.batch.memory_bytes_max } else { 0 };
        if entry.batch.level >= LEVEL_IN_BATCHES {
            self.wall.set(entry.batch.wall_offset_ms, self.now_ms);
        }
        if let [only] = &entry.batch.commands[..]
            && matches!(&only.kind, Some(CommandKind::TermStart(start)) if start.term > self.term)
        {
            self.keep_graces_since(last_entry_ms, effects);
        }
        self.sweep(effects);
        let mut replies = Vec::with_capacity(entry.batch.commands.len());
        let (mut sent, deferred_before) = (0, self.deferred_frees.len());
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
        // Even the smallest item takes two steps: one to free it, one to see that nothing is left.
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

    /// The room for a queue's group states and changed headers. A subscription has the size of its topic.
    fn state_room(&self, queue: &Queue) -> MemoryQuota {
        self.topic_of(queue).unwrap_or(queue).room(self.memory_bytes_max)
    }

    /// Does what is due by time, as much as one entry may.
    fn sweep(&mut self, effects: &mut Effects) {
        let (mut budget, mut forget) = (limits::DUE_PER_ENTRY_MAX, limits::FORGET_PER_ENTRY_MAX);
        for uid in self.due_queues() {
            if budget == 0 || forget == 0 {
                break;
            }
            let sweep = JournalSweep { uid, timers_max: budget as u32, forgotten_max: forget as u32 };
            journal::record(&mut self.journal, uid, || JournalChange::Sweep(sweep));
            self.sweep_queue(uid, &mut budget, &mut forget, 0, effects);
        }
    }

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
            // The commands of this entry must find it gone.
            self.expired.extend(has_expired.then_some(uid));
        }
    }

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
            queue.detach_all(context);
            Reply::Done
        });
    }

    /// Compares this replica's digest after an entry with the leader's.
    fn check_digest(&self, check: &CheckDigest) -> Reply {
        let known = self.recent_digests.iter().rev().find(|(index, _)| *index == check.index);
        match known {
            Some((_, digest)) => Reply::Digest { agrees: *digest == check.digest },
            None => Reply::Rejected(Rejection::Invalid("no digest of that index is known here".into())),
        }
    }
}

/// Notes that a queue is about to change: it is recounted at the end of the entry.
fn mark_touched(touched: &mut Vec<QueueUid>, queue: &mut Queue) {
    if queue.touch() {
        touched.push(queue.uid());
    }
}

fn queue_mut<'a>(
    queues: &'a mut BTreeMap<QueueUid, Box<Queue>>,
    topics: &'a mut BTreeMap<QueueUid, Box<Queue>>,
    uid: QueueUid,
) -> Option<&'a mut Queue> {
    queues.get_mut(&uid).or_else(|| topics.get_mut(&uid)).map(Box::as_mut)
}

/// How many messages a command has appended.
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

fn tombstone_hash(uid: QueueUid) -> u64 {
    digest::words(21, &[uid])
}
