//! Backups: the state of all groups of a running cluster, as a file that any other cluster can restore.
//!
//! Each group is read at its leader, in its state at one log entry: see [`phalanx_raft::Group::backup`]. The
//! catalog comes last, so that it has every queue that the shards had. A topic is read before the targets of
//! its bindings (see `order`), so that messages between two shards are neither lost nor duplicated. A restore
//! goes through the logs of the other cluster, like every change.

mod create;
pub mod from_disks;
pub(crate) mod lineage;
mod order;
mod read;
mod restore;
mod salvage;
mod verify;

pub use create::ChunkSender;
pub(crate) use create::{GroupReader, Scope, create, write};
pub(crate) use read::{SnapshotPartStream, read_local};
pub(crate) use restore::restore;
pub(crate) use salvage::SalvagedQueues;
pub use verify::{BackupContents, VerifyError, verify};
