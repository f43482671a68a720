//! Sends for request-response protocols. Requests are not ordered among each other, so they bypass the lanes.
//!
//! When a caller has many small concurrent requests for one queue, they are batched into shared calls. Each
//! keeps its own result, and its own request id, by which any node recognises a retry from the client.

use std::collections::VecDeque;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::limits::SEND_EACH_COUNT_MAX;
use phalanx_client::{Client, EncodedMessage, Error, Id, Message, SendReceipt};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::Publisher;
use crate::{KeyedBatcher, Lane, Reservation};

/// This many concurrent requests from a caller to a queue are sent immediately. Further ones are batched.
pub(super) const UNSHARED_COUNT_MAX: usize = 16;
/// How long a request waits for others to share its call.
const LINGER: Duration = Duration::from_millis(1);
/// Largest request that is batched, bytes. A larger one gains little from sharing a call.
const SHARED_REQUEST_BYTES_MAX: usize = 16 * 1024;
/// A shared call takes further requests up to this size, bytes.
const SHARED_CALL_BYTES: usize = 96 * 1024;
/// How long batching is suspended after a node turns out to be too old to support it.
const UNSUPPORTED_PAUSE: Duration = Duration::from_secs(10);
/// How long a request waits for memory.
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(10);
/// Number of counters of open requests. A hash collision only makes the affected keys start batching earlier.
const COUNTER_COUNT: usize = 1024;

/// The destination, caller and options of one send request.
#[derive(Clone, Copy)]
pub struct SendRequest<'a> {
    /// The client that acts for the caller, in the namespace of the queue.
    pub client: &'a Client,
    /// The caller's name in access rules. Requests with the same name may be sent with each other's client.
    pub caller: Option<&'a str>,
    /// Name of the destination queue or topic.
    pub queue: &'a str,
    /// The request id. It stays the same across the protocol client's retries, if the client marks them.
    pub id: Id,
    /// Whether each part of a partitioned queue may store its share independently. Otherwise a request with
    /// messages for several parts is rejected.
    pub may_span_parts: bool,
}

pub(super) struct Requests {
    /// Requests that wait for a shared call, keyed by namespace, caller and queue.
    gathering: KeyedBatcher<[String; 3], Waiting>,
    open_counts: Vec<AtomicUsize>,
    hasher: RandomState,
    unsupported_at: Mutex<Option<Instant>>,
}

struct Waiting {
    messages: Vec<EncodedMessage>,
    id: Id,
    result: oneshot::Sender<Result<SendReceipt, Error>>,
    _memory: Arc<Reservation>,
}

/// Counts a request until it is dropped.
struct OpenRequest<'a>(&'a AtomicUsize);

impl<'a> SendRequest<'a> {
    /// Creates a request with a random id, whose messages are stored atomically.
    #[must_use]
    pub fn new(client: &'a Client, caller: Option<&'a str>, queue: &'a str) -> Self {
        Self { client, caller, queue, id: client.random_id(), may_span_parts: false }
    }

    fn key(&self) -> [&'a str; 3] {
        [self.client.namespace(), self.caller.unwrap_or_default(), self.queue]
    }

    /// Sends the request in a call of its own. Retries until the client's deadline, but never in the
    /// successor of a queue that may have stored the messages.
    async fn send_alone(
        self,
        messages: Vec<Message>,
        uid_in_doubt: Option<u64>,
    ) -> Result<SendReceipt, Error> {
        let client = self.client.with_send_guard(uid_in_doubt);
        if self.may_span_parts {
            Box::pin(client.send_by_part(self.queue, messages, self.id)).await
        } else {
            Box::pin(client.send_with_receipt(self.queue, messages, self.id)).await
        }
    }
}

