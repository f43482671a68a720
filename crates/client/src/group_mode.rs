//! The ordering guarantees that a consumer chooses for ordering groups.

use phalanx_proto::v1;

/// How strictly ordering groups constrain a consumer. It has no effect below feature level 10.
///
/// A queue with `strict`, `latest_only`, `exhausted_block`, `batch_by_group` or `requires_group` uses
/// [`KeepLeases`](Self::KeepLeases) instead of [`Sticky`](Self::Sticky) and [`Labels`](Self::Labels).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupMode {
    /// Returning a message also ends the leases of the later messages of its group, so that all of them are
    /// redelivered in order.
    #[default]
    Ordered,
    /// Returning a message ends no other lease. The message is redelivered before the waiting messages of its
    /// group.
    KeepLeases,
    /// Like `KeepLeases`, but priorities and selectors also apply within a group, and later messages overtake
    /// one that was returned with a delay. A stream without a selector stays the owner of its last 2,048
    /// groups until it ends.
    Sticky,
    /// Like `Sticky`, but the consumer never owns a group: other consumers can receive the group's messages
    /// even while this one has some in flight.
    Labels,
}

impl GroupMode {
    pub(crate) fn to_wire(self) -> i32 {
        i32::from(match self {
            Self::Ordered => v1::GroupMode::Unspecified,
            Self::KeepLeases => v1::GroupMode::KeepLeases,
            Self::Sticky => v1::GroupMode::Sticky,
            Self::Labels => v1::GroupMode::Labels,
        })
    }
}
