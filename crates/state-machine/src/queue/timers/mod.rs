//! Timers and limits that act on stored messages: delays, expiry, retries with back-off, and eviction from a
//! full queue.

pub mod delay;
pub mod expire;
pub mod idle_expiry;
pub mod overflow;
mod ready_limit;
pub mod retry;
pub mod revisions;
pub mod ttl;
