//! The gateway with a real node in memory, and requests of real clients.
#![allow(clippy::unwrap_used)]

mod archive;
mod bindings;
mod browsers;
mod dead_letters;
mod differences;
mod fifo;
mod golden;
mod messages;
mod namesakes;
mod objects;
mod others_settings;
mod queues;
mod regions;
mod restore;
mod retries;
mod sns;
mod subscriptions;
mod support;
mod topics;
