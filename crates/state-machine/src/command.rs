//! Commands: what an entry of the Raft log asks the machine to do.
//!
//! These structs are stored (protobuf, by prost): fields are only ever added, a number is never reused, and
//! golden files in `tests/golden/` hold one of each. Data commands name their queue by uid, so a late one
//! cannot reach a later queue of the same name.

mod access;
mod as_of;
mod catalog;
mod consumers;
mod declaration;
mod forget;
mod groups;
mod headers;
mod holds;
mod journal;
mod lifetime;
mod logs;
mod members;
mod messages;
mod moves;
mod policies;
pub mod priority;
mod records;
mod restore;
mod schedules;
mod selectors;
mod settings;
mod shards;
mod topics;

pub use access::{Access, AccessRule, DeleteAccess, Quota, RevokeAccessKeys};
pub use catalog::{
    Annotations, Bootstrap, ConfirmQueue, CreateAnnotated, CreateQueue, DeleteQueue, UpdateAnnotated,
    UpdateQueue,
};
pub use consumers::{
    Attach, ConsumerProgress, Credit, Detach, DetachWait, LateAck, Receive, SetCredit, SetWindow, Settle,
    SettleAction, SettleItem, TokenRange,
};
pub use declaration::Declaration;
pub use forget::Forget;
pub use groups::{AckOrder, GroupMode};
pub use headers::{HeaderChange, HeaderChanges};
pub use holds::{HeldState, Hold, HoldAction, PullWaiting};
pub use journal::{
    CatchUp, JournalAwait, JournalChange, JournalEntry, JournalForget, JournalResult, JournalStep,
    JournalSubscription, JournalSweep, MoveProof,
};
pub use lifetime::{EndIf, Redeclare};
pub use logs::{Append, AppendBatch, IfLatest, Marker, MessageRecords, ProducerSequence, TrimTopic};
pub use members::{
    Balance, ConfirmGroup, GroupRow, JoinNode, NodeRow, NodeState, PlaceGroup, ReplicaRow, SetNode,
};
pub use messages::{DeleteMessages, DeliveryOptions, MoveMessages, NewMessage, Redrive, Send, Transaction};
pub use moves::{
    BalanceAction, BalanceQueues, HandOver, HandOverStep, MoveQueue, MoveStep, RaiseLevel, StepMove,
};
pub use policies::{DeletePolicy, PutPolicy};
pub use records::{DeleteRecord, PutRecord};
pub use restore::{BeginRestore, NameRestored, Restore, RestoreNext, RestoredRow};
pub use schedules::{DropSchedule, DueMessage, EnqueueDue, PauseSchedule, PlanSchedule, PutSchedule};
pub use selectors::{AssignSelected, SelectedMessages};
pub use settings::{Backoff, Growth, Overflow, QueueSettings, SETTING_RULES, SettingRule, SettingScope};
pub use shards::{AddShards, DependOn, Founder, NewShard, OpenShard};
pub use topics::{
    Backlog, ChunkMatches, ForgetSources, Inbox, Mark, ParkUndeliverable, Replay, Seek, Source,
    TopicPosition, TopicPositionKind, Transfer, TransferMessage, TransferTimes, Transferred,
};

use crate::ids::{QueueUid, ReplicaId, Sequence, TimestampMs, Token};

/// One Raft entry: a batch of commands, applied in order at one machine time.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Batch {
    /// Format of this batch. Written as [`Batch::VERSION`]; a higher one is rejected as a whole.
    #[prost(uint32, tag = "1")]
    pub version: u32,
    /// The proposer's machine time, milliseconds since the Unix epoch. `apply` takes the larger of this and
    /// its own.
    #[prost(uint64, tag = "2")]
    pub now_ms: TimestampMs,
    /// Applied in order.
    #[prost(message, repeated, tag = "3")]
    pub commands: Vec<Command>,
    /// The cluster's feature level, as the proposer knows it; 0 below
    /// [`Feature::LevelInBatches`](phalanx_levels::Feature::LevelInBatches). Replicas of two versions apply
    /// the same entries, so a command may change its meaning only from a level on.
    #[prost(uint32, tag = "4")]
    pub level: u32,
    /// Wall-clock time minus machine time, ms: see [`crate::wall_clock`]. Ignored in an entry without a
    /// level.
    #[prost(sint64, tag = "5")]
    pub wall_offset_ms: i64,
    /// The memory that one kind of ids, producers or states of one queue may grow to in this entry, bytes.
    /// The proposer derives it from what the group's nodes have free: see [`crate::memory_share`]. With 0,
    /// and below [`Feature::IdMemory`](phalanx_levels::Feature::IdMemory), fixed limits hold instead.
    #[prost(uint64, tag = "6")]
    pub memory_bytes_max: u64,
}

