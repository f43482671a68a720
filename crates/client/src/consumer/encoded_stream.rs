//! The [`EncodedStream`]: undecoded deliveries without handles, from an ordinary or a partitioned queue.

use std::fmt;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use phalanx_levels::Feature;
use phalanx_proto::v1;

use super::credit_parts::PartStreams;
use super::credit_queue::{QueueStream, StreamMode};
use super::stream_core::Reconnect;
use super::{ConsumerBuilder, EncodedDelivery};
use crate::error::Error;
use crate::id::Id;
use crate::limits;
use crate::message::millis_or_default;
use crate::settle::SettleItem;

/// A stream of undecoded deliveries, for gateways and other high-volume proxies. Created by
/// [`ConsumerBuilder::open_encoded`].
///
/// It works like a [`CreditStream`](super::CreditStream), but reconnects indefinitely and also carries
/// settles. Its methods take effect only while [`next`](Self::next) is polled, so keep polling it.
pub struct EncodedStream {
    consumer_id: Id,
    streams: Streams,
}

enum Streams {
    Queue(Box<QueueStream>),
    Parts(Box<PartStreams>),
}

/// An event returned by [`EncodedStream::next`].
#[derive(Debug)]
#[non_exhaustive]
pub enum StreamEvent {
    /// One or more deliveries, each of which has used one credit. Tokens increase within a queue or part.
    Deliveries(Vec<EncodedDelivery>),
    /// The drain is complete, and the credit is 0.
    Drained,
    /// The server has ended the leases with these tokens, which are in increasing order.
    LeasesEnded(Vec<u64>),
    /// The stream broke and is reconnecting. Leases that end in the meantime are not reported.
    Interrupted,
    /// [`EncodedStream::is_settled`] may have become true, and there is no other event to report.
    Settled,
}

impl ConsumerBuilder {
    /// Attaches a consumer that yields undecoded deliveries, with `credit` as its initial credit.
    ///
    /// `u32::MAX` means unlimited credit. Any other value requires feature level 9.
    ///
    /// # Errors
    /// Returns the same errors as [`open`](Self::open), and [`Error::Invalid`] if
    /// [`auto_ack`](Self::auto_ack) is set.
    pub async fn open_encoded(self, credit: u32) -> Result<EncodedStream, Error> {
        if self.auto_ack {
            return Err(Error::Invalid {
                message: String::from("auto_ack: is not supported by open_encoded"),
            });
        }
        self.open_streams(Reconnect::Always, credit).await
    }

    pub(super) async fn open_streams(
        self,
        reconnect: Reconnect,
        credit: u32,
    ) -> Result<EncodedStream, Error> {
        let needs_level = credit != u32::MAX || self.held_group || !self.selector.is_empty();
        let supports_credit = match self.shared.require_level(&self.queue, Feature::Holds, "credit").await {
            Err(error) if needs_level || !error.needs_feature_level() => return Err(error),
            checked => checked.is_ok(),
        };
        let mode = StreamMode { reconnect, first_credit: credit, supports_credit };
        let consumer_id = self.consumer_id.unwrap_or_else(|| self.shared.entropy.id());
        let streams =
            self.shared.with_parts(&self.queue, |count| self.open_parts(count, consumer_id, mode)).await?;
        Ok(EncodedStream { consumer_id, streams })
    }

    async fn open_parts(&self, count: u32, consumer_id: Id, mode: StreamMode) -> Result<Streams, Error> {
        // Parts start without credit, because `PartStreams` distributes it among them.
        let own = if count == 0 { mode } else { StreamMode { first_credit: 0, ..mode } };
        let opens: Vec<_> = self
            .for_parts(count)?
            .into_iter()
            .map(|part| QueueStream::open(part, consumer_id, own))
            .collect();
        let mut streams = try_join_all(opens).await?;
        if count == 0 {
            return Ok(Streams::Queue(Box::new(streams.remove(0))));
        }
        let mut parts = PartStreams::new(streams, self.shared.random_part(count));
        parts.set_credit(mode.first_credit);
        Ok(Streams::Parts(Box::new(parts)))
    }
}

impl EncodedStream {
    /// Returns the id of the consumer.
    #[must_use]
    pub fn id(&self) -> Id {
        self.consumer_id
    }

    /// Returns the uid of the queue, or `None` if the queue is partitioned or the node is too old to report
    /// it.
    #[must_use]
    pub fn queue_uid(&self) -> Option<u64> {
        let Streams::Queue(stream) = &self.streams else { return None };
        Some(stream.core.queue_uid).filter(|uid| *uid != 0)
    }

    /// Returns `true` if the queue is partitioned. Its parts share the credit, but each has a full window.
    #[must_use]
    pub fn is_partitioned(&self) -> bool {
        matches!(self.streams, Streams::Parts(_))
    }

    /// Replaces the remaining credit, like [`CreditStream::set_credit`](super::CreditStream::set_credit).
    /// `u32::MAX` means unlimited.
    pub fn set_credit(&mut self, messages: u32) {
        match &mut self.streams {
            Streams::Queue(stream) => stream.set_credit(messages),
            Streams::Parts(parts) => parts.set_credit(messages),
        }
    }

    /// Uses the credit for the messages that are ready now and discards the rest, like
    /// [`CreditStream::drain`](super::CreditStream::drain).
    pub fn drain(&mut self) {
        match &mut self.streams {
            Streams::Queue(stream) => stream.drain(),
            Streams::Parts(parts) => parts.drain(),
        }
    }

