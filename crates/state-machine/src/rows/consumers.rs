//! The checkpoint row of a consumer.

use bytes::Bytes;

use crate::command::{Credit, GroupMode};
use crate::ids::{Id128, TimestampMs, Token};

/// A consumer. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ConsumerRow {
    /// Identity of the consumer.
    #[prost(message, required, tag = "1")]
    pub id: Id128,
    /// Its name, for listings.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Incarnation of its last stream.
    #[prost(uint64, tag = "3")]
    pub incarnation: u64,
    /// 1 attached, 2 detached, 3 without a stream.
    #[prost(uint32, tag = "4")]
    pub phase: u32,
    /// Without a stream: until when the queue waits for it or remembers it, machine time.
    #[prost(uint64, tag = "5")]
    pub until_ms: TimestampMs,
    /// Window, messages.
    #[prost(uint32, tag = "6")]
    pub window_messages: u32,
    /// Window, bytes.
    #[prost(uint64, tag = "7")]
    pub window_bytes: u64,
    /// The lease that it asked for, ms; 0 = the queue's.
    #[prost(uint64, tag = "8")]
    pub lease_ms: u64,
    /// Token of its last delivery.
    #[prost(uint64, tag = "9")]
    pub last_token: Token,
    /// First segment of its settle results that still counts.
    #[prost(uint64, tag = "10")]
    pub settle_results_first: u64,
    /// On a `single_active` queue: the consumer with the highest priority gets the messages.
    #[prost(uint32, tag = "11")]
    pub priority: u32,
    /// On a `single_active` queue: the order among consumers of the same priority.
    #[prost(uint64, tag = "12")]
    pub join_order: u64,
    /// Its messages are not delivered again, unless it returns them.
    #[prost(bool, tag = "13")]
    pub auto_ack: bool,
    /// Maximum number of messages that it may have in flight while it tries a suspect; 0 = it tries none.
    #[prost(uint32, tag = "20")]
    pub in_flight_max: u32,
    /// When that ends at the latest, machine time.
    #[prost(uint64, tag = "21")]
    pub trial_until_ms: TimestampMs,
    /// Its leases up to this token were in flight when one of them was lost.
    #[prost(uint64, tag = "22")]
    pub lost_through: Token,
    /// Other consumers are rejected.
    #[prost(bool, tag = "23")]
    pub exclusive: bool,
    /// Its leases last until their deadlines when its stream breaks.
    #[prost(bool, tag = "24")]
    pub keep_leases: bool,
    /// Its priority also counts on a queue that is not `single_active`.
    #[prost(bool, tag = "25")]
    pub prioritized: bool,
    /// The group that it holds.
    #[prost(message, optional, boxed, tag = "26")]
    pub hold: Option<Box<HoldRow>>,
    /// The credit of its last stream.
    #[prost(message, optional, boxed, tag = "27")]
    pub credit: Option<Box<CreditRow>>,
    /// Whether the consumer's last stream had a selector.
    #[prost(bool, tag = "28")]
    pub selective: bool,
    /// Maximum number of messages in flight of one ordering group; 0 = no limit.
    #[prost(uint32, tag = "29")]
    pub group_window: u32,
    /// The last token that is known to have arrived; 0 = none yet. Absent unless it expects receipts.
    #[prost(uint64, optional, tag = "30")]
    pub confirmed_through: Option<u64>,
    /// The minimum reconnect grace period, whatever the queue's `resume_ms` is.
    #[prost(uint64, tag = "31")]
    pub resume_min_ms: u64,
    /// Whether the consumer's last stream has retired.
    #[prost(bool, tag = "50")]
    pub retired: bool,
    /// Subtracted from `priority`, so that a consumer can rank below the default.
    #[prost(uint32, tag = "51")]
    pub negative_priority: u32,
    /// How ordering groups bind the consumer.
    #[prost(enumeration = "GroupMode", tag = "60")]
    pub group_mode: i32,
    /// Its failed messages go behind those that wait, in place of the queue's back-off.
    #[prost(bool, tag = "61")]
    pub returns_last: bool,
    /// Hashes of the keys of the groups that stay with it, oldest first.
    #[prost(fixed64, repeated, tag = "62")]
    pub owned_groups: Vec<u64>,
    /// The segments of its settle results below this number expire at `results_expire_ms`.
    #[prost(uint64, tag = "70")]
    pub results_expiring_below: u64,
    /// Machine time; 0 = no segment expires.
    #[prost(uint64, tag = "71")]
    pub results_expire_ms: TimestampMs,
    /// The queue's wait for the consumer, after the cluster has ended its stream.
    #[prost(message, optional, boxed, tag = "90")]
    pub wait: Option<Box<WaitRow>>,
}

/// A queue's wait for a consumer whose stream the cluster has ended. Stored.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct WaitRow {
    /// Messages whose time to live ends after this machine time do not expire during the wait.
    #[prost(uint64, tag = "1")]
    pub since_ms: TimestampMs,
    /// End of the wait, machine time.
    #[prost(uint64, tag = "2")]
    pub until_ms: TimestampMs,
    /// The consumer has its stream and its credit again, and is working off what waited for it.
    #[prost(bool, tag = "3")]
    pub is_back: bool,
    /// Machine time beyond which catching up does not extend the wait.
    #[prost(uint64, tag = "4")]
    pub limit_ms: TimestampMs,
}

/// The hold of a consumer on an ordering group. Stored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct HoldRow {
    /// The ordering key; never empty.
    #[prost(bytes = "bytes", tag = "1")]
    pub group: Bytes,
    /// End of the hold, exclusive, machine time.
    #[prost(uint64, tag = "2")]
    pub deadline_ms: TimestampMs,
    /// Length of the hold when it began, ms.
    #[prost(uint64, tag = "3")]
    pub lease_ms: u64,
}

/// The credit of a stream. Stored.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct CreditRow {
    /// What it may be sent since its attach.
    #[prost(message, required, tag = "1")]
    pub limit: Credit,
    /// What it was sent.
    #[prost(message, required, tag = "2")]
    pub used: Credit,
}
