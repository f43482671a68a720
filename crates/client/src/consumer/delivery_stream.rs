//! The [`DeliveryStream`]: a single stream of deliveries without handles, for gateways and other proxies.

use std::fmt;
use std::sync::atomic::AtomicBool;

use phalanx_levels::Feature;
use phalanx_proto::v1;

use super::ConsumerBuilder;
use super::connect::{Interest, Step};
use super::stream_core::{Reconnect, StreamCore};
use super::token_settles::END;
use crate::error::Error;
use crate::id::Id;
use crate::limits;
use crate::receive::ReceivedMessage;
use crate::settle::Action;
use crate::status::Failure;

/// A single stream of deliveries that are settled by token. Created by [`ConsumerBuilder::open_stream`].
///
/// Nothing runs in the background: leases are not extended, and the first error ends the stream without a
/// reconnect. Any process can settle the deliveries with [`settle_as`](crate::Client::settle_as).
///
/// Keep reading, or [`pause`](Self::pause) the stream, because unread deliveries use up the flow-control
/// window of a connection that other calls share.
pub struct DeliveryStream {
    core: StreamCore,
    /// The highest token that `pause` has released. Deliveries up to it that still arrive are dropped.
    released_token: u64,
}

impl ConsumerBuilder {
    /// Attaches a consumer whose deliveries are settled elsewhere, as in a gateway. It is usually combined
    /// with [`keep_leases`](Self::keep_leases).
    ///
    /// # Errors
    /// Returns the same errors as [`open`](Self::open), and [`Error::Invalid`] if
    /// [`auto_ack`](Self::auto_ack) is set.
    pub async fn open_stream(self) -> Result<DeliveryStream, Error> {
        if self.auto_ack {
            return Err(Error::Invalid {
                message: String::from("auto_ack: is not supported by open_stream"),
            });
        }
        self.shared.require_selectors(&self.queue, &self.selector).await?;
        if self.held_group {
            self.shared.require_level(&self.queue, Feature::Holds, "held_group").await?;
        }
        let consumer_id = self.consumer_id.unwrap_or_else(|| self.shared.entropy.id());
        let core = StreamCore::open(self, consumer_id, Reconnect::Never, None, |_| {}).await?;
        Ok(DeliveryStream { core, released_token: 0 })
    }
}

impl DeliveryStream {
    /// Returns the id of the consumer.
    #[must_use]
    pub fn id(&self) -> Id {
        self.core.consumer_id
    }

    /// Returns the uid of the queue, or `None` if the node is too old to report it.
    #[must_use]
    pub fn queue_uid(&self) -> Option<u64> {
        Some(self.core.queue_uid).filter(|uid| *uid != 0)
    }

    /// Waits for one or more deliveries, and returns them in increasing token order. This method is cancel
    /// safe: dropping the future loses no delivery.
    ///
    /// # Errors
    /// Returns the error that ended the stream.
    pub async fn next(&mut self) -> Result<Vec<ReceivedMessage>, Error> {
        loop {
            let deliveries = self.next_frame().await?.deliveries;
            let live = deliveries.into_iter().filter(|one| one.token > self.released_token);
            let mut settle = Vec::new();
            let intact = self.core.filter_intact(live, |nack| settle.push(nack.into_wire()));
            let messages: Vec<_> = intact.map(|delivery| delivery.decode()).collect();
            if let Some(stream) = self.core.stream().filter(|_| !settle.is_empty()) {
                // If the nacks cannot be sent, the damaged messages return when their leases end.
                let _ =
                    stream.frames.try_send(v1::ConsumeRequest { settle, ..v1::ConsumeRequest::default() });
            }
            if !messages.is_empty() {
                return Ok(messages);
            }
        }
    }

    /// Changes the window, like [`Consumer::set_window`](crate::Consumer::set_window). It also resumes the
    /// stream after a [`pause`](Self::pause).
    pub async fn set_window(&mut self, messages: u32, bytes: u64) {
        let messages = messages.min(limits::CONSUMER_WINDOW_MESSAGES_MAX);
        self.send(v1::Window { messages, bytes: bytes.max(1) }, Vec::new()).await;
    }

    /// Stops deliveries, and releases all deliveries with a token above `kept_token`, including those still
    /// in transit. They do not count as attempts. This also works after the stream has ended.
    ///
    /// # Errors
    /// Returns the same errors as [`settle_as`](crate::Client::settle_as). The stream has then ended, and the
    /// leases are left to expire.
    pub async fn pause(&mut self, kept_token: u64) -> Result<(), Error> {
        let later = v1::TokenRange { first: kept_token.saturating_add(1), last: END.last };
        let release = vec![Action::Release.into_wire(vec![later, END])];
        let limit = self.core.options.shared.stall_timeout();
        if tokio::time::timeout(limit, self.release_in_stream(release.clone())).await == Ok(Ok(())) {
            return Ok(());
        }
        // The stream is broken or stalled, so end it, and release the deliveries with a unary call.
        self.core.fail(|address| Failure::stalled(address, limit));
        let ConsumerBuilder { shared, queue, .. } = &*self.core.options;
        shared.settle(queue, self.id(), release, &AtomicBool::new(false)).await.map(drop)
    }

    async fn release_in_stream(&mut self, release: Vec<v1::SettleItem>) -> Result<(), Error> {
        // The server applies the window first, so it does not redeliver the released messages here.
        self.send(v1::Window { messages: 0, bytes: 1 }, release).await;
        loop {
            for tokens in self.next_frame().await?.settled.iter().filter_map(|outcome| outcome.tokens) {
                if tokens.last == END.last {
                    return Ok(());
                }
                self.released_token = self.released_token.max(tokens.last);
            }
        }
    }

    async fn send(&mut self, window: v1::Window, settle: Vec<v1::SettleItem>) {
        if let Some(stream) = self.core.stream() {
            let frame = v1::ConsumeRequest { window: Some(window), settle, ..v1::ConsumeRequest::default() };
            // Sending fails if the call has ended. The response stream then carries the error.
            let _ = stream.frames.send(frame).await;
        }
    }

    async fn next_frame(&mut self) -> Result<v1::ConsumeResponse, Error> {
        loop {
            match self.core.next(Interest::default(), |_| {}).await? {
                Step::Frame(frame) => return Ok(frame),
                Step::Writable(permit) => self.core.send(permit, v1::ConsumeRequest::default()),
                Step::Closed | Step::Broken => {}
            }
        }
    }
}

impl fmt::Debug for DeliveryStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeliveryStream").field("id", &self.id()).finish_non_exhaustive()
    }
}
