//! The open connections of one gateway, which operators can list and close.

mod source;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use phalanx_objects::{Field, Kind, ObjectId, Section, Stored, Value};
use tokio_util::sync::CancellationToken;

use crate::{Caller, Callers};

/// What is kept of a name that a client chose, bytes.
const CLIENT_TEXT_BYTES_MAX: usize = 256;
/// The count of a consumer that has not said what it holds.
const HELD_UNKNOWN: u64 = u64::MAX;

/// A registry, and the [`ObjectSource`](crate::ObjectSource) of [`Self::KIND`] and [`Self::CHANNEL_KIND`].
/// Clones share it.
///
/// A connection is seen by its own user, by who may observe the cluster or something that it consumes, and by
/// who may manage its namespace. Only the last may close it.
#[derive(Clone)]
pub struct Connections(Arc<Registry>);

struct Registry {
    protocol: &'static str,
    node_id: u64,
    /// Part of each name, so that a page from before a restart cannot close another's connection.
    incarnation: u16,
    callers: Callers,
    next_number: AtomicU64,
    open: Mutex<BTreeMap<u64, Arc<Entry>>>,
}

/// A connection or a channel.
struct Entry {
    number: u64,
    name: String,
    /// The connection that a channel belongs to. `None` for a connection.
    parent: Option<Arc<Entry>>,
    address: Option<SocketAddr>,
    since_ms: u64,
    close_reason: OnceLock<String>,
    closing: CancellationToken,
    state: Mutex<EntryState>,
}

#[derive(Default)]
struct EntryState {
    namespace: String,
    caller_name: Option<String>,
    user: String,
    client_name: String,
    facts: Vec<Field>,
    /// A connection also has those of its channels.
    consumers: BTreeMap<u64, Arc<ConsumerState>>,
}

struct ConsumerState {
    stored: Stored,
    label: String,
    held_count: AtomicU64,
}

/// Keeps a connection or a channel listed until it is dropped.
pub struct ConnectionGuard {
    connections: Connections,
    entry: Arc<Entry>,
}

/// Keeps a consumer listed until it is dropped.
pub struct ConsumerGuard {
    number: u64,
    entry: Arc<Entry>,
    state: Arc<ConsumerState>,
}

impl Connections {
    /// The object kind of connections, for [`Gateway::KINDS`](crate::Gateway::KINDS).
    pub const KIND: Kind = Kind::new("connection", "connection", "connections", Section::Connections).local();
    /// The object kind of channels, for a gateway that calls [`ConnectionGuard::open_channel`].
    pub const CHANNEL_KIND: Kind = Kind::new("channel", "channel", "channels", Section::Connections).local();

    /// `protocol` is the [`Gateway::NAME`](crate::Gateway::NAME).
    #[must_use]
    pub fn new(protocol: &'static str, node_id: u64, callers: Callers) -> Self {
        Self(Arc::new(Registry {
            protocol,
            node_id,
            incarnation: rand::random(),
            callers,
            next_number: AtomicU64::new(1),
            open: Mutex::default(),
        }))
    }

    /// Lists a connection.
    #[must_use]
    pub fn open(&self, address: Option<SocketAddr>, namespace: &str, caller: &Caller) -> ConnectionGuard {
        let number = self.next_number();
        let name = format!("{}-{:04x}-{number}", self.0.node_id, self.0.incarnation);
        let guard = self.insert(number, name, address, None);
        guard.set_namespace(namespace);
        guard.set_caller(caller);
        guard
    }

    fn next_number(&self) -> u64 {
        self.0.next_number.fetch_add(1, Ordering::Relaxed)
    }

    fn insert(
        &self,
        number: u64,
        name: String,
        address: Option<SocketAddr>,
        parent: Option<Arc<Entry>>,
    ) -> ConnectionGuard {
        let entry = Arc::new(Entry {
            number,
            name,
            parent,
            address,
            since_ms: SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64,
            close_reason: OnceLock::new(),
            closing: CancellationToken::new(),
            state: Mutex::default(),
        });
        self.0.open.lock().insert(number, Arc::clone(&entry));
        ConnectionGuard { connections: self.clone(), entry }
    }

