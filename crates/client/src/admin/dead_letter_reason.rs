//! The reasons for dead-lettering, as used by the setting `dead_letter_on`.

use std::fmt;

use phalanx_proto::v1;

/// The reason why a message is dead-lettered. Its `Display` form is the value of the header
/// `phalanx-dead-letter-reason`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeadLetterReason {
    /// A consumer rejected the message.
    Rejected,
    /// The message exhausted its delivery attempts.
    MaxDeliveries,
    /// The message's time to live expired.
    Expired,
    /// The message was evicted from a full queue. See
    /// [`Overflow::DeadLetterOldest`](super::Overflow::DeadLetterOldest).
    Overflow,
}

impl DeadLetterReason {
    /// All reasons, in the order in which the cluster reports them.
    pub const ALL: &[Self] = &[Self::Rejected, Self::MaxDeliveries, Self::Expired, Self::Overflow];

    pub(super) fn to_wire(self) -> i32 {
        match self {
            Self::Rejected => v1::DeadLetterReason::Rejected,
            Self::MaxDeliveries => v1::DeadLetterReason::MaxDeliveries,
            Self::Expired => v1::DeadLetterReason::Expired,
            Self::Overflow => v1::DeadLetterReason::Overflow,
        }
        .into()
    }

    pub(super) fn all_from_wire(reasons: &[i32]) -> Vec<Self> {
        Self::ALL.iter().copied().filter(|reason| reasons.contains(&reason.to_wire())).collect()
    }
}

impl fmt::Display for DeadLetterReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rejected => "rejected",
            Self::MaxDeliveries => "max-deliveries",
            Self::Expired => "expired",
            Self::Overflow => "overflow",
        })
    }
}
