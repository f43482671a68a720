//! Traits that abstract a message system's client, so that the same load can run against different systems.
//!
//! A confirmed message is as safe as the system makes it; for Phalanx, it is on disk on a majority. Each
//! producer and each consumer has its own connection, as separate programs would.

mod phalanx;

pub use phalanx::Phalanx;

use std::time::Duration;

use crate::Error;

/// Why a send was not confirmed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendError {
    /// The message was not stored. The producer can continue.
    Refused {
        /// Delay before the next attempt, if the system named one.
        retry_after: Option<Duration>,
        /// Error message of the system.
        message: String,
    },
    /// The message may have been stored. The producer can continue.
    Unknown {
        /// Error message of the system.
        message: String,
    },
    /// The message may have been stored, and the producer cannot be used any more.
    Broken {
        /// Error message of the system.
        message: String,
    },
}

/// A message system under load. Clones share the connection that `connect` has opened.
pub trait Target: Clone + Send + Sync + 'static {
    /// Its producers.
    type Producer: Producer;
    /// Its consumers.
    type Consumer: Consumer;

    /// Creates a queue with the strongest durability that the system offers.
    fn create_queue(&self, queue: &str) -> impl Future<Output = Result<(), Error>> + Send;

    /// Deletes a queue with its messages.
    fn delete_queue(&self, queue: &str) -> impl Future<Output = Result<(), Error>> + Send;

    /// Opens a producer that never has more than `window` unconfirmed messages.
    fn producer(
        &self,
        queue: &str,
        window: usize,
    ) -> impl Future<Output = Result<Self::Producer, Error>> + Send;

    /// Opens a consumer that never has more than `window` messages in flight.
    fn consumer(
        &self,
        queue: &str,
        window: usize,
    ) -> impl Future<Output = Result<Self::Consumer, Error>> + Send;
}

/// Sends to one queue, in order.
pub trait Producer: Send + 'static {
    /// Resolves when the message is confirmed, or has failed.
    type Confirmation: Future<Output = Result<(), SendError>> + Send + Unpin + 'static;

    /// Sends a message. Messages are sent in the order of the calls.
    fn send(&mut self, body: Vec<u8>) -> impl Future<Output = Result<Self::Confirmation, SendError>> + Send;

    /// Closes the producer. No message may be in flight.
    fn close(self) -> impl Future<Output = Result<(), Error>> + Send;
}

/// Receives messages from one queue, which it may share with other consumers.
pub trait Consumer: Send + 'static {
    /// Its deliveries.
    type Delivery: Delivery;

    /// Waits for the next delivery; `None`: there will be none. The future can be dropped without losing a
    /// message.
    fn next(&mut self) -> impl Future<Output = Result<Option<Self::Delivery>, Error>> + Send;

    /// Closes the consumer, after its acknowledgements were sent.
    fn close(self) -> impl Future<Output = Result<(), Error>> + Send;
}

/// A delivered message that is not settled yet.
pub trait Delivery: Send {
    /// The body of the message.
    fn body(&self) -> &[u8];

    /// Whether the system says that the message was delivered before. Called only for messages that are out
    /// of order.
    fn is_repeated(&self) -> bool;

    /// Acknowledges this message alone, without waiting for a response.
    fn ack(self) -> impl Future<Output = Result<(), Error>> + Send;
}
