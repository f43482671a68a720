//! Checkpoints: the state of each replica's state machine, some seconds old at most, as rows of a key-value
//! engine.
//!
//! The engine is not trusted. Each row carries a checksum over its key and value. Each batch carries a
//! manifest with the number of rows, their digest and the digest of the state machine. The log keeps the
//! newest batch number. If any check fails, the checkpoint of that replica is rejected
//! ([`crate::Error::Corrupt`]). A row that fails later is noted for whoever repairs it. Nothing is
//! deleted because it does not parse.

mod damage;
mod engine;
mod frame;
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
