//! The connections, channels and consumers of this node, for the management API.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use phalanx_client::Id;
use phalanx_gateway::objects::Value;
use phalanx_gateway::{Caller, ConnectionGuard, Connections, Peer};
use tokio::sync::SetOnce;

use crate::codec::{FieldTable, MethodId};
use crate::error::{ReplyCode, ReplyError};
use crate::statistics::{Event, Tally};
use crate::topology::namespace_of;

type Entries = Arc<Mutex<BTreeMap<u64, Arc<ConnectionEntry>>>>;

#[derive(Default)]
pub(crate) struct Registry {
    connections: Entries,
    last_id: AtomicU64,
    serves_amqp10: AtomicBool,
}

pub(crate) struct ConnectionEntry {
    pub(crate) id: u64,
    pub(crate) name: String,
    /// `Some` for AMQP 1.0.
    pub(crate) container_id: Option<String>,
    pub(crate) user: String,
    pub(crate) vhost: String,
    pub(crate) mechanism: String,
    pub(crate) peer: Peer,
    pub(crate) client_properties: FieldTable,
    pub(crate) connected_at: SystemTime,
    pub(crate) heartbeat_secs: u16,
    pub(crate) frame_max: u32,
    pub(crate) channel_max: u16,
    /// Each channel keeps its own entry current.
    pub(crate) channel_entries: Mutex<BTreeMap<u16, ChannelEntry>>,
    /// Channels whose oldest publish has waited for long, and one more if the socket is not read for long.
    pub(crate) blocked_count: Mutex<usize>,
    /// Counts the bytes of its socket, for AMQP 0-9-1.
    pub(crate) tally: Tally,
    /// Setting it closes the connection.
    pub(crate) failure: SetOnce<(ReplyError, MethodId)>,
}

#[derive(Default)]
pub(crate) struct ChannelEntry {
    /// The channel's information, without its consumers.
    pub(crate) info: ChannelInfo,
    pub(crate) consumers: BTreeMap<String, ConsumerInfo>,
}

#[derive(Clone, Default)]
pub(crate) struct ChannelInfo {
    pub(crate) number: u16,
    pub(crate) is_confirming: bool,
    pub(crate) is_transactional: bool,
    pub(crate) prefetch: u16,
    pub(crate) global_prefetch: u16,
    pub(crate) unacked: usize,
    pub(crate) unconfirmed: usize,
    pub(crate) uncommitted_messages: usize,
    pub(crate) uncommitted_acks: usize,
    pub(crate) tally: Option<Arc<Tally>>,
    pub(crate) consumers: Vec<ConsumerInfo>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct ConsumerInfo {
    /// The consumer's id in the cluster. `None` for an exclusive consumer that continues a cancelled one.
    pub(crate) id: Option<Id>,
    /// The uid of its stream. The cluster does not know such a consumer.
    pub(crate) stream_uid: Option<u64>,
    pub(crate) tag: String,
    pub(crate) queue: String,
    pub(crate) no_ack: bool,
    pub(crate) exclusive: bool,
    pub(crate) prefetch: u16,
    pub(crate) arguments: FieldTable,
    /// The consumer timeout that applied when the consumer started.
    pub(crate) timeout: Option<Duration>,
}

/// Lists a connection until it is dropped.
pub(crate) struct Registration {
    entries: Entries,
    id: u64,
    tally: Arc<Tally>,
}

impl Registry {
    /// The oldest first.
    pub(crate) fn connections(&self) -> Vec<Arc<ConnectionEntry>> {
        self.connections.lock().values().cloned().collect()
    }

    pub(crate) fn note_amqp10(&self) {
        self.serves_amqp10.store(true, Ordering::Relaxed);
    }

    pub(crate) fn serves_amqp10(&self) -> bool {
        self.serves_amqp10.load(Ordering::Relaxed)
    }

    pub(crate) fn blocks_publishers(&self) -> bool {
        self.connections().iter().any(|connection| connection.is_blocked())
    }

