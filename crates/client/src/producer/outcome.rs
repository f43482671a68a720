//! Applies the server's confirmations, and the end of a stream, to the batches in flight.
//!
//! Invariant: a message is reported as not appended in only two cases: the server said so for its batch
//! number, or the message was never sent under a number that the server may have accepted. In all other cases
//! its outcome is unknown.

use bytes::Bytes;
use phalanx_proto::v1;

use super::state::{Batch, State};
use crate::error::Error;
use crate::id::Id;
use crate::message::sent_results;
use crate::status::{ErrorClass, Failure};

/// How many consecutive streams may end with a gap in the batch numbers and without a confirmation. After
/// that, the client assumes that the server has forgotten the producer.
const GAPS_MAX: u32 = 2;

/// How a stream ended.
#[derive(Clone, Debug)]
pub(super) struct StreamEnd {
    pub(super) failure: Failure,
    /// Whether the server rejected the first batch in flight, as opposed to the whole stream.
    pub(super) is_front_rejected: bool,
}

impl From<Failure> for StreamEnd {
    fn from(failure: Failure) -> Self {
        Self { failure, is_front_rejected: false }
    }
}

impl State {
    /// Applies one confirmation to the first batch in flight. Returns `Err` if the stream must end.
    pub(super) fn confirm(&mut self, confirmation: v1::Confirmation, address: &str) -> Result<(), StreamEnd> {
        let protocol = |what| Err(Failure::broken_protocol(address, what).into());
        let Some(front) = self.in_flight.front() else { return Ok(()) };
        if confirmation.number < front.number {
            return Ok(());
        }
        if confirmation.number > front.number || self.sent_count == 0 {
            return protocol("a confirmation out of order");
        }
        match confirmation.result {
            None => return protocol("a confirmation without a result"),
            Some(v1::confirmation::Result::Sent(response)) => {
                let (mut batch, count) = self.take_front();
                let mut sent = sent_results(&response, count);
                for waiter in &mut batch.waiters {
                    waiter.resolve(&mut sent, &mut self.deferred_metrics);
                }
            }
            Some(v1::confirmation::Result::Failure(failure)) => {
                let rejection = Failure::from_stream(&failure);
                // The server still expects this batch number, so all later batches would leave a gap.
                if !failure.consumed {
                    return Err(StreamEnd { failure: rejection, is_front_rejected: true });
                }
                if self.split_front() {
                    self.next_number = confirmation.number + 1;
                    self.renumber();
                } else {
                    self.fail_front(rejection.error);
                }
            }
        }
        self.gap_count = 0;
        Ok(())
    }

    /// Fails the first batch in flight, which was certainly not appended.
    fn fail_front(&mut self, error: Error) {
        let (mut batch, count) = self.take_front();
        let error = self.error_for_batch(error, batch.waiters.len(), count);
        self.fail(&mut batch, &error);
    }

    /// Chooses the error for the callers of a rejected batch.
    ///
    /// If several callers share the batch, the client cannot tell whose message is invalid or unroutable. It
    /// then turns batching off, so that the next bad message fails alone.
    fn error_for_batch(&mut self, error: Error, callers: usize, messages: usize) -> Error {
        match error {
            Error::Invalid { message } | Error::Unroutable { message } if callers > 1 => {
                self.coalesce = 1;
                Error::BatchRefused { message: format!("one of {messages} messages: {message}") }
            }
            error => error,
        }
    }

    /// Removes the first batch in flight from the window. Returns it with its number of messages.
    fn take_front(&mut self) -> (Batch, usize) {
        let batch = self.in_flight.pop_front().expect("the caller checked that there is one");
        self.sent_count = self.sent_count.saturating_sub(1);
        self.release(&batch);
        let count = batch.messages.len();
        (batch, count)
    }

    fn fail(&mut self, batch: &mut Batch, error: &Error) {
        for waiter in &mut batch.waiters {
            waiter.fail(error, &mut self.deferred_metrics, &self.unreported);
        }
        self.stop();
    }

