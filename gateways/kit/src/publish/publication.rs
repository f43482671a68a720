//! Tracks messages while their queues store them, and collects the outcomes.

use std::sync::Arc;

use parking_lot::Mutex;
use phalanx_client::{EncodedMessage, Error};

use super::{QueuePin, Sender};

/// Builds a queue's copy of a message. It runs for each call, so a fan-out keeps only one copy in memory
/// while it waits.
pub type Adapter = Box<dyn Fn(&EncodedMessage) -> EncodedMessage + Send + Sync>;

/// The result of publishing a message. If the outcomes in several queues differ, the variant listed last
/// wins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The message was routed to no existing queue.
    Unroutable,
    /// The message is on disk on a majority of the replicas.
    Stored,
    /// A queue has no room for the message, or the message is a duplicate from a sender with a
    /// [policy](super::OverflowPolicy).
    Full(Arc<Error>),
    /// A queue has not stored the message, and never will.
    Refused(Arc<Error>),
    /// A queue may or may not have stored the message.
    Unknown(Arc<Error>),
}

/// Receives the outcomes of a [`Publication`] for a gateway. The listener must hold the memory reservation
/// for the messages, because nothing else bounds the lanes.
pub trait OutcomeListener: Send + Sync {
    /// Receives the outcomes, once. It runs on the task of a lane that other clients share, so it must not
    /// block on its client.
    fn finish(self: Box<Self>, outcomes: Vec<Outcome>);

    /// Called when a queue has failed, before later messages are sent to that queue. Sends to other queues
    /// may still be in flight.
    fn note_failure(&self, _outcome: &Outcome) {}

    /// Whether the messages wait indefinitely for a queue that is overloaded, or cannot make room.
    fn outlasts_pushback(&self) -> bool {
        true
    }

    /// Whether sending should be abandoned. Messages that no call can have stored are then rejected.
    fn is_withdrawn(&self) -> bool {
        false
    }

    /// The queue for whose rules the messages were prepared. A later queue of its name with other rules does
    /// not get them: their outcome is [`Outcome::Refused`].
    fn pin(&self) -> Option<&QueuePin> {
        None
    }
}

/// Collects the outcomes of messages across all their queues. The listener gets them when the creator and
/// every lane have dropped the publication.
pub struct Publication {
    pub(super) is_atomic: bool,
    progress: Mutex<Progress>,
    /// The listener. `None` only during `drop`.
    listener: Option<Box<dyn OutcomeListener>>,
}

struct Progress {
    outcomes: Vec<Outcome>,
    /// Number of outcomes that lanes have yet to report.
    awaited_count: usize,
}

/// The share of a publication that goes to one queue.
pub struct Entry {
    /// The caller in whose name the messages are sent.
    pub sender: Arc<Sender>,
    /// The publication that collects the outcomes.
    pub publication: Arc<Publication>,
    /// One message for each outcome of the publication, or at least one message if the publication is atomic.
    pub messages: Arc<[EncodedMessage]>,
    /// Builds this queue's copies. With `None`, the queue gets the messages unchanged.
    pub adapter: Option<Adapter>,
}

impl Outcome {
    fn rank(&self) -> u8 {
        match self {
            Self::Unroutable => 0,
            Self::Stored => 1,
            Self::Full(_) => 2,
            Self::Refused(_) => 3,
            Self::Unknown(_) => 4,
        }
    }

    /// Returns the outcome for an error that does not mean that the queue is missing or full.
    pub(super) fn failed(error: Error) -> Self {
        if error.is_outcome_unknown() { Self::Unknown(error.into()) } else { Self::Refused(error.into()) }
    }
}

impl Publication {
    /// Creates a publication of `count` messages, each with its own outcome.
    pub fn of_run(count: usize, listener: impl OutcomeListener + 'static) -> Arc<Self> {
        Self::new(count, false, Box::new(listener))
    }

    /// Creates a publication whose messages each queue stores atomically. They share one outcome.
    pub fn atomic(listener: impl OutcomeListener + 'static) -> Arc<Self> {
        Self::new(1, true, Box::new(listener))
    }

    fn new(count: usize, is_atomic: bool, listener: Box<dyn OutcomeListener>) -> Arc<Self> {
        let progress = Progress { outcomes: vec![Outcome::Unroutable; count], awaited_count: 0 };
        Arc::new(Self { is_atomic, progress: Mutex::new(progress), listener: Some(listener) })
    }

    /// Records the outcome of all messages at a target that is not a queue.
    pub fn record(&self, outcome: &Outcome) {
        self.report(0..self.add_target(), outcome);
    }

    /// Registers a target, and returns how many outcomes it must report.
    pub(super) fn add_target(&self) -> usize {
        let mut progress = self.progress.lock();
        progress.awaited_count += progress.outcomes.len();
        progress.outcomes.len()
    }

    pub(super) fn report(&self, positions: impl Iterator<Item = usize>, outcome: &Outcome) {
        let mut progress = self.progress.lock();
        for position in positions {
            progress.awaited_count -= 1;
            if outcome.rank() > progress.outcomes[position].rank() {
                progress.outcomes[position] = outcome.clone();
            }
        }
        drop(progress);
        if let Some(listener) = &self.listener
            && outcome.rank() > Outcome::Stored.rank()
        {
            listener.note_failure(outcome);
        }
    }

    pub(super) fn outlasts_pushback(&self) -> bool {
        self.listener.as_ref().is_some_and(|listener| listener.outlasts_pushback())
    }

    pub(super) fn pin(&self) -> Option<&QueuePin> {
        self.listener.as_ref()?.pin()
    }

    pub(super) fn is_withdrawn(&self) -> bool {
        self.listener.as_ref().is_some_and(|listener| listener.is_withdrawn())
    }
}

impl Drop for Publication {
    fn drop(&mut self) {
        let Progress { outcomes, awaited_count } = self.progress.get_mut();
        if *awaited_count > 0 {
            let message = "the task that sent the message has ended".to_owned();
            outcomes.fill(Outcome::failed(Error::OutcomeUnknown { message }));
        }
        if let Some(listener) = self.listener.take() {
            listener.finish(std::mem::take(outcomes));
        }
    }
}
