//! A network that carries whole calls: the heads of requests and responses and the frames of their bodies are
//! messages between hosts.
//!
//! There are no sockets, but there are connections, with the properties that calls can notice. Messages of
//! one direction arrive in order and without gaps. Keepalive finds a connection that has lost something. A
//! connection that breaks ends all calls on it. A call on a connection that was never established is known to
//! have had no effect. Messages are delivered at the beginning of a step, in an order that follows from the
//! seed.

mod caller;
mod connection;
mod delivery;
mod frames;
mod lifecycle;
mod links;
mod listener;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use phalanx_client::{Channel, Connector};
use phalanx_raft::{ConnectionPurpose, Dialer};
use phalanx_server::net::tcp::peer_endpoint;
use phalanx_server::net::transport::{BoundListener, Listen};
use tonic::transport::Endpoint;
use turmoil::Sim;

use super::{HostNetwork, Network};
use crate::slowness::Delay;
use caller::Caller;
use links::{HostId, Links};
use listener::Listener;

/// A network that carries whole calls.
pub(super) struct Messages {
    links: Arc<Links>,
    hosts: BTreeMap<String, HostId>,
}

impl Messages {
    pub(super) fn new(seed: u64) -> Self {
        Self { links: Arc::new(Links::new(seed)), hosts: BTreeMap::new() }
    }

    fn host(&mut self, name: &str) -> HostId {
        let wires = &self.links;
        *self.hosts.entry(name.to_owned()).or_insert_with(|| wires.host(name))
    }
}

impl Network for Messages {
    fn host_network(&mut self, host: &str) -> Arc<dyn HostNetwork> {
        let host = self.host(host);
        Arc::new(MessageHostNetwork { links: Arc::clone(&self.links), host })
    }

    fn cut(&mut self, _: &Sim<'static>, from: &str, to: &str) {
        let (from, to) = (self.host(from), self.host(to));
        self.links.cut(from, to);
    }

    fn mend(&mut self, _: &Sim<'static>, one: &str, other: &str) {
        let one = self.host(one);
        let other = self.host(other);
        self.links.mend(one, other);
    }

    fn reset(&mut self, host: &str) {
        let host = self.host(host);
        self.links.close_connections(host);
    }

    fn delay(&mut self, _: &Sim<'static>, longest: Duration) {
        self.links.delay(longest);
    }

    fn slow_link(&mut self, _: &Sim<'static>, one: &str, other: &str, one_way: Delay) {
        let one = self.host(one);
        let other = self.host(other);
        self.links.slow_down(one, other, one_way);
    }

    fn process_ends(&mut self, host: &str) {
        let host = self.host(host);
        self.links.close_all(host);
        self.links.close_connections(host);
    }

    fn step(&mut self, now: Duration) {
        self.links.step(now);
    }

    fn event_counts(&self) -> BTreeMap<&'static str, u64> {
        self.links.event_counts()
    }
}

/// The network as one host sees it.
struct MessageHostNetwork {
    links: Arc<Links>,
    host: HostId,
}

impl Listen for MessageHostNetwork {
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoundListener>> {
        Box::pin(async move {
            let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
            let port = port.ok_or(io::ErrorKind::InvalidInput)?;
            let listener = Listener::new(Arc::clone(&self.links), self.host, port)?;
            // No connection ever comes in: there are no sockets.
            let incoming = futures::stream::pending().boxed();
            Ok(BoundListener { address: address.to_owned(), incoming, calls: Some(Box::new(listener)) })
        })
    }
}

impl Dialer for MessageHostNetwork {
    fn channel(&self, address: &str, _: ConnectionPurpose) -> Channel {
        Caller::channel(&self.links, self.host, &peer_endpoint(address))
    }
}

impl Connector for MessageHostNetwork {
    fn channel(&self, endpoint: Endpoint) -> Channel {
        Caller::channel(&self.links, self.host, &endpoint)
    }
}
