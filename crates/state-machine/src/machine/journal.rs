//! The journal of a live move: the source shard logs every change to the moving queues, and the destination
//! replays those changes on its copy.
//!
//! Only the replica that copies the queues keeps a journal, in memory. It is not replicated. A change that is
//! missing from it loses no message: the two digests then differ, and the move is aborted.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use bytes::Bytes;
use prost::Message as _;

use super::restore::catalog_command_uid;
use super::{Machine, queue_mut};
use crate::command::{
    CommandKind, JournalChange, JournalEntry, JournalResult, JournalStep, JournalSubscription, MoveProof,
    PutQueue, Send, Transaction, Transfer, Transferred,
};
use crate::ids::QueueUid;
use crate::reply::{Rejection, Reply};
use crate::rows::SendResultRow;

/// A journal that grows beyond this size, because nobody drains it, is dropped. Bytes.
const JOURNAL_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Maximum size of a page of the journal, bytes. A larger entry gets a page of its own.
const PAGE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Maximum entries in a page. A small entry may settle many messages, so bytes alone do not bound a replay.
const PAGE_ENTRIES_MAX: usize = 512;

/// A queue, topic, subscription or binding in a live move.
#[derive(Clone, Copy, Debug)]
pub struct MovingQueue {
    /// The uid of the queue.
    pub uid: QueueUid,
    /// The uid in the keys of the queue's rows on the source shard.
    pub source_row_uid: QueueUid,
    /// The uid in the keys of the queue's rows on the destination shard.
    pub row_uid: QueueUid,
}

/// The changes to the moving queues that have not been sent to the destination yet.
#[derive(Debug)]
pub struct Journal {
    migration_id: u64,
    /// The moving queues, including those that were dropped during the move.
    queues: BTreeMap<QueueUid, MovingQueue>,
    /// The reserved row uids that are still unused. Each queue takes one for its rows on the destination.
    spare_row_uids: RangeInclusive<QueueUid>,
    /// The changes made by the entry that is being applied.
    steps: Vec<JournalStep>,
    /// Encoded journal entries, each with the log index of its Raft entry.
    entries: VecDeque<(u64, Bytes)>,
    bytes: usize,
}

impl Journal {
    /// All queues that the journal has covered.
    pub fn queues(&self) -> impl Iterator<Item = MovingQueue> {
        self.queues.values().copied()
    }

    /// The size of the buffered entries, bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The approximate number of buffered pages; 0 only if the journal is empty.
    #[must_use]
    pub fn page_count(&self) -> usize {
        let by_bytes = self.bytes.div_ceil(PAGE_BYTES_MAX).min(self.entries.len());
        by_bytes.max(self.entries.len().div_ceil(PAGE_ENTRIES_MAX))
    }

    /// Drops the changes that a checkpoint at this log index already contains.
    pub fn skip_through(&mut self, index: u64) {
        let count = self.entries.partition_point(|(at, _)| *at <= index);
        self.take(count);
    }

    /// Takes the oldest entries, for one [`CatchUp`](crate::command::CatchUp).
    pub fn take_page(&mut self) -> Vec<Bytes> {
        let mut bytes = 0;
        let fitting = self.entries.iter().take(PAGE_ENTRIES_MAX).take_while(|(_, entry)| {
            bytes += entry.len();
            bytes <= PAGE_BYTES_MAX || bytes == entry.len()
        });
        self.take(fitting.count())
    }

    fn take(&mut self, count: usize) -> Vec<Bytes> {
        let taken: Vec<Bytes> = self.entries.drain(..count).map(|(_, entry)| entry).collect();
        self.bytes -= taken.iter().map(Bytes::len).sum::<usize>();
        taken
    }

    fn add(&mut self, uid: QueueUid, source_row_uid: QueueUid) -> Option<QueueUid> {
        let row_uid = self.spare_row_uids.next()?;
        self.queues.insert(uid, MovingQueue { uid, source_row_uid, row_uid });
        Some(row_uid)
    }