impl Batch {
    /// The newest format this code writes and understands.
    pub const VERSION: u32 = 1;

    /// A batch of the newest format, without a feature level.
    #[must_use]
    pub fn new(now_ms: TimestampMs, commands: Vec<Command>) -> Self {
        Self { version: Self::VERSION, now_ms, commands, level: 0, wall_offset_ms: 0, memory_bytes_max: 0 }
    }
}

/// One command. `None` (an unknown kind from a newer version) gets `Rejection::Unsupported`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Command {
    /// The command.
    #[prost(
        oneof = "CommandKind",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, \
                26, 27, 28, 29, 30, 31, 32, 34, 35, 36, 37, 38, 39, 40, 41, 42, 43, 44, 45, 46, 47, 48, \
                49, 50, 51, 52, 53, 54, 55, 58, 59, 60, 61, 62, 63, 64, 65, 70, 71, 78, 79, 80, 180, \
                190, 290, 291, 320, 321"
    )]
    pub kind: Option<CommandKind>,
}

impl From<CommandKind> for Command {
    fn from(kind: CommandKind) -> Self {
        Self { kind: Some(kind) }
    }
}

/// Every kind of command. 1–39 go to shards, 40– to the catalog.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum CommandKind {
    /// Does what is due by time. Proposed by the leader when something is due.
    #[prost(message, tag = "1")]
    Tick(Tick),
    /// The first command of every leader term: detaches all consumers.
    #[prost(message, tag = "2")]
    TermStart(TermStart),
    /// Creates the queue in its shard, or brings its settings to `version`.
    #[prost(message, tag = "3")]
    PutQueue(PutQueue),
    /// Drops the queue in its shard.
    #[prost(message, tag = "4")]
    DropQueue(DropQueue),
    /// Removes all messages, or all that wait.
    #[prost(message, tag = "5")]
    Purge(Purge),
    /// Appends messages.
    #[prost(message, tag = "6")]
    Send(Send),
    /// Leases messages to a caller that has no stream.
    #[prost(message, tag = "7")]
    Receive(Receive),
    /// Begins or resumes a consumer's stream.
    #[prost(message, tag = "8")]
    Attach(Attach),
    /// Ends a consumer's stream.
    #[prost(message, tag = "9")]
    Detach(Detach),
    /// Changes a consumer's window.
    #[prost(message, tag = "10")]
    SetWindow(SetWindow),
    /// Settles or extends leases.
    #[prost(message, tag = "11")]
    Settle(Settle),
    /// Compares each replica's digest with the leader's, after an earlier entry.
    #[prost(message, tag = "12")]
    CheckDigest(CheckDigest),
    /// Moves a subscription to another position of its topic's log.
    #[prost(message, tag = "13")]
    Seek(Seek),
    /// Names the current position of a subscription, to seek back to it.
    #[prost(message, tag = "14")]
    Mark(Mark),
    /// Tells which past messages match a subscription that was moved back.
    #[prost(message, tag = "15")]
    Replay(Replay),
    /// Brings messages of a binding, or of another queue, to their target.
    #[prost(message, tag = "16")]
    Transfer(Transfer),
    /// Tells a binding or queue which of its messages its target has. If the shard is unreachable, the
    /// catalog keeps this as an [`Arrival`](crate::catalog::Arrival).
    #[prost(message, tag = "17")]
    Transferred(Transferred),
    /// Lets a binding feed a queue or topic.
    #[prost(message, tag = "18")]
    OpenInbox(Inbox),
    /// Permanently stops a binding from feeding a queue or topic.
    #[prost(message, tag = "19")]
    CloseInbox(Inbox),
    /// Removes the inboxes of deleted sources from their target. From feature level 11.
    #[prost(message, tag = "290")]
    ForgetSources(ForgetSources),
    /// Removes some messages that are not in flight.
    #[prost(message, tag = "20")]
    DeleteMessages(DeleteMessages),
    /// Offers parked messages again.
    #[prost(message, tag = "21")]
    Redrive(Redrive),
    /// Creates or changes a schedule, by which a queue sends itself a message again and again.
    #[prost(message, tag = "22")]
    PutSchedule(PutSchedule),
    /// Sets the next firing of a schedule.
    #[prost(message, tag = "23")]
    PlanSchedule(PlanSchedule),
    /// Pauses or resumes a schedule.
    #[prost(message, tag = "24")]
    PauseSchedule(PauseSchedule),
    /// Deletes a schedule.
    #[prost(message, tag = "25")]
    DropSchedule(DropSchedule),
    /// Publishes batches of records to a topic, and tells their offsets.
    #[prost(message, tag = "26")]
    Append(Append),
    /// Ends the retention of a topic's records before an offset.
    #[prost(message, tag = "27")]
    TrimTopic(TrimTopic),
    /// Acquires, renews or releases the hold on an ordering group, or reads its state.
    #[prost(message, tag = "28")]
    Hold(Hold),
    /// Changes the credit of a consumer's stream.
    #[prost(message, tag = "29")]
    SetCredit(SetCredit),
    /// Removes messages of a queue or topic that still wait for the time of their first delivery.
    #[prost(message, tag = "30")]
    CancelScheduled(DeleteMessages),
    /// Makes a subscription pull up to [`PULLS_PER_COMMAND_MAX`](crate::limits::PULLS_PER_COMMAND_MAX)
    /// messages from its topic, so that it knows their ordering groups.
    #[prost(message, tag = "31")]
    PullWaiting(PullWaiting),
    /// Lets scheduled messages that are due enter their queue or topic, as if they were sent now.
    #[prost(message, tag = "180")]
    EnqueueDue(EnqueueDue),
    /// Leases the messages that the leader has found for streams with selectors, then serves the others.
    #[prost(message, tag = "32")]
    AssignSelected(AssignSelected),
    /// Parks messages in their queue that were to go to another one, which does not exist any more.
    #[prost(message, tag = "35")]
    ParkUndeliverable(ParkUndeliverable),
    /// Moves some messages that are not in flight to another queue or topic.
    #[prost(message, tag = "36")]
    MoveMessages(MoveMessages),
    /// Settles deliveries and sends messages over several queues: all of it or nothing.
    #[prost(message, tag = "37")]
    Transaction(Transaction),
    /// A step of a queue's migration to another shard.
    #[prost(message, tag = "38")]
    HandOver(HandOver),
    /// Loads rows of a backup, or of a queue that comes from another shard.
    #[prost(message, tag = "39")]
    Restore(Restore),
    /// Replays changes of queues that come from another shard, which still serves them.
    #[prost(message, tag = "34")]
    CatchUp(CatchUp),
    /// Records that a standby needs another shard's entries first, because later entries here remove messages
    /// that were transferred to that shard.
    #[prost(message, tag = "80")]
    DependOn(DependOn),
    /// Forgets idle producers, and the books and tombstones of deleted queues.
    #[prost(message, tag = "190")]
    Forget(Forget),
    /// Keeps an `auto_delete` queue whose last consumers are away until it has had another one.
    #[prost(message, tag = "320")]
    Redeclare(Redeclare),
    /// Makes a queue expire now, if it is empty or unused.
    #[prost(message, tag = "321")]
    EndIf(EndIf),
    /// Catalog: the first entry of a cluster.
    #[prost(message, tag = "40")]
    Bootstrap(Bootstrap),
    /// Catalog: create a queue.
    #[prost(message, tag = "41")]
    CreateQueue(CreateQueue),
    /// Catalog: change a queue's settings.
    #[prost(message, tag = "42")]
    UpdateQueue(UpdateQueue),
    /// Catalog: delete a queue.
    #[prost(message, tag = "43")]
    DeleteQueue(DeleteQueue),
    /// Catalog: the shard has carried out what the catalog asked.
    #[prost(message, tag = "44")]
    ConfirmQueue(ConfirmQueue),
    /// Catalog: a deleted queue is draining, and its sources know what it has taken. From feature level 11.
    #[prost(message, tag = "291")]
    ConfirmDraining(ConfirmQueue),
    /// Catalog: begin to move a queue or topic to another shard.
    #[prost(message, tag = "45")]
    MoveQueue(MoveQueue),
    /// Catalog: a step of such a move.
    #[prost(message, tag = "46")]
    StepMove(StepMove),
    /// Catalog: a setting, a measurement or a move of the balancer of queues.
    #[prost(message, tag = "49")]
    BalanceQueues(BalanceQueues),
    /// Catalog: like `CreateQueue`, with annotations. Nodes below feature level 4 do not know them.
    #[prost(message, tag = "47")]
    CreateAnnotated(CreateAnnotated),
    /// Catalog: like `UpdateQueue`, and replace the annotations.
    #[prost(message, tag = "48")]
    UpdateAnnotated(UpdateAnnotated),
    /// Catalog: a node joins with its disk, or has new addresses.
    #[prost(message, tag = "50")]
    JoinNode(JoinNode),
    /// Catalog: drain a node, remove it, or give up its disk.
    #[prost(message, tag = "51")]
    SetNode(SetNode),
    /// Catalog: set which nodes hold the replicas of a group.
    #[prost(message, tag = "52")]
    PlaceGroup(PlaceGroup),
    /// Catalog: a group's members are as the catalog wants them.
    #[prost(message, tag = "53")]
    ConfirmGroup(ConfirmGroup),
    /// Catalog: begin or end spreading replicas and leaders evenly.
    #[prost(message, tag = "54")]
    Balance(Balance),
    /// Catalog: raise the feature level, since all nodes know it.
    #[prost(message, tag = "55")]
    RaiseLevel(RaiseLevel),
    /// Catalog: add shards, which take no queues yet.
    #[prost(message, tag = "58")]
    AddShards(AddShards),
    /// Catalog: a shard that was added is fully replicated, and takes queues.
    #[prost(message, tag = "59")]
    OpenShard(OpenShard),
    /// Catalog: create or replace a policy, the settings for all queues whose names match a pattern.
    #[prost(message, tag = "60")]
    PutPolicy(PutPolicy),
    /// Catalog: delete a policy.
    #[prost(message, tag = "61")]
    DeletePolicy(DeletePolicy),
    /// Catalog: create or replace an access entry, which says who may do what.
    #[prost(message, tag = "62")]
    PutAccess(Access),
    /// Catalog: delete an access entry.
    #[prost(message, tag = "63")]
    DeleteAccess(DeleteAccess),
    /// Catalog: like `PutAccess`, for an entry that nodes of the first feature level do not know.
    #[prost(message, tag = "64")]
    PutNewAccess(Access),
    /// Catalog: create or replace a record, a small value that programs share.
    #[prost(message, tag = "70")]
    PutRecord(PutRecord),
    /// Catalog: delete a record.
    #[prost(message, tag = "71")]
    DeleteRecord(DeleteRecord),
    /// Catalog: revoke the access keys of an entry.
    #[prost(message, tag = "65")]
    RevokeAccessKeys(RevokeAccessKeys),
    /// Catalog: reserve uids for the queues of a backup.
    #[prost(message, tag = "78")]
    BeginRestore(BeginRestore),
    /// Catalog: give restored queues their names.
    #[prost(message, tag = "79")]
    NameRestored(NameRestored),
}

