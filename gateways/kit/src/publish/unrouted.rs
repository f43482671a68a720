//! Accounting for messages that are confirmed although they were routed to no queue.
//!
//! For each such message, an empty placeholder is sent to an internal topic without subscriptions, which
//! counts it as [`EndReason::NoRoute`](phalanx_client::EndReason::NoRoute) and keeps only its origin. The
//! confirmation waits for that send, so a gateway that crashes has confirmed nothing that is missing from the
//! books. Only while the topic is unavailable are confirmations sent first and counted later.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::limits::BATCH_MESSAGES_MAX;
use phalanx_client::{Client, EncodedMessage, Error, SendAttempts, TopicSettings};
use phalanx_levels::Feature;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::unrouted_origins::OriginTally;
use super::{BACKOFF, Outcome, OutcomeListener, UnroutedOrigin};
use crate::{Features, LogLimit, is_transient};

/// The topic whose books count the unroutable messages of a namespace.
pub const UNROUTED_TOPIC: &str = "~gateway.unrouted";

/// Longest time that confirmations wait for one write. A publisher whose queues are all available must not
/// time out because of accounting.
const BOOKING_WAIT_MAX: Duration = Duration::from_secs(3);

/// Counts the unroutable messages of one namespace. All that arrive during a call share the next one.
pub struct UnroutedBooks {
    client: Client,
    features: Features,
    closed: CancellationToken,
    /// The counts that are not written yet. `None` if no task is running.
    waiting: Mutex<Option<Unbooked>>,
}

#[derive(Default)]
struct Unbooked {
    origins: OriginTally,
    /// Outcomes that wait for the write. The memory reservations of their listeners bound this list.
    held: Vec<HeldOutcomes>,
    /// Whether the preceding write has timed out. No outcomes are held back until it completes.
    is_overdue: bool,
}

/// Outcomes that are passed to their listener on drop.
struct HeldOutcomes(Option<Box<dyn OutcomeListener>>, Vec<Outcome>);

/// A listener that reports how many outcomes it received.
struct CountWaiter(oneshot::Sender<usize>);

struct BookingListener<L, O> {
    books: Arc<UnroutedBooks>,
    inner: Box<L>,
    origin_of: O,
}

impl UnroutedBooks {
    /// Creates the books. `client` acts in the gateway's name. The first message creates the topic, unless
    /// `closed` is cancelled.
    #[must_use]
    pub fn new(client: Client, features: Features, closed: CancellationToken) -> Arc<Self> {
        Arc::new(Self { client, features, closed, waiting: Mutex::default() })
    }

    /// Passes outcomes on to `listener` once those that are [`Outcome::Unroutable`] are counted. Without
    /// such outcomes, it makes no call and does not wait. `origin_of` gets the position of each.
    pub fn before<L: OutcomeListener + 'static, O: Fn(usize) -> UnroutedOrigin + Send + Sync + 'static>(
        self: &Arc<Self>,
        listener: L,
        origin_of: O,
    ) -> impl OutcomeListener + use<L, O> {
        BookingListener { books: Arc::clone(self), inner: Box::new(listener), origin_of }
    }

    /// Counts a message for which no confirmation waits.
    pub fn count_one(self: &Arc<Self>, origin: UnroutedOrigin) {
        self.add(vec![origin], None);
    }

    /// Counts messages, and returns when they may be confirmed.
    pub async fn count(self: &Arc<Self>, origins: Vec<UnroutedOrigin>) {
        if !origins.is_empty() {
            let (sender, counted) = oneshot::channel();
            self.add(origins, Some(HeldOutcomes(Some(Box::new(CountWaiter(sender))), Vec::new())));
            let _ = counted.await;
        }
    }