    fn covers(&self, uid: QueueUid) -> bool {
        self.queues.contains_key(&uid)
    }
}

/// Records a change if the queue is moving. `change` is called only then.
#[inline]
pub(super) fn record(
    journal: &mut Option<Box<Journal>>,
    uid: QueueUid,
    change: impl FnOnce() -> JournalChange,
) {
    if let Some(journal) = journal.as_mut().filter(|journal| journal.covers(uid)) {
        journal.steps.push(JournalStep { change: Some(change()) });
    }
}

/// Records that a queue remembers the reply to a transaction.
pub(super) fn record_result(journal: &mut Option<Box<Journal>>, uid: QueueUid, key: &Send, reply: &Reply) {
    if journal.is_some()
        && let Some(result) = SendResultRow::from_reply(reply)
    {
        let key = Send { uid, ..key.clone() };
        record(journal, uid, || JournalChange::Remember(JournalResult { key, result }));
    }
}

/// The queue or topic that a command changes. `None` for a transaction, which is journaled in parts because
/// it may also involve queues that stay.
pub(super) fn journaled_uid(kind: &CommandKind) -> Option<QueueUid> {
    match kind {
        CommandKind::Transaction(_) => None,
        CommandKind::Transferred(command) => Some(command.uid),
        CommandKind::ParkUndeliverable(command) => Some(command.uid),
        _ => kind.queue_uid().or(catalog_command_uid(kind)),
    }
}

impl Machine {
    /// Starts recording the changes to the queues of this migration, replacing any other journal. Does
    /// nothing if the uids up to `row_uids_through` are too few for their rows.
    pub fn begin_journal(&mut self, migration_id: u64, row_uids_through: QueueUid) {
        let mut journal = Journal {
            migration_id,
            queues: BTreeMap::new(),
            spare_row_uids: migration_id + 1..=row_uids_through,
            steps: Vec::new(),
            entries: VecDeque::new(),
            bytes: 0,
        };
        // Assign the new row uids in the order of the old ones, so that a topic still loads before its
        // subscriptions.
        let uids = self.migrating_queues(migration_id).into_iter();
        let by_row_uid: BTreeMap<_, _> =
            uids.filter_map(|uid| Some((self.queue(uid)?.row_uid(), uid))).collect();
        if !by_row_uid.is_empty() && by_row_uid.iter().all(|(row, uid)| journal.add(*uid, *row).is_some()) {
            self.journal = Some(Box::new(journal));
        }
    }

    /// The journal of this migration; `None` if it has ended or has exceeded a limit.
    pub fn journal(&mut self, migration_id: u64) -> Option<&mut Journal> {
        self.journal.as_deref_mut().filter(|journal| journal.migration_id == migration_id)
    }

    /// Stops recording for that migration.
    pub fn end_journal(&mut self, migration_id: u64) {
        self.journal.take_if(|journal| journal.migration_id == migration_id);
    }

    /// Hashes of the queues that were closed together with `uid`, for the destination to verify its copy.
    /// `None` if the queue is not closed for this migration.
    pub fn move_proof(&mut self, uid: QueueUid, migration_id: u64) -> Option<MoveProof> {
        let closed = self.closed_queues(uid, migration_id)?;
        Some(self.proof_of(closed.into_iter().map(|(uid, _)| uid).collect()))
    }

