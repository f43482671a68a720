//! What operators see and do, for the console and the command line: stored [`messages`], the verdict on a
//! [`cluster`], the queues that are in [trouble](harm), and the [`books`].
//!
//! This crate knows the public API, and neither the server nor any protocol.

pub mod books;
pub mod cluster;
pub mod health_report;
#[deny(missing_docs)]
pub mod messages;
