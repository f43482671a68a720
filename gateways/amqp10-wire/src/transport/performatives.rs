//! The performatives (section 2.7), except `attach`.

use bytes::Bytes;

use crate::types::composite::composite;
use crate::{DeliveryState, Error, Map, ReceiverSettleMode, Role, Symbol};

composite! {
    /// Opens a connection, and states the limits of its sender.
    Open = OPEN {
        container_id: String = String::new(),
        hostname: Option<String>,
        max_frame_size: u32 = u32::MAX,
        channel_max: u16 = u16::MAX,
        /// Milliseconds. 0 means none.
        idle_time_out: Option<u32>,
        outgoing_locales: Vec<Symbol>,
        incoming_locales: Vec<Symbol>,
        offered_capabilities: Vec<Symbol>,
        desired_capabilities: Vec<Symbol>,
        properties: Map,
    }
}

composite! {
    /// Begins a session. Its ids and windows count transfer frames, not messages.
    Begin = BEGIN {
        /// Set in a response.
        remote_channel: Option<u16>,
        next_outgoing_id: u32,
        incoming_window: u32,
        outgoing_window: u32,
        handle_max: u32 = u32::MAX,
        offered_capabilities: Vec<Symbol>,
        desired_capabilities: Vec<Symbol>,
        properties: Map,
    }
}

composite! {
    /// The windows of a session and, with a handle, the credit of a link.
    Flow = FLOW {
        next_incoming_id: Option<u32>,
        incoming_window: u32,
        next_outgoing_id: u32,
        outgoing_window: u32,
        handle: Option<u32>,
        delivery_count: Option<u32>,
        link_credit: Option<u32>,
        available: Option<u32>,
        drain: bool,
        echo: bool,
        properties: Map,
    }
}

composite! {
    /// Precedes a message, or a part of one. Only the first part needs the id, the tag and the format.
    Transfer = TRANSFER {
        handle: u32,
        delivery_id: Option<u32>,
        delivery_tag: Option<Bytes>,
        message_format: Option<u32>,
        settled: Option<bool>,
        more: bool,
        rcv_settle_mode: Option<ReceiverSettleMode>,
        state: Option<DeliveryState>,
        resume: bool,
        aborted: bool,
        batchable: bool,
    }
}

composite! {
    /// The state of a range of deliveries of a session.
    Disposition = DISPOSITION {
        /// The role that the frame's sender has in these deliveries.
        role: Role,
        first: u32,
        last: Option<u32>,
        settled: bool,
        state: Option<DeliveryState>,
        batchable: bool,
    }
}

composite! {
    /// Ends a link.
    Detach = DETACH {
        handle: u32,
        /// Whether the link is closed rather than only detached. If not, a durable terminus lives on.
        closed: bool,
        error: Option<Error>,
    }
}

composite! {
    /// Ends a session, and its links.
    End = END {
        error: Option<Error>,
    }
}

composite! {
    /// Ends a connection.
    Close = CLOSE {
        error: Option<Error>,
    }
}
