//! The journal of a live move: every change to the moving queues since their rows were read. The destination
//! shard replays it on its copy.

use bytes::Bytes;

#[cfg(doc)]
use super::CommandKind;
use super::{Command, PutQueue, Send, Transaction};
use crate::ids::{QueueUid, TimestampMs};
use crate::rows::SendResultRow;

/// See [`CommandKind::CatchUp`]. A step that was taken before succeeds without effect. After any rejection
/// but that of a step out of order, the copy is discarded.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CatchUp {
    /// The migration, as the catalog numbers it.
    #[prost(uint64, tag = "1")]
    pub migration_id: u64,
    /// Continues the steps of the [`Restore`](super::Restore) that brought the rows.
    #[prost(uint64, tag = "2")]
    pub step: u64,
    /// Encoded [`JournalEntry`]s, in order.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub entries: Vec<Bytes>,
    /// This shard's machine time minus the source's, ms. The rows were shifted by the same.
    #[prost(sint64, tag = "4")]
    pub shift_ms: i64,
    /// Only in the last step: the state of the closed queues on the source.
    #[prost(message, optional, tag = "5")]
    pub proof: Option<MoveProof>,
    /// Replay nothing, but build a part of the indexes of the queue whose last row has just come.
    #[prost(bool, tag = "6")]
    pub only_prepares: bool,
}

/// Hashes of a set of queues that do not depend on their shard.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct MoveProof {
    /// Hash of the queues' whole state. It includes machine times, so it is compared only if those were not
    /// shifted.
    #[prost(fixed64, tag = "1")]
    pub digest: u64,
    /// Hash of the queues' counters, and of the number of messages in each state.
    #[prost(fixed64, tag = "2")]
    pub counters: u64,
}

/// What one entry of the source's log did to the moving queues.
#[derive(Clone, PartialEq, prost::Message)]
pub struct JournalEntry {
    /// Machine time of the source.
    #[prost(uint64, tag = "1")]
    pub now_ms: TimestampMs,
    /// Its feature level.
    #[prost(uint32, tag = "2")]
    pub level: u32,
    /// The source's wall-clock time minus its machine time, ms.
    #[prost(sint64, tag = "3")]
    pub wall_offset_ms: i64,
    /// Machine time at which its wall-clock time was last set.
    #[prost(uint64, tag = "4")]
    pub wall_stepped_ms: TimestampMs,
    /// The changes, in order.
    #[prost(message, repeated, tag = "5")]
    pub steps: Vec<JournalStep>,
    /// See [`Batch::memory_bytes_max`](super::Batch::memory_bytes_max).
    #[prost(uint64, tag = "6")]
    pub memory_bytes_max: u64,
}

/// One change.
#[derive(Clone, PartialEq, prost::Message)]
pub struct JournalStep {
    /// The change; `None` if it is of a kind that only a newer version knows.
    #[prost(oneof = "JournalChange", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 19, 20")]
    pub change: Option<JournalChange>,
}

/// A change to the moving queues. A transaction may also use queues that stay, so it is recorded in parts.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum JournalChange {
    /// A command that concerns only moving queues.
    #[prost(message, tag = "1")]
    Command(Command),
    /// A queue did what was due by time.
    #[prost(message, tag = "2")]
    Sweep(JournalSweep),
    /// The streams of this queue ended.
    #[prost(uint64, tag = "3")]
    DetachAll(QueueUid),
    /// A subscription or binding was created.
    #[prost(message, tag = "4")]
    Subscribe(JournalSubscription),
    /// A queue evicted expired ids to make room for this transaction's id.
    #[prost(message, tag = "5")]
    MakeRoom(Send),
    /// A transaction checked this send.
    #[prost(message, tag = "6")]
    Plan(Send),
    /// These parts of a transaction were executed. Its sends are empty, and stand for those planned last.
    #[prost(message, tag = "7")]
    Execute(Transaction),
    /// A queue remembered the result of a transaction.
    #[prost(message, tag = "8")]
    Remember(JournalResult),
    /// A new leader has prolonged the reconnect graces of this queue.
    #[prost(uint64, tag = "9")]
    KeepGraces(QueueUid),
    /// A queue forgot its idle producers.
    #[prost(message, tag = "19")]
    ForgetProducers(JournalForget),
    /// A new leader has ended the streams of a queue, and started or restarted its waits for consumers.
    #[prost(message, tag = "20")]
    AwaitConsumers(JournalAwait),
}

/// See [`JournalChange::AwaitConsumers`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct JournalAwait {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// The time since the shard's previous entry, ms.
    #[prost(uint64, tag = "2")]
    pub gap_ms: u64,
}

/// See [`JournalChange::ForgetProducers`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct JournalForget {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// See [`Forget::producer_idle_ms`](super::Forget::producer_idle_ms).
    #[prost(uint64, tag = "2")]
    pub idle_ms: u64,
    /// How many producers were left of the command's budget after other queues.
    #[prost(uint32, tag = "3")]
    pub count_max: u32,
}

/// See [`JournalChange::Sweep`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct JournalSweep {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// How many timers were left of the entry's budget after other queues.
    #[prost(uint32, tag = "2")]
    pub timers_max: u32,
    /// How many evictions of ids were left of the entry's budget after other queues.
    #[prost(uint32, tag = "3")]
    pub forgotten_max: u32,
}

/// See [`JournalChange::Subscribe`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct JournalSubscription {
    /// The command that created it.
    #[prost(message, required, tag = "1")]
    pub put: PutQueue,
    /// The uid in the keys of its rows on the destination.
    #[prost(uint64, tag = "2")]
    pub row_uid: QueueUid,
}

/// See [`JournalChange::Remember`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct JournalResult {
    /// The queue, and the identity of the transaction.
    #[prost(message, required, tag = "1")]
    pub key: Send,
    /// The result.
    #[prost(message, required, tag = "2")]
    pub result: SendResultRow,
}