impl CommandKind {
    /// The queue whose messages, consumers or schedules the command is about; `None` for commands of the
    /// catalog and its leader.
    #[must_use]
    pub fn queue_uid(&self) -> Option<QueueUid> {
        match self {
            Self::Purge(command) => Some(command.uid),
            Self::Send(command) => Some(command.uid),
            Self::Receive(command) => Some(command.uid),
            Self::Attach(command) => Some(command.uid),
            Self::Detach(command) => Some(command.uid),
            Self::SetWindow(command) => Some(command.uid),
            Self::Settle(command) => Some(command.uid),
            Self::Seek(command) => Some(command.uid),
            Self::Mark(command) => Some(command.uid),
            Self::Replay(command) => Some(command.uid),
            Self::DeleteMessages(command) | Self::CancelScheduled(command) => Some(command.uid),
            Self::Redrive(command) => Some(command.uid),
            Self::PutSchedule(command) => Some(command.uid),
            Self::PlanSchedule(command) => Some(command.uid),
            Self::EnqueueDue(command) => Some(command.uid),
            Self::PauseSchedule(command) => Some(command.uid),
            Self::DropSchedule(command) => Some(command.uid),
            Self::MoveMessages(command) => Some(command.uid),
            Self::Transaction(command) => Some(command.uid),
            Self::Append(command) => Some(command.uid),
            Self::TrimTopic(command) => Some(command.uid),
            Self::Hold(command) => Some(command.uid),
            Self::SetCredit(command) => Some(command.uid),
            Self::PullWaiting(command) => Some(command.uid),
            Self::Redeclare(command) => Some(command.uid),
            Self::EndIf(command) => Some(command.uid),
            Self::AssignSelected(command) => Some(command.uid),
            _ => None,
        }
    }
}

