//! Sends a stream of messages and returns a stream of results.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::Stream;
use futures::future::BoxFuture;

use super::confirmation::Confirmation;
use super::{NotEnqueued, Producer};
use crate::error::Error;
use crate::message::{Message, Sent};

/// A stream of send results, in the order of the input messages. Created by [`Producer::send_all`].
///
/// Dropping it stops the pulling of messages. Messages that it has already enqueued are still sent, as long
/// as a clone of the producer exists.
#[must_use = "streams do nothing unless polled"]
pub struct SendAll<S> {
    producer: Producer,
    /// The input stream, or `None` once it has ended or a fatal error has stopped the sending.
    input: Option<Pin<Box<S>>>,
    /// The `enqueue` call of a message that is waiting for room in the window.
    pending_enqueue: Option<BoxFuture<'static, Result<Confirmation, Error>>>,
    results: VecDeque<PendingResult>,
    results_max: usize,
}

enum PendingResult {
    Confirmation(Confirmation),
    Error(Error),
}

impl<S> SendAll<S>
where
    S: Stream,
    S::Item: Into<Message>,
{
    pub(super) fn new(producer: Producer, messages: S) -> Self {
        let results_max = producer.inner.windows[0].limits.messages;
        Self {
            producer,
            input: Some(Box::pin(messages)),
            pending_enqueue: None,
            results: VecDeque::new(),
            results_max,
        }
    }

    /// Pulls and enqueues messages until the window is full or the input has none ready.
    fn fill(&mut self, cx: &mut Context<'_>) {
        if self.producer.inner.windows.iter().any(|window| window.has_stopped()) {
            self.input = None;
        }
        while self.results.len() < self.results_max {
            if let Some(enqueue) = &mut self.pending_enqueue {
                let Poll::Ready(result) = enqueue.as_mut().poll(cx) else { return };
                self.pending_enqueue = None;
                self.push_result(result);
                continue;
            }
            let Some(input) = &mut self.input else { return };
            match input.as_mut().poll_next(cx) {
                Poll::Ready(Some(message)) => self.send(message.into()),
                Poll::Ready(None) => self.input = None,
                Poll::Pending => return,
            }
        }
    }

    fn send(&mut self, message: Message) {
        match self.producer.try_enqueue(message).map_err(|refused| *refused) {
            Ok(confirmation) => self.push_result(Ok(confirmation)),
            Err(NotEnqueued { error: Some(error), .. }) => self.push_result(Err(error)),
            Err(NotEnqueued { message, error: None }) => {
                let producer = self.producer.clone();
                self.pending_enqueue = Some(Box::pin(async move { producer.enqueue(message).await }));
            }
        }
    }

    fn push_result(&mut self, result: Result<Confirmation, Error>) {
        let pending = match result {
            Ok(confirmation) => PendingResult::Confirmation(confirmation),
            Err(error) => {
                self.stop_after(&error);
                PendingResult::Error(error)
            }
        };
        self.results.push_back(pending);
    }

    /// Stops pulling messages if each of them would fail with the same error.
    fn stop_after(&mut self, error: &Error) {
        if error.ends_producer() {
            self.input = None;
        }
    }
}

impl<S> Stream for SendAll<S>
where
    S: Stream,
    S::Item: Into<Message>,
{
    type Item = Result<Sent, Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.fill(cx);
        let is_finished = self.input.is_none() && self.pending_enqueue.is_none();
        let result = match self.results.front_mut() {
            Some(PendingResult::Confirmation(confirmation)) => match Pin::new(confirmation).poll(cx) {
                Poll::Ready(result) => result,
                Poll::Pending => return Poll::Pending,
            },
            Some(PendingResult::Error(error)) => Err(error.clone()),
            None if is_finished => return Poll::Ready(None),
            None => return Poll::Pending,
        };
        self.results.pop_front();
        if let Err(error) = &result {
            self.stop_after(error);
        }
        Poll::Ready(Some(result))
    }
}

impl<S> fmt::Debug for SendAll<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SendAll").field("results", &self.results.len()).finish_non_exhaustive()
    }
}
