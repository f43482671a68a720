//! The connections, channels and consumers of this gateway, as the management API shows them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::fields::merged;
use super::figures;
use crate::registry::{ChannelInfo, ConnectionEntry, ConsumerInfo};
use crate::topology::arguments;
use crate::{AmqpGateway, Settings};

/// Listed for a consumer without a timeout, because tools expect a number.
const NO_TIMEOUT: Duration = Duration::from_secs(12 * 3_600);
/// A page ends with the connection that takes it beyond this size, bytes. Nodes relay 16 MiB.
const PAGE_BYTES: usize = 2 << 20;

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Items {
    Connections,
    Channels,
    Consumers,
}

/// An item must match each field that is set.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Filter {
    /// The caller, if it may see only its own connections.
    pub(super) only_user: Option<String>,
    pub(super) user: Option<String>,
    pub(super) connection: Option<String>,
    pub(super) channel: Option<u16>,
    pub(super) vhost: Option<String>,
    /// Applies only to consumers.
    pub(super) queue: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Listed {
    pub(super) members: Value,
    /// The id of a consumer in the cluster.
    pub(super) consumer_id: Option<String>,
}

impl Filter {
    /// The oldest first.
    pub(super) fn connections(&self, gateway: &AmqpGateway) -> Vec<Arc<ConnectionEntry>> {
        let mut connections = gateway.registry().connections();
        connections.retain(|one| {
            allows(&self.only_user, &one.user)
                && allows(&self.user, &one.user)
                && allows(&self.connection, &one.name)
                && allows(&self.vhost, &one.vhost)
        });
        connections
    }
}

fn allows<T: PartialEq>(wanted: &Option<T>, value: &T) -> bool {
    wanted.as_ref().is_none_or(|wanted| wanted == value)
}

/// The items of the connections with an id above `after`, and the `after` of the next page if there is one.
pub(super) fn page(
    gateway: &AmqpGateway,
    items: Items,
    filter: &Filter,
    after: u64,
) -> (Vec<Listed>, Option<u64>) {
    let mut page = Vec::new();
    let mut bytes = 0;
    for connection in filter.connections(gateway).iter().filter(|connection| connection.id > after) {
        let found = items_of(gateway.settings(), connection, items, filter);
        bytes += found.iter().map(|item| item.members.to_string().len()).sum::<usize>();
        page.extend(found);
        if bytes > PAGE_BYTES {
            return (page, Some(connection.id));
        }
    }
    (page, None)
}

fn items_of(settings: &Settings, connection: &ConnectionEntry, items: Items, filter: &Filter) -> Vec<Listed> {
    let plain = |members| Listed { members, consumer_id: None };
    let channels = || connection.channels().into_iter().filter(|one| allows(&filter.channel, &one.number));
    match items {
        Items::Connections => vec![plain(describe_connection(settings, connection))],
        Items::Channels if connection.is_amqp10() => Vec::new(),
        Items::Channels => {
            channels().map(|one| plain(describe_channel(settings, connection, &one))).collect()
        }
        Items::Consumers => {
            let mut found = Vec::new();
            for channel in channels() {
                let consumers = channel.consumers.iter().filter(|one| allows(&filter.queue, &one.queue));
                found.extend(
                    consumers.map(|one| describe_consumer(settings, connection, channel.number, one)),
                );
            }
            found
        }
    }
}

/// The clients for Go and .NET cannot read a port that is `null`.
fn host_and_port(address: Option<SocketAddr>) -> (String, u16) {
    address.map_or_else(
        || ("unknown".to_owned(), 0),
        |address| (address.ip().to_canonical().to_string(), address.port()),
    )
}

/// The members that connections, channels and consumers share.
fn origin(settings: &Settings, connection: &ConnectionEntry) -> Value {
    let (host, port) = host_and_port(connection.peer.address);
    json!({
        "name": connection.name, "node": settings.node_name, "user": connection.user, "vhost": connection.vhost,
        "peer_host": host,
        "peer_port": port,
    })
}

fn channel_origin(settings: &Settings, connection: &ConnectionEntry, number: u16) -> Value {
    let name = format!("{} ({number})", connection.name);
    merged(
        origin(settings, connection),
        json!({ "name": name, "number": number, "connection_name": connection.name }),
    )
}

fn describe_connection(settings: &Settings, connection: &ConnectionEntry) -> Value {
    let properties = arguments::from_table(&connection.client_properties);
    let connected_ms = phalanx_client::unix_ms(connection.connected_at);
    let (host, port) = host_and_port(connection.peer.local_address);
    let details = json!({
        "type": "network",
        "protocol": if connection.is_amqp10() { "AMQP 1-0" } else { "AMQP 0-9-1" },
        "container_id": connection.container_id,
        "host": host,
        "port": port,
        "ssl": connection.peer.is_tls,
        "state": if connection.is_blocked() { "blocked" } else { "running" },
        "auth_mechanism": connection.mechanism,
        "connected_at": connected_ms,
        "channels": connection.channel_count(),
        "channel_max": connection.channel_max,
        "frame_max": connection.frame_max,
        "timeout": connection.heartbeat_secs,
        "user_provided_name": properties.get("connection_name"),
        "client_properties": properties,
    });
    let described = merged(origin(settings, connection), details);
    if connection.is_amqp10() {
        return described;
    }
    merged(described, figures::bytes(&connection.tally.sample(settings.node_id)))
}

fn describe_channel(settings: &Settings, connection: &ConnectionEntry, channel: &ChannelInfo) -> Value {
    let counted = channel.tally.as_ref().map(|tally| tally.sample(settings.node_id)).unwrap_or_default();
    let details = json!({
        "state": "running",
        "confirm": channel.is_confirming,
        "transactional": channel.is_transactional,
        "prefetch_count": channel.prefetch,
        "global_prefetch_count": channel.global_prefetch,
        "messages_unacknowledged": channel.unacked,
        "messages_unconfirmed": channel.unconfirmed,
        "messages_uncommitted": channel.uncommitted_messages,
        "acks_uncommitted": channel.uncommitted_acks,
        "consumer_count": channel.consumers.len(),
        "connection_details": origin(settings, connection),
        "message_stats": figures::message_stats(&counted),
    });
    merged(channel_origin(settings, connection, channel.number), details)
}

/// Leaves out whether the consumer is active, which only its queue knows.
fn describe_consumer(
    settings: &Settings,
    connection: &ConnectionEntry,
    channel: u16,
    consumer: &ConsumerInfo,
) -> Listed {
    let members = json!({
        "consumer_tag": consumer.tag,
        "ack_required": !consumer.no_ack,
        "consumer_timeout": consumer.timeout.unwrap_or(NO_TIMEOUT).as_millis() as u64,
        "exclusive": consumer.exclusive,
        "prefetch_count": consumer.prefetch,
        "arguments": arguments::from_table(&consumer.arguments),
        "queue": { "name": consumer.queue, "vhost": connection.vhost },
        "channel_details": channel_origin(settings, connection, channel),
    });
    Listed { members, consumer_id: consumer.id.map(|id| id.to_string()) }
}
