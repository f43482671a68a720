//! Events of a queue whose messages have a delay, a time to live or a priority, and are parked after too many
//! deliveries. Its only client records them.
//!
//! The client makes one call at a time. So one event per call is enough: each call was over before the next
//! one began.

use super::{Action, Outcome, RawSendResult, SettleResult};

/// Deliveries after which that queue parks a message.
pub const DELIVERIES_MAX: u32 = 3;
/// Most deliveries of a message that do not count, because its consumer was lost with others in flight.
pub const UNCOUNTED_DELIVERIES_MAX: u32 = 3;

/// The delivery options of a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeliveryOptions {
    /// Time before its first delivery, ms.
    pub delay_ms: u64,
    /// Time after the delay in which it may be delivered, ms. 0: unlimited.
    pub ttl_ms: u64,
    /// Higher priorities are delivered first.
    pub priority: u32,
}

/// One event of that queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeliveryOptionsEvent {
    /// A message was sent once.
    Sent { message: u64, options: DeliveryOptions, end: Outcome<RawSendResult> },
    /// A message was received.
    Delivered(TimedDelivery),
    /// A token was settled.
    Settled { token: u64, action: Action, end: Outcome<SettleResult> },
    /// Parked messages were redriven. Their delivery count starts again, and they no longer expire.
    Redriven,
}

/// A delivery from that queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimedDelivery {
    /// Fencing token.
    pub token: u64,
    pub sequence: u64,
    /// Number of the message.
    pub message: u64,
    /// Delivery count, from 1.
    pub attempt: u32,
    /// It was leased before.
    pub is_redelivery: bool,
    /// Machine time at which it was sent, ms.
    pub enqueued_ms: u64,
}
