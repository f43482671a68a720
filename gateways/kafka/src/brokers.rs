//! Broker discovery and the election of the coordinator.
//!
//! Each gateway is a candidate in one [`Election`] under the name `ID HOST PORT`, and the winner is the
//! coordinator. A gateway with an external listener appends a second `HOST PORT`. Gateways may briefly
//! disagree on the winner, so the coordinator fences its writes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{Client, Error};
use phalanx_gateway::{Election, ElectionState};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::config::Settings;

/// The queue of the election. Gateways of all versions must agree on it.
const QUEUE: &str = "~gateway.kafka.brokers";
/// Maximum number of departed brokers whose addresses are remembered.
const DEPARTED_MAX: usize = 256;
/// How long a request waits for the first view of the brokers.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// A gateway that still has no view this long after its start serves what it can alone.
const START_MAX: Duration = Duration::from_secs(15);
/// How long `Metadata` waits to learn of brokers that have registered since the last poll.
const NEWCOMERS_WAIT_MAX: Duration = Duration::from_secs(1);
/// How much later than another gateway a gateway may learn of a new coordinator.
const VIEW_LAG_MAX: Duration = Duration::from_millis(1500);

/// The network that a client is in, judged by the listener that it connected to.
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
    /// The live brokers, sorted by id. Includes this gateway until it has retired.
    pub(crate) brokers: Vec<Broker>,
    pub(crate) coordinator: Option<Broker>,
    /// Brokers that have been unresponsive for at most a few seconds. They lead no partitions, but stay in
    /// the metadata: librdkafka can hang if a broker that it uses is missing from even one response.
    absent: Vec<Broker>,
    /// Brokers that have left the list, the latest first.
    departed: Vec<Broker>,
    /// Whether the election has been read, so that the view has all brokers.
    is_complete: bool,
    /// How often a broker has left the list.
    departure_count: u64,
}

pub(crate) struct Brokers {
    this: Broker,
    is_alone: bool,
    election: Election,
    started_at: Instant,
    view: watch::Sender<Arc<BrokerView>>,
}

impl Broker {
    /// The broker with its address in that network; `None` if it has no listener there.
    fn seen_from(&self, network: Network) -> Option<Self> {
        match network {
            Network::Internal => Some(self.clone()),
            Network::External => {
                self.external.clone().map(|(host, port)| Self { id: self.id, host, port, external: None })
            }
        }
    }
}

impl BrokerView {
    /// The brokers that `Metadata` lists.
    pub(crate) fn listed(&self) -> impl Iterator<Item = &Broker> {
        self.brokers.iter().chain(&self.absent)
    }

    /// This view with `retired` leading no partitions, provided that another broker can serve all its
    /// clients. A client that still needed the broker when it stops would dial a vanished address and wait
    /// for 30 s.
    fn without(mut self, retired: &Broker) -> Self {
        let can_succeed =
            |one: &Broker| one != retired && (one.external.is_some() || retired.external.is_none());
        if self.brokers.iter().any(can_succeed) {
            self.brokers.retain(|broker| broker != retired);
            self.absent.push(retired.clone());
        }
        self
    }

    /// The brokers that lead no partitions because they are unresponsive or stopping.
    pub(crate) fn fenced(&self) -> impl Iterator<Item = &Broker> {
        self.absent.iter().chain(&self.departed)
    }

    pub(crate) fn lists(&self, id: i32) -> bool {
        self.listed().any(|broker| broker.id == id)
    }
}

impl Brokers {
    pub(crate) fn new(settings: &Settings, own: Client) -> Self {
        let this = Broker {
            id: settings.broker_id,
            host: settings.host.clone(),
            port: settings.port,
            external: settings.external.clone(),
        };
        let view = BrokerView {
            brokers: vec![this.clone()],
            coordinator: settings.is_alone.then(|| this.clone()),
            is_complete: settings.is_alone,
            ..BrokerView::default()
        };
        Self {
            // While only some nodes have the second listener, all clients must still reach the coordinator.
            election: Election::new(own, QUEUE).preferred(this.external.is_some()),
            this,
            started_at: Instant::now(),
            is_alone: settings.is_alone,
            view: watch::Sender::new(view.into()),
        }
    }

    /// The current view for clients in `network`. Waits briefly if no coordinator is known yet, as after a
    /// start.
    pub(crate) async fn view(&self, network: Network) -> Arc<BrokerView> {
        let _ = timeout(WAIT_MAX, self.view.subscribe().wait_for(|view| view.coordinator.is_some())).await;
        let view = Arc::clone(&self.view.borrow());
        if network == Network::Internal {
            return view;
        }
        // Omit brokers that external clients cannot reach. The others serve their partitions too.
        let from_outside = |broker: &Broker| broker.seen_from(network);
        Arc::new(BrokerView {
            brokers: view.brokers.iter().filter_map(from_outside).collect(),
            coordinator: view.coordinator.as_ref().and_then(from_outside),
            absent: view.absent.iter().filter_map(from_outside).collect(),
            departed: view.departed.iter().filter_map(from_outside).collect(),
            ..*view
        })
    }

