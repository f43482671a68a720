//! The error type of handlers, which determines what happens to a message that was not processed.

use std::fmt;
use std::time::Duration;

use crate::limits;

/// The error type of a [`Consumer::for_each_concurrent`](crate::Consumer::for_each_concurrent) handler. It
/// says why the message was not processed, and whether to retry, defer or reject it.
///
/// Every error converts into a `Nack` that retries the message after 1 s, so `?` works in handlers:
///
/// ```
/// use std::sync::Arc;
/// use std::time::Duration;
///
/// use phalanx_client::{Delivery, Nack};
///
/// async fn handle(delivery: Arc<Delivery>) -> Result<(), Nack> {
///     let text = std::str::from_utf8(delivery.body()).map_err(Nack::reject)?; // rejected for good
///     let count: u32 = text.parse()?; // delivered again after 1 s
///     if count > 100 {
///         return Err(Nack::after(Duration::from_secs(60)).because("too many for now"));
///     }
///     Ok(())
/// }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Nack {
    pub(super) action: NackAction,
    reason: Option<String>,
}

/// What happens to the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NackAction {
    Retry(Duration),
    Release,
    Defer,
    Reject,
    RejectWithCause,
}

impl Nack {
    /// Returns the message to its position in the queue, to be redelivered after `delay` (at most 12 h). With
    /// zero, the queue's back-off applies; if the queue has none, the message is available immediately.
    pub fn after(delay: Duration) -> Self {
        Self { action: NackAction::Retry(delay), reason: None }
    }

    /// Returns the message immediately, without counting the delivery as an attempt. Use it when the worker
    /// is at fault rather than the message. See [`Delivery::release`](crate::Delivery::release).
    pub fn release(reason: impl fmt::Display) -> Self {
        Self { action: NackAction::Release, reason: Some(reason.to_string()) }
    }

    /// Parks the message until a consumer requests it by its sequence. See
    /// [`Delivery::defer`](crate::Delivery::defer).
    pub fn defer() -> Self {
        Self { action: NackAction::Defer, reason: None }
    }

    /// Rejects the message permanently: it goes to the dead-letter target, or is dropped if the queue has
    /// none.
    pub fn reject(reason: impl fmt::Display) -> Self {
        Self { action: NackAction::Reject, reason: Some(reason.to_string()) }
    }

    /// Rejects the message like [`Self::reject`], and stores the reason in the dead letter's header
    /// `phalanx-dead-letter-cause`.
    pub fn reject_with_cause(reason: impl fmt::Display) -> Self {
        Self { action: NackAction::RejectWithCause, reason: Some(reason.to_string()) }
    }

    /// Sets the reason that the client logs. Only [`Self::reject_with_cause`] also sends it to the server.
    pub fn because(mut self, reason: impl fmt::Display) -> Self {
        self.reason = Some(reason.to_string());
        self
    }

    /// Returns the redelivery delay, or `None` if the message is released, rejected or deferred.
    #[must_use]
    pub fn delay(&self) -> Option<Duration> {
        if let NackAction::Retry(delay) = self.action { Some(delay) } else { None }
    }

    /// Returns the reason that the client logs.
    #[must_use]
    pub fn reason(&self) -> Option<&str> {
        self.reason.as_deref()
    }
}

impl<E: std::error::Error> From<E> for Nack {
    fn from(error: E) -> Self {
        Self::after(limits::NACK_DELAY).because(error)
    }
}
