//! Raft groups, built on openraft: the log store, the state machine adapter, snapshots and transport. No
//! other crate uses openraft.
//!
//! This crate appends batches of commands to a replicated log and applies them to a state machine. It does
//! not know what the commands mean, who sends them, or what their effects lead to. It starts no thread,
//! blocks no task, reads no wall clock and opens no socket itself: the node provides all that through
//! [`NodeContext`].
#![deny(missing_docs)]

mod blocking;
pub mod checkpoint;
mod codec;
mod context;
mod cut;
pub mod damage;
mod digest_history;
mod election;
mod error;
mod failover;
#[cfg(debug_assertions)]
#[doc(hidden)]
pub mod fuzzing;
mod group;
mod groups;
mod idle_timer;
mod log_store;
mod machine_store;
pub mod membership;
mod offline_replica;
mod opaque;
#[cfg(test)]
mod openraft_suite;
mod pace;
mod progress;
mod proposal;
mod recover;
mod runtime;
mod sleep;
mod snapshot;
mod standby;
mod transport;
mod types;
mod unreadable_entries;
mod watchdog;

pub use checkpoint::payload_budget::PayloadBudget;
pub use checkpoint::read_back::{ReadBack, ReadBackError};
pub use codec::ENTRY_BYTES_MAX;
pub use context::{
    ConnectionPurpose, Dialer, EffectSink, Executor, FatalError, GroupSpec, NodeContext, RaftOptions,
};
pub use cut::{PausedCut, PreparedCut, TakenCut};
pub use error::{ChangeError, OpenError, ProposeError};
pub use group::{BackupError, Group, GroupStatus};
pub use groups::{DiskUsage, Groups};
pub use idle_timer::sleep_about;
pub use membership::leadership::Leadership;
pub use membership::membership_change::{ChangeStep, TargetReplica};
pub use offline_replica::OfflineReplica;
pub use opaque::Opaque;
pub use pace::Pace;
pub use progress::ReplicaProgress;
pub use proposal::ProposalHandle;
pub use snapshot::copies::CopyProgress;
pub use snapshot::decode_rows as snapshot_rows;
pub use standby::commands_of;
pub use transport::server::PeerService;
pub use types::PeerNode;
