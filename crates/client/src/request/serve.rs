//! The server side of [`Client::request`].

use std::future::Future;
use std::sync::Arc;

use crate::client::Client;
use crate::consumer::{Delivery, Nack};
use crate::error::Error;
use crate::message::Message;

impl Client {
    /// Serves the requests of a queue: runs `handler` for up to `limit` requests concurrently, and sends its
    /// results as replies.
    ///
    /// Runs until `stop` resolves, and then finishes the requests in progress. Any number of processes may
    /// serve the same queue.
    ///
    /// A request is acknowledged only when its reply is on disk on a majority of the replicas, so a crash
    /// loses no request. A request may be processed twice, in which case the requester takes the first reply.
    ///
    /// An error from the handler returns or rejects the request, as with
    /// [`Consumer::for_each_concurrent`](crate::Consumer::for_each_concurrent). If the requester is gone, or
    /// the message has no `reply_to`, the request is acknowledged without a reply. If the reply is invalid,
    /// for example because it is too large, the request is rejected.
    ///
    /// # Errors
    /// Returns the errors of [`ConsumerBuilder::open`](crate::ConsumerBuilder::open) and of
    /// [`Consumer::for_each_concurrent`](crate::Consumer::for_each_concurrent).
    pub async fn serve<H, F>(
        &self,
        queue: impl AsRef<str>,
        limit: usize,
        stop: impl Future,
        mut handler: H,
    ) -> Result<(), Error>
    where
        H: FnMut(Arc<Delivery>) -> F,
        F: Future<Output = Result<Message, Nack>> + Send + 'static,
    {
        let window = u32::try_from(limit.max(1)).unwrap_or(u32::MAX);
        let consumer = self.consumer(queue).window(window).open().await?;
        let served = consumer.for_each_concurrent(limit, stop, |request| {
            let work = handler(Arc::clone(&request));
            let client = self.clone();
            async move {
                let reply = work.await?;
                client.reply(&request, reply).await
            }
        });
        served.await
    }

    /// Sends a reply to the queue that the request names.
    async fn reply(&self, request: &Delivery, reply: Message) -> Result<(), Nack> {
        let request_message = request.message();
        if request_message.reply_to.is_empty() {
            return Ok(());
        }
        // If the request is processed twice, the reply queue drops the second reply as a duplicate, provided
        // that it arrives within the deduplication window.
        let id = format!("{}#{}", request_message.correlation_id, request.sequence());
        let reply = reply.correlation_id(request_message.correlation_id.clone()).deduplication_id(id);
        match self.send(&request_message.reply_to, [reply]).await {
            Ok(_) => Ok(()),
            Err(Error::QueueNotFound { .. } | Error::QueueGone { .. }) => {
                tracing::debug!(reply_to = request_message.reply_to, "nobody waits for the reply any more");
                Ok(())
            }
            // No queue accepts this reply, so processing the request again would not help.
            Err(error @ Error::Invalid { .. }) => Err(Nack::reject(error)),
            Err(error) => Err(Nack::from(error)),
        }
    }
}
