//! Relays: tasks of a gateway that take messages from a queue, and pass them on without a client's help.
//!
//! | Part | What it does | What the gateway adds |
//! |---|---|---|
//! | [`Relays`] | runs a task for each record, and restarts it with back-off | a [`Relay`] |
//! | [`Poster`] | posts to an HTTP endpoint, with an adaptive window | a [`PushProtocol`] |
//! | [`Mover`] | moves to other queues, and isolates a rejected message | a [`Move`] for each message |
//! | [`carry_over`] | keeps what the protocol of a dead letter's sender has stored | its own changes |
//! | [`RelayMemory`] | counts a message before it is fetched | a pool |
//! | [`RelayFailures`] | tells all nodes why deliveries fail | the outcome of each attempt |
//!
//! Invariant: a message is acknowledged only when its target has it, or its protocol gives it up. So a relay
//! may stop at any point: what it holds returns to its queue, in order.

mod carried;
mod failures;
mod memory;
mod moving;
mod posting;
mod source;
mod tasks;
#[cfg(test)]
mod tests;

pub use carried::{carry_over, has_room_for_relay, is_relay_note};
pub use failures::{FailureReasons, RelayFailures};
pub use memory::RelayMemory;
pub use moving::{Method, Move, Mover, Outgoing, Progress, SendReport, send_copies};
pub use posting::{PostOptions, Poster, PushProtocol, Request, RequestBody, Verdict};
pub use source::Source;
pub use tasks::{Interruption, Relay, Relays, keep_running};

/// Key of the field that names who has set up a subscription's deliveries, once that caller may no longer
/// read its messages. `phalanx access` warns of each object that has it.
pub const REVOKED_AUTHOR_FIELD: &str = "revoked_author";
