//! The place where a message was first stored. A dead letter keeps its identity in the dead-letter queue, but
//! a message that is moved from there becomes a new one.

use phalanx_client::headers::dead_letter;
use phalanx_client::{Message, ReceivedMessage};

/// What the id and the time of sending of a message follow from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Origin {
    /// Uid of the queue.
    pub queue_uid: u64,
    /// Sequence in that queue.
    pub sequence: u64,
    /// When that queue stored the message, ms since 1970.
    pub sent_ms: u64,
}

impl Origin {
    /// The origin of a message that was received from the queue with this uid.
    #[must_use]
    pub fn of(received: &ReceivedMessage, queue_uid: u64) -> Self {
        let here = Self { queue_uid, sequence: received.sequence, sent_ms: received.enqueued_ms };
        Self::first(&received.message).unwrap_or(here)
    }

    /// Like [`Self::of_dead_letter`], but also of a dead letter that a relay has passed on.
    #[must_use]
    pub fn first(message: &Message) -> Option<Self> {
        Self::before_relays(message).or_else(|| Self::of_dead_letter(message))
    }

    /// `None` if the message is no dead letter.
    #[must_use]
    pub fn of_dead_letter(message: &Message) -> Option<Self> {
        dead_letter_header(message, dead_letter::ORIGIN).and_then(Self::parse)
    }

    /// `None` if no relay has passed the message on, or if it was moved since.
    pub(super) fn before_relays(message: &Message) -> Option<Self> {
        let origin = Self::parse(text(message, dead_letter::FIRST_ORIGIN)?)?;
        (!text(message, dead_letter::HISTORY)?.lines().any(is_move)).then_some(origin)
    }

    fn parse(header: &str) -> Option<Self> {
        let mut numbers = header.split(' ').map_while(|number| number.parse().ok());
        Some(Self { queue_uid: numbers.next()?, sequence: numbers.next()?, sent_ms: numbers.next()? })
    }
}

/// A header of a dead letter; `None` also if the message was moved since.
#[must_use]
pub fn dead_letter_header<'a>(message: &'a Message, name: &str) -> Option<&'a str> {
    let last_step = text(message, dead_letter::HISTORY)?.lines().last()?;
    text(message, name).filter(|_| !is_move(last_step))
}

fn is_move(step: &str) -> bool {
    step.split(' ').nth(1) == Some("moved")
}

fn text<'a>(message: &'a Message, name: &str) -> Option<&'a str> {
    std::str::from_utf8(message.headers.get(name)?).ok()
}
