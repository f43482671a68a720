//! The disk of a run: its latency, and the space that the servers take.

mod probe;
mod space;

pub use probe::{SyncLatency, measure_sync_latency};
pub use space::bytes_on_disk;
