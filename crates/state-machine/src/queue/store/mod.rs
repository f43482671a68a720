//! The parts of a queue that own its data.
//!
//! Their fields are private, so the types show who can change what. Each part writes and loads its own rows,
//! and checks its own invariants.

pub mod bookkeeping;
pub mod consumers;
pub mod definition;
pub mod group_state;
pub mod idempotency;
pub mod inboxes;
pub mod messages;
