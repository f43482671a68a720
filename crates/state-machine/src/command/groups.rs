//! The ordering options of consumers (`GroupMode`) and of acks (`AckOrder`). Both are ignored below
//! [`Feature::GroupModes`](phalanx_levels::Feature::GroupModes).

/// How ordering groups bind a consumer. Stored, with the numbers of the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum GroupMode {
    /// A returned message ends the later leases of its group.
    Ordered = 0,
    /// A returned message ends no other lease.
    KeepLeases = 1,
    /// Like `KeepLeases`, but messages may pass others of their group, and a group stays with its stream.
    Sticky = 2,
    /// Messages may pass others of their group, and their leases do not hold the group.
    Labels = 3,
}

/// What an ack does while an earlier message of its group is unsettled. Stored, with the numbers of the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum AckOrder {
    /// The ack takes effect at once.
    Any = 0,
    /// The ack takes effect when the earlier messages have gone, and is void if one of them is returned.
    Wait = 1,
    /// The ack is not carried out, and the lease continues.
    Refuse = 2,
}

impl GroupMode {
    /// Whether a lease outlasts the return of an earlier message of its group.
    pub(crate) fn keeps_leases(self) -> bool {
        self != Self::Ordered
    }

    /// Whether priorities and selectors reach into a group, and a back-off does not hold it up.
    pub(crate) fn lets_pass(self) -> bool {
        matches!(self, Self::Sticky | Self::Labels)
    }
}
