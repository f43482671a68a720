//! Deliveries by credit, from an ordinary queue or from all parts of a partitioned one.

use std::fmt;

use futures::future::BoxFuture;

use super::stream_core::Reconnect;
use super::{ConsumerBuilder, EncodedDelivery, EncodedStream, StreamEvent};
use crate::error::Error;
use crate::id::Id;
use crate::limits;
use crate::receive::ReceivedMessage;

/// A stream that brings as many messages as it has credit for, however many are settled. From
/// [`ConsumerBuilder::open_with_credit`].
///
/// It works only while [`next`](Self::next) is polled, so keep polling it, also without credit. No lease is
/// extended, and leases outlast the stream. Settle with [`settle_as`](crate::Client::settle_as).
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

/// What [`CreditStream::next`] returns.
#[derive(Debug)]
#[non_exhaustive]
pub enum CreditEvent {
    /// At least one message, with rising tokens within a queue or part. Each has used one credit.
    Deliveries(Vec<ReceivedMessage>),
    /// The [drain](CreditStream::drain) is complete, and the credit is 0.
    Drained,
}

impl ConsumerBuilder {
    /// Attaches a consumer that gets messages only for the credit it gives, at first none. The
    /// [window](Self::window) still limits what is in flight. Needs feature level 9.
    ///
    /// # Errors
    /// As [`open`](Self::open). [`Error::Invalid`] with [`auto_ack`](Self::auto_ack).
    pub async fn open_with_credit(self) -> Result<CreditStream, Error> {
        if self.auto_ack {
            return Err(Error::Invalid { message: String::from("auto_ack: is not for open_with_credit") });
        }
        Ok(CreditStream { stream: self.keep_leases(true).open_streams(Reconnect::WithinDeadline, 0).await? })
    }
}

impl CreditStream {
    /// The id of the consumer.
    #[must_use]
    pub fn id(&self) -> Id {
        self.stream.id()
    }

    /// Allows `messages` more than [`next`](Self::next) has returned so far, in place of the credit that is
    /// left. Calls off a drain. What arrives beyond a lowered credit is released, and is no attempt.
    pub fn set_credit(&mut self, messages: u32) {
        self.stream.set_credit(messages);
    }

    /// Uses the credit for the messages that are ready, and gives up the rest. [`CreditEvent::Drained`]
    /// follows the last of them.
    pub fn drain(&mut self) {
        self.stream.drain();
    }

    /// The next event. Dropping the future loses nothing.
    ///
    /// # Errors
    /// Why the stream has ended for good: a refusal such as [`Error::is_hold_lost`], or no node has served it
    /// for the [`open_deadline`](ConsumerBuilder::open_deadline).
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

    /// Ends the stream, and releases the deliveries that [`next`](Self::next) has not returned.
    ///
    /// # Errors
    /// As `next`; [`Error::OutcomeUnknown`] after 5 s. Those deliveries then return when their leases end.
    pub async fn close(mut self) -> Result<(), Error> {
        self.stop().await
    }

    /// As [`close`](Self::close), but the stream stays attached, without credit.
    ///
    /// # Errors
    /// As `close`.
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

    /// Ends the consumer: all its unsettled deliveries are released, and the queue does not wait for it to
    /// come back. So an exclusive or single active consumer makes way at once.
    ///
    /// # Errors
    /// As [`close`](Self::close).
    pub async fn detach(self) -> Result<(), Error> {
        close_in_time(Box::pin(self.stream.detach())).await
    }
}

async fn close_in_time(work: BoxFuture<'_, Result<(), Error>>) -> Result<(), Error> {
    let late = |_| Error::OutcomeUnknown { message: String::from("no reply to the close in time") };
    tokio::time::timeout(limits::CLOSE_DEADLINE, work).await.map_err(late)?
}

impl fmt::Debug for CreditStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CreditStream").field("id", &self.id()).finish_non_exhaustive()
    }
}
