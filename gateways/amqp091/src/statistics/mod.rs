//! Counts what clients do, for RabbitMQ's management API and metrics (docs/adr/0105).

mod tally;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

pub(crate) use tally::{Figures, Shares, Tally};

/// Shortest time over which a rate is taken, as in RabbitMQ.
pub(crate) const RATE_INTERVAL_MIN: Duration = Duration::from_secs(5);

/// Gateways of different versions exchange counts by position, so events are only ever added at the end.
#[derive(Clone, Copy)]
pub(crate) enum Event {
    Received,
    Routed,
    ConsumeManualAck,
    ConsumeAutoAck,
    GetManualAck,
    GetAutoAck,
    GetEmpty,
    Redelivered,
    Acknowledged,
    ReceivedConfirm,
    Confirmed,
    UnroutableDropped,
    UnroutableReturned,
    ByteRead,
    ByteWritten,
    ConnectionOpened,
    ConnectionClosed,
    ChannelOpened,
    ChannelClosed,
    QueueDeclared,
    QueueCreated,
    QueueDeleted,
    BodyByteReceived,
}

const EVENT_COUNT: usize = Event::BodyByteReceived as usize + 1;

/// What has a tally on every gateway.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Subject {
    Cluster,
    Host(String),
    Exchange { host: String, name: String },
    Queue { host: String, uid: u64 },
}

/// The tallies of a virtual host. Those of its exchanges are in its table of records.
pub(crate) struct HostTallies {
    /// All virtual hosts share this one, so it does not go back when one is deleted.
    pub(crate) cluster: Arc<Tally>,
    pub(crate) host: Arc<Tally>,
    /// By uid. The sweep removes those of deleted queues.
    queues: Mutex<HashMap<u64, Arc<Tally>>>,
}

impl HostTallies {
    pub(crate) fn new(cluster: Arc<Tally>) -> Self {
        Self { cluster, host: Arc::default(), queues: Mutex::default() }
    }

    pub(crate) fn add(&self, event: Event, count: usize) {
        self.cluster.add(event, count);
        self.host.add(event, count);
    }

    pub(crate) fn queue(&self, uid: u64) -> Arc<Tally> {
        Arc::clone(self.queues.lock().entry(uid).or_default())
    }

    pub(crate) fn existing_queue(&self, uid: u64) -> Option<Arc<Tally>> {
        self.queues.lock().get(&uid).cloned()
    }

    pub(crate) fn queue_uids(&self) -> HashSet<u64> {
        self.queues.lock().keys().copied().collect()
    }

    pub(crate) fn forget_queues(&self, uids: &HashSet<u64>) {
        self.queues.lock().retain(|uid, _| !uids.contains(uid));
    }
}
