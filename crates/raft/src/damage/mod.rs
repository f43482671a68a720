//! What a running replica can do about its damaged data. The node decides when (docs/adr/0047).
//!
//! The machine in memory is still right, and knows the hash of each payload. So a payload may come from any
//! replica, or from what is left of its page, and a damaged page is written again without stopping anything.
//! Any other damage to a shard's checkpoint needs a refill, for which the replica is closed and opened again.

mod last_copy;
mod payloads;
mod peers;
mod rows;
mod scrub;
mod store;

pub use last_copy::{DamagedQueues, KeepRemains, SalvageMode};
pub use payloads::{BodyLoss, RecoveredPayloads};
pub use rows::{IncompletePage, RowState};
pub use scrub::ScrubCursor;
