//! The reasons for which a message leaves a queue, topic or subscription.

use std::fmt;

use phalanx_proto::books::{FIRST_DISCARD_REASON, FIRST_UNREAD_REASON};

/// The reason why a message left a queue, topic or subscription. [`Books`](crate::Books) count messages by
/// this reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum EndReason {
    /// A consumer acknowledged the message.
    #[default]
    Acked = 1,
    /// The message arrived in its dead-letter queue or topic.
    DeadLettered = 2,
    /// The message was forwarded or moved to another queue or topic.
    Moved = 3,
    /// A topic routed the message to its subscriptions, whose own books track it from there.
    Routed = 4,
    /// A topic retained the message until its retention ended, or until the log was trimmed or deleted.
    AgedOut = 5,
    /// A seek withdrew the message in order to replay it. The replay counts as another accepted message.
    Rewound = 6,
    /// The sender cancelled the message before it was due.
    Cancelled = 32,
    /// A newer message with the same key replaced the message.
    Superseded = 33,
    /// The message's transaction was not committed.
    Aborted = 34,
    /// The message was a duplicate of one that was accepted earlier.
    Duplicate = 35,
    /// The subscriber had asked not to receive such messages.
    Filtered = 36,
    /// The message's time to live expired.
    Expired = 64,
    /// The message was dropped because a queue was full.
    OverLimit = 65,
    /// A consumer rejected the message, and no dead-letter target accepted it.
    Rejected = 66,
    /// The message exhausted its delivery attempts, and no dead-letter target accepted it.
    OutOfAttempts = 67,
    /// The message's queue was purged.
    Purged = 68,
    /// An operator or a program deleted the message.
    Deleted = 69,
    /// The message was deleted together with its queue, topic or subscription.
    QueueDeleted = 70,
    /// A seek moved the subscription past the message.
    Skipped = 71,
    /// Retention or a trim removed the message before a consumer group had read it.
    Retention = 72,
    /// The message matched no subscription or binding, or its target could not accept it.
    NoRoute = 73,
    /// The message would have looped between queues forever.
    Cycle = 74,
    /// The message's body was lost or could not be read.
    Damaged = 75,
    /// Evaluating a filter on the message failed, and no dead-letter target accepted it.
    FilterFailed = 76,
}

impl EndReason {
    /// All reasons, in the order in which the cluster reports them.
    pub const ALL: &[Self] = &[
        Self::Acked,
        Self::DeadLettered,
        Self::Moved,
        Self::Routed,
        Self::AgedOut,
        Self::Rewound,
        Self::Cancelled,
        Self::Superseded,
        Self::Aborted,
        Self::Duplicate,
        Self::Filtered,
        Self::Expired,
        Self::OverLimit,
        Self::Rejected,
        Self::OutOfAttempts,
        Self::Purged,
        Self::Deleted,
        Self::QueueDeleted,
        Self::Skipped,
        Self::Retention,
        Self::NoRoute,
        Self::Cycle,
        Self::Damaged,
        Self::FilterFailed,
    ];

    /// Returns the reason's name in metrics and JSON, such as `over_limit`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Acked => "acked",
            Self::DeadLettered => "dead_lettered",
            Self::Moved => "moved",
            Self::Routed => "routed",
            Self::AgedOut => "aged_out",
            Self::Rewound => "rewound",
            Self::Cancelled => "cancelled",
            Self::Superseded => "superseded",
            Self::Aborted => "aborted",
            Self::Duplicate => "duplicate",
            Self::Filtered => "filtered",
            Self::Expired => "expired",
            Self::OverLimit => "over_limit",
            Self::Rejected => "rejected",
            Self::OutOfAttempts => "out_of_attempts",
            Self::Purged => "purged",
            Self::Deleted => "deleted",
            Self::QueueDeleted => "queue_deleted",
            Self::Skipped => "skipped",
            Self::Retention => "retention",
            Self::NoRoute => "no_route",
            Self::Cycle => "cycle",
            Self::Damaged => "damaged",
            Self::FilterFailed => "filter_failed",
        }
    }

    /// Returns `true` if the message was removed unread, and `false` if it was acknowledged or passed on.
    #[must_use]
    pub const fn is_unread(self) -> bool {
        self.to_wire() >= FIRST_UNREAD_REASON
    }

    /// Returns `true` if the message was removed unread although neither its sender nor its subscriber had
    /// withdrawn it.
    #[must_use]
    pub const fn is_discard(self) -> bool {
        self.to_wire() >= FIRST_DISCARD_REASON
    }

    pub(crate) const fn to_wire(self) -> i32 {
        self as i32
    }

    pub(crate) fn from_wire(value: i32) -> Option<Self> {
        Self::ALL.iter().copied().find(|reason| reason.to_wire() == value)
    }
}

impl fmt::Display for EndReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use phalanx_proto::v1;

    use super::*;

    #[test]
    fn every_reason_has_the_value_and_the_name_that_the_api_gives_it() {
        for value in 1..128 {
            let own = EndReason::from_wire(value).map(|reason| format!("end_reason_{reason}").to_uppercase());
            let of_api = v1::EndReason::try_from(value).ok().map(|reason| reason.as_str_name());
            assert_eq!(own.as_deref(), of_api);
        }
    }
}
