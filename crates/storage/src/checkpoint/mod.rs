//! The checkpoint store: a copy of each replica's state machine, at most a few seconds old, kept as rows in a
//! key-value engine. A restart loads the checkpoint and replays only the log entries after it.
//!
//! The engine is not trusted. Each row carries a checksum over its key and value. Each batch carries a
//! *manifest* with the number of rows, their digest and the state machine's digest. The WAL keeps the newest
//! batch number, which reveals a store that has rolled back. If any check fails on opening, that replica's
//! checkpoint is rejected ([`crate::Error::Corrupt`]). A row that fails later is recorded for the repair
//! task. Data that cannot be parsed is never deleted.
//!
//! Terms used in this module:
//! - A *row* is a key and value of the state machine. It is stored as one or more *pieces*, each of which is
//!   one key-value *pair* of the engine.
//! - A *generation* is a key prefix for one complete set of a replica's rows. A received snapshot gets a new
//!   generation, and the manifest says which one is in use.
//! - The *tree* is sled or redb. Large values are kept outside it, in the *value log*.

mod damage;
mod engine;
mod frame;
#[cfg(debug_assertions)]
pub(crate) mod fuzzing;
mod garbage;
mod install;
mod logged_body;
mod manifest;
mod marks;
mod memory;
mod pins;
mod redb_engine;
mod replica;
mod rewriting_engine;
mod row_parts;
mod rows;
mod scratch;
mod sled_engine;
mod space_reserve;
mod split_row;
mod split_value;
mod store_maintenance;
mod stream;
mod summaries;
mod summary_set;
mod value_log;
mod verified_rows;

pub use damage::{RowRemains, ScrubbedRows};
pub use engine::{Engine, StoreCondition, ValueHead};
pub use garbage::collect_destroyed;
pub use install::CheckpointInstall;
pub use logged_body::LoggedBody;
pub use manifest::{Manifest, ManifestFields};
pub use marks::RowMark;
pub use memory::MemoryEngine;
pub use pins::STREAMS_MAX;
pub use redb_engine::open_redb;
pub use replica::ReplicaCheckpoint;
pub use row_parts::StoredParts;
pub use scratch::ScratchRows;
pub use sled_engine::{SledOptions, open_sled, open_sled_with};
pub use split_row::SplitRow;
pub use split_value::SplitValue;
pub use store_maintenance::{QuarantinedStore, maintain, open_or_quarantine, quarantine};
pub use stream::RowStream;
pub use summaries::{NewSummary, SummaryCheck};
pub use value_log::{SimStore, VALUE_FILE_BYTES, ValueLogCounts, ValueLogLimits};
pub use verified_rows::CheckpointItem;
