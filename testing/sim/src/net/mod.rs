//! The networks of the simulation: real tonic over simulated sockets, for fidelity, and whole calls as
//! messages, for volume.
//!
//! A world knows only [`Network`], a host only its [`HostNetwork`]. Both networks suffer the same faults:
//! messages into a partition are lost or late, a process that ends breaks its connections, and a machine that
//! loses power closes none.

mod messages;
mod routes;
mod sockets;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use phalanx_client::Connector;
use phalanx_raft::Dialer;
use phalanx_server::net::transport::Listen;
use serde::{Deserialize, Serialize};
use turmoil::Sim;

use crate::slowness::Delay;
pub use routes::Routes;

/// Longest latency of a healthy network.
pub const LATENCY_MAX: Duration = Duration::from_millis(5);
/// Shortest latency.
pub const LATENCY_MIN: Duration = Duration::from_micros(200);

/// The network as one host sees it: its listeners, its connections to peers, and the connections of its
/// clients.
pub trait HostNetwork: Dialer + Listen + Connector {}

impl<T: Dialer + Listen + Connector> HostNetwork for T {}

/// Connects the hosts of a world. Hosts are identified by their names.
pub trait Network {
    /// The network as `host` sees it. It is the same one for each call.
    fn host_network(&mut self, host: &str) -> Arc<dyn HostNetwork>;
    /// Messages from `from` no longer reach `to`.
    fn cut(&mut self, sim: &Sim<'static>, from: &str, to: &str);
    /// Messages arrive again in both directions.
    fn mend(&mut self, sim: &Sim<'static>, one: &str, other: &str);
    /// All connections of `host` break at once.
    fn reset(&mut self, host: &str);
    /// Delivery takes up to this long.
    fn delay(&mut self, sim: &Sim<'static>, longest: Duration);
    /// Every packet between two hosts takes this much longer, in both directions.
    fn slow_link(&mut self, sim: &Sim<'static>, one: &str, other: &str, one_way: Delay);
    /// The process on `host` is about to be ended.
    fn process_ends(&mut self, host: &str);
    /// Delivers what is due at `now`.
    fn step(&mut self, now: Duration);
    /// What happened to messages so far, by kind.
    fn event_counts(&self) -> BTreeMap<&'static str, u64>;
}

/// Which network a world has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Transport {
    /// Real tonic, down to HTTP/2 frames on simulated sockets.
    #[default]
    Tonic,
    /// Requests, responses and the frames of their bodies as messages.
    Message,
}

impl Transport {
    /// All of them.
    pub const ALL: [Self; 2] = [Self::Tonic, Self::Message];

    /// The value of `--transport`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Tonic => "tonic",
            Self::Message => "message",
        }
    }

    /// By its name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|transport| transport.name() == name)
    }

    /// Length of a step. A call takes many steps on sockets, and few as messages.
    pub fn tick(self) -> Duration {
        match self {
            Self::Tonic => Duration::from_millis(1),
            Self::Message => Duration::from_millis(3),
        }
    }

    /// Creates the network of a seed.
    pub fn network(self, seed: u64) -> Box<dyn Network> {
        match self {
            Self::Tonic => Box::<sockets::Sockets>::default(),
            Self::Message => Box::new(messages::Messages::new(seed)),
        }
    }
}
