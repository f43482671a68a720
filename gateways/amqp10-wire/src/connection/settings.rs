//! What a server offers, and its limits for one connection.

use crate::{Map, Symbol};

#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    pub container_id: String,
    /// The SASL mechanisms to offer, most preferred first. Each must need only one message from the client.
    pub sasl_mechanisms: Vec<Symbol>,
    /// Whether a client that skips SASL is turned away.
    pub sasl_required: bool,
    /// Bytes. It also holds before the open, because a password can be a token of more than 512 bytes.
    pub max_frame_size: u32,
    pub channel_max: u16,
    /// What the open says; 0 for none. A silent peer is closed after twice as long (section 2.4.5).
    pub idle_time_out_ms: u32,
    /// Links of all sessions. One more is refused.
    pub link_count_max: usize,
    /// Largest incoming message. The response to an attach can lower it for that link.
    pub message_bytes_max: usize,
    /// Bounds both [`buffered_bytes`](crate::Connection::buffered_bytes), and what may be waiting when a
    /// message without credit is added.
    pub buffered_bytes_max: usize,
    /// Outgoing deliveries whose outcome the peer has not given.
    pub unsettled_count_max: usize,
    /// Messages that a link accepts beyond its credit. The Service Bus SDK for Python gives itself credit.
    pub credit_overdraft_max: u32,
    /// Whether a message goes to a receiver whose max-message-size it exceeds. That SDK always states 1 MiB,
    /// and takes any size.
    pub ignores_peer_message_size: bool,
    /// Whether the open waits for [`answer_open`](crate::Connection::answer_open).
    pub defers_open: bool,
    pub offered_capabilities: Vec<Symbol>,
    pub properties: Map,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            container_id: "server".to_owned(),
            sasl_mechanisms: vec!["ANONYMOUS".into()],
            sasl_required: false,
            max_frame_size: 64 * 1024,
            channel_max: 4095,
            idle_time_out_ms: 60_000,
            link_count_max: 4096,
            message_bytes_max: 1024 * 1024,
            buffered_bytes_max: 16 * 1024 * 1024,
            unsettled_count_max: 128 * 1024,
            credit_overdraft_max: 1000,
            ignores_peer_message_size: false,
            defers_open: false,
            offered_capabilities: Vec::new(),
            properties: Map::new(),
        }
    }
}
