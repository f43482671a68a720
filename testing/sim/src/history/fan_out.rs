//! Events of a topic, recorded by its only client.
//!
//! The client makes one call at a time. So one event per call is enough: each call was over before the next
//! one began.

use super::Outcome;

/// What patterns and filters test of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attributes {
    /// Its routing key is `a`; otherwise `b`.
    pub is_a: bool,
    /// Its header `n`.
    pub n: u64,
}

/// Bindings are recorded as subscriptions, with numbers from here on.
pub const FIRST_BINDING: u64 = 100;

/// Whether subscription or binding `number` matches a message. The condition follows from the number, so
/// histories need not carry it.
#[must_use]
pub fn is_match(number: u64, look: Attributes) -> bool {
    match number % 4 {
        0 => true,
        1 => look.is_a,
        2 => look.n >= 2,
        _ => !look.is_a && look.n == 1,
    }
}

/// The same condition for a server: pattern and filter.
#[must_use]
pub fn conditions(number: u64) -> (&'static str, &'static str) {
    match number % 4 {
        0 => ("", ""),
        1 => ("a", ""),
        2 => ("", "n >= 2"),
        _ => ("b.#", "n in ('1')"),
    }
}

/// The result of a publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PublishResult {
    /// Its sequence in the topic.
    pub sequence: u64,
    /// Number of subscriptions that matched.
    pub matched: u64,
}

/// One event of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FanOutEvent {
    /// The creation of a subscription was requested, so it may exist from now on.
    CreateRequested { subscription: u64 },
    /// It exists.
    Created { subscription: u64 },
    /// It was asked to start with the first message. The topic keeps all messages, so it may get every one
    /// from now on.
    Rewinding { subscription: u64 },
    /// It has started there: it must get every message.
    Rewound { subscription: u64 },
    /// Its deletion was requested: nothing is promised of it any more.
    DeleteRequested { subscription: u64 },
    /// A message was published.
    Published { message: u64, attributes: Attributes, end: Outcome<PublishResult> },
    /// A message was received.
    Delivered { subscription: u64, message: u64, sequence: u64 },
    /// A message was received from the queue that a binding feeds, with its sequence there.
    Forwarded { binding: u64, message: u64, sequence: u64 },
}
