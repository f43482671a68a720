//! The futures through which callers await the result of a send.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::error::Error;
use crate::message::Sent;

/// A future for the result of an enqueued message.
///
/// It resolves when the message is on disk on a majority of the replicas, when the send has definitely
/// failed, or at the send deadline.
///
/// [`Error::OutcomeUnknown`] means that the message may have been appended, or may still be. Any other error
/// means that it was not appended.
#[derive(Debug)]
pub struct Confirmation(pub(super) ConfirmationReceiver<Sent>);

/// A future for the result of an enqueued batch. It works like [`Confirmation`], and yields one [`Sent`] for
/// each message.
#[derive(Debug)]
pub struct BatchConfirmation(pub(super) ConfirmationReceiver<Vec<Sent>>);

impl Future for Confirmation {
    type Output = Result<Sent, Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll(cx)
    }
}

impl Future for BatchConfirmation {
    type Output = Result<Vec<Sent>, Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll(cx)
    }
}

/// The first error whose confirmation the caller dropped. `flush` returns it.
#[derive(Clone, Debug, Default)]
pub(super) struct UnreportedError(Arc<Mutex<Option<Error>>>);

impl UnreportedError {
    pub(super) fn note(&self, error: &Error) {
        self.0.lock().get_or_insert_with(|| error.clone());
    }

    pub(super) fn take(&self) -> Option<Error> {
        self.0.lock().take()
    }
}

/// The receiving half of a confirmation. An error that arrives but is never read is kept for `flush`.
#[derive(Debug)]
pub(super) struct ConfirmationReceiver<T> {
    receiver: oneshot::Receiver<Result<T, Error>>,
    unreported: UnreportedError,
}

impl<T> ConfirmationReceiver<T> {
    pub(super) fn new(receiver: oneshot::Receiver<Result<T, Error>>, unreported: UnreportedError) -> Self {
        Self { receiver, unreported }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<T, Error>> {
        Poll::Ready(ready!(Pin::new(&mut self.receiver).poll(cx)).unwrap_or_else(|_| Err(producer_dropped())))
    }
}

impl<T> Drop for ConfirmationReceiver<T> {
    fn drop(&mut self) {
        // Close the channel first, so that no error is lost: a later one fails to send and is recorded by the
        // sender, and an earlier one is still in the channel.
        self.receiver.close();
        if let Ok(Err(error)) = self.receiver.try_recv() {
            self.unreported.note(&error);
        }
    }
}

pub(super) fn producer_dropped() -> Error {
    Error::OutcomeUnknown {
        message: String::from("the producer was dropped before the confirmation arrived"),
    }
}

/// The sending half of a confirmation, held by the producer.
pub(super) enum ConfirmationSender {
    Single(oneshot::Sender<Result<Sent, Error>>),
    Batch(oneshot::Sender<Result<Vec<Sent>, Error>>),
    /// The caller already has its result, for example because the send timed out.
    Resolved,
}

impl ConfirmationSender {
    /// Whether the caller has no result yet.
    pub(super) fn is_unresolved(&self) -> bool {
        !matches!(self, Self::Resolved)
    }

    /// Consumes `count` of the server's results and sends them to the caller, if it is still waiting. Returns
    /// the sequence if this is a single message.
    pub(super) fn resolve(&mut self, sent: &mut dyn Iterator<Item = Sent>, count: usize) -> Option<u64> {
        match std::mem::replace(self, Self::Resolved) {
            Self::Single(sender) => {
                let one = sent.next().expect("the response to a batch covers all its messages");
                let _unwanted = sender.send(Ok(one));
                Some(one.sequence)
            }
            Self::Batch(sender) => {
                let _unwanted = sender.send(Ok(sent.take(count).collect()));
                None
            }
            Self::Resolved => {
                // Skip this caller's results, so that the next caller in the batch gets its own.
                let _skipped = sent.take(count).count();
                None
            }
        }
    }

    /// Sends an error to the caller. Returns `false` if the caller has dropped its confirmation.
    pub(super) fn fail(&mut self, error: Error) -> bool {
        match std::mem::replace(self, Self::Resolved) {
            Self::Single(sender) => sender.send(Err(error)).is_ok(),
            Self::Batch(sender) => sender.send(Err(error)).is_ok(),
            Self::Resolved => true,
        }
    }
}
