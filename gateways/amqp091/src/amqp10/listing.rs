//! The registry entry of an AMQP 1.0 connection.

use std::sync::Arc;
use std::time::SystemTime;

use futures::future::BoxFuture;
use phalanx_amqp10_wire::{Attach, SenderSettleMode};
use phalanx_client::Id;
use phalanx_gateway::Scope;
use phalanx_gateway_amqp10_kit::connection::{CHANNEL_MAX, FRAME_BYTES_MAX};
use phalanx_gateway_amqp10_kit::delivery::consumer_name;
use phalanx_gateway_amqp10_kit::port::OpenClient;
use phalanx_gateway_amqp10_kit::rabbitmq::{Listing, Response};

use crate::AmqpGateway;
use crate::message::amqp10::values::to_table;
use crate::registry::{ConnectionEntry, ConsumerInfo, Registration, connection_name};
use crate::topology::host_name;

/// The API names a channel for each consumer. No channel of AMQP 0-9-1 has this number.
const LINKS_CHANNEL: u16 = 0;

pub(super) struct ListedConnection {
    entry: Arc<ConnectionEntry>,
    _registration: Registration,
}

struct ListedReceiver {
    connection: Arc<ConnectionEntry>,
    key: String,
}

impl ListedConnection {
    pub(super) fn admit<'a>(
        broker: &'a AmqpGateway,
        client: &OpenClient,
        scope: &Scope,
        idle_timeout_ms: u32,
    ) -> Response<'a, Arc<dyn Listing>> {
        let gateway = broker.state();
        let id = gateway.registry.next_id();
        let entry = Arc::new(ConnectionEntry {
            id,
            name: connection_name(id, &client.peer, &gateway.settings.node_name),
            container_id: Some(client.open.container_id.clone()),
            user: scope.caller.user.clone(),
            vhost: host_name(&scope.namespace).to_owned(),
            mechanism: client.mechanism.clone(),
            peer: client.peer.clone(),
            client_properties: to_table(&client.open.properties),
            connected_at: SystemTime::now(),
            heartbeat_secs: u16::try_from(idle_timeout_ms / 1_000).unwrap_or(u16::MAX),
            frame_max: FRAME_BYTES_MAX as u32,
            channel_max: client.open.channel_max.min(CHANNEL_MAX),
            channel_entries: Default::default(),
            blocked_count: Default::default(),
            tally: Default::default(),
            failure: Default::default(),
        });
        Box::pin(async move {
            let listed = Self { _registration: broker.admit_connection(&entry).await?, entry };
            Ok(Arc::new(listed) as Arc<dyn Listing>)
        })
    }
}

impl Listing for ListedConnection {
    fn closed(&self) -> BoxFuture<'static, String> {
        let entry = Arc::clone(&self.entry);
        // RabbitMQ has no condition of its own for this, so programs look for its words.
        Box::pin(async move {
            let (error, _) = entry.failure.wait().await;
            format!("Connection forced: \"{}\"", error.text)
        })
    }

    fn add_receiver(&self, attach: &Attach, queue: &str, id: Id, is_exclusive: bool) -> Box<dyn Send + Sync> {
        self.add(ConsumerInfo { id: Some(id), exclusive: is_exclusive, ..describe(attach, queue) })
    }

    fn add_stream_receiver(&self, attach: &Attach, stream: &str, uid: u64) -> Box<dyn Send + Sync> {
        self.add(ConsumerInfo { stream_uid: Some(uid), ..describe(attach, stream) })
    }
}

fn describe(attach: &Attach, queue: &str) -> ConsumerInfo {
    ConsumerInfo {
        tag: consumer_name(&attach.name),
        queue: queue.to_owned(),
        no_ack: attach.snd_settle_mode == SenderSettleMode::Settled,
        ..ConsumerInfo::default()
    }
}

impl ListedConnection {
    fn add(&self, info: ConsumerInfo) -> Box<dyn Send + Sync> {
        // Links of different sessions may have the same name.
        let key = info.id.map_or_else(rand::random, Id::to_u128).to_string();
        self.entry
            .channel_entries
            .lock()
            .entry(LINKS_CHANNEL)
            .or_default()
            .consumers
            .insert(key.clone(), info);
        Box::new(ListedReceiver { connection: Arc::clone(&self.entry), key })
    }
}

impl Drop for ListedReceiver {
    fn drop(&mut self) {
        if let Some(links) = self.connection.channel_entries.lock().get_mut(&LINKS_CHANNEL) {
            links.consumers.remove(&self.key);
        }
    }
}
