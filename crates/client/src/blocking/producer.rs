//! The blocking version of [`crate::Producer`].

use super::Engine;
use crate::error::Error;
use crate::message::{Message, Sent};

/// Sends messages to one queue or topic with blocking calls. See [`crate::Producer`].
#[derive(Clone)]
pub struct Producer {
    engine: Engine,
    producer: crate::Producer,
}

impl Producer {
    pub(super) fn new(engine: Engine, producer: crate::Producer) -> Self {
        Self { engine, producer }
    }

    /// Sends a message and blocks until it is on disk on a majority of the replicas.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Producer::send`].
    pub fn send(&self, message: impl Into<Message>) -> Result<Sent, Error> {
        self.engine.wait(self.producer.send(message))
    }

    /// Adds a message to the window, and blocks only while the window is full. Use the result to wait for the
    /// confirmation, or drop it.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Producer::enqueue`].
    pub fn enqueue(&self, message: impl Into<Message>) -> Result<Confirmation, Error> {
        let confirmation = self.engine.wait(self.producer.enqueue(message))?;
        Ok(Confirmation { engine: self.engine.clone(), confirmation })
    }

    /// Sends a batch, which is appended atomically, and blocks until it is confirmed.
    ///
    /// # Errors
    /// Returns the errors of [`crate::Producer::enqueue_batch`] and of [`crate::BatchConfirmation`].
    pub fn send_batch<I>(&self, messages: I) -> Result<Vec<Sent>, Error>
    where
        I: IntoIterator,
        I::Item: Into<Message>,
    {
        self.engine.wait(async { self.producer.enqueue_batch(messages).await?.await })
    }

    /// Blocks until all messages that were enqueued before this call are confirmed or have failed.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Producer::flush`].
    #[inline]
    pub fn flush(&self) -> Result<(), Error> {
        self.engine.wait(self.producer.flush())
    }

    /// Flushes, then closes this producer and all its clones.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Producer::flush`].
    #[inline]
    pub fn close(self) -> Result<(), Error> {
        self.engine.wait(self.producer.close())
    }
}

/// The pending result of an enqueued message. See [`crate::Confirmation`].
pub struct Confirmation {
    engine: Engine,
    confirmation: crate::Confirmation,
}

impl Confirmation {
    /// Blocks until the message is confirmed or has failed.
    ///
    /// # Errors
    /// Returns the errors described at [`crate::Confirmation`].
    #[inline]
    pub fn wait(self) -> Result<Sent, Error> {
        self.engine.wait(self.confirmation)
    }
}

impl std::fmt::Debug for Producer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("blocking::Producer").field(&self.producer).finish()
    }
}

impl std::fmt::Debug for Confirmation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("blocking::Confirmation").field(&self.confirmation).finish()
    }
}
