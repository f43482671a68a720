//! Checkpoints of the state machine: scheduling and writing them, purging the log behind them, and reading
//! message payloads back from them.

pub mod bulk_read;
pub mod checkpoint_backlog;
pub mod log_holds;
pub mod move_reader;
pub mod page_compaction;
pub mod page_indexer;
pub mod payload_budget;
pub mod payload_origins;
pub mod read_back;
pub mod reader;
pub mod replica_maintenance;
mod schedule;
pub mod store_gc;
#[cfg(test)]
pub mod tests;
pub mod writer;
