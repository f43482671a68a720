//! The history of a run: what clients did and saw, and samples of the replicas, in the order in which it
//! happened.
//!
//! The rules see nothing else. An operation has two events, its start and its end. If the end is missing or
//! unknown, the operation may take effect at any time after its start. The order of events is the order of
//! real time: what comes earlier was over before what comes later began.

mod dead_letters;
mod delivery_options;
mod exclusive;
mod fan_out;
mod holds;
mod incarnations;
mod ledger;
mod single_client;

use std::sync::Arc;

use parking_lot::Mutex;

pub use dead_letters::{CHAIN_LENGTH, DeadLetterEvent};
pub use delivery_options::{
    DELIVERIES_MAX, DeliveryOptions, DeliveryOptionsEvent, TimedDelivery, UNCOUNTED_DELIVERIES_MAX,
};
pub use exclusive::{CallResult, ExclusiveEvent};
pub use fan_out::{Attributes, FIRST_BINDING, FanOutEvent, PublishResult, conditions, is_match};
pub use holds::{HoldEvent, HolderEvent};
pub use incarnations::{IncarnationEvent, RawSendResult};
pub use ledger::{COPIED_QUEUES, CopyContents, CopyKind, CopyRecord, Flow, LedgerEvent};
pub use single_client::{
    AT_MOST_ONCE_QUEUE, DROP_OLDEST_LENGTH_MAX, DROP_OLDEST_QUEUE, FAIR_QUEUE, GROUP_STATES_QUEUE,
    ReceivedMessage, SCHEDULED_QUEUE, ScheduleTotals, SingleClientEvent, group_of, tenant_of,
};

/// Number of the queue with a single active consumer.
pub const ONE_ACTIVE_QUEUE: u64 = 4;

/// Identifies an operation within a history.
pub type OpId = u64;

/// How an operation ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome<T> {
    /// It took effect, with this result.
    Known(T),
    /// It did not take effect, and never will.
    Refused(String),
    /// It may have taken effect, or may still do so.
    Unknown(String),
}

impl<T> Outcome<T> {
    /// The result, if it is known.
    pub fn known(&self) -> Option<&T> {
        match self {
            Self::Known(result) => Some(result),
            Self::Refused(_) | Self::Unknown(_) => None,
        }
    }
}

/// The key by which the server recognises a repeated send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SendKey {
    /// A send of a pipelined producer.
    Stream {
        producer: u64,
        /// Position of the send among those of its producer, from 0.
        position: u64,
    },
    /// A send by a single call, with its request id.
    Request(u64),
}

/// A message as it was sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SentMessage {
    /// Its number, which no other body carries.
    pub message: u64,
    /// Its ordering group.
    pub group: Option<u64>,
    /// Its deduplication id.
    pub dedup: Option<u64>,
}

/// The result of sending one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SendResult {
    /// Its sequence, or that of the message whose duplicate it is.
    pub sequence: u64,
    /// It was not appended, because an earlier message has its deduplication id.
    pub duplicate: bool,
}

/// A delivery as its consumer saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeliveryRecord {
    pub queue: u64,
    /// Number of the consumer.
    pub holder: u64,
    /// Fencing token.
    pub token: u64,
    pub sequence: u64,
    /// Number of the message.
    pub message: u64,
    /// Delivery count, from 1.
    pub attempt: u32,
    /// Why the previous lease of the message ended.
    pub redelivery: Option<LeaseEnd>,
    /// What the client believes to be left of the lease, ms.
    pub left_ms: u64,
}

/// Why a lease ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseEnd {
    /// Its consumer nacked the message.
    Nacked,
    /// Its deadline passed.
    Expired,
    /// The stream of its consumer broke.
    ConsumerLost,
    /// An earlier message of its group was returned.
    GroupReturned,
    /// Its consumer closed.
    ConsumerClosed,
    /// For another reason.
    Other,
}

/// What a settle asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The message is done.
    Ack,
    /// The message returns to the queue, at once or after a delay.
    Nack {
        /// Time before it is offered again, ms.
        delay_ms: u64,
    },
    /// The message is refused for good.
    Reject,
    /// The lease gets more time.
    Extend,
    /// The message is parked until a consumer asks for it.
    Defer,
}

/// The answer to a settle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettleResult {
    /// It took effect.
    Done,
    /// The lease had ended before.
    LeaseOver,
}

/// Totals of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Totals {
    /// Messages appended, ever.
    pub sent: u64,
    /// Messages acknowledged, ever.
    pub acked: u64,
}

/// A sample of a replica's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    pub node: u64,
    /// Counts the processes of that node, from 1.
    pub process: u64,
    /// Its Raft group.
    pub group: u64,
    /// Its replica id.
    pub replica: u64,
    /// Its Raft term.
    pub term: u64,
    /// It is the leader and reaches a quorum.
    pub is_leader: bool,
    /// Index of the last applied entry.
    pub applied: u64,
    /// Digest of the state machine after that entry.
    pub digest: u64,
    /// Machine time after that entry, ms.
    pub machine_time_ms: u64,
    /// Time of day minus machine time after that entry, ms.
    pub wall_offset_ms: i64,
    /// Last term whose opening entry was applied. 0 before the first one, and in the catalog, which does not
    /// record it.
    pub opened_term: u64,
}