    /// Processes the end of a stream, or a failed attempt to open one, and prepares for the next stream.
    pub(super) fn stream_ended(&mut self, end: &StreamEnd, new_id: impl FnOnce() -> Id) {
        let sent_count = std::mem::take(&mut self.sent_count);
        // If the server rejected a whole frame that carried a single batch, that batch is the cause.
        let is_frame_rejected = sent_count == 1 && matches!(end.failure.error, Error::Invalid { .. });
        let is_front_rejected = end.is_front_rejected || is_frame_rejected;
        // The server accepts batches in order. If it rejected the first unconfirmed batch, it also rejected
        // all later ones, because they would leave a gap, so no outcome is unknown. There is one exception:
        // the server rejected the batch before it reached the log, but an earlier stream had appended it.
        // Then there was no gap, and the later batches may have been appended too.
        let front_may_be_appended = self.in_flight.front().is_some_and(|front| front.outcome_unknown);
        let had_no_gap = end.failure.class == ErrorClass::Retryable && front_may_be_appended;
        if !is_front_rejected || had_no_gap || end.failure.class == ErrorClass::OutcomeUnknown {
            self.in_flight.iter_mut().take(sent_count).for_each(|batch| batch.outcome_unknown = true);
        }
        if end.failure.class != ErrorClass::Refused {
            return;
        }
        match &end.failure.error {
            // A batch may have been lost between a forwarding node and the leader. The next stream resends
            // all batches. If the gap persists, the server has forgotten the producer.
            Error::SequenceGap { .. } if self.gap_count < GAPS_MAX => self.gap_count += 1,
            error @ (Error::SequenceGap { .. } | Error::ProducerForgotten { .. }) => {
                self.restart_with_new_id(error, new_id())
            }
            error if !is_front_rejected || error.ends_producer() => self.fail_everything(error, new_id()),
            error => self.reject_front(error.clone(), new_id),
        }
    }

    /// Handles a rejection of the first batch in flight that did not consume the batch's number.
    fn reject_front(&mut self, error: Error, new_id: impl FnOnce() -> Id) {
        match self.in_flight.front() {
            None => {}
            // An earlier stream may have appended this batch, so its number must not be reused for another
            // batch.
            Some(front) if front.outcome_unknown => self.restart_with_new_id(&error, new_id()),
            Some(front) => {
                self.next_number = front.number;
                if !self.split_front() {
                    self.fail_front(error);
                }
                self.renumber();
            }
        }
    }

    /// Gives the batches in flight consecutive numbers from `next_number`, because the server allows no gaps.
    fn renumber(&mut self) {
        for batch in &mut self.in_flight {
            batch.number = self.next_number;
            self.next_number += 1;
        }
    }

    /// Switches to a new producer id, because the old one cannot be used safely. Batches that may have been
    /// appended fail with an unknown outcome, and the others are resent under the new id.
    fn restart_with_new_id(&mut self, error: &Error, id: Id) {
        while let Some(mut batch) = self.in_flight.pop_front_if(|batch| batch.outcome_unknown) {
            self.release(&batch);
            self.fail(&mut batch, &error.clone().into_unknown());
        }
        self.producer_id = id;
        self.next_number = 1;
        self.renumber();
    }

    /// Fails all messages in the window, after an error that would affect each of them.
    fn fail_everything(&mut self, error: &Error, id: Id) {
        while let Some(mut batch) = self.in_flight.pop_front() {
            self.release(&batch);
            let final_error =
                if batch.outcome_unknown { error.clone().into_unknown() } else { error.clone() };
            self.fail(&mut batch, &final_error);
        }
        while let Some(item) = self.unsent.pop() {
            self.fail_item(item, error);
        }
        self.producer_id = id;
        self.next_number = 1;
    }
}

