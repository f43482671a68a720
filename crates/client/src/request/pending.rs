//! The table of requests that are waiting for their replies.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::client::Client;
use crate::consumer::Consumer;
use crate::error::Error;
use crate::limits::REQUESTS_MAX;
use crate::message::Message;

/// The waiting requests by correlation id; `None` once no more replies can arrive.
#[derive(Debug)]
pub(super) struct PendingRequests {
    reply_senders: Mutex<Option<HashMap<String, oneshot::Sender<Message>>>>,
}

impl Default for PendingRequests {
    fn default() -> Self {
        Self { reply_senders: Mutex::new(Some(HashMap::new())) }
    }
}

/// A request that waits for its reply.
pub(super) struct RegisteredRequest {
    pub(super) reply: oneshot::Receiver<Message>,
    pub(super) _registration: Registration,
}

/// Removes the request from the table when it is dropped.
pub(super) struct Registration {
    pending_requests: Arc<PendingRequests>,
    correlation_id: String,
}

impl Drop for Registration {
    fn drop(&mut self) {
        if let Some(reply_senders) = self.pending_requests.reply_senders.lock().as_mut() {
            reply_senders.remove(&self.correlation_id);
        }
    }
}

impl PendingRequests {
    /// Adds a request to the table.
    pub(super) fn register(self: &Arc<Self>, correlation_id: &str) -> Result<RegisteredRequest, Error> {
        let mut reply_senders = self.reply_senders.lock();
        let Some(reply_senders) = reply_senders.as_mut() else {
            return Err(Error::Unavailable { message: "the reply queue is gone".into() });
        };
        if reply_senders.len() >= REQUESTS_MAX {
            let message = format!("too many requests: {REQUESTS_MAX} are waiting for their replies");
            return Err(Error::Unavailable { message });
        }
        if reply_senders.contains_key(correlation_id) {
            let message = format!("another request with correlation id {correlation_id:?} is pending");
            return Err(Error::Invalid { message });
        }
        let (sender, reply) = oneshot::channel();
        reply_senders.insert(correlation_id.to_owned(), sender);
        let registration =
            Registration { pending_requests: Arc::clone(self), correlation_id: correlation_id.to_owned() };
        Ok(RegisteredRequest { reply, _registration: registration })
    }

    fn resolve(&self, reply: Message) {
        let sender = self
            .reply_senders
            .lock()
            .as_mut()
            .and_then(|reply_senders| reply_senders.remove(&reply.correlation_id));
        match sender {
            // The receiver may have given up just now.
            Some(sender) => drop(sender.send(reply)),
            None => tracing::debug!(
                correlation_id = reply.correlation_id,
                "dropping a reply without a pending request"
            ),
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.reply_senders.lock().is_none()
    }

    fn close(&self) {
        *self.reply_senders.lock() = None;
    }
}

/// Distributes replies to their requests until `stop`, or until the consumer ends. Then deletes the reply
/// queue.
pub(super) async fn dispatch_replies(
    mut consumer: Consumer,
    client: Client,
    queue: String,
    pending_requests: Arc<PendingRequests>,
    stop: CancellationToken,
) {
    while let Some(Some(delivery)) = stop.run_until_cancelled(consumer.next()).await {
        match delivery {
            Ok(delivery) => {
                pending_requests.resolve(delivery.message().clone());
                // If the acknowledgement is lost, the reply is redelivered and ignored.
                drop(delivery.ack());
            }
            Err(error) => tracing::warn!(queue, %error, "the consumer of replies failed"),
        }
    }
    pending_requests.close();
    // If closing or deleting fails, the unused queue expires automatically.
    if let Err(error) = consumer.close().await {
        tracing::debug!(queue, %error, "the consumer of replies was not closed");
    }
    if let Err(error) = client.admin().delete_queue(&queue).await {
        tracing::debug!(queue, %error, "the reply queue was not deleted: it expires");
    }
}
