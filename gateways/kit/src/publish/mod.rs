//! The way of messages into their queues.

mod halving;

pub use halving::Halving;
