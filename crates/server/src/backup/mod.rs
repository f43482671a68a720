//! Backups: the state of all groups of a running cluster, as a file that any other cluster can restore.
//!
//! A backup is normally a `cut`: a consistent snapshot of all groups at one moment. No cut is possible from
//! the disks of a lost cluster, or while nodes run an older version. Then the groups are read in the `order`
//! that loses least. A restore is replicated through the logs of the target cluster, like any other change.

mod create;
mod cut;
mod cut_holder;
pub mod from_disks;
pub(crate) mod lineage;
mod order;
mod pace;
mod read;
mod restore;
mod restored_catalog;
mod salvage;
mod transfers;
mod verify;

pub use create::ChunkSender;
pub(crate) use create::{GroupReader, Scope, check_ordered_reading, create, write};
pub(crate) use cut_holder::hold_cut;
pub(crate) use read::{SnapshotPartStream, read_local};
pub(crate) use restore::restore;
pub(crate) use salvage::SalvagedQueues;
pub use verify::{BackupContents, VerifyError, verify};
