//! Detects and repairs corruption in a running replica's data. The server decides when to call these
//! operations (docs/adr/0047).
//!
//! The state machine in memory is still correct, and knows the hash of each payload. So a payload can be
//! taken from any replica, or from the remains of its *page* (the checkpoint row that holds it), and a
//! corrupt page is rewritten online. Any other corruption of a shard's checkpoint needs a *refill*: the
//! replica is closed, and reopened from a peer's snapshot.

mod last_copy;
mod payloads;
mod peers;
mod rows;
mod scrub;
mod store;
mod unopened;

pub use last_copy::{DamagedQueues, KeepRemains, SalvageMode};
pub use payloads::{BodyLoss, RecoveredPayloads};
pub use rows::{IncompletePage, RowState};
pub use scrub::ScrubCursor;
