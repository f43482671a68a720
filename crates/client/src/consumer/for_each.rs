//! `for_each_concurrent`: runs a handler for each delivery, many at a time, but one at a time within a group.

use std::pin::pin;
use std::sync::Arc;

use super::Consumer;
use super::delivery::Delivery;
use super::handlers::RunningHandlers;
use super::nack::Nack;
use crate::error::Error;

impl Consumer {
    /// Runs `handler` for up to `limit` deliveries at a time, each in its own task, and settles each delivery
    /// by the handler's result: `Ok` acknowledges it, an error [returns or rejects](Nack) it. Runs until
    /// `stop` resolves or the consumer ends. `limit` is at least 1.
    ///
    /// Deliveries of one group are processed one after the other, in order. Different groups, and messages
    /// without a group, are processed in parallel. A `strict` queue is a single group. When a message is
    /// returned, later messages of its group wait until it has been delivered again.
    ///
    /// - A handler that loses its lease is *cancelled*: its future is dropped at its current await point, and
    ///   the message is delivered again. Use [`Delivery::token`] to protect work that must not be done twice
    ///   at the same time.
    /// - If a handler panics, the client logs an error, reports it to [`Metrics`](crate::Metrics), and
    ///   returns the message with a delay of 1 s. Other handlers continue.
    /// - An acknowledgement that arrives after the lease has ended has no effect, and the message is
    ///   delivered again. `Metrics` reports it; this call does not fail.
    ///
    /// Once `stop` has resolved, no more handlers start. Deliveries without a handler are returned at once,
    /// which does not count as an attempt. Running handlers finish, their deliveries are settled, and the
    /// consumer is [closed](Self::close). Handlers have no time limit of their own: add one if a slow handler
    /// must not delay the end. Dropping this future drops all handlers.
    ///
    /// ```no_run
    /// # async fn example(consumer: phalanx_client::Consumer) -> Result<(), phalanx_client::Error> {
    /// use phalanx_client::Nack;
    ///
    /// let stop = async { tokio::signal::ctrl_c().await };
    /// let handled = consumer.for_each_concurrent(16, stop, |delivery| async move {
    ///     let order = std::str::from_utf8(delivery.body()).map_err(Nack::reject)?;
    ///     tokio::fs::write("last-order", order).await?; // on an error: delivered again after 1 s
    ///     Ok(())
    /// });
    /// tokio::spawn(handled).await.expect("it does not panic")
    /// # }
    /// ```
    ///
    /// # Errors
    /// The error that ended the consumer, such as [`Error::QueueGone`] or [`Error::ConsumerReplaced`]. All
    /// leases end with the consumer, and so do the handlers. [`Error::OutcomeUnknown`] when closing the
    /// consumer was not confirmed.
    pub async fn for_each_concurrent<H, F>(
        self,
        limit: usize,
        stop: impl Future,
        handler: H,
    ) -> Result<(), Error>
    where
        H: FnMut(Arc<Delivery>) -> F,
        F: Future<Output = Result<(), Nack>> + Send + 'static,
    {
        let mut consumer = self;
        let mut stop = pin!(stop);
        let mut handlers = RunningHandlers::new(limit.max(1), handler, consumer.metrics.clone());
        let ended = loop {
            handlers.start();
            tokio::select! {
                biased;
                _ = &mut stop => break None,
                () = handlers.step() => {}
                delivery = consumer.next() => match delivery {
                    Some(Ok(delivery)) => handlers.groups.push(delivery, is_strict(&consumer)),
                    Some(Err(error)) => break Some(Err(error)),
                    None => break Some(Ok(())),
                },
            }
        };
        handlers.is_stopped = true;
        if ended.is_none() {
            handlers.drain(&mut consumer).await;
        }
        while handlers.is_busy() {
            handlers.step().await;
        }
        let closed = consumer.close().await;
        ended.unwrap_or(closed)
    }
}

fn is_strict(consumer: &Consumer) -> bool {
    consumer.attachments[0].in_flight.is_strict()
}
