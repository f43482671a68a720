//! The read-only pages, one per file. `show` reads the data, and the other functions render it.

pub mod access;
pub mod activity;
pub mod books;
pub mod cluster;
pub mod dead_letters;
mod diagnosis;
pub mod export;
pub mod find;
mod find_message;
pub mod groups;
pub mod log;
pub mod message;
pub mod messages;
pub mod node;
pub mod object;
pub mod objects;
pub mod overview;
pub mod policies;
pub mod queue;
mod queue_gateways;
pub mod queues;
pub mod records;
pub mod schedules;
pub mod topic;
mod topic_objects;
pub mod topics;