    fn id_of(&self, entry: &Entry) -> ObjectId {
        ObjectId::new(self.0.protocol, entry.kind(), &entry.connection().state.lock().namespace, &entry.name)
    }
}

impl Entry {
    fn connection(&self) -> &Self {
        self.parent.as_deref().unwrap_or(self)
    }

    fn kind(&self) -> &'static str {
        if self.parent.is_some() { Connections::CHANNEL_KIND.name } else { Connections::KIND.name }
    }
}

impl ConnectionGuard {
    /// The connection's object id, for links from other objects.
    #[must_use]
    pub fn id(&self) -> ObjectId {
        self.connections.id_of(&self.entry)
    }

    /// Sets the caller of a client that logs in later, or logs in again.
    pub fn set_caller(&self, caller: &Caller) {
        let mut state = self.entry.connection().state.lock();
        state.caller_name = caller.identity().map(str::to_owned);
        state.user = bounded(&caller.user);
    }

    /// Sets the namespace of a client that chooses it later.
    pub fn set_namespace(&self, namespace: &str) {
        self.entry.connection().state.lock().namespace = bounded(namespace);
    }

    /// What the client calls itself.
    pub fn set_client_name(&self, name: &str) {
        self.entry.connection().state.lock().client_name = bounded(name);
    }

    /// Adds or replaces a fact of its page, such as the heartbeat.
    pub fn set_fact(&self, key: &'static str, mut value: Value) {
        if let Value::Text(text) = &mut value {
            *text = bounded(text);
        }
        let facts = &mut self.entry.state.lock().facts;
        match facts.iter_mut().find(|fact| fact.key == key) {
            Some(fact) => fact.value = value,
            None => facts.push(Field::new(key, value)),
        }
    }

    /// Lists a channel of this connection, which can be closed separately.
    #[must_use]
    pub fn open_channel(&self, channel: u32) -> Self {
        let Self { connections, entry } = self;
        let name = format!("{}.{channel}", entry.name);
        connections.insert(connections.next_number(), name, entry.address, Some(Arc::clone(entry)))
    }

    /// Lists a consumer. `label` is its tag, or the name of its link.
    #[must_use]
    pub fn consume(&self, stored: Stored, label: &str) -> ConsumerGuard {
        let number = self.connections.next_number();
        let state =
            Arc::new(ConsumerState { stored, label: bounded(label), held_count: HELD_UNKNOWN.into() });
        for entry in std::iter::once(&self.entry).chain(&self.entry.parent) {
            entry.state.lock().consumers.insert(number, Arc::clone(&state));
        }
        ConsumerGuard { number, entry: Arc::clone(&self.entry), state }
    }

    /// Resolves, with the reason for the client, when an operator closes it. The gateway must then end it.
    pub fn closed(&self) -> futures::future::BoxFuture<'static, String> {
        let entry = Arc::clone(&self.entry);
        Box::pin(async move {
            entry.closing.cancelled().await;
            entry.close_reason.get().cloned().unwrap_or_default()
        })
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.connections.0.open.lock().remove(&self.entry.number);
    }
}

impl ConsumerGuard {
    /// How many messages it has got and not settled; unknown until the first call. Takes no lock.
    pub fn set_held(&self, count: u64) {
        self.state.held_count.store(count, Ordering::Relaxed);
    }

    /// Marks the count of held messages as unknown, after it could not be read again.
    pub fn set_held_unknown(&self) {
        self.set_held(HELD_UNKNOWN);
    }
}

impl Drop for ConsumerGuard {
    fn drop(&mut self) {
        for entry in std::iter::once(&self.entry).chain(&self.entry.parent) {
            entry.state.lock().consumers.remove(&self.number);
        }
    }
}

fn bounded(text: &str) -> String {
    text[..text.floor_char_boundary(CLIENT_TEXT_BYTES_MAX)].to_owned()
}
