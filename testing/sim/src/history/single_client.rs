//! Events of queues whose settings decide what is delivered. Each queue has a single client, which records
//! them.
//!
//! The client makes one call at a time. So one event per call is enough: each call was over before the next
//! one began.

use super::{EventKind, History, Outcome};

/// Number of the queue that drops its oldest messages when it is full.
pub const DROP_OLDEST_QUEUE: u64 = 13;
/// Most messages that it holds.
pub const DROP_OLDEST_LENGTH_MAX: u64 = 4;
/// Number of the queue that delivers at most once.
pub const AT_MOST_ONCE_QUEUE: u64 = 14;
/// Number of the queue with group states.
pub const GROUP_STATES_QUEUE: u64 = 15;
/// Number of the queue with a schedule that fires every second.
pub const SCHEDULED_QUEUE: u64 = 16;

/// Number of the fair queue.
pub const FAIR_QUEUE: u64 = 18;

/// One event of such a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SingleClientEvent {
    /// A message was sent, and got this sequence.
    Sent { message: u64, end: Outcome<u64> },
    /// Up to `count_max` messages were asked for, and these came.
    Received { count_max: u64, end: Outcome<Vec<ReceivedMessage>> },
    /// A token was acknowledged. `state` is the new state of the message's group: 0 clears it, `None` leaves
    /// it.
    Acked { token: u64, state: Option<u64>, end: Outcome<()> },
    /// The totals of the schedule were read.
    ScheduleRead(ScheduleTotals),
}

/// A delivery from such a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReceivedMessage {
    /// Fencing token.
    pub token: u64,
    pub sequence: u64,
    /// Number of the message.
    pub message: u64,
    /// It was leased before.
    pub is_redelivery: bool,
    /// Machine time at which it was sent, ms.
    pub sent_ms: u64,
    /// State of its group. 0: none.
    pub state: u64,
}

/// Totals of a schedule at some time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScheduleTotals {
    /// Messages that it had sent.
    pub fired: u64,
    /// Firings that were skipped because the queue was full.
    pub skipped: u64,
    /// Second of the last firing, by machine time; 0: none.
    pub last_s: u64,
}

/// The ordering group of a message of [`GROUP_STATES_QUEUE`].
#[must_use]
pub fn group_of(message: u64) -> u64 {
    message % 3
}

/// The tenant of a message of [`FAIR_QUEUE`]. One tenant sends more than the others together.
#[must_use]
pub fn tenant_of(message: u64) -> u64 {
    match message % 8 {
        0 => 2,
        1 | 2 => 1,
        _ => 0,
    }
}

impl History {
    /// The events of one of these queues.
    #[must_use]
    pub fn single_client_events(&self, queue: u64) -> Vec<&SingleClientEvent> {
        let events = self.events.iter().filter_map(|event| match &event.kind {
            EventKind::SingleClient { queue: of, event } if *of == queue => Some(event),
            _ => None,
        });
        events.collect()
    }
}
