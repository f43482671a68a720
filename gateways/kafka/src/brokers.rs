//! Which gateways there are, and which of them coordinates.
//!
//! Each gateway is a consumer of one empty queue, and its name there is `ID HOST PORT`. The queue has a
//! single active consumer: the coordinator. Gateways may disagree for a moment, so the coordinator fences its
//! writes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::{Client, Consumer, Error, QueueInfo, QueueSettings};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::config::Settings;

const QUEUE: &str = "~gateway.kafka.brokers";
const POLL: Duration = Duration::from_millis(400);
/// A broker is gone after so many polls without it. All consumers attach again after a change of leader.
const POLLS_UNTIL_GONE: u32 = 3;
/// A gateway that cannot read the queue for this long knows no coordinator.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// Longest wait of a request for the first view, and of the shutdown for the others to be told.
const WAIT_MAX: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Broker {
    pub(crate) id: i32,
    pub(crate) host: String,
    pub(crate) port: u16,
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
        let this = Broker { id: settings.broker_id, host: settings.host.clone(), port: settings.port };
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
    pub(crate) async fn view(&self) -> Arc<BrokerView> {
        let _ = timeout(WAIT_MAX, self.view.subscribe().wait_for(|view| view.coordinator.is_some())).await;
        Arc::clone(&self.view.borrow())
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
        let mut registration = None;
        let keep = async {
            let mut has_warned = false;
            loop {
                let error = self.stay_registered(own, &mut registration).await;
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(%error, "the gateway for Kafka is not registered, and keeps trying");
                }
                sleep(POLL).await;
            }
        };
        shutdown.run_until_cancelled(futures::future::join(keep, self.poll(own))).await;
        if let Some(consumer) = registration {
            let _ = timeout(WAIT_MAX, consumer.close()).await;
        }
    }

    async fn stay_registered(&self, own: &Client, registration: &mut Option<Consumer>) -> Error {
        // A consumer keeps its rank while it reconnects, so a change of leader does not move the coordinator.
        let resume = Some(Duration::from_secs(10));
        let settings = QueueSettings { single_active: true, resume, ..QueueSettings::default() };
        match own.admin().create_queue(QUEUE, settings).await {
            Ok(_) | Err(Error::AlreadyExists { .. }) => {}
            Err(error) => return error,
        }
        let Broker { id, host, port } = &self.this;
        match own.consumer(QUEUE).name(format!("{id} {host} {port}")).window(1).open().await {
            Ok(consumer) => {
                registration.insert(consumer).next().await.and_then(Result::err).unwrap_or(Error::Closed)
            }
            Err(error) => error,
        }
    }

    async fn poll(&self, own: &Client) {
        let (admin, mut doubts) = (own.admin(), 0);
        loop {
            let info = timeout(SILENCE_MAX, admin.queue_info(QUEUE)).await;
            if info.is_err() {
                // This node may be cut off, and the others may have another coordinator by now.
                self.view.send_modify(|view| Arc::make_mut(view).coordinator = None);
            }
            if let Ok(Ok(info)) = info {
                let (seen, known) = (self.read_view(&info), Arc::clone(&self.view.borrow()));
                let has_lost = known.brokers.iter().any(|broker| !seen.brokers.contains(broker))
                    || known.coordinator.is_some() && known.coordinator != seen.coordinator;
                doubts = if has_lost { doubts + 1 } else { 0 };
                if seen != *known && (!has_lost || doubts >= POLLS_UNTIL_GONE) {
                    doubts = 0;
                    self.view.send_replace(seen.into());
                }
            }
            if let Ok(status) = admin.status().await {
                let leaders =
                    status.groups.iter().filter_map(|group| Some((group.group, group.leader_node?)));
                *self.leaders.lock() = leaders.collect();
            }
            sleep(POLL).await;
        }
    }

    fn read_view(&self, info: &QueueInfo) -> BrokerView {
        let mut view = BrokerView { brokers: vec![self.this.clone()], coordinator: None };
        for consumer in info.consumers.iter().filter(|consumer| consumer.attached) {
            let Some(broker) = parse_name(&consumer.name) else { continue };
            if !consumer.stands_by {
                view.coordinator = Some(broker.clone());
            }
            if view.brokers.iter().all(|known| known.id != broker.id) {
                view.brokers.push(broker);
            }
        }
        view.brokers.sort_unstable();
        view
    }
}

/// Later versions may add words.
fn parse_name(name: &str) -> Option<Broker> {
    let mut words = name.split(' ');
    Some(Broker {
        id: words.next()?.parse().ok()?,
        host: words.next()?.to_owned(),
        port: words.next()?.parse().ok()?,
    })
}
