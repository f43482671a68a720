//! Sends published messages in batches: what arrives for a queue during one call goes with the next.
//!
//! Invariant: one call at a time is made for each caller and queue, so messages are stored in the order in
//! which they were added. All connections of a caller share these calls, and an idle queue costs nothing. A
//! producer's stream would have to be opened for each reply queue, and would stay with a queue that was
//! deleted and declared again.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use phalanx_client::limits::BATCH_MESSAGES_MAX;
use phalanx_client::{Client, Error, Message, Overflow};
use phalanx_gateway::KeyedBatcher;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::congestion::CallCongestion;
use super::publication::{Outcome, Publication};
use super::target::Target;
use crate::error::{ReplyCode, ReplyError};
use crate::limits::{BATCH_BYTES, SENDING_BYTES_MAX, SENDING_BYTES_MIN};
use crate::topology::{RefusedMessages, Session, wait_for_dead_letters};

/// Parts of the table of queues, each with a lock of its own.
const STRIPES: usize = 32;
/// Pause before a call is repeated, unless the cluster asks for another.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long a call with an unknown outcome is repeated. The last repetition takes up to 30 s more, and a
/// queue recognises it for 120 s.
const REPEAT_MAX: Duration = Duration::from_secs(75);
/// Repetitions of a call whose queue was deleted meanwhile. It may have been declared again.
const GONE_RETRIES: u32 = 3;

/// A caller in a namespace.
#[derive(Clone)]
pub(crate) struct Publisher {
    client: Client,
    /// The same for publishers who may share a call.
    key: Arc<str>,
    /// `None` for the gateway's own queues.
    refused: Option<RefusedMessages>,
}

impl Publisher {
    /// `client` acts for the caller whom access rules call `name`.
    pub(crate) fn new(client: Client, name: &str) -> Self {
        Self { key: format!("{}\n{name}", client.namespace()).into(), client, refused: None }
    }

    pub(crate) fn of(session: &Session) -> Self {
        Self {
            refused: Some(session.refused_messages()),
            ..Self::new(session.client().clone(), session.acting_name())
        }
    }
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct BatchKey {
    publisher: Arc<str>,
    queue: Arc<str>,
}

struct Unsent {
    publication: Arc<Publication>,
    target: Target,
    /// Noted while the message is in the processor's cache.
    bytes: usize,
}

impl Unsent {
    fn new(publication: &Arc<Publication>, target: Target) -> Self {
        Self { publication: Arc::clone(publication), target, bytes: publication.message.size() }
    }

    /// One limit of a queue counts whole messages, and another their bodies.
    fn is_smaller_than(&self, other: &Self) -> bool {
        self.bytes < other.bytes || self.publication.message.body.len() < other.publication.message.body.len()
    }
}

pub(crate) struct Batcher {
    waiting: KeyedBatcher<BatchKey, Unsent>,
    sending_bytes: Semaphore,
    congestion: CallCongestion,
    shutdown: CancellationToken,
}

impl Batcher {
    pub(crate) fn new(shutdown: CancellationToken) -> Self {
        let sending_bytes = Semaphore::new(SENDING_BYTES_MAX);
        Self {
            waiting: KeyedBatcher::with_stripes(STRIPES),
            sending_bytes,
            congestion: CallCongestion::default(),
            shutdown,
        }
    }

    /// Sends a message to a queue, and reports the outcome to the publication.
    pub(crate) fn add(
        self: &Arc<Self>,
        publisher: &Publisher,
        target: Target,
        publication: &Arc<Publication>,
    ) {
        let key = BatchKey { publisher: Arc::clone(&publisher.key), queue: Arc::clone(&target.queue) };
        let Some(mut lane) = self.waiting.push(key, Unsent::new(publication, target)) else { return };
        let batcher = Arc::clone(self);
        let publisher = publisher.clone();
        tokio::spawn(async move {
            while let Some(batch) = lane.next_batch(fitting_count) {
                batcher.store(&publisher, &lane.key().queue, &batch).await;
                let count = batch.len();
                // This frees their memory, for which the publishers may wait.
                let bytes = batch.into_iter().map(|sent| sent.bytes).sum();
                if let Some(wait) = batcher.congestion.wait_after(count, bytes) {
                    let _ = tokio::time::timeout(wait, lane.gather(count)).await;
                }
            }
        });
    }

    /// A queue refuses a batch as a whole. Halving it finds the message that is the cause.
    async fn store(&self, publisher: &Publisher, queue: &str, mut batch: &[Unsent]) {
        let client = &publisher.client;
        let copy = |unsent: &Unsent| unsent.target.copy_of(&unsent.publication.message);
        let mut count = batch.len();
        let mut evictions_seen = None;
        while !batch.is_empty() {
            count = count.min(batch.len());
            let (mut outcome, finished) = match self.send(client, queue, &batch[..count], copy).await {
                Ok(()) => (Outcome::Stored, count),
                Err(error) if error.is_queue_missing() => (Outcome::Unroutable, batch.len()),
                Err(Error::Invalid { .. } | Error::QueueFull { .. } | Error::DedupFull { .. })
                    if count > 1 =>
                {
                    count /= 2;
                    continue;
                }
                Err(Error::QueueFull { .. })
                    if is_making_room(client, queue, batch[0].bytes, &mut evictions_seen).await =>
                {
                    let wait = Box::pin(wait_for_dead_letters(client, queue));
                    if self.shutdown.run_until_cancelled(wait).await.is_some() {
                        count = batch.len();
                        continue;
                    }
                    let error = ReplyError::new(ReplyCode::ConnectionForced, "the node is shutting down");
                    (Outcome::Failed(error), batch.len())
                }
                Err(Error::QueueFull { .. }) => {
                    // A smaller message may still fit.
                    (
                        Outcome::Full,
                        batch.iter().take_while(|later| !later.is_smaller_than(&batch[0])).count(),
                    )
                }
                Err(Error::Invalid { .. }) if exceeds_queue(client, queue, batch[0].bytes).await => {
                    (Outcome::Full, 1)
                }
                Err(error) => (Outcome::Failed(error.into()), count),
            };
            if let (Outcome::Full, Some(refused)) = (&outcome, &publisher.refused) {
                let sent = Box::pin(self.dead_letter(refused, queue, &batch[..finished])).await;
                outcome = sent.unwrap_or_else(Outcome::Failed);
            }
            report(&batch[..finished], &outcome);
            batch = &batch[finished..];
            count *= 2;
        }
    }

