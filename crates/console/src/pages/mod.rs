//! The pages that only read: a file for each. `show` reads, and the other functions render what was read.

pub mod access;
pub mod activity;
pub mod cluster;
pub mod dead_letters;
mod diagnosis;
pub mod find;
pub mod groups;
pub mod message;
pub mod messages;
pub mod node;
pub mod overview;
pub mod policies;
pub mod queue;
pub mod queues;
pub mod schedules;
pub mod topic;
pub mod topics;
