//! A gateway for unmodified clients of Amazon SQS and SNS.
//!
//! | Folder | What belongs there |
//! |---|---|
//! | `wire/` | requests and responses in both protocols, and the errors; pure |
//! | `auth/` | signatures of requests |
//! | `message/` | attributes, digests, ids and receipt handles of messages; pure |
//! | `queue/` | names, ARNs and attributes of queues, and where they are kept |
//! | `actions/` | the actions of SQS, a file for each group |
//! | `sns/` | topics, subscriptions, and the relays that deliver for them |
//! | `sns/upgrade/` | what only older objects need: subscriptions that are bindings |
//! | `objects/` | what operators see, export and apply |
//! | `move_runner.rs` | runs move tasks |
//!
//! [`SqsGateway`] reads a request, runs its action and writes the reply. It keeps nothing between requests
//! but caches: a request names its queue, its caller and, by the receipt handle, its delivery. So any node
//! can serve any client.
#![deny(missing_docs)]

mod actions;
pub mod auth;
mod call;
mod client_errors;
pub mod config;
mod declarations;
mod effect;
#[cfg(debug_assertions)]
#[doc(hidden)]
pub mod fuzzing;
mod gateway;
mod inspect;
mod invocation;
pub mod limits;
mod localstack;
pub mod message;
mod metrics;
mod move_runner;
mod objects;
mod other_services;
mod protections;
pub mod queue;
mod region;
mod sns;
mod start;
pub mod wire;

pub use config::{Accounts, Settings};
pub use gateway::SqsGateway;
