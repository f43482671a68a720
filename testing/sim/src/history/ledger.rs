//! Events of the workloads that only ask where each message has got to, and of the copies of a cluster.

/// The way of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Flow {
    /// It is rejected into a queue in which it expires, and comes back from there.
    RetryLoop,
    /// Its queue forwards it to another one.
    Forwarding,
    /// A binding takes it from a topic to a queue.
    Binding,
    /// One of two consumers with selectors takes it.
    Selectors,
    /// A transaction acknowledges it, and sends it to another queue.
    Transactions,
    /// A stream gets it at most once.
    AutoAck,
    /// It is large, and stays in its queue until the faults are over.
    LargeBodies,
    /// It was sent after the cluster had gone back to a cold copy.
    AfterColdCopy,
    /// A transaction appends it to a compacted topic, and after the commit a binding takes it to a queue.
    LogTransactions,
}

impl Flow {
    pub const ALL: [Self; 9] = [
        Self::RetryLoop,
        Self::Forwarding,
        Self::Binding,
        Self::Selectors,
        Self::Transactions,
        Self::AutoAck,
        Self::LargeBodies,
        Self::AfterColdCopy,
        Self::LogTransactions,
    ];

    /// The queues that it passes. It is sent to the first one.
    pub fn queues(self) -> &'static [&'static str] {
        match self {
            Self::RetryLoop => &["loop-work", "loop-wait"],
            Self::Forwarding => &["forward-from", "forward-to"],
            Self::Binding => &["bound-from", "bound-to"],
            Self::Selectors => &["selected"],
            Self::Transactions => &["relay-from", "relay-to"],
            Self::AutoAck => &["auto-ack"],
            Self::LargeBodies => &["large"],
            Self::AfterColdCopy => &["after-cold-copy"],
            Self::LogTransactions => &["marked-from", "marked-to"],
        }
    }
}

/// What has happened to a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LedgerEvent {
    /// Its send begins, or the commit of the transaction that has appended it.
    Sent,
    /// The send is confirmed.
    Confirmed,
    /// It has arrived at the end of its way, under this sequence. From now on it may be removed.
    Arrived { sequence: u64 },
}

/// What a copy of the cluster is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyKind {
    Backup,
    Standby,
}

/// A restored backup or a promoted standby, after all its messages were consumed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyRecord {
    pub kind: CopyKind,
    /// It claims to have all that was confirmed before this time, µs.
    pub complete_until_us: u64,
    /// It has heard of nothing after this time, µs.
    pub taken_until_us: u64,
    /// Its promotion has warned that messages between two shards may be missing.
    pub has_shard_ahead: bool,
    pub contents: CopyContents,
}

/// What clients have found in a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopyContents {
    /// The number and the sequence of each message in the queues of all flows and in [`COPIED_QUEUES`], in
    /// the order of their deliveries.
    pub messages: Vec<(u64, u64)>,
    /// The deduplication ids that a queue has taken for new, each after the number of that queue.
    pub unknown_ids: Vec<(u64, u64)>,
}

/// The numbers of the plain queues that are read in a copy.
pub const COPIED_QUEUES: [u64; 3] = [1, 2, 3];
