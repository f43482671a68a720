//! What operators see and do, shared by the console and the command line: stored [`messages`], the health of
//! a [`cluster`], the [`health_report`] on queues and objects, and the [`books`]. For partitioned topics, it
//! has what is made for [`whole_topics`], the [`replay_check`], and the [`binding_replay`].
//!
//! This crate uses only the public API. It knows neither the server nor any protocol.

pub mod binding_replay;
pub mod books;
pub mod cluster;
pub mod health_report;
#[deny(missing_docs)]
pub mod messages;
pub mod replay_check;
pub mod whole_topics;
