//! What all gateways share. A gateway lets the clients of another system work with Phalanx: it translates a
//! protocol into calls of `phalanx-client`, in the name of whoever calls.
//!
//! - A protocol implements [`Gateway`], and checks its keys with [`config`]. [`Protocols`] are all of them.
//! - [`Callers`] has a client for each caller, and asks a [`Directory`] who a caller is. A [`Caller`] tells
//!   when its login has ended.
//! - [`accept`] runs a task for each connection, up to a limit.
//! - [`http`] serves protocols that use HTTP/1.1, within limits.
//! - [`metrics`] collects what the node shows of its gateways on `/metrics`.
//!
//! This crate knows the public API and no protocol. It does not know the server: `phalanx-host` connects both.
#![deny(missing_docs)]

mod access;
mod caller;
pub mod config;
mod gateway;
pub mod http;
mod listener;
mod log_limit;
pub mod metrics;
mod protocol;

pub use access::{Caller, Credentials, LoginError, LoginOrigin, Resource};
pub use caller::{AccessKey, Callers, Directory, OpenDirectory, RESERVED_PREFIX};
pub use gateway::{Gateway, GatewayContext, Listener, ListenerSpec, PART_MARK, Part, Records, Transport};
pub use listener::{Accepted, IncomingClients, Peer, Socket, accept};
pub use log_limit::LogLimit;
pub use protocol::{Protocol, Protocols, Starter};
