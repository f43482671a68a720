//! The Phalanx node: listeners, bootstrap, batching, dispatch, and routing to leaders.
//!
//! This crate does not know openraft, the log's file formats, or how a queue works: it hands commands to
//! `phalanx-raft`, and effects to consumers' streams. It gets clocks, randomness, files and sockets only
//! through its [`Platform`], so that the simulation runs the same node.
#![deny(missing_docs)]

pub mod config;
pub mod node;

pub mod api;
pub mod convert;
pub mod status;

pub mod backup;

pub mod admin_http;
pub mod auth;
pub mod control;
#[cfg(debug_assertions)]
#[doc(hidden)]
pub mod fuzzing;
pub mod health;
pub mod identity;
pub mod leader_tasks;
pub mod net;
pub mod platform;
pub mod replica;
pub mod routing;
pub mod stats;

pub use auth::access::{AccessKey, AccessKeys, GatewayAccess, Login};
pub use net::listener::LocalApi;
pub use node::platform::Platform;
pub use node::{Addresses, Node, RunningNode, StartError};
