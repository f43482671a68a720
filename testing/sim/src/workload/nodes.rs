//! Channels to each node, for clients that use only the generated protocol code.

use std::time::Duration;

use phalanx_client::{Channel, Connector};
use tonic::transport::Endpoint;

use super::Actor;
use crate::random::Random;

/// Channels to all nodes, and the node that answered last.
pub(super) struct Nodes {
    channels: Vec<Channel>,
    good: usize,
}

impl Nodes {
    /// `connect_timeout` is that of each connection.
    pub fn of(actor: &Actor, connect_timeout: Duration) -> Self {
        let channels = actor.addresses.iter().map(|address| {
            let endpoint = Endpoint::from_shared(address.clone()).expect("the addresses are well-formed");
            let endpoint = endpoint
                .connect_timeout(connect_timeout)
                .http2_keep_alive_interval(super::KEEPALIVE)
                .keep_alive_timeout(super::KEEPALIVE)
                .keep_alive_while_idle(true);
            Connector::channel(actor.network.as_ref(), endpoint)
        });
        Self { channels: channels.collect(), good: 0 }
    }

    /// The node to ask: the last one that answered, or sometimes a random one.
    pub fn pick(&mut self, random: &mut Random) -> Channel {
        if random.chance(15) {
            self.good = random.within(0..self.channels.len() as u64) as usize;
        }
        self.channels[self.good].clone()
    }

    /// The node did not answer.
    pub fn failed(&mut self) {
        self.good = (self.good + 1) % self.channels.len();
    }
}
