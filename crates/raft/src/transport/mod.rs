//! The network transport between replicas: a client with two connections to each peer, and the gRPC service
//! on the peer listener.

pub(crate) mod client;
pub mod commit_coalescing;
pub(crate) mod connections;
pub(crate) mod heartbeat;
pub(crate) mod multiplex;
pub(crate) mod server;
pub(crate) mod wire;

/// The maximum size of a gRPC message, in bytes: enough for an append with one entry of the maximum size.
pub(crate) const MESSAGE_BYTES_MAX: usize = crate::codec::ENTRY_BYTES_MAX + 1024 * 1024;
