//! The background work of a shard's leader: replays of filters, schedules, scheduled messages, expiry of
//! queues, reconnect grace periods, and transfers of messages to other shards.
//!
//! The state machine cannot read payloads, use a calendar or call another shard. It records what has to be
//! done, and these tasks do it and propose the result.

pub mod absent_consumers;
pub mod cron;
pub mod dead_letter_headers;
pub mod deleted_sources;
pub mod due_messages;
mod forwarded_id;
pub(crate) mod liveness;
pub mod outbox;
pub mod queue_tasks;
pub mod silent_nodes;
