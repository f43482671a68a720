//! Batches settlements whose outcomes a gateway needs. One call is in flight at a time, and all settlements
//! that arrive meanwhile share the next call.

use std::time::Duration;

use futures::future::BoxFuture;
use phalanx_client::Error;
use tokio::time::{Instant, sleep_until};

use crate::{Backoff, is_transient};

/// Back-pressure limit: while this many bytes of settlements are pending, no more are read from the client.
const WAITING_BYTES_MAX: usize = 128 * 1024;
/// Settlements that nobody awaits are batched for up to this time, or up to `LINGERING_COUNT_MAX` items. A
/// log entry for each would delay the sends between them.
const LINGER: Duration = Duration::from_millis(5);
const LINGERING_COUNT_MAX: usize = 64;
const RETRY: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// Who is waiting for a settlement to be applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// Nobody is waiting, so the settlement may be delayed for batching.
    Unawaited,
    /// The client is waiting for the outcome.
    Awaited,
    /// Consumers are waiting: the settlement requeues a message at its original position.
    Returning,
}

/// Batches the settlements `S` of one consumer. The call for a batch returns `R`.
pub struct Settler<'a, S, R> {
    waiting: Vec<S>,
    waiting_bytes: usize,
    urgency: Urgency,
    linger_until: Option<Instant>,
    running: Option<(Urgency, BoxFuture<'a, R>)>,
    /// Whether a pending settlement arrived before earlier ones were applied. That shows that deliveries do
    /// not wait for settlements, as they would in a strict queue.
    overlaps: bool,
    /// The value of `overlaps` for the batch of the last call.
    overlapped: bool,
}

impl<S, R> Default for Settler<'_, S, R> {
    fn default() -> Self {
        Self {
            waiting: Vec::new(),
            waiting_bytes: 0,
            urgency: Urgency::Unawaited,
            linger_until: None,
            running: None,
            overlaps: false,
            overlapped: false,
        }
    }
}

impl<'a, S, R> Settler<'a, S, R> {
    /// Whether more settlements may be read from the client.
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.waiting_bytes < WAITING_BYTES_MAX
    }

    /// Whether [`Self::work`] must be called.
    #[must_use]
    pub fn has_work(&self) -> bool {
        self.running.is_some() || !self.waiting.is_empty()
    }

    /// Whether a message is being requeued. It must be redelivered before the messages behind it.
    #[must_use]
    pub fn is_returning(&self) -> bool {
        self.urgency == Urgency::Returning || matches!(self.running, Some((Urgency::Returning, _)))
    }

    /// Adds settlements that arrived together and occupy about `bytes` of memory.
    pub fn add(&mut self, settles: Vec<S>, bytes: usize, urgency: Urgency) {
        if !settles.is_empty() {
            self.overlaps |= self.has_work();
            self.waiting.extend(settles);
            self.waiting_bytes += bytes;
            self.urgency = self.urgency.max(urgency);
        }
    }

    /// Completes the call in flight, or else makes a call with all pending settlements. Cancel safe.
    pub async fn work(&mut self, call: impl FnOnce(Vec<S>) -> BoxFuture<'a, R>) -> R {
        let may_linger = self.urgency == Urgency::Unawaited && self.waiting.len() < LINGERING_COUNT_MAX;
        if self.running.is_none() && self.overlapped && may_linger {
            sleep_until(*self.linger_until.get_or_insert_with(|| Instant::now() + LINGER)).await;
        }
        let (_, running) = self.running.get_or_insert_with(|| {
            self.overlapped = std::mem::take(&mut self.overlaps);
            self.waiting_bytes = 0;
            self.linger_until = None;
            (
                std::mem::replace(&mut self.urgency, Urgency::Unawaited),
                call(std::mem::take(&mut self.waiting)),
            )
        });
        let result = running.await;
        self.running = None;
        result
    }
}

/// Retries an idempotent call with exponential back-off, as long as its error is transient and `is_there`
/// reports that the client is still connected. `call` is told whether an earlier attempt may have taken
/// effect.
///
/// # Errors
/// The last error of the call.
pub async fn outlast_outage<T, F>(
    is_there: impl Fn() -> bool,
    mut call: impl FnMut(bool) -> F,
) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    let mut backoff = RETRY;
    let mut is_repeated = false;
    loop {
        match call(is_repeated).await {
            Err(error) if is_transient(&error) && is_there() => is_repeated |= error.is_outcome_unknown(),
            result => return result,
        }
        backoff.wait().await;
    }
}
