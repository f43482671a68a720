//! Measures Phalanx and other message systems with the load generator of `phalanx bench`.
//!
//! A [`target`] is a message system as its clients see it, and a [`system`] is the set of its server
//! processes. A [`workload`] runs loads against a target, and the result becomes a [`report`]: JSON lines,
//! tables and a chart. The peers (RabbitMQ, NATS JetStream and Redis streams) and Phalanx's gateways need the
//! feature `clients`.
//!
//! This crate knows clients and processes, but nothing of the inside of a server. It ends only processes that
//! it started.
#![deny(missing_docs)]

pub mod command;
pub mod disk;
mod error;
pub mod limits;
pub mod report;
pub mod system;
pub mod target;
pub mod workload;

pub use error::Error;
