//! Settings of queues, topics and subscriptions, as the catalog and the shards store them.

use crate::ids::QueueUid;
use crate::reply::LeaveReason;

/// Settings of a queue. 0 in a numeric field means the documented default.
#[derive(Clone, PartialEq, prost::Message)]
pub struct QueueSettings {
    /// Lease of a delivery, ms. Default 30,000; at most 12 h.
    #[prost(uint64, tag = "1")]
    pub lease_ms: u64,
    /// The whole queue is one ordering group.
    #[prost(bool, tag = "2")]
    pub strict: bool,
    /// Most messages, waiting and leased together. Default 10,000,000.
    #[prost(uint64, tag = "3")]
    pub length_max: u64,
    /// Most payload bytes, waiting and leased together. Default 8 GiB.
    #[prost(uint64, tag = "4")]
    pub bytes_max: u64,
    /// Deduplication window, ms. Default 300,000; at most 7 days.
    #[prost(uint64, tag = "5")]
    pub dedup_window_ms: u64,
    /// How long a detached consumer's leases wait for it, ms. Default 10,000; at most 10 min.
    #[prost(uint64, tag = "6")]
    pub resume_ms: u64,
    /// Largest body of one message, bytes. Default 1 MiB; at most 16 MiB.
    #[prost(uint64, tag = "7")]
    pub body_bytes_max: u64,
    /// Of a topic: keeps messages for this time, even if all subscriptions have settled them, ms. 0: keeps
    /// them without a limit by time if `retain_bytes` is set, otherwise not at all.
    #[prost(uint64, tag = "8")]
    pub retain_ms: u64,
    /// Of a topic: keeps the newest messages up to this many payload bytes, even if all subscriptions have
    /// settled them. Default 8 GiB if `retain_ms` is set; otherwise 0: none are kept.
    #[prost(uint64, tag = "9")]
    pub retain_bytes: u64,
    /// Of a topic, fixed at creation: keeps the newest message of each ordering key.
    #[prost(bool, tag = "10")]
    pub compact: bool,
    /// Of a subscription, fixed at creation: of each ordering key only the newest message waits.
    #[prost(bool, tag = "11")]
    pub latest_only: bool,
    /// The queue is deleted after this time without a consumer or a receive, ms; 0 = never. At most 365 days.
    #[prost(uint64, tag = "12")]
    pub expires_ms: u64,
    /// Only one consumer at a time may attach; others are refused.
    #[prost(bool, tag = "13")]
    pub exclusive: bool,
    /// Default delay of messages that set none themselves, ms.
    #[prost(uint64, tag = "14")]
    pub delay_ms: u64,
    /// Later messages of a group may overtake one that was delayed when it was sent.
    #[prost(bool, tag = "15")]
    pub group_delay_skip: bool,
    /// A message that no consumer has received yet expires this long after it was first offered, ms; 0 =
    /// never.
    #[prost(uint64, tag = "16")]
    pub ttl_ms: u64,
    /// How long a message waits after a nack that sets no delay; absent = not at all.
    #[prost(message, optional, tag = "17")]
    pub backoff: Option<Backoff>,
    /// Attempts after which a message is parked or becomes a dead letter. Default 20.
    #[prost(uint32, tag = "18")]
    pub max_deliveries: u32,
    /// A message that has had all its attempts blocks its group, instead of leaving it.
    #[prost(bool, tag = "19")]
    pub exhausted_block: bool,
    /// Every lost lease counts as an attempt at once: no message becomes a suspect.
    #[prost(bool, tag = "43")]
    pub count_all_deliveries: bool,
    /// The queue or topic of the same namespace that gets messages which were rejected, have had all their
    /// attempts, or have expired. Empty: none.
    #[prost(string, tag = "40")]
    pub dead_letter: String,
    /// Uid of that queue or topic, as the catalog found it. 0 = none.
    #[prost(uint64, tag = "41")]
    pub dead_letter_uid: QueueUid,
    /// The reasons for which messages go there, each as its [`LeaveReason::bit`]. 0 = all.
    #[prost(uint32, tag = "42")]
    pub dead_letter_on: u32,
    /// What happens when a send finds the queue full.
    #[prost(enumeration = "Overflow", tag = "20")]
    pub overflow: i32,
    /// Only one consumer gets messages. When it is gone, the next one by priority takes over.
    #[prost(bool, tag = "21")]
    pub single_active: bool,
    /// The queue is deleted when its last consumer with a stream has gone for good.
    #[prost(bool, tag = "22")]
    pub auto_delete: bool,
    /// Header by whose value deliveries rotate, such as a customer id. Empty: they do not rotate. Not allowed
    /// with `strict`.
    #[prost(string, tag = "23")]
    pub fair_by: String,
}

/// What happens when a queue is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Overflow {
    /// The send is refused.
    Reject = 0,
    /// The oldest messages that are not in flight are dropped to make room.
    DropOldest = 1,
    /// The oldest messages that are not in flight become dead letters.
    DeadLetterOldest = 2,
}

/// How a back-off grows with each attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Growth {
    /// It stays the same.
    Fixed = 0,
    /// It grows by `delay_ms` each time.
    Linear = 1,
    /// It doubles each time.
    Exponential = 2,
}

/// How long returned messages wait.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Backoff {
    /// Delay after the first attempt, ms; at most 12 h.
    #[prost(uint64, tag = "1")]
    pub delay_ms: u64,
    /// How the delay grows with each further attempt.
    #[prost(enumeration = "Growth", tag = "2")]
    pub growth: i32,
    /// Longest delay, ms. Default and maximum: 12 h.
    #[prost(uint64, tag = "3")]
    pub delay_max_ms: u64,
    /// Up to this part of the delay is taken off at random, so that messages which failed together do not
    /// return together; at most 100.
    #[prost(uint32, tag = "4")]
    pub jitter_percent: u32,
}

impl QueueSettings {
    /// Whether `dead_letter_on` lets a message become a dead letter for this reason.
    #[must_use]
    pub fn allows_dead_letter(&self, reason: LeaveReason) -> bool {
        self.dead_letter_on == 0 || self.dead_letter_on & reason.bit() != 0
    }

    /// These settings, but those that are fixed at creation are taken from `made`.
    #[must_use]
    pub fn with_fixed_of(self, made: &Self) -> Self {
        Self { strict: made.strict, compact: made.compact, latest_only: made.latest_only, ..self }
    }
}