/// Implements [`ProducerBuilder::stop_on_refusal`](super::ProducerBuilder::stop_on_refusal). It relies on
/// there being one unconfirmed batch at a time: no later batch was ever sent to any leader.
impl State {
    /// With `stop_on_refusal`, closes the producer after a failed send, and fails all later messages without
    /// sending them.
    pub(super) fn stop(&mut self) {
        if !self.stop_on_refusal {
            return;
        }
        self.closed = true;
        self.has_stopped = true;
        let error = Error::BatchRefused { message: String::from("an earlier message was not stored") };
        // If the first batch may have been appended, keep retrying it until its outcome is known.
        let unresolved_count = usize::from(
            self.sent_count > 0 || self.in_flight.front().is_some_and(|front| front.outcome_unknown),
        );
        while self.in_flight.len() > unresolved_count {
            let Some(mut batch) = self.in_flight.remove(unresolved_count) else { break };
            self.release(&batch);
            for waiter in &mut batch.waiters {
                waiter.fail(&error, &mut self.deferred_metrics, &self.unreported);
            }
        }
        while let Some(item) = self.unsent.pop() {
            self.fail_item(item, &error);
        }
    }

    /// With `stop_on_refusal`, splits the rejected first batch in halves, to find the offending message by
    /// bisection. Returns `false` if it did not split the batch.
    fn split_front(&mut self) -> bool {
        let is_bisecting = self.stop_on_refusal && !self.has_stopped;
        let Some(mut first) = self.in_flight.pop_front_if(|front| is_bisecting && front.waiters.len() > 1)
        else {
            return false;
        };
        let half = first.waiters.len() / 2;
        let messages = first.messages.split_off(half);
        let waiters = first.waiters.split_off(half);
        let bytes = messages.iter().map(Bytes::len).sum::<usize>().min(first.bytes);
        first.bytes -= bytes;
        first.outcome_unknown = false;
        self.in_flight.push_front(Batch { number: 0, messages, bytes, waiters, outcome_unknown: false });
        self.in_flight.push_front(first);
        self.sent_count = 0;
        true
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::message::Message;
    use crate::metrics::QueueMetrics;
    use crate::producer::window::{Window, WindowLimits};
    use crate::router::QueueKey;

    fn rejection(reason: &str) -> StreamEnd {
        let failure = v1::Failure { reason: reason.to_owned(), ..v1::Failure::default() };
        StreamEnd { failure: Failure::from_stream(&failure), is_front_rejected: true }
    }

    #[tokio::test]
    async fn what_follows_a_batch_that_an_earlier_stream_may_have_brought_in_may_have_been_taken_too() {
        let limits = WindowLimits { coalesce: 1, ..WindowLimits::default() };
        let queue = QueueKey { namespace: "default".into(), name: "q".into() };
        let window = Window::new(limits, Id::from_u128(1), QueueMetrics::new(queue, None), None);
        let new_id = || Id::from_u128(2);
        let first = window.enqueue(Message::new("a")).await.unwrap();
        assert_eq!(window.lock().next_frame().len(), 1);
        window.lock().stream_ended(&Failure::stream_ended("node").into(), new_id);
        let second = window.enqueue(Message::new("b")).await.unwrap();
        assert_eq!(window.lock().next_frame().len(), 2);
        // The server rejected the first batch of the second stream before it reached the log. It may have
        // that batch from the first stream, in which case there was no gap before the second batch.
        window.lock().stream_ended(&rejection("OVERLOADED"), new_id);
        assert_eq!(window.lock().next_frame().len(), 2);
        window.lock().stream_ended(&rejection("INVALID_ARGUMENT"), new_id);
        for outcome in [first.now_or_never(), second.now_or_never()] {
            assert!(matches!(outcome, Some(Err(Error::OutcomeUnknown { .. }))), "{outcome:?}");
        }
        assert!(!window.lock().has_work(), "nothing is sent under another identity");
    }
}
