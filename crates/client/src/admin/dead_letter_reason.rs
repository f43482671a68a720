//! The reasons that the setting `dead_letter_on` names.

use std::fmt;

use phalanx_proto::v1;

/// Why a message becomes a dead letter. Its text is the value of the header `phalanx-dead-letter-reason`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeadLetterReason {
    /// A consumer rejected it.
    Rejected,
    /// It has used up its delivery attempts.
    MaxDeliveries,
    /// Its time to live is over.
    Expired,
    /// It makes room in a full queue: see [`Overflow::DeadLetterOldest`](super::Overflow::DeadLetterOldest).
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