    fn add(self: &Arc<Self>, origins: Vec<UnroutedOrigin>, held: Option<HeldOutcomes>) {
        let mut waiting = self.waiting.lock();
        let is_idle = waiting.is_none();
        let unbooked = waiting.get_or_insert_default();
        origins.into_iter().for_each(|origin| unbooked.origins.add(origin));
        if !unbooked.is_overdue {
            unbooked.held.extend(held);
        }
        drop(waiting);
        if is_idle {
            tokio::spawn(Arc::clone(self).drain());
        }
    }

    async fn drain(self: Arc<Self>) {
        static LOG_LIMIT: LogLimit = LogLimit::new();
        while let Some(Unbooked { origins, held, .. }) = self.next_batch() {
            let count = origins.count();
            let booking = Box::pin(self.book_and_release(origins, held));
            if let Some(Err(error)) = self.closed.run_until_cancelled(booking).await
                && LOG_LIMIT.admit().is_some()
            {
                let namespace = self.client.namespace();
                tracing::warn!(%error, namespace, count, "the books may lack unroutable messages");
            }
        }
    }

    async fn book_and_release(&self, origins: OriginTally, held: Vec<HeldOutcomes>) -> Result<(), Error> {
        let mut booking = Box::pin(self.book(origins));
        let in_time = timeout(BOOKING_WAIT_MAX, &mut booking).await;
        drop(held);
        if let Ok(outcome) = in_time {
            return outcome;
        }
        drop(self.stop_holding());
        booking.await
    }

    /// Stops holding outcomes back. Returns the held ones, so that no listener is called under the lock.
    fn stop_holding(&self) -> Vec<HeldOutcomes> {
        let mut waiting = self.waiting.lock();
        let unbooked = waiting.get_or_insert_default();
        unbooked.is_overdue = true;
        std::mem::take(&mut unbooked.held)
    }

    /// Takes the pending counts. After it returns `None`, the next message starts a new task.
    fn next_batch(&self) -> Option<Unbooked> {
        let mut waiting = self.waiting.lock();
        let batch = waiting.take().filter(|batch| batch.origins.count() > 0)?;
        *waiting = Some(Unbooked::default());
        Some(batch)
    }

    async fn book(&self, origins: OriginTally) -> Result<(), Error> {
        if !self.features.has(Feature::Books) {
            return Ok(());
        }
        let mut stand_ins = origins.into_stand_ins().peekable();
        while stand_ins.peek().is_some() {
            let batch: Vec<_> = stand_ins.by_ref().take(BATCH_MESSAGES_MAX).collect();
            self.send(&batch).await?;
        }
        Ok(())
    }

    /// Sends the placeholders. All attempts share one request id, so a retry after a lost response counts
    /// nothing twice.
    async fn send(&self, stand_ins: &[EncodedMessage]) -> Result<(), Error> {
        let mut attempts = SendAttempts::new(self.client.random_id());
        let mut backoff = BACKOFF;
        loop {
            let sent = self.client.try_send_encoded(UNROUTED_TOPIC, stand_ins, &attempts).await;
            if matches!(sent, Err(Error::QueueGone { .. })) {
                // The earlier attempts are bound to a topic that was deleted.
                attempts = SendAttempts::new(self.client.random_id());
            }
            let failure = match sent {
                Ok(_) => return Ok(()),
                Err(error) if error.is_queue_missing() => {
                    self.client.admin().create_topic(UNROUTED_TOPIC, TopicSettings::default()).await.err()
                }
                Err(error) => Some(error),
            };
            if let Some(error) = failure.filter(|error| !is_transient(error)) {
                return Err(error);
            }
            backoff.wait().await;
        }
    }
}

impl OutcomeListener for CountWaiter {
    fn finish(self: Box<Self>, outcomes: Vec<Outcome>) {
        let _ = self.0.send(outcomes.len());
    }
}

impl Drop for HeldOutcomes {
    fn drop(&mut self) {
        if let Some(listener) = self.0.take() {
            listener.finish(std::mem::take(&mut self.1));
        }
    }
}