impl Publisher {
    /// Stores the messages of a request, in order.
    ///
    /// # Errors
    /// [`Error::OutcomeUnknown`] if the messages may have been stored. After any other error they never will
    /// be.
    pub async fn send(&self, request: SendRequest<'_>, messages: Vec<Message>) -> Result<SendReceipt, Error> {
        let bytes: usize = messages.iter().map(Message::size).sum();
        // Twice the size, because the messages are encoded and then copied into the call.
        let reserved = timeout(MEMORY_WAIT_MAX, self.0.call_memory.reserve(2 * bytes)).await;
        let memory = Arc::new(reserved.map_err(|_| Error::Overloaded {
            message: "the gateway has no memory for more sends".to_owned(),
            retry_after: Duration::from_secs(1),
        })?);
        let requests = &self.0.requests;
        let open = OpenRequest(
            &requests.open_counts[requests.hasher.hash_one(request.key()) as usize % COUNTER_COUNT],
        );
        // A shared call reaches this queue or a later one, so a retry that finds this one is recognised.
        let uid = request.client.known_uid(request.queue);
        let is_shared = open.0.fetch_add(1, Ordering::Relaxed) >= UNSHARED_COUNT_MAX
            && uid.is_some()
            && bytes <= SHARED_REQUEST_BYTES_MAX
            && requests.unsupported_at.lock().is_none_or(|at| at.elapsed() >= UNSUPPORTED_PAUSE)
            && request.client.known_parts(request.queue).is_none();
        if !is_shared {
            return request.send_alone(messages, None).await;
        }
        match self.send_shared(request, &messages, Arc::clone(&memory)).await {
            result @ (Ok(_) | Err(Error::QueueFull { .. })) => result,
            // A rejected retry does not prove that the shared call stored nothing.
            Err(unknown) if unknown.is_outcome_unknown() => {
                request.send_alone(messages, uid).await.or(Err(unknown))
            }
            // The error may be transient, or may concern the shared call rather than this request.
            Err(_) => request.send_alone(messages, None).await,
        }
    }

    async fn send_shared(
        &self,
        request: SendRequest<'_>,
        messages: &[Message],
        memory: Arc<Reservation>,
    ) -> Result<SendReceipt, Error> {
        let (result, received) = oneshot::channel();
        let messages = messages.iter().map(EncodedMessage::from).collect();
        let waiting = Waiting { messages, id: request.id, result, _memory: memory };
        if let Some(lane) = self.0.requests.gathering.push(request.key().map(str::to_owned), waiting) {
            tokio::spawn(self.clone().gather(request.client.clone(), lane));
        }
        received.await.map_err(|_| Error::OutcomeUnknown { message: "the gateway is stopping".to_owned() })?
    }

    async fn gather(self, client: Client, mut lane: Lane<[String; 3], Waiting>) {
        sleep(LINGER).await;
        while let Some(batch) = lane.next_batch(fitting_count) {
            let [.., queue] = lane.key();
            tokio::spawn(self.clone().call_for_all(client.clone(), queue.clone(), batch));
        }
    }

    async fn call_for_all(self, client: Client, queue: String, batch: Vec<Waiting>) {
        let sends: Vec<_> = batch.iter().map(|one| (&one.messages[..], one.id)).collect();
        let results = client.try_send_each(&queue, &sends).await;
        if results[0].as_ref().is_err_and(Error::is_unsupported) {
            *self.0.requests.unsupported_at.lock() = Some(Instant::now());
        }
        for (waiting, result) in batch.into_iter().zip(results) {
            let _ = waiting.result.send(result);
        }
    }
}

fn fitting_count(waiting: &VecDeque<Waiting>) -> usize {
    let mut bytes = 0;
    let fitting = waiting.iter().take(SEND_EACH_COUNT_MAX).take_while(|request| {
        bytes += request.messages.iter().map(EncodedMessage::size).sum::<usize>();
        bytes <= SHARED_CALL_BYTES
    });
    fitting.count()
}

impl Default for Requests {
    fn default() -> Self {
        Self {
            gathering: KeyedBatcher::default(),
            open_counts: (0..COUNTER_COUNT).map(|_| AtomicUsize::new(0)).collect(),
            hasher: RandomState::new(),
            unsupported_at: Mutex::default(),
        }
    }
}

impl Drop for OpenRequest<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
