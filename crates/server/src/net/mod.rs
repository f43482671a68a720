//! Sockets, TLS, HTTP/2: listeners with their limits, connections to the other nodes, calls that are
//! forwarded.

pub mod any_call;
pub(crate) mod browser_tls;
pub mod call_metrics;
pub mod contact;
pub mod descriptors;
pub mod forward;
pub mod frames;
pub mod link;
pub mod listener;
pub mod peers;
pub mod presence;
pub mod shared_calls;
pub mod tcp;
pub mod tls;
pub mod transport;