    pub(crate) fn next_id(&self) -> u64 {
        self.last_id.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(crate) fn register(&self, entry: &Arc<ConnectionEntry>, tally: &Arc<Tally>) -> Registration {
        tally.add(Event::ConnectionOpened, 1);
        self.connections.lock().insert(entry.id, Arc::clone(entry));
        Registration { entries: Arc::clone(&self.connections), id: entry.id, tally: Arc::clone(tally) }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.entries.lock().remove(&self.id);
        self.tally.add(Event::ConnectionClosed, 1);
    }
}

impl ConnectionEntry {
    /// Lists the connection for the console and the command line.
    pub(crate) fn list_in(&self, connections: &Connections, caller: &Caller) -> ConnectionGuard {
        let listing = connections.open(self.peer.address, namespace_of(&self.vhost), caller);
        listing.set_client_name(self.client_property("connection_name"));
        let library = format!("{} {}", self.client_property("product"), self.client_property("version"));
        let heartbeat_ms = u64::from(self.heartbeat_secs) * 1_000;
        listing.set_fact("virtual_host", self.vhost.as_str().into());
        listing.set_fact("library", Value::text_or_empty(library.trim()));
        listing.set_fact("mechanism", self.mechanism.as_str().into());
        listing.set_fact("encrypted", self.peer.is_tls.into());
        listing.set_fact(
            "heartbeat",
            if heartbeat_ms == 0 { "off".into() } else { Value::Duration(heartbeat_ms) },
        );
        listing.set_fact("blocked", false.into());
        listing
    }

    /// Names the client for people, with what finds it in a list of connections.
    pub(crate) fn description(&self) -> String {
        let address = self.peer.address.map(|address| format!(" at {address}")).unwrap_or_default();
        match self.client_property("connection_name") {
            "" => format!("{}{address}", self.user),
            name => format!("{}{address} ({name:.100})", self.user),
        }
    }

    pub(crate) fn consumed_queues(&self) -> Vec<String> {
        let channels = self.channel_entries.lock();
        channels
            .values()
            .flat_map(|channel| channel.consumers.values())
            .map(|consumer| consumer.queue.clone())
            .collect()
    }

    /// The uid of the stream of each consumer that reads one.
    pub(crate) fn consumed_streams(&self) -> Vec<u64> {
        let channels = self.channel_entries.lock();
        channels
            .values()
            .flat_map(|channel| channel.consumers.values())
            .filter_map(|one| one.stream_uid)
            .collect()
    }

    pub(crate) fn is_blocked(&self) -> bool {
        *self.blocked_count.lock() > 0
    }

    pub(crate) fn is_amqp10(&self) -> bool {
        self.container_id.is_some()
    }

    /// The number of channels. As in RabbitMQ, AMQP 1.0 sessions do not count as channels.
    pub(crate) fn channel_count(&self) -> usize {
        if self.is_amqp10() { 0 } else { self.channel_entries.lock().len() }
    }

    /// The number of channels that have published.
    pub(crate) fn publisher_count(&self) -> usize {
        let channels = self.channel_entries.lock();
        let tallies = channels.values().filter_map(|channel| channel.info.tally.as_ref());
        tallies.filter(|tally| tally.own(Event::Received) > 0).count()
    }

    /// The connection's channels. An AMQP 1.0 connection has at most one, which lists all its receivers.
    pub(crate) fn channels(&self) -> Vec<ChannelInfo> {
        let describe = |entry: &ChannelEntry| ChannelInfo {
            consumers: entry.consumers.values().cloned().collect(),
            ..entry.info.clone()
        };
        self.channel_entries.lock().values().map(describe).collect()
    }

    /// Closes the connection for an operator.
    pub(crate) fn close(&self, reason: &str) {
        self.fail(ReplyError::new(ReplyCode::ConnectionForced, reason), MethodId::default());
    }

    /// Closes the connection. The client hears the first reason.
    pub(crate) fn fail(&self, error: ReplyError, method: MethodId) {
        let _ = self.failure.set((error, method));
    }

    fn client_property(&self, name: &str) -> &str {
        self.client_properties.get(name).and_then(|value| value.as_str()).unwrap_or_default()
    }
}

impl ChannelInfo {
    pub(crate) fn show_in(&self, listing: &ConnectionGuard) {
        let limit = |count: u16| if count == 0 { "no limit".into() } else { Value::Count(count.into()) };
        listing.set_fact("prefetch", limit(self.prefetch));
        listing.set_fact("global_prefetch", limit(self.global_prefetch));
        listing.set_fact("confirms", self.is_confirming.into());
        listing.set_fact("unconfirmed", Value::Count(self.unconfirmed as u64));
        listing.set_fact("transactional", self.is_transactional.into());
    }
}

pub(crate) fn connection_name(id: u64, peer: &Peer, node_name: &str) -> String {
    let client = peer.address.map_or_else(|| format!("connection {id}"), |address| address.to_string());
    let server = peer.local_address.map_or_else(|| node_name.to_owned(), |address| address.to_string());
    format!("{client} -> {server}")
}