    /// Makes dead letters of messages that their queue has no room for, if it asks for that.
    async fn dead_letter(
        &self,
        refused: &RefusedMessages,
        queue: &str,
        batch: &[Unsent],
    ) -> Result<Outcome, ReplyError> {
        let Some(route) = refused.route(queue).await? else { return Ok(Outcome::Full) };
        let letter = |unsent: &Unsent| route.letter(&unsent.publication.message);
        self.send(route.client, &route.transit_queue, batch, letter).await?;
        Ok(if route.is_confirmed { Outcome::Stored } else { Outcome::Full })
    }

    /// Waits for as long as the cluster is unavailable or overloaded: publishers are blocked meanwhile.
    async fn send(
        &self,
        client: &Client,
        queue: &str,
        batch: &[Unsent],
        copy: impl Fn(&Unsent) -> Message,
    ) -> Result<(), Error> {
        let request_id = client.random_id();
        let bytes: usize = batch.iter().map(|unsent| unsent.bytes).sum();
        let mut unknown_since: Option<(Instant, Error)> = None;
        let mut gone_count = 0;
        loop {
            let permit = self.sending_bytes.acquire_many(bytes.max(SENDING_BYTES_MIN) as u32).await;
            if let Some((_, error)) = unknown_since.take_if(|(since, _)| since.elapsed() > REPEAT_MAX) {
                return Err(error);
            }
            let messages: Vec<Message> = batch.iter().map(&copy).collect();
            let started = Instant::now();
            // Boxed, so that tasks that wait for a permit are small.
            let Err(error) = Box::pin(client.send_with_id(queue, messages, request_id)).await else {
                self.congestion.record(started.elapsed());
                return Ok(());
            };
            drop(permit);
            let pause = error.retry_after().unwrap_or(RETRY_PAUSE);
            match error {
                Error::QueueGone { .. } if gone_count < GONE_RETRIES => gone_count += 1,
                _ if error.is_queue_missing() => return Err(error),
                Error::Unavailable { .. } | Error::NotLeader { .. } | Error::Overloaded { .. }
                    if !self.shutdown.is_cancelled() => {}
                Error::OutcomeUnknown { .. } => _ = unknown_since.get_or_insert((started, error)),
                // If an earlier call may have stored the batch, its halves must not be sent.
                _ => return Err(unknown_since.map_or(error, |(_, unknown)| unknown)),
            }
            tokio::time::sleep(pause).await;
        }
    }
}

/// In the order that needs one frame for all. A channel waits for its oldest message, so that wakes it last.
/// A link joins rising numbers.
fn report(finished: &[Unsent], outcome: &Outcome) {
    let publications = || finished.iter().map(|unsent| &unsent.publication);
    let of_channels = publications().rev().filter(|publication| publication.transfer.is_none());
    let of_links = publications().filter(|publication| publication.transfer.is_some());
    of_channels.chain(of_links).for_each(|publication| publication.report(outcome));
}

/// How many of the oldest messages fit one batch.
fn fitting_count(waiting: &VecDeque<Unsent>) -> usize {
    let mut bytes = 0;
    let fitting = waiting.iter().take(BATCH_MESSAGES_MAX).take_while(|unsent| {
        bytes += unsent.bytes;
        bytes <= BATCH_BYTES
    });
    fitting.count()
}

/// Whether a full queue will take a message of this size when its oldest ones have left. `evictions_seen` is
/// from the last look: they may have left between the refusal and this one.
async fn is_making_room(
    client: &Client,
    queue: &str,
    bytes: usize,
    evictions_seen: &mut Option<(u64, u64)>,
) -> bool {
    let info = match Box::pin(client.admin().queue_info(queue)).await {
        Ok(info) => info,
        // The next send waits for a leader.
        Err(error) => return error.is_retryable(),
    };
    let settings = &info.queue.settings;
    if settings.overflow == Overflow::Reject || settings.bytes_max.is_some_and(|max| bytes as u64 > max) {
        return false;
    }
    let evictions = (info.dead_lettered_total + info.dropped_total, info.leaving);
    evictions_seen.replace(evictions) != Some(evictions) || info.leaving > 0
}

/// Whether a message is larger than all that a queue may hold. That is no mistake of its publisher.
async fn exceeds_queue(client: &Client, queue: &str, bytes: usize) -> bool {
    let info = Box::pin(client.admin().queue_info(queue)).await;
    info.is_ok_and(|info| info.queue.settings.bytes_max.is_some_and(|max| bytes as u64 > max))
}
