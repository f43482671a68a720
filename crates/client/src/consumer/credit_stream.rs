//! The [`CreditStream`]: credit-based delivery from an ordinary or a partitioned queue.

use std::fmt;

use futures::future::BoxFuture;

use super::stream_core::Reconnect;
use super::{ConsumerBuilder, EncodedDelivery, EncodedStream, StreamEvent};
use crate::error::Error;
use crate::id::Id;
use crate::limits;
use crate::receive::ReceivedMessage;

/// A consumer with credit-based flow control: it delivers as many messages as it has credit for, whether or
/// not earlier ones are settled. Created by [`ConsumerBuilder::open_with_credit`].
///
/// The stream makes progress only while [`next`](Self::next) is polled, so keep polling it, even without
/// credit. Leases are not extended automatically, and they outlive the stream. Settle deliveries with
/// [`settle_as`](crate::Client::settle_as).
///
/// ```
/// # phalanx_memory::example(async |client| {
/// use phalanx_client::{CreditEvent, SettleItem};
///
/// let mut stream = client.consumer("orders").open_with_credit().await?;
/// stream.set_credit(10);
/// stream.drain(); // only what is there now
/// while let CreditEvent::Deliveries(messages) = stream.next().await? {
///     let acks: Vec<_> = messages.iter().map(|message| SettleItem::ack(message.token)).collect();
///     client.settle_as("orders", stream.id(), &acks).await?;
/// }
/// stream.close().await?;
/// # Ok(())
/// # });
/// ```
pub struct CreditStream {
    stream: EncodedStream,
}

/// An event returned by [`CreditStream::next`].
#[derive(Debug)]
#[non_exhaustive]
pub enum CreditEvent {
    /// One or more messages, each of which has used one credit. Tokens increase within a queue or part.
    Deliveries(Vec<ReceivedMessage>),
    /// The [drain](CreditStream::drain) is complete, and the credit is 0.
    Drained,
}

impl ConsumerBuilder {
    /// Attaches a consumer with credit-based flow control. It starts without credit, so call
    /// [`CreditStream::set_credit`] to receive messages.
    ///
    /// The [window](Self::window) still limits the messages in flight. Requires feature level 9.
    ///
    /// # Errors
    /// Returns the same errors as [`open`](Self::open), and [`Error::Invalid`] if
    /// [`auto_ack`](Self::auto_ack) is set.
    pub async fn open_with_credit(self) -> Result<CreditStream, Error> {
        if self.auto_ack {
            return Err(Error::Invalid {
                message: String::from("auto_ack: is not supported by open_with_credit"),
            });
        }
        Ok(CreditStream { stream: self.keep_leases(true).open_streams(Reconnect::WithinDeadline, 0).await? })
    }
}

impl CreditStream {
    /// Returns the id of the consumer.
    #[must_use]
    pub fn id(&self) -> Id {
        self.stream.id()
    }

    /// Replaces the remaining credit, so that [`next`](Self::next) returns up to `messages` more messages. It
    /// also cancels a drain.
    ///
    /// If you lower the credit, excess deliveries are released, which does not count as an attempt.
    pub fn set_credit(&mut self, messages: u32) {
        self.stream.set_credit(messages);
    }

    /// Uses the credit for the messages that are ready now, and discards the rest of the credit.
    /// [`CreditEvent::Drained`] follows the last of those messages.
    pub fn drain(&mut self) {
        self.stream.drain();
    }

    /// Waits for the next event. This method is cancel safe: dropping the future loses no event.
    ///
    /// # Errors
    /// Returns the error that ended the stream permanently: either the server rejected the consumer, for
    /// example with [`Error::is_hold_lost`], or no node could serve it within the
    /// [`open_deadline`](ConsumerBuilder::open_deadline).
    pub async fn next(&mut self) -> Result<CreditEvent, Error> {
        loop {
            match self.stream.next().await? {
                StreamEvent::Deliveries(run) => {
                    return Ok(CreditEvent::Deliveries(run.iter().map(EncodedDelivery::decode).collect()));
                }
                StreamEvent::Drained => return Ok(CreditEvent::Drained),
                StreamEvent::LeasesEnded(_) | StreamEvent::Interrupted | StreamEvent::Settled => {}
            }
        }
    }

    /// Closes the stream, and releases the deliveries that [`next`](Self::next) has not returned yet.
    ///
    /// # Errors
    /// Returns the same errors as [`next`](Self::next), and [`Error::OutcomeUnknown`] after a timeout of 5 s.
    /// The unread deliveries then return to the queue when their leases end.
    pub async fn close(mut self) -> Result<(), Error> {
        self.stop().await
    }

    /// Sets the credit to 0 and releases the unread deliveries like [`close`](Self::close), but keeps the
    /// stream attached.
    ///
    /// # Errors
    /// Returns the same errors as [`close`](Self::close).
    pub async fn stop(&mut self) -> Result<(), Error> {
        self.stream.stop([]);
        let release = async {
            while !self.stream.is_settled() {
                self.stream.next().await?;
            }
            Ok(())
        };
        close_in_time(Box::pin(release)).await
    }

    /// Removes the consumer from the queue, and releases all its unsettled deliveries.
    ///
    /// The queue does not wait for a reconnect, so another consumer can immediately take over from an
    /// exclusive or single active one.
    ///
    /// # Errors
    /// Returns the same errors as [`close`](Self::close).
    pub async fn detach(self) -> Result<(), Error> {
        close_in_time(Box::pin(self.stream.detach())).await
    }
}

async fn close_in_time(work: BoxFuture<'_, Result<(), Error>>) -> Result<(), Error> {
    let late = |_| Error::OutcomeUnknown { message: String::from("closing the consumer timed out") };
    tokio::time::timeout(limits::CLOSE_DEADLINE, work).await.map_err(late)?
}

impl fmt::Debug for CreditStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CreditStream").field("id", &self.id()).finish_non_exhaustive()
    }
}
