//! `for_each_concurrent`, which runs a handler for each delivery: concurrently across ordering groups, and
//! sequentially within each.

use std::pin::pin;
use std::sync::Arc;

use super::Consumer;
use super::delivery::Delivery;
use super::handlers::RunningHandlers;
use super::nack::Nack;
use crate::error::Error;

impl Consumer {
    /// Runs `handler` for up to `limit` deliveries concurrently, until `stop` resolves or the consumer ends.
    ///
    /// Each handler runs in its own task, and its result settles the delivery: `Ok` acknowledges it, and an
    /// error [returns or rejects](Nack) it. A `limit` of 0 is treated as 1.
    ///
    /// Deliveries of one ordering group are processed sequentially, in order. Different groups, and messages
    /// without a group, are processed in parallel. A `strict` queue is a single group. When a message is
    /// returned, the later messages of its group wait until it has been redelivered.
    ///
    /// - A handler that loses its lease is *cancelled*: its future is dropped at its current await point, and
    ///   the message is redelivered. Use [`Delivery::token`] to fence work that must not run twice at the
    ///   same time.
    /// - If a handler panics, the client logs an error, reports it to [`Metrics`](crate::Metrics), and
    ///   returns the message with a delay of 1 s. Other handlers continue.
    /// - An acknowledgement that arrives after the lease has ended has no effect, and the message is
    ///   redelivered. This is reported to `Metrics`, and does not make the call fail.
    ///
    /// When `stop` resolves, the consumer shuts down gracefully. No more handlers start, and waiting
    /// deliveries are released immediately, which does not count as an attempt. Running handlers finish,
    /// their deliveries are settled, and the consumer is [closed](Self::close). Handlers have no timeout, so
    /// add one if a slow handler must not delay the shutdown. Dropping this future cancels all handlers.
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
    /// Returns the error that ended the consumer, such as [`Error::QueueGone`] or
    /// [`Error::ConsumerReplaced`]. All leases end with the consumer, which cancels the handlers. Returns
    /// [`Error::OutcomeUnknown`] if the server did not confirm the close.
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