    /// The brokers that have registered since `view` was polled. Other gateways may list them already, and
    /// librdkafka can hang if one response lacks a broker that an earlier one had.
    pub(crate) async fn newcomers(&self, view: &BrokerView, network: Network) -> Vec<Broker> {
        if self.is_alone {
            return Vec::new();
        }
        let Ok(Ok(names)) = timeout(NEWCOMERS_WAIT_MAX, self.election.candidates()).await else {
            return Vec::new();
        };
        let registered = names.iter().filter_map(|name| parse_name(name)?.seen_from(network));
        let unlisted = registered.filter(|broker| !view.lists(broker.id));
        unlisted.map(|broker| (broker.id, broker)).collect::<BTreeMap<_, _>>().into_values().collect()
    }

    /// Whether this view lacks the other brokers only because the gateway has just started.
    pub(crate) fn is_premature(&self, view: &BrokerView) -> bool {
        !view.is_complete && self.started_at.elapsed() < START_MAX
    }

    pub(crate) fn is_coordinator(&self) -> bool {
        self.view.borrow().coordinator.as_ref() == Some(&self.this)
    }

    /// Like [`Self::is_coordinator`], but asks the cluster instead of the cached view.
    pub(crate) async fn is_confirmed_coordinator(&self) -> Result<bool, Error> {
        Ok(self.is_alone || self.election.is_winner(&name_of(&self.this)).await?)
    }

    /// Waits until this gateway sees itself as the coordinator, or for [`VIEW_LAG_MAX`]. Another gateway may
    /// see it win the election before it does.
    pub(crate) async fn await_late_win(&self) {
        let _ = timeout(VIEW_LAG_MAX, self.until_coordinator_is(true)).await;
    }

    pub(crate) fn departure_count(&self) -> u64 {
        self.view.borrow().departure_count
    }

    pub(crate) async fn until_coordinator_is(&self, is_this: bool) {
        let is_so = |view: &Arc<BrokerView>| (view.coordinator.as_ref() == Some(&self.this)) == is_this;
        let _ = self.view.subscribe().wait_for(is_so).await;
    }

    /// Whether this gateway is about to stop, and others lead its partitions.
    pub(crate) fn has_retired(&self) -> bool {
        !self.view.borrow().brokers.iter().any(|broker| broker.id == self.this.id)
    }

    /// Keeps this gateway registered until it is `retiring`, and the view current until the shutdown.
    pub(crate) async fn follow(&self, retiring: &CancellationToken, shutdown: &CancellationToken) {
        if self.is_alone {
            return;
        }
        let name = name_of(&self.this);
        let resigning = shutdown.child_token();
        let publish = |view: BrokerView| drop(self.view.send_replace(view.into()));
        let stand = async {
            self.election.campaign(&name, &resigning, |standings| publish(self.view_of(standings))).await;
            let report = |standings: &ElectionState| publish(self.view_of(standings).without(&self.this));
            shutdown.run_until_cancelled(self.election.watch_after_resigning(report)).await;
        };
        let resign = async {
            shutdown.run_until_cancelled(retiring.cancelled()).await;
            resigning.cancel();
        };
        tokio::join!(stand, resign);
    }

    fn view_of(&self, standings: &ElectionState) -> BrokerView {
        let mut view = BrokerView {
            brokers: vec![self.this.clone()],
            coordinator: standings.winner.as_deref().and_then(parse_name),
            is_complete: true,
            ..BrokerView::default()
        };
        for broker in standings.candidates.iter().filter_map(|name| parse_name(name)) {
            if !view.lists(broker.id) {
                view.brokers.push(broker);
            }
        }
        view.brokers.sort_unstable();
        for broker in standings.absent.iter().filter_map(|name| parse_name(name)) {
            if !view.lists(broker.id) {
                view.absent.push(broker);
            }
        }
        let before = self.view.borrow();
        let has_lost_one = before.listed().any(|broker| !view.lists(broker.id));
        view.departure_count = before.departure_count + u64::from(has_lost_one);
        let departed = before.listed().chain(&before.departed).filter(|broker| !view.lists(broker.id));
        view.departed = departed.take(DEPARTED_MAX).cloned().collect();
        view
    }
}

fn name_of(Broker { id, host, port, external }: &Broker) -> String {
    let external = external.as_ref().map(|(host, port)| format!(" {host} {port}")).unwrap_or_default();
    format!("{id} {host} {port}{external}")
}

/// Parses a candidate's name. Ignores further words, which later versions may add.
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
