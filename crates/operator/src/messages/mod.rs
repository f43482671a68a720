//! Stored messages as operators see them, for the console and the command line.
//!
//! - A [`MessageReader`] opens an [`InspectedQueue`] or an [`InspectedTopic`]. Their filters know the
//!   properties of each protocol, and a [`MessageView`] has them.
//! - A [`GlobalSearch`] finds a message in all of them.
//! - A [`Job`] moves, sends back, redrives or deletes a selection. Its dry run makes the same decisions.
//! - [`export`] writes JSON lines and CSV, and [`body`] decompresses.
//!
//! This module knows no protocol: it asks their [inspectors](phalanx_gateway::inspect). A job never carries a
//! message from one queue to another: it names sequences, and the nodes move them exactly once.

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