/// See [`CommandKind::Tick`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Tick {}

/// See [`CommandKind::TermStart`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct TermStart {
    /// The leader's term; a lower one than the machine has seen does nothing.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// The leader.
    #[prost(uint64, tag = "2")]
    pub leader: ReplicaId,
}

/// The kind of a queue. It is fixed when the queue is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum QueueKind {
    /// Each message goes to one consumer.
    Queue = 0,
    /// Each message goes to every subscription that it matches. Has no consumers.
    Topic = 1,
    /// A queue that takes its messages from a topic. Takes no sends.
    Subscription = 2,
    /// A subscription whose messages are transferred to a queue or topic. Takes no sends and has no
    /// consumers.
    Binding = 3,
}

impl QueueKind {
    /// The word for it in messages to users.
    #[must_use]
    pub fn noun(self) -> &'static str {
        match self {
            Self::Queue => "queue",
            Self::Topic => "topic",
            Self::Subscription => "subscription",
            Self::Binding => "binding",
        }
    }
}

/// See [`CommandKind::PutQueue`]. If the queue already has this `version` or a higher one, the command
/// succeeds without effect.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PutQueue {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// Increases by one with each change of settings.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// Namespace of the queue.
    #[prost(string, tag = "3")]
    pub namespace: String,
    /// Name of the queue, for messages to users. Commands use the uid.
    #[prost(string, tag = "4")]
    pub name: String,
    /// All settings.
    #[prost(message, required, tag = "5")]
    pub settings: QueueSettings,
    /// For a new queue: its first token, clamped to 1 to [`FIRST_TOKEN_MAX`](crate::limits::FIRST_TOKEN_MAX).
    /// The catalog's leader sends [`first_token`](crate::limits::first_token) of the uid.
    #[prost(uint64, tag = "6")]
    pub first_token: Token,
    /// The kind of queue, which is fixed at creation.
    #[prost(enumeration = "QueueKind", tag = "7")]
    pub kind: i32,
    /// Subscriptions and bindings only: where its messages come from.
    #[prost(message, optional, tag = "8")]
    pub source: Option<Source>,
    /// New subscriptions and bindings only: where it begins; absent = after the last message.
    #[prost(message, optional, tag = "9")]
    pub start: Option<TopicPosition>,
    /// For a new queue: its [`Declaration::trait_bits`]. Absent = it has no declaration, and is recognised.
    #[prost(uint32, optional, tag = "300")]
    pub declared_traits: Option<u32>,
    /// For a new queue or topic: the span of the [gap](crate::history_gap) that it begins by skipping, ms.
    /// From feature level 11.
    #[prost(uint64, tag = "310")]
    pub gap_ms: u64,
}

