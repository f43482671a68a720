//! Deliveries by credit, from an ordinary queue or from all parts of a partitioned one.

use std::fmt;

use futures::future::try_join_all;

use super::ConsumerBuilder;
use super::credit_parts::PartStreams;
use super::credit_queue::QueueStream;
use crate::error::Error;
use crate::feature_level::HOLDS_LEVEL;
use crate::id::Id;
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
    consumer_id: Id,
    streams: Streams,
}

enum Streams {
    Queue(Box<QueueStream>),
    Parts(Box<PartStreams>),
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
        self.shared.require_level(&self.queue, HOLDS_LEVEL, "credit").await?;
        let consumer_id = self.consumer_id.unwrap_or_else(|| self.shared.entropy.id());
        let streams =
            self.shared.with_parts(&self.queue, |count| self.open_streams(count, consumer_id)).await?;
        Ok(CreditStream { consumer_id, streams })
    }

    async fn open_streams(&self, count: u32, consumer_id: Id) -> Result<Streams, Error> {
        let opens: Vec<_> =
            self.for_parts(count)?.into_iter().map(|part| part.open_queue_stream(consumer_id)).collect();
        let mut streams = try_join_all(opens).await?;
        Ok(match count {
            0 => Streams::Queue(Box::new(streams.remove(0))),
            _ => Streams::Parts(Box::new(PartStreams::new(streams, self.shared.random_part(count)))),
        })
    }
}

impl CreditStream {
    /// The id of the consumer.
    #[must_use]
    pub fn id(&self) -> Id {
        self.consumer_id
    }

    /// Allows `messages` more than [`next`](Self::next) has returned so far, in place of the credit that is
    /// left. Calls off a drain. What arrives beyond a lowered credit is released, and is no attempt.
    pub fn set_credit(&mut self, messages: u32) {
        match &mut self.streams {
            Streams::Queue(stream) => stream.set_credit(messages),
            Streams::Parts(parts) => parts.set_credit(messages),
        }
    }

    /// Uses the credit for the messages that are ready, and gives up the rest. [`CreditEvent::Drained`]
    /// follows the last of them.
    pub fn drain(&mut self) {
        match &mut self.streams {
            Streams::Queue(stream) => stream.drain(),
            Streams::Parts(parts) => parts.drain(),
        }
    }

    /// The next event. Dropping the future loses nothing.
    ///
    /// # Errors
    /// Why the stream has ended for good: a refusal such as [`Error::is_hold_lost`], or no node has served it
    /// for the [`open_deadline`](ConsumerBuilder::open_deadline).
    pub async fn next(&mut self) -> Result<CreditEvent, Error> {
        match &mut self.streams {
            Streams::Queue(stream) => stream.next().await,
            Streams::Parts(parts) => parts.next().await,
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
        match &mut self.streams {
            Streams::Queue(stream) => stream.stop().await,
            Streams::Parts(parts) => parts.stop().await,
        }
    }

    /// Ends the consumer: all its unsettled deliveries are released, and the queue does not wait for it to
    /// come back. So an exclusive or single active consumer makes way at once.
    ///
    /// # Errors
    /// As [`close`](Self::close).
    pub async fn detach(self) -> Result<(), Error> {
        match self.streams {
            Streams::Queue(stream) => stream.detach().await,
            Streams::Parts(parts) => parts.detach().await,
        }
    }
}

impl fmt::Debug for CreditStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CreditStream").field("id", &self.id()).finish_non_exhaustive()
    }
}