/// What happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// A send begins.
    Send { op: OpId, queue: u64, identity: SendKey, messages: Vec<SentMessage> },
    /// It ends.
    SendEnd { op: OpId, end: Outcome<Vec<SendResult>> },
    /// A receive by a single call begins. Repetitions have the same request id.
    Receive { op: OpId, queue: u64, holder: u64, request: u64 },
    /// It ends, with the tokens of its deliveries, which are events of their own before this one.
    ReceiveEnd { op: OpId, end: Outcome<Vec<u64>> },
    /// A delivery reaches its consumer.
    Deliver(DeliveryRecord),
    /// A settle begins. The client believes that `left_ms` of the lease are left.
    Settle { op: OpId, queue: u64, holder: u64, token: u64, action: Action, left_ms: u64 },
    /// It ends.
    SettleEnd { op: OpId, end: Outcome<SettleResult> },
    /// A read of totals begins.
    Read { op: OpId, queue: u64 },
    /// It ends.
    ReadEnd { op: OpId, end: Outcome<Totals> },
    /// An event of a queue that is deleted and created again.
    Incarnation { name: u64, event: IncarnationEvent },
    /// An event of the topic.
    FanOut(FanOutEvent),
    /// An event of the queues whose dead letters go to one another.
    DeadLetter(DeadLetterEvent),
    /// An event of the queue whose messages have delivery options.
    DeliveryOptions(DeliveryOptionsEvent),
    /// An event of a queue with a single client.
    SingleClient { queue: u64, event: SingleClientEvent },
    /// An event of the exclusive queue that ends with its consumer.
    Exclusive(ExclusiveEvent),
    /// An event of the queue whose groups are held.
    Hold(HoldEvent),
    /// A message of the partitioned queue was confirmed, or delivered. `number` counts within its group.
    InPart { group: u8, number: u64, sequence: u64, is_delivered: bool },
    /// An event of a message that has only to arrive.
    Ledger { flow: Flow, message: u64, event: LedgerEvent },
    /// The clients have lost their cluster. Their next answers come from this copy, which has all that they
    /// were told.
    FailOver(CopyKind),
    /// A copy of the cluster was drained.
    Copy(CopyRecord),
    /// From now on the cluster has had the time to work around its fault, which keeps the nodes `struck`
    /// down.
    /// `is_calm`: the run has no fault at all.
    Steady { struck: Vec<u64>, is_calm: bool },
    /// A send through one node was not confirmed.
    FailedProbe { node: u64, began_us: u64, why: String },
    /// A sample of a replica.
    Replica(Replica),
    /// A fault begins.
    Fault { kind: &'static str, detail: String },
    /// A wall clock was set. `ahead_ms` is its error.
    Clock { node: u64, ahead_ms: i64 },
    /// No fault is in force any more.
    Healed,
    /// No client sends any more, and according to the leaders every message was consumed.
    Drained,
    /// A process ended by itself; `planted` names the fault that explains it.
    Stopped { node: u64, why: String, planted: Option<&'static str> },
    /// A process has left a pointer without its value. `is_damaged`: flipped bits are the only cause.
    ValueLost { node: u64, place: String, is_damaged: bool },
    /// The last move of a queue was given up.
    MoveFailed { uid: u64, why: String },
    /// A replica could start from its pages, but not from their indexes.
    WrongPageIndex { node: u64, group: u64 },
    /// A replica had a queue whose books did not balance.
    UnbalancedBooks { node: u64, books: String },
}

/// An event with its simulated time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Simulated time since the start, µs.
    pub at_us: u64,
    pub kind: EventKind,
}

/// Facts about the run that the rules need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// How long a lost consumer keeps its leases, and the server its answers to repeated calls, ms of machine
    /// time.
    pub resume_ms: u64,
    /// Longest time between the sending and the arrival of an answer, ms.
    pub transit_ms: u64,
    /// How much later than on a fast cluster an entry may be applied, ms.
    pub lateness_ms: u64,
}

impl Default for Bounds {
    fn default() -> Self {
        Self { resume_ms: 2_000, transit_ms: 1_000, lateness_ms: 0 }
    }
}

/// All events of a run.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// In the order in which they happened.
    pub events: Vec<Event>,
    /// What holds for the whole run.
    pub bounds: Bounds,
}

/// Records a history. Clones write to the same one.
#[derive(Clone, Default)]
pub struct Recorder {
    inner: Arc<Mutex<RecorderState>>,
}

#[derive(Default)]
struct RecorderState {
    history: History,
    next_op: OpId,
}

impl Recorder {
    /// Adds an event now.
    pub fn add(&self, what: EventKind) {
        let at_us = crate::determinism::now_ns() / 1_000;
        crate::trace::record(&format!("{what:?}"));
        self.inner.lock().history.events.push(Event { at_us, kind: what });
    }

    /// Begins an operation. `what` gets its id.
    pub fn begin(&self, what: impl FnOnce(OpId) -> EventKind) -> OpId {
        let op = {
            let mut inner = self.inner.lock();
            inner.next_op += 1;
            inner.next_op
        };
        self.add(what(op));
        op
    }

    /// Sets what holds for the whole run.
    pub fn bound(&self, bounds: Bounds) {
        self.inner.lock().history.bounds = bounds;
    }

    /// Takes the history out.
    pub fn take(&self) -> History {
        std::mem::take(&mut self.inner.lock().history)
    }

    /// Number of events so far.
    pub fn len(&self) -> usize {
        self.inner.lock().history.events.len()
    }

    /// Passes the events from position `from` on to `look`.
    pub fn since<R>(&self, from: usize, look: impl FnOnce(&[Event]) -> R) -> R {
        let inner = self.inner.lock();
        look(&inner.history.events[from.min(inner.history.events.len())..])
    }
}
