//! Errors of a group, and what the caller may do about each.

use std::time::Duration;

use phalanx_state_machine::ids::{NodeId, RaftGroupId, ReplicaId};

/// Why a proposal or a read has no result.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ProposeError {
    /// This replica is not the leader, and nothing was written. `leader` is a hint and may be stale. If it is
    /// `None`, retry a little later.
    #[error("group {group} is led elsewhere")]
    NotLeader {
        /// The group.
        group: RaftGroupId,
        /// The leader's node, as far as known here.
        leader: Option<NodeId>,
    },
    /// The entry may still commit. Retry with the same request id, never with a new one.
    #[error("the outcome of a proposal to group {group} is unknown")]
    OutcomeUnknown {
        /// The group.
        group: RaftGroupId,
    },
    /// Nothing was written, because too much is in flight.
    #[error("group {group} has too much in flight")]
    Overloaded {
        /// The group.
        group: RaftGroupId,
        /// How long to wait before a retry.
        retry_after: Duration,
    },
    /// Nothing was written, because the entry is larger than the log accepts.
    #[error("a batch of {bytes} bytes is more than one entry takes ({bytes_max})")]
    TooLarge {
        /// The size of the encoded batch, in bytes.
        bytes: usize,
        /// The maximum size of an entry, in bytes.
        bytes_max: usize,
    },
    /// The leadership that a read needs was not confirmed in time. Nothing is written by a read; retry.
    #[error("group {group} did not confirm its leadership in time")]
    Deadline {
        /// The group.
        group: RaftGroupId,
    },
    /// Stored data of this replica cannot be read. It is being quarantined or the process stops.
    #[error("storage of group {group}: {why}")]
    Storage {
        /// The group.
        group: RaftGroupId,
        /// What happened.
        why: String,
    },
    /// This replica was shut down. Nothing was written by this call.
    #[error("group {group} is stopped")]
    Stopped {
        /// The group.
        group: RaftGroupId,
    },
}

impl ProposeError {
    /// True when a retry, on another node or later, can succeed. After [`ProposeError::OutcomeUnknown`], the
    /// retry must use the same request id.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::NotLeader { .. }
            | Self::OutcomeUnknown { .. }
            | Self::Overloaded { .. }
            | Self::Deadline { .. }
            | Self::Stopped { .. } => true,
            Self::TooLarge { .. } | Self::Storage { .. } => false,
        }
    }
}

/// Why a replica was not opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The log of this replica is damaged: entries or a vote that it acknowledged may be missing, so it must
    /// never vote again under this replica id. Forget the replica here ([`crate::Groups::discard`]) and let
    /// the group's leader put a new replica id in its place ([`crate::Group::replace_replica`]).
    #[error("the log of replica {replica} of group {group} is damaged ({why}); it needs a new replica id")]
    LogDamaged {
        /// The group.
        group: RaftGroupId,
        /// The replica that must not come back.
        replica: ReplicaId,
        /// What is damaged.
        why: String,
    },
    /// The checkpoint is damaged and no peer could refill it yet. Nothing was deleted; open again later.
    #[error("the checkpoint of group {group} is damaged ({why}) and no peer has refilled it: {peers}")]
    NoRefill {
        /// The group.
        group: RaftGroupId,
        /// What is damaged.
        why: String,
        /// The error from the last peer that was tried.
        peers: String,
    },
    /// The group is open already, with this replica id.
    #[error("group {group} is open already as replica {replica}")]
    AlreadyOpen {
        /// The group.
        group: RaftGroupId,
        /// Its replica here.
        replica: ReplicaId,
    },
    /// The log or the checkpoint store has failed.
    #[error("storage of group {group}: {source}")]
    Storage {
        /// The group.
        group: RaftGroupId,
        /// The failure.
        source: phalanx_storage::Error,
    },
    /// Raft could not start from its stored state.
    #[error("start group {group}: {why}")]
    Raft {
        /// The group.
        group: RaftGroupId,
        /// Its error.
        why: String,
    },
}

/// Why a change of members or leader did not happen, or is not known to have happened.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ChangeError {
    /// This replica does not lead. Nothing was changed.
    #[error("group {group} is led elsewhere")]
    NotLeader {
        /// The group.
        group: RaftGroupId,
        /// The leader's node, as far as known here.
        leader: Option<NodeId>,
    },
    /// The request is not valid in the group's current state. Nothing was changed.
    #[error("refused: {0}")]
    Refused(String),
    /// The change was not finished in time, and may still finish. Check the status, then retry.
    #[error("not finished in time: {0}")]
    Timeout(String),
    /// This replica was shut down.
    #[error("group {group} is stopped")]
    Stopped {
        /// The group.
        group: RaftGroupId,
    },
}
