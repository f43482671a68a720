//! The blocking versions of [`crate::Consumer`], [`crate::Delivery`] and [`crate::Receiver`].

use std::ops::Deref;
use std::time::Duration;

use super::Engine;
use crate::error::Error;

/// A blocking [`crate::Consumer`]: an iterator over deliveries. It ends only when the consumer is closed or
/// the server rejects it permanently.
///
/// A background thread extends the leases of the deliveries that you hold, for up to `max_processing`, even
/// while your code blocks.
pub struct Consumer {
    engine: Engine,
    consumer: crate::Consumer,
}

impl Consumer {
    pub(super) fn new(engine: Engine, consumer: crate::Consumer) -> Self {
        Self { engine, consumer }
    }

    /// Waits up to `wait` for the next delivery. Returns `None` on a timeout, or if the consumer has ended.
    #[inline]
    pub fn next_within(&mut self, wait: Duration) -> Option<Result<Delivery, Error>> {
        let next = self.engine.wait(async { tokio::time::timeout(wait, self.consumer.next()).await });
        Some(next.ok()??.map(|delivery| Delivery { engine: self.engine.clone(), delivery }))
    }

    /// Changes the window. A window of 0 messages pauses the consumer. See [`crate::Consumer::set_window`].
    pub fn set_window(&self, messages: u32, bytes: u64) {
        self.consumer.set_window(messages, bytes);
    }

    /// Closes the consumer, and immediately returns all unsettled deliveries to the queue.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Consumer::close`].
    #[inline]
    pub fn close(self) -> Result<(), Error> {
        self.engine.wait(self.consumer.close())
    }
}

impl Iterator for Consumer {
    type Item = Result<Delivery, Error>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let next = self.engine.wait(self.consumer.next())?;
        Some(next.map(|delivery| Delivery { engine: self.engine.clone(), delivery }))
    }
}

/// A received message and its lease. It dereferences to [`crate::Delivery`], but settling blocks until the
/// server has responded.
pub struct Delivery {
    engine: Engine,
    delivery: crate::Delivery,
}

impl Delivery {
    /// Acknowledges the message, which removes it from the queue.
    ///
    /// # Errors
    /// Returns the errors described at [`crate::Settlement`].
    #[inline]
    pub fn ack(self) -> Result<(), Error> {
        self.engine.wait(self.delivery.ack())
    }

    /// Returns the message to the queue, to be redelivered after `delay`.
    ///
    /// # Errors
    /// Returns the errors described at [`crate::Settlement`].
    #[inline]
    pub fn nack(self, delay: Duration) -> Result<(), Error> {
        self.engine.wait(self.delivery.nack(delay))
    }

    /// Rejects the message permanently: it goes to the dead-letter target, or is dropped if the queue has
    /// none.
    ///
    /// # Errors
    /// Returns the errors described at [`crate::Settlement`].
    #[inline]
    pub fn reject(self) -> Result<(), Error> {
        self.engine.wait(self.delivery.reject())
    }

    /// Rejects the message, and records the reason in the dead letter.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Delivery::reject_with`].
    #[inline]
    pub fn reject_with(self, details: crate::RejectDetails) -> Result<(), Error> {
        self.engine.wait(self.delivery.reject_with(details))
    }

    /// Extends the lease to `lease` from now, or to its original length if `lease` is `None`.
    ///
    /// # Errors
    /// Returns the errors described at [`crate::Settlement`].
    #[inline]
    pub fn extend(&self, lease: Option<Duration>) -> Result<(), Error> {
        self.engine.wait(self.delivery.extend(lease))
    }
}

impl Deref for Delivery {
    type Target = crate::Delivery;

    fn deref(&self) -> &crate::Delivery {
        &self.delivery
    }
}

/// Polls a queue for messages with blocking calls. See [`crate::Receiver`].
pub struct Receiver {
    engine: Engine,
    receiver: crate::Receiver,
}

impl Receiver {
    pub(super) fn new(engine: Engine, receiver: crate::Receiver) -> Self {
        Self { engine, receiver }
    }

    /// Sets the lease of the deliveries. Default: the queue's lease.
    #[must_use]
    pub fn lease(self, lease: Duration) -> Self {
        Self { receiver: self.receiver.lease(lease), ..self }
    }

    /// Receives only messages that match this [selector](crate::ConsumerBuilder::selector).
    #[must_use]
    pub fn selector(self, selector: impl Into<String>) -> Self {
        Self { receiver: self.receiver.selector(selector), ..self }
    }

    /// Receives up to `messages` messages (1 to 1,024). Blocks for up to `wait` until the first one arrives.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Receiver::receive`].
    #[inline]
    pub fn receive(&self, messages: u32, wait: Duration) -> Result<Vec<Delivery>, Error> {
        let deliveries = self.engine.wait(self.receiver.receive(messages, wait))?;
        let own = |delivery| Delivery { engine: self.engine.clone(), delivery };
        Ok(deliveries.into_iter().map(own).collect())
    }
}

impl std::fmt::Debug for Consumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("blocking::Consumer").field(&self.consumer).finish()
    }
}

impl std::fmt::Debug for Delivery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.delivery.fmt(f)
    }
}

impl std::fmt::Debug for Receiver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("blocking::Receiver").field("id", &self.receiver.id()).finish_non_exhaustive()
    }
}
