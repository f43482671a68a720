//! Which gateways there are, and which of them coordinates.
//!
//! Each gateway stands in one [`Election`] under the name `ID HOST PORT`, and the winner is the coordinator.
//! One with an external listener adds a second `HOST PORT`.
//! Gateways may disagree for a moment, so the coordinator fences its writes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::Client;
use phalanx_gateway::{Election, Standings};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::config::Settings;

/// The queue of the election. Gateways of all versions must agree on it.
const QUEUE: &str = "~gateway.kafka.brokers";
/// Pause between two reads of the shards' leaders.
const LEADERS_PAUSE: Duration = Duration::from_millis(400);
/// Longest wait of a request for the first view.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// Where a client is, as the listener that it has connected to tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Network {
    Internal,
    External,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Broker {
    pub(crate) id: i32,
    pub(crate) host: String,
    pub(crate) port: u16,
    external: Option<(String, u16)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BrokerView {
    /// By id. This gateway is always among them.
    pub(crate) brokers: Vec<Broker>,
    pub(crate) coordinator: Option<Broker>,
}

pub(crate) struct Brokers {
    this: Broker,
    is_alone: bool,
    view: watch::Sender<Arc<BrokerView>>,
    /// The node that leads each shard.
    leaders: Mutex<HashMap<u64, u64>>,
}

impl Brokers {
    pub(crate) fn new(settings: &Settings) -> Self {
        let this = Broker {
            id: settings.broker_id,
            host: settings.host.clone(),
            port: settings.port,
            external: settings.external.clone(),
        };
        let view =
            BrokerView { brokers: vec![this.clone()], coordinator: settings.is_alone.then(|| this.clone()) };
        Self {
            this,
            is_alone: settings.is_alone,
            view: watch::Sender::new(view.into()),
            leaders: Mutex::default(),
        }
    }

    /// Waits a little if the gateway has just started and knows no others yet.
    pub(crate) async fn view(&self, network: Network) -> Arc<BrokerView> {
        let _ = timeout(WAIT_MAX, self.view.subscribe().wait_for(|view| view.coordinator.is_some())).await;
        let view = Arc::clone(&self.view.borrow());
        if network == Network::Internal {
            return view;
        }
        // A broker that these clients cannot reach is left out: the others serve its partitions, too.
        let from_outside = |broker: &Broker| {
            broker.external.clone().map(|(host, port)| Broker { id: broker.id, host, port, external: None })
        };
        Arc::new(BrokerView {
            brokers: view.brokers.iter().filter_map(from_outside).collect(),
            coordinator: view.coordinator.as_ref().and_then(from_outside),
        })
    }

    pub(crate) fn is_coordinator(&self) -> bool {
        self.view.borrow().coordinator.as_ref() == Some(&self.this)
    }

    pub(crate) async fn until_coordinator_is(&self, is_this: bool) {
        let is_so = |view: &Arc<BrokerView>| (view.coordinator.as_ref() == Some(&self.this)) == is_this;
        let _ = self.view.subscribe().wait_for(is_so).await;
    }

    /// The position in `view` of the broker on the node that leads a shard.
    pub(crate) fn leader_of(&self, shard: u64, view: &BrokerView) -> Option<usize> {
        let node = *self.leaders.lock().get(&shard)?;
        view.brokers.iter().position(|broker| u64::try_from(broker.id) == Ok(node))
    }

    /// Keeps this gateway registered and the view current, until the shutdown.
    pub(crate) async fn follow(&self, own: &Client, shutdown: &CancellationToken) {
        if self.is_alone {
            return;
        }
        let election = Election::new(own.clone(), QUEUE);
        let name = name_of(&self.this);
        let publish = |standings: &Standings| drop(self.view.send_replace(self.view_of(standings).into()));
        tokio::join!(
            election.campaign(&name, shutdown, publish),
            shutdown.run_until_cancelled(self.follow_leaders(own)),
        );
    }

    async fn follow_leaders(&self, own: &Client) {
        loop {
            if let Ok(status) = own.admin().status().await {
                let leaders =
                    status.groups.iter().filter_map(|group| Some((group.group, group.leader_node?)));
                *self.leaders.lock() = leaders.collect();
            }
            sleep(LEADERS_PAUSE).await;
        }
    }

    fn view_of(&self, standings: &Standings) -> BrokerView {
        let mut brokers = vec![self.this.clone()];
        for broker in standings.candidates.iter().filter_map(|name| parse_name(name)) {
            if brokers.iter().all(|known| known.id != broker.id) {
                brokers.push(broker);
            }
        }
        brokers.sort_unstable();
        BrokerView { brokers, coordinator: standings.winner.as_deref().and_then(parse_name) }
    }
}

fn name_of(Broker { id, host, port, external }: &Broker) -> String {
    let external = external.as_ref().map(|(host, port)| format!(" {host} {port}")).unwrap_or_default();
    format!("{id} {host} {port}{external}")
}

/// Later versions may add words.
fn parse_name(name: &str) -> Option<Broker> {
    let mut words = name.split(' ');
    Some(Broker {
        id: words.next()?.parse().ok()?,
        host: words.next()?.to_owned(),
        port: words.next()?.parse().ok()?,
        external: words.next().and_then(|host| Some((host.to_owned(), words.next()?.parse().ok()?))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_brokers_stay_the_same() {
        for (name, external) in [("1 a 2", None), ("1 a 2 b 3", Some(("b".to_owned(), 3)))] {
            let broker = Broker { id: 1, host: "a".to_owned(), port: 2, external };
            assert_eq!((name_of(&broker).as_str(), parse_name(name)), (name, Some(broker)));
        }
    }
}