impl<L: OutcomeListener + 'static, O: Fn(usize) -> UnroutedOrigin + Send + Sync> OutcomeListener
    for BookingListener<L, O>
{
    fn finish(self: Box<Self>, outcomes: Vec<Outcome>) {
        let Self { books, inner, origin_of } = *self;
        let unroutable = (0..outcomes.len()).filter(|position| outcomes[*position] == Outcome::Unroutable);
        let origins: Vec<_> = unroutable.map(origin_of).collect();
        if origins.is_empty() {
            return inner.finish(outcomes);
        }
        books.add(origins, Some(HeldOutcomes(Some(inner), outcomes)));
    }

    fn note_failure(&self, outcome: &Outcome) {
        self.inner.note_failure(outcome);
    }

    fn outlasts_pushback(&self) -> bool {
        self.inner.outlasts_pushback()
    }

    fn is_withdrawn(&self) -> bool {
        self.inner.is_withdrawn()
    }

    fn pin(&self) -> Option<&super::QueuePin> {
        self.inner.pin()
    }
}

#[cfg(test)]
mod tests {
    use phalanx_client::EndReason;
    use phalanx_memory::MemoryCluster;

    use super::*;
    use crate::publish::Publication;

    /// Longer than any election and retry.
    const RECOVERY: Duration = Duration::from_secs(60);

    fn publish(books: &Arc<UnroutedBooks>, count: usize, outcome: &Outcome) -> oneshot::Receiver<usize> {
        let (sender, confirmed) = oneshot::channel();
        let origin_of = |position| UnroutedOrigin::new("shop", &format!("key.{position}"), "ann");
        Publication::of_run(count, books.before(CountWaiter(sender), origin_of)).record(outcome);
        confirmed
    }

    #[tokio::test(start_paused = true)]
    async fn a_confirmed_message_without_a_queue_counts_once_over_lost_responses_and_a_new_leader() {
        let mut cluster = MemoryCluster::start().await;
        let client = cluster.client(1);
        let books = UnroutedBooks::new(client.clone(), Features::newest(), CancellationToken::new());
        assert_eq!(publish(&books, 5, &Outcome::Stored).try_recv(), Ok(5));
        assert_eq!(publish(&books, 2_000, &Outcome::Unroutable).await, Ok(2_000));

        cluster.move_leader(3).await;
        cluster.lose_responses(true);
        let mut confirmed = publish(&books, 7, &Outcome::Unroutable);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(confirmed.try_recv().is_err());
        cluster.crash(3).await;
        cluster.lose_responses(false);
        assert_eq!(confirmed.await, Ok(7));
        tokio::time::sleep(RECOVERY).await;
        let counted = client.admin().books(UNROUTED_TOPIC).await.unwrap();
        assert_eq!((counted.accepted, counted.count(EndReason::NoRoute)), (2_007, 2_007));
        let [source] = &counted.unrouted[..] else { panic!("{counted:?}") };
        let keys: Vec<_> = source.examples.iter().map(|example| example.routing_key.as_str()).collect();
        assert_eq!((source.name.as_str(), source.count), ("shop", 2_007));
        assert_eq!(keys, ["key.6", "key.5", "key.4", "key.3"]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_outage_delays_confirmations_once_and_the_count_follows() {
        let mut cluster = MemoryCluster::start().await;
        let client = cluster.client(1);
        let books = UnroutedBooks::new(client.clone(), Features::newest(), CancellationToken::new());
        books.count(vec![UnroutedOrigin::default()]).await;
        assert_eq!(client.admin().books(UNROUTED_TOPIC).await.unwrap().accepted, 1);

        cluster.lose_majority().await;
        assert_eq!(publish(&books, 2, &Outcome::Unroutable).await, Ok(2));
        tokio::time::sleep(RECOVERY).await;
        assert_eq!(publish(&books, 4, &Outcome::Unroutable).try_recv(), Ok(4));
        cluster.heal().await;
        tokio::time::sleep(RECOVERY).await;
        assert_eq!(client.admin().books(UNROUTED_TOPIC).await.unwrap().count(EndReason::NoRoute), 7);
    }
}
