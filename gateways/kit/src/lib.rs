//! What all gateways share. A gateway lets the clients of another system work with Phalanx: it translates a
//! protocol into calls of `phalanx-client`, in the name of whoever calls.
//!
//! - [`Callers`] has a client for each caller, and asks a [`Directory`] who a caller is. A [`Caller`] tells
//!   when its login has ended.
//! - [`accept`] runs a task for each connection, up to a limit.
//! - [`http`] serves protocols that use HTTP/1.1, within limits, and keeps other web sites out.
//! - [`sasl`] logs clients in with PLAIN or SCRAM.
//! - A [`MemoryPool`] bounds what all connections hold together.
//! - [`metrics`] collects what the node shows of its gateways on `/metrics`.
//!
//! This crate knows the public API and no protocol. It does not know the server: the binary connects both.
#![deny(missing_docs)]

mod access;
mod caller;
pub mod http;
mod listener;
mod log_limit;
mod memory;
pub mod metrics;
pub mod sasl;

pub use access::{Caller, Credentials, LoginError, LoginOrigin, Resource};
pub use caller::{AccessKey, Callers, Directory, OpenDirectory, RESERVED_PREFIX};
pub use listener::{Accepted, IncomingClients, Peer, Socket, accept};
pub use log_limit::LogLimit;
pub use memory::{MemoryPool, Reservation};