    /// Changes the window to `messages` messages (1 to 65,536) and `bytes` payload bytes.
    pub fn set_window(&mut self, messages: u32, bytes: u64) {
        let messages = messages.clamp(1, limits::CONSUMER_WINDOW_MESSAGES_MAX);
        self.all()
            .into_iter()
            .for_each(|stream| stream.set_window(v1::Window { messages, bytes: bytes.max(1) }));
    }

    /// Changes the lease of future deliveries. The stream reconnects to apply it.
    pub fn set_lease(&mut self, lease: Duration) {
        self.all().into_iter().for_each(|stream| stream.set_lease(millis_or_default(Some(lease))));
    }

    /// Extends all leases to their original length. The extension is attempted once and not retried.
    pub fn extend_leases(&mut self) {
        self.all().into_iter().for_each(QueueStream::extend_leases);
    }

    /// Settles a delivery, without reporting the outcome. Settles are sent in order, and retried until the
    /// server responds. If you need the outcome, use [`settle_as`](crate::Client::settle_as) instead.
    pub fn settle(&mut self, item: SettleItem) {
        self.stream_of(item.token()).settles.push(item);
    }

    /// Sets the credit to 0, and releases the deliveries with `unused_tokens` and all that are in transit.
    ///
    /// The released messages keep their order, and the deliveries do not count as attempts. You may give new
    /// credit immediately.
    pub fn stop(&mut self, unused_tokens: impl IntoIterator<Item = u64>) {
        match &mut self.streams {
            Streams::Queue(stream) => stream.stop(),
            Streams::Parts(parts) => parts.stop(),
        }
        unused_tokens.into_iter().for_each(|token| self.stream_of(token).mark_surplus(token));
    }

    /// [Stops](Self::stop) the stream permanently, but keeps the leases of the deliveries that the
    /// application has.
    ///
    /// Once the stream [is settled](Self::is_settled), it stops counting as a consumer: it is neither
    /// exclusive nor the single active consumer, and an `auto_delete` queue without another consumer is
    /// deleted. Below feature level 10 the stream only stops.
    pub fn retire(&mut self) {
        self.stop([]);
        self.all().into_iter().for_each(QueueStream::retire);
    }

    /// Rewinds the stream over its latest deliveries, from `first_token` to `last_token`. Call it directly
    /// after [`StreamEvent::Interrupted`].
    ///
    /// The deliveries whose leases have survived arrive again unchanged, and use credit again. Returns
    /// `false` and does nothing if the queue is partitioned, if later deliveries were released, or if the
    /// stream has already reconnected.
    #[must_use]
    pub fn rewind(&mut self, first_token: u64, last_token: u64) -> bool {
        let Streams::Queue(stream) = &mut self.streams else { return false };
        stream.rewind(first_token, last_token)
    }

    /// Like [`rewind`](Self::rewind), but also for a partitioned queue. `unused_tokens` are the latest
    /// deliveries in the order of their arrival. Returns the tokens of those that it has rewound, in
    /// increasing order, or `None` if it cannot rewind.
    ///
    /// Of a partitioned queue it rewinds only the interrupted part, and adds their number to the credit.
    #[must_use]
    pub fn rewind_unused(&mut self, unused_tokens: impl IntoIterator<Item = u64>) -> Option<Vec<u64>> {
        let mut tokens = Vec::from_iter(unused_tokens);
        if let Streams::Parts(parts) = &self.streams {
            tokens.retain(|token| parts.is_from_interrupted(*token));
        }
        let (Some(&first), Some(&last)) = (tokens.first(), tokens.last()) else { return Some(tokens) };
        let is_rewound = match &mut self.streams {
            Streams::Queue(stream) => stream.rewind(first, last),
            Streams::Parts(parts) => parts.rewind(first, last, tokens.len() as u32),
        };
        is_rewound.then_some(tokens)
    }

    /// Returns `false` while the stream, or that of any part, is reconnecting.
    #[must_use]
    pub fn is_attached(&self) -> bool {
        match &self.streams {
            Streams::Queue(stream) => stream.core.is_attached(),
            Streams::Parts(parts) => parts.is_attached(),
        }
    }

    /// Returns `true` if the server has applied all settles and stops.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        match &self.streams {
            Streams::Queue(stream) => stream.is_settled(),
            Streams::Parts(parts) => parts.is_settled(),
        }
    }

    /// Waits for the next event. This method is cancel safe: dropping the future loses no event.
    ///
    /// # Errors
    /// Returns an error if the server rejects the consumer permanently, for example because the queue was
    /// deleted.
    pub async fn next(&mut self) -> Result<StreamEvent, Error> {
        match &mut self.streams {
            Streams::Queue(stream) => stream.next().await,
            Streams::Parts(parts) => parts.next().await,
        }
    }

    /// Sends the remaining settles, and removes the consumer from the queue like
    /// [`CreditStream::detach`](super::CreditStream::detach). It has no timeout.
    ///
    /// # Errors
    /// Returns the same errors as [`next`](Self::next).
    pub async fn detach(mut self) -> Result<(), Error> {
        let detaches: Vec<_> = self.all().into_iter().map(QueueStream::detach).collect();
        join_all(detaches).await.into_iter().collect()
    }

    fn all(&mut self) -> Vec<&mut QueueStream> {
        match &mut self.streams {
            Streams::Queue(stream) => vec![stream],
            Streams::Parts(parts) => parts.streams().collect(),
        }
    }

    fn stream_of(&mut self, token: u64) -> &mut QueueStream {
        match &mut self.streams {
            Streams::Queue(stream) => stream,
            Streams::Parts(parts) => parts.stream_of(token),
        }
    }
}

impl fmt::Debug for EncodedStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EncodedStream").field("id", &self.id()).finish_non_exhaustive()
    }
}
