//! The connections of a gateway, for operators to list and close.
//!
//! A receiver's unsettled messages are read from the cluster on demand, because locks also expire or are
//! settled through other links.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use phalanx_client::Id;
use phalanx_gateway::objects::{Detail, Inputs, ObjectId, Outcome, Page, Query, Stored};
use phalanx_gateway::{
    Answer, Caller, Callers, ConnectionGuard, Connections, ConsumerGuard, GatewayContext, ObjectSource,
};
use tokio::time::{Instant, timeout_at};

use crate::port::OpenClient;

/// Counts that take longer are unknown: connections are also listed without a quorum.
const COUNTS_WAIT: Duration = Duration::from_secs(1);
const CONCURRENT_READS_MAX: usize = 32;

/// The source of [`Connections::KIND`]. A search for the id of a consumer finds its connection.
pub struct Clients {
    connections: Connections,
    callers: Callers,
    /// The receivers, keyed by consumer id.
    receivers: Mutex<BTreeMap<u128, Receiver>>,
}

struct Receiver {
    connection: ObjectId,
    source: Stored,
    listed: ConsumerGuard,
}

/// A connection that is listed until this is dropped.
pub struct ListedClient {
    pub guard: ConnectionGuard,
    pub address: Option<SocketAddr>,
}

/// Keeps a link listed until it is dropped.
pub struct ReceiverGuard<'a> {
    clients: &'a Clients,
    consumer: Id,
}

impl Clients {
    pub fn new(protocol: &'static str, context: &GatewayContext) -> Self {
        Self {
            connections: Connections::new(protocol, context.node.id, context.callers.clone()),
            callers: context.callers.clone(),
            receivers: Mutex::default(),
        }
    }

    pub fn open(&self, client: &OpenClient, namespace: &str, caller: &Caller) -> Arc<ListedClient> {
        let listed = self.connections.open(client.peer.address, namespace, caller);
        listed.set_client_name(&client.open.container_id);
        for key in ["product", "version", "platform"] {
            if let Some(text) = client.open.properties.get(key).and_then(|value| value.as_str()) {
                listed.set_fact(key, text.into());
            }
        }
        Arc::new(ListedClient { guard: listed, address: client.peer.address })
    }

    pub fn receive(
        &self,
        connection: &ConnectionGuard,
        source: Stored,
        name: &str,
        consumer: Id,
    ) -> ReceiverGuard<'_> {
        let listed = connection.consume(source.clone(), name);
        self.receivers
            .lock()
            .insert(consumer.to_u128(), Receiver { connection: connection.id(), source, listed });
        ReceiverGuard { clients: self, consumer }
    }

    async fn count_held(&self, connections: BTreeSet<&ObjectId>) {
        let mut by_queue: BTreeMap<(String, String), Vec<u128>> = BTreeMap::new();
        for (consumer, Receiver { connection, source, .. }) in &*self.receivers.lock() {
            if connections.contains(connection) {
                let queue = (connection.namespace.clone(), source.name().to_owned());
                by_queue.entry(queue).or_default().push(*consumer);
            }
        }
        let deadline = Instant::now() + COUNTS_WAIT;
        for some in Vec::from_iter(by_queue).chunks(CONCURRENT_READS_MAX) {
            join_all(some.iter().map(|(queue, consumers)| self.count_held_of(queue, consumers, deadline)))
                .await;
        }
    }

    async fn count_held_of(
        &self,
        (namespace, queue): &(String, String),
        consumers: &[u128],
        deadline: Instant,
    ) {
        let admin = self.callers.own().in_namespace(namespace).admin();
        let mut held = BTreeMap::new();
        if let Ok(Ok(info)) = timeout_at(deadline, admin.queue_info(queue)).await {
            held.extend(
                info.consumers.iter().filter_map(|one| Some((one.consumer_id?.to_u128(), one.in_hand))),
            );
        }
        let receivers = self.receivers.lock();
        for consumer in consumers {
            match (receivers.get(consumer), held.get(consumer)) {
                (Some(receiver), Some(count)) => receiver.listed.set_held((*count).into()),
                (Some(receiver), None) => receiver.listed.set_held_unknown(),
                (None, _) => {}
            }
        }
    }

    fn connection_of(&self, consumer: &str) -> Option<ObjectId> {
        Some(self.receivers.lock().get(&u128::from_str_radix(consumer, 16).ok()?)?.connection.clone())
    }
}

impl Drop for ReceiverGuard<'_> {
    fn drop(&mut self) {
        self.clients.receivers.lock().remove(&self.consumer.to_u128());
    }
}

impl ObjectSource for Clients {
    fn list<'a>(&'a self, caller: &'a Caller, query: &'a Query) -> Answer<'a, Page> {
        Box::pin(async move {
            if let Some(id) = self.connection_of(&query.search) {
                let found = self.describe(caller, &id).await.ok();
                return Ok(query.page(found.map(|detail| detail.object.with_alias(&query.search))));
            }
            let shown = self.connections.list(caller, query).await?.objects;
            self.count_held(shown.iter().map(|object| &object.id).collect()).await;
            self.connections.list(caller, query).await
        })
    }

    fn describe<'a>(&'a self, caller: &'a Caller, id: &'a ObjectId) -> Answer<'a, Detail> {
        Box::pin(async move {
            self.count_held([id].into()).await;
            self.connections.describe(caller, id).await
        })
    }

    fn act<'a>(
        &'a self,
        caller: &'a Caller,
        id: &'a ObjectId,
        action: &'a str,
        inputs: &'a Inputs,
        is_preview: bool,
    ) -> Answer<'a, Outcome> {
        Box::pin(async move {
            self.count_held([id].into()).await;
            self.connections.act(caller, id, action, inputs, is_preview).await
        })
    }
}
