//! Communication between replicas: a client with two connections for each peer, and the service on the peer
//! listener.

pub(crate) mod client;
pub mod commit_coalescing;
pub(crate) mod connections;
pub(crate) mod heartbeat;
pub(crate) mod multiplex;
pub(crate) mod server;
pub(crate) mod wire;

/// Largest message, bytes: an append with one entry of the largest size.
pub(crate) const MESSAGE_BYTES_MAX: usize = crate::codec::ENTRY_BYTES_MAX + 1024 * 1024;
