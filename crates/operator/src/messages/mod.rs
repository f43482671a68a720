//! Inspection and repair of stored messages, for the console and the command line.
//!
//! - A [`MessageReader`] opens an [`InspectedQueue`] or an [`InspectedTopic`]. Their filters understand the
//!   properties of each protocol, which a [`MessageView`] exposes.
//! - A [`GlobalSearch`] finds a message in all queues and topics.
//! - A [`Job`] moves, returns, redrives or deletes selected messages. Its dry run makes the same decisions.
//! - [`export`] writes JSON lines and CSV, and [`body`] decompresses bodies.
//!
//! This module knows no protocol: it uses their [inspectors](phalanx_gateway::inspect). A job never carries a
//! message from one queue to another. It sends sequences, and the nodes move the messages exactly once.

pub mod body;
mod dead_letter_queues;
mod edit;
pub mod export;
pub mod filter;
mod job;
pub mod json;
mod progress;
mod queue;
mod reader;
mod room;
mod search;
mod topic;
mod view;

pub use dead_letter_queues::{DeadLetterQueues, dead_letter_queues, keep_troubled};
pub use job::{Job, JobOptions};
pub use phalanx_gateway::inspect::DeadLetter;
pub use progress::JobProgress;
pub use queue::InspectedQueue;
pub use reader::MessageReader;
pub use search::{GlobalSearch, SearchGap, SearchHit, SearchReport};
pub use topic::{InspectedTopic, LogEntry, LogSearch, LogSearchPage};
pub use view::{MessageView, Property, maker_of};