    pub(super) fn proof_of(&mut self, uids: Vec<QueueUid>) -> MoveProof {
        let mut sum = MoveProof::default();
        for uid in uids {
            let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, uid) else { continue };
            let own = queue.move_proof();
            sum.digest = sum.digest.wrapping_add(own.digest);
            sum.counters = sum.counters.wrapping_add(own.counters);
        }
        sum
    }

    /// Records a command that was just applied.
    pub(super) fn journal_command(&mut self, kind: &CommandKind, reply: &Reply) {
        let (Some(journal), Some(uid)) = (&self.journal, journaled_uid(kind)) else { return };
        match (kind, reply) {
            // These rejections change nothing. They may depend on state that only this shard has, so a replay
            // could decide differently.
            (_, Reply::Rejected(Rejection::Moved | Rejection::QueueGone))
            | (CommandKind::DropQueue(_) | CommandKind::ForgetSources(_), Reply::Rejected(_)) => {}
            _ if journal.covers(uid) => {
                record(&mut self.journal, uid, || JournalChange::Command(kind.clone().into()));
            }
            (CommandKind::PutQueue(put), _) => self.journal_subscription(put),
            (CommandKind::Transfer(transfer), Reply::Transferred { through }) => {
                self.journal_departure(transfer, *through);
            }
            _ => {}
        }
    }

    /// Adds a new subscription of a moving topic to the move. Drops the journal if no row uid is left for it.
    fn journal_subscription(&mut self, put: &PutQueue) {
        let Some(topic) = self.queue(put.uid).and_then(|queue| queue.topic_uid()) else { return };
        let Some(journal) = self.journal.as_mut().filter(|journal| journal.covers(topic)) else { return };
        match journal.add(put.uid, put.uid) {
            Some(row_uid) => record(&mut self.journal, topic, || {
                JournalChange::Subscribe(JournalSubscription { put: put.clone(), row_uid })
            }),
            None => self.journal = None,
        }
    }

    /// Records the confirmation that a moving source gets when it transfers messages to a queue that stays.
    fn journal_departure(&mut self, transfer: &Transfer, through: u64) {
        let uid = transfer.source;
        let Some(source) = self.queues.get(&uid).filter(|_| !self.is_closed_or_moved(uid)) else { return };
        if transfer.from_queue || source.binding_target() == Some(transfer.uid) {
            let target = if transfer.from_queue { transfer.uid } else { 0 };
            let confirmation = CommandKind::Transferred(Transferred { uid, through, target });
            record(&mut self.journal, uid, || JournalChange::Command(confirmation.into()));
        }
    }

    /// Records the parts of a transaction that involve moving queues.
    pub(super) fn journal_execution(&mut self, all: &Transaction) {
        let Some(journal) = &mut self.journal else { return };
        let parts = Transaction {
            settles: all.settles.iter().filter(|part| journal.covers(part.uid)).cloned().collect(),
            takes: all.takes.iter().filter(|part| journal.covers(part.uid)).cloned().collect(),
            cancels: all.cancels.iter().filter(|part| journal.covers(part.uid)).cloned().collect(),
            held_states: all.held_states.iter().filter(|part| journal.covers(part.uid)).cloned().collect(),
            staged: all.staged.iter().filter(|part| journal.covers(part.uid)).cloned().collect(),
            // Placeholders: the journal has these sends already, from when they were planned.
            sends: vec![Send::default(); all.sends.iter().filter(|part| journal.covers(part.uid)).count()],
            ..Transaction::default()
        };
        if parts != Transaction::default() {
            journal.steps.push(JournalStep { change: Some(JournalChange::Execute(parts)) });
        }
    }

    pub(super) fn finish_journal_entry(&mut self) {
        let Some(journal) = self.journal.as_mut().filter(|journal| !journal.steps.is_empty()) else { return };
        let entry = JournalEntry {
            now_ms: self.now_ms,
            level: self.level,
            memory_bytes_max: self.memory_bytes_max,
            wall_offset_ms: self.wall.offset_ms(),
            wall_stepped_ms: self.wall.last_step_ms(),
            steps: std::mem::take(&mut journal.steps),
        };
        let entry = Bytes::from(entry.encode_to_vec());
        journal.bytes += entry.len();
        journal.entries.push_back((self.applied_index, entry));
        self.journal.take_if(|journal| journal.bytes > JOURNAL_BYTES_MAX);
    }
}