/// See [`CommandKind::DropQueue`]. A retry succeeds without effect.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct DropQueue {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// Only while [`Machine::inboxes`](crate::machine::Machine::inboxes) has this digest, or else
    /// `VersionMismatch`. From feature level 10. From level 11, a queue with messages on their way out is
    /// then not dropped either, but begins to drain. Absent = drop it with all that it has.
    #[prost(uint64, optional, tag = "260")]
    pub inboxes_digest: Option<u64>,
}

/// See [`CommandKind::Purge`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Purge {
    /// The queue.
    #[prost(uint64, tag = "1")]
    pub uid: QueueUid,
    /// Leave messages that are leased or in the outbox. If there are any, one command removes at most
    /// [`DELETE_MESSAGES_MAX`](crate::limits::DELETE_MESSAGES_MAX) others.
    #[prost(bool, tag = "2")]
    pub keep_in_flight: bool,
    /// With `keep_in_flight`: only messages below this sequence; 0 = all.
    #[prost(uint64, tag = "3")]
    pub before: Sequence,
    /// Forget all deduplication ids.
    #[prost(bool, tag = "4")]
    pub forget_dedup_ids: bool,
}

impl Purge {
    /// Removes all messages of a queue.
    #[must_use]
    pub fn all(uid: QueueUid) -> Self {
        Self { uid, ..Self::default() }
    }
}

/// See [`CommandKind::CheckDigest`].
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct CheckDigest {
    /// Log index of the entry.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// The leader's digest after it.
    #[prost(fixed64, tag = "2")]
    pub digest: u64,
}
