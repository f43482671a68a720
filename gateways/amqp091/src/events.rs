//! Counters that exist only for RabbitMQ's metrics.

use std::sync::atomic::{AtomicU64, Ordering};

macro_rules! events {
    ($($event:ident = $name:literal,)*) => {
        #[derive(Clone, Copy)]
        pub(crate) enum Event {
            $($event,)*
        }

        /// The metric of each [`Event`], without `rabbitmq_`.
        const NAMES: &[&str] = &[$($name,)*];
    };
}

events! {
    ConnectionOpened = "connections_opened_total",
    ConnectionClosed = "connections_closed_total",
    ChannelOpened = "channels_opened_total",
    ChannelClosed = "channels_closed_total",
    Received = "global_messages_received_total",
    ReceivedConfirm = "global_messages_received_confirm_total",
    Routed = "global_messages_routed_total",
    Confirmed = "global_messages_confirmed_total",
    UnroutableDropped = "global_messages_unroutable_dropped_total",
    UnroutableReturned = "global_messages_unroutable_returned_total",
    ConsumeAutoAck = "global_messages_delivered_consume_auto_ack_total",
    ConsumeManualAck = "global_messages_delivered_consume_manual_ack_total",
    GetAutoAck = "global_messages_delivered_get_auto_ack_total",
    GetManualAck = "global_messages_delivered_get_manual_ack_total",
    GetEmpty = "global_messages_get_empty_total",
    Redelivered = "global_messages_redelivered_total",
    Acknowledged = "global_messages_acknowledged_total",
}

#[derive(Default)]
pub(crate) struct EventCounts([AtomicU64; NAMES.len()]);

impl EventCounts {
    pub(crate) fn add(&self, event: Event, count: usize) {
        // All connections share these, so a needless write costs the other cores.
        if count > 0 {
            self.0[event as usize].fetch_add(count as u64, Ordering::Relaxed);
        }
    }

    pub(crate) fn totals(&self) -> impl Iterator<Item = (&'static str, u64)> {
        NAMES.iter().copied().zip(self.0.iter().map(|total| total.load(Ordering::Relaxed)))
    }
}
