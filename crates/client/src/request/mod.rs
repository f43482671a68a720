//! The request-reply pattern over queues.
//!
//! A requester has its own reply queue with a single consumer. The queue expires some time after that
//! consumer is gone. Replies are matched to requests by their correlation ids. Requests are ordinary
//! messages: any number of workers may serve their queue, a crashing worker loses none of them, and each gets
//! at least one reply.

mod pending;
mod serve;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, oneshot};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::admin::QueueSettings;
use crate::client::Client;
use crate::error::Error;
use crate::limits::{REPLIES_WINDOW, REPLY_QUEUE_EXPIRES};
use crate::message::Message;
use pending::{PendingRequests, RegisteredRequest};

/// The requester that the clones of a client share. Empty until the first request.
pub(crate) type SharedRequester = Arc<Mutex<Option<Arc<Requester>>>>;

/// Sends requests and waits for their replies. Requests may run concurrently. Created by
/// [`Client::requester`].
///
/// Dropping the requester deletes its reply queue, and fails the requests that are still waiting.
#[derive(Debug)]
pub struct Requester {
    /// A client without a requester, so that there is no reference cycle.
    client: Client,
    reply_to: String,
    pending_requests: Arc<PendingRequests>,
    stop: CancellationToken,
    task: Mutex<Option<JoinHandle<()>>>,
}

impl Requester {
    async fn open(client: Client) -> Result<Self, Error> {
        let id = client.random_id();
        let reply_to = format!("~reply.{id}");
        let settings =
            QueueSettings { expires: Some(REPLY_QUEUE_EXPIRES), exclusive: true, ..QueueSettings::default() };
        client.admin().create_queue(&reply_to, settings).await?;
        let consumer = client.consumer(&reply_to).consumer_id(id).name("replies").window(REPLIES_WINDOW);
        let consumer = consumer.open().await?;
        let pending_requests = Arc::new(PendingRequests::default());
        let stop = CancellationToken::new();
        let task = pending::dispatch_replies(
            consumer,
            client.clone(),
            reply_to.clone(),
            pending_requests.clone(),
            stop.clone(),
        );
        Ok(Self { client, reply_to, pending_requests, stop, task: Mutex::new(Some(tokio::spawn(task))) })
    }

    /// Sends a request and waits for its reply. `deadline` is the timeout for both together.
    ///
    /// Sets the message's `reply_to`, and its `correlation_id` if that is empty.
    ///
    /// # Errors
    /// Returns [`Error::OutcomeUnknown`] if no reply arrived in time: the request may have been processed, or
    /// may still be. Any other error is one of [`Client::send`], and means that the request was not sent.
    pub async fn request(
        &self,
        queue: impl AsRef<str>,
        message: impl Into<Message>,
        deadline: Duration,
    ) -> Result<Message, Error> {
        let until = Instant::now() + deadline;
        let mut message = message.into().reply_to(self.reply_to.clone());
        if message.correlation_id.is_empty() {
            message.correlation_id = self.client.random_id().to_string();
        }
        let RegisteredRequest { reply, _registration } =
            self.pending_requests.register(&message.correlation_id)?;
        let sending = self.client.send(queue, [message]);
        match tokio::time::timeout_at(until, sending).await {
            Ok(sent) => drop(sent?),
            Err(_) => {
                return Err(no_reply("the request itself was not confirmed", deadline));
            }
        }
        self.wait_for_reply(reply, until, deadline).await
    }

    async fn wait_for_reply(
        &self,
        reply: oneshot::Receiver<Message>,
        until: Instant,
        deadline: Duration,
    ) -> Result<Message, Error> {
        match tokio::time::timeout_at(until, reply).await {
            Ok(Ok(message)) => Ok(message),
            Ok(Err(_)) => Err(no_reply("the reply queue is gone", deadline)),
            Err(_) => Err(no_reply("nobody replied", deadline)),
        }
    }

    /// Stops receiving replies and deletes the reply queue. Dropping the requester does the same in the
    /// background.
    pub async fn close(self) {
        self.stop.cancel();
        if let Some(task) = self.task.lock().await.take()
            && let Err(error) = task.await
        {
            tracing::warn!(reply_to = self.reply_to, %error, "the task of a reply queue failed");
        }
    }

    /// Whether no more replies can arrive.
    fn is_closed(&self) -> bool {
        self.pending_requests.is_closed()
    }
}

impl Drop for Requester {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

fn no_reply(why: &str, deadline: Duration) -> Error {
    let message = format!("no reply within {} ms: {why}", deadline.as_millis());
    Error::OutcomeUnknown { message }
}

impl Client {
    /// Opens a requester with its own reply queue. [`Client::request`] uses one that all clones of the client
    /// share.
    ///
    /// # Errors
    /// Returns the errors of [`Admin::create_queue`](crate::Admin::create_queue) and of
    /// [`ConsumerBuilder::open`](crate::ConsumerBuilder::open).
    pub async fn requester(&self) -> Result<Requester, Error> {
        Requester::open(self.without_requester()).await
    }

    /// Sends a request to a queue and waits for its reply. `deadline` is the timeout for both together.
    ///
    /// A client's first request creates its reply queue, and later requests reuse it.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use std::time::Duration;
    ///
    /// use phalanx_client::{Message, QueueSettings};
    ///
    /// client.admin().create_queue("upper", QueueSettings::default()).await?;
    /// let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    /// let server = client.clone();
    /// let serving = tokio::spawn(async move {
    ///     let upper = |request: std::sync::Arc<phalanx_client::Delivery>| async move {
    ///         Ok(Message::new(request.body().to_ascii_uppercase()))
    ///     };
    ///     server.serve("upper", 8, stopped, upper).await
    /// });
    /// let reply = client.request("upper", "anvil", Duration::from_secs(30)).await?;
    /// assert_eq!(&reply.body[..], b"ANVIL");
    /// drop(stop);
    /// serving.await.expect("it does not panic")?;
    /// # Ok(())
    /// # });
    /// ```
    ///
    /// # Errors
    /// Returns the errors of [`Requester::request`] and of [`Client::requester`].
    pub async fn request(
        &self,
        queue: impl AsRef<str>,
        message: impl Into<Message>,
        deadline: Duration,
    ) -> Result<Message, Error> {
        let until = Instant::now() + deadline;
        let requester = tokio::time::timeout_at(until, self.shared_requester()).await;
        let requester = requester
            .map_err(|_| Error::Unavailable { message: "creating the reply queue timed out".into() })??;
        requester.request(queue, message, until.saturating_duration_since(Instant::now())).await
    }

    async fn shared_requester(&self) -> Result<Arc<Requester>, Error> {
        let mut slot = self.requester.lock().await;
        if let Some(requester) = slot.as_ref().filter(|requester| !requester.is_closed()) {
            return Ok(Arc::clone(requester));
        }
        let requester = Arc::new(Requester::open(self.without_requester()).await?);
        *slot = Some(Arc::clone(&requester));
        Ok(requester)
    }

    /// The same client without its requester.
    fn without_requester(&self) -> Self {
        Self {
            shared: self.shared.clone(),
            namespace: self.namespace.clone(),
            requester: SharedRequester::default(),
        }
    }
}
