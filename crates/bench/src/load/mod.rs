//! A load: runs producers and consumers against a target, and collects their latencies, counts and checks.

pub mod check;
mod consume;
mod gap_meter;
mod latency;
mod produce;
pub mod stamp;

pub use gap_meter::GapMeter;
pub use latency::{Latencies, Quantiles};

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::target::{Phalanx, Target};
use crate::{Error, limits};
use check::{ReceivedMessages, SentMessages, Violations};

/// When producers stop.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum StopAfter {
    /// After this time, which begins after the warm-up. Only sends that complete within it are measured.
    Time(Duration),
    /// After this many messages in total, all of which count.
    Messages(u64),
}

/// How fast producers send.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SendRate {
    /// As fast as the window allows: it is kept full.
    FullWindow,
    /// At this rate in total, messages per second, whether earlier ones are confirmed or not. Sends that do
    /// not fit into the window are held back.
    PerSecond(f64),
}

/// Settings of a load.
#[derive(Clone, Debug)]
pub struct LoadPlan {
    /// Number of producers. They are spread over the queues, and each sends to one.
    pub producers: usize,
    /// Window of each producer, messages.
    pub producer_window: usize,
    /// Number of consumers. They are spread over the queues, and each consumes one.
    pub consumers: usize,
    /// Window of each consumer, messages.
    pub consumer_window: usize,
    /// Size of a message body, bytes.
    pub body_bytes: usize,
    /// When producers stop.
    pub stop_after: StopAfter,
    /// How fast producers send.
    pub send_rate: SendRate,
    /// Continue to consume after all messages have arrived, so that duplicates are seen.
    pub await_duplicates: bool,
}

impl LoadPlan {
    /// Four producers and four consumers that keep their windows full.
    pub fn full(span: StopAfter) -> Self {
        Self {
            producers: limits::CLIENTS,
            producer_window: limits::WINDOW,
            consumers: limits::CLIENTS,
            consumer_window: limits::WINDOW,
            body_bytes: limits::BODY_BYTES,
            stop_after: span,
            send_rate: SendRate::FullWindow,
            await_duplicates: false,
        }
    }

    /// One producer that waits for each confirmation, and one consumer.
    pub fn one_send(span: StopAfter) -> Self {
        Self { producers: 1, producer_window: 1, consumers: 1, ..Self::full(span) }
    }

    /// A producer and a consumer for each of [`limits::QUEUES`] queues, with as many messages in flight as in
    /// [`Self::full`].
    pub fn many_queues(span: StopAfter) -> Self {
        Self {
            producers: limits::QUEUES,
            producer_window: limits::MANY_QUEUES_WINDOW,
            consumers: limits::QUEUES,
            consumer_window: limits::MANY_QUEUES_WINDOW,
            ..Self::full(span)
        }
    }
}

/// Results of a load.
#[derive(Clone, Debug, Default)]
pub struct LoadResult {
    /// Latency from send to confirmation, of the sends that count.
    pub send_latencies: Latencies,
    /// Latency from send to delivery, of the deliveries that count.
    pub end_to_end_latencies: Latencies,
    /// All confirmed messages.
    pub confirmed: u64,
    /// All deliveries.
    pub delivered: u64,
    /// Time in which sends counted: the set time, or that from the first send to the last confirmation.
    pub sending: Duration,
    /// Time in which deliveries counted: the set time, or that from the beginning to the last delivery.
    pub consuming: Duration,
    /// Sends that were rejected.
    pub refused: u64,
    /// Rejected sends for which the system gave no retry delay.
    pub refused_without_delay: u64,
    /// Sends with an unknown outcome.
    pub unknown: u64,
    /// Sends that were due, but did not fit into the window.
    pub held_back: u64,
    /// Error message of the first failed send.
    pub first_error: Option<String>,
    /// The longest time without a confirmation.
    pub gap: Duration,
    /// Broken guarantees. Without consumers, nothing is checked.
    pub verdict: Violations,
}

impl LoadResult {
    /// Confirmations per second, of the sends that count.
    pub fn sent_per_second(&self) -> f64 {
        self.send_latencies.count() as f64 / self.sending.as_secs_f64().max(f64::EPSILON)
    }

    /// Deliveries per second, of those that count.
    pub fn consumed_per_second(&self) -> f64 {
        self.end_to_end_latencies.count() as f64 / self.consuming.as_secs_f64().max(f64::EPSILON)
    }
}

/// State that all tasks of a load share.
#[derive(Debug)]
pub struct LoadState {
    begin: Instant,
    count_from: Instant,
    count_until: Option<Instant>,
    plan: LoadPlan,
    /// Messages that producers may still send.
    quota: AtomicU64,
    delivered: AtomicU64,
    confirmations: GapMeter,
    deliveries: GapMeter,
    stop: CancellationToken,
}

impl LoadState {
    fn new(plan: LoadPlan) -> Self {
        let begin = Instant::now();
        let (count_from, count_until, quota) = match plan.stop_after {
            StopAfter::Time(span) => {
                let from = begin + limits::WARM_UP;
                (from, Some(from + span), u64::MAX)
            }
            StopAfter::Messages(count) => (begin, None, count),
        };
        Self {
            begin,
            count_from,
            count_until,
            plan,
            quota: AtomicU64::new(quota),
            delivered: AtomicU64::new(0),
            confirmations: GapMeter::new(begin),
            deliveries: GapMeter::new(begin),
            stop: CancellationToken::new(),
        }
    }

    /// Times of the confirmations.
    pub fn confirmations(&self) -> &GapMeter {
        &self.confirmations
    }

    fn is_over(&self, now: Instant) -> bool {
        self.count_until.is_some_and(|to| now >= to)
    }

    fn counts(&self, at: Instant) -> bool {
        at >= self.count_from && !self.is_over(at)
    }

    /// Takes one message from the quota. Returns `false` if none is left.
    fn take_from_quota(&self) -> bool {
        self.count_until.is_some()
            || self.quota.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok()
    }
}

/// A running load.
#[derive(Debug)]
pub struct Load {
    state: Arc<LoadState>,
    producing: JoinSet<Result<produce::ProducerResult, Error>>,
    consuming: JoinSet<Result<consume::ConsumerResult, Error>>,
    /// Messages that an earlier load without consumers has sent.
    sent_before: Vec<SentMessages>,
}

impl Load {
    /// Opens consumers, then producers, and starts them.
    ///
    /// # Errors
    /// When one cannot be opened.
    pub async fn start<T: Target>(target: &T, queues: &[String], plan: LoadPlan) -> Result<Self, Error> {
        Self::start_after(target, queues, plan, Vec::new()).await
    }

    /// Starts a load on Phalanx and waits for its result. It is not generic, and boxed, so that the load is
    /// compiled in this crate with its optimisation, whoever calls it (docs/adr/0026).
    ///
    /// # Errors
    /// When a producer or consumer cannot be opened, or fails.
    pub fn run<'a>(
        target: &'a Phalanx,
        queues: &'a [String],
        plan: LoadPlan,
    ) -> BoxFuture<'a, Result<LoadResult, Error>> {
        Box::pin(async move { Self::start(target, queues, plan).await?.finish().await })
    }

    /// Like [`start`](Self::start), but the queues already hold messages of an earlier load, which must be
    /// consumed too.
    ///
    /// # Errors
    /// When one cannot be opened.
    pub async fn start_after<T: Target>(
        target: &T,
        queues: &[String],
        plan: LoadPlan,
        sent_before: Vec<SentMessages>,
    ) -> Result<Self, Error> {
        let mut consumers = Vec::new();
        for index in 0..plan.consumers {
            consumers.push(target.consumer(&queues[index % queues.len()], plan.consumer_window).await?);
        }
        let mut producers = Vec::new();
        for index in 0..plan.producers {
            producers.push(target.producer(&queues[index % queues.len()], plan.producer_window).await?);
        }
        let state = Arc::new(LoadState::new(plan));
        let mut producing = JoinSet::new();
        let mut consuming = JoinSet::new();
        for consumer in consumers {
            consuming.spawn(consume::consume(state.clone(), consumer));
        }
        for (index, producer) in producers.into_iter().enumerate() {
            producing.spawn(produce::produce(state.clone(), producer, index));
        }
        Ok(Self { state, producing, consuming, sent_before })
    }

    /// The state that its tasks share.
    pub fn state(&self) -> Arc<LoadState> {
        self.state.clone()
    }

    /// Waits until producers have finished and consumers have all confirmed messages, then checks the run.
    ///
    /// # Errors
    /// When a producer or consumer failed.
    pub async fn finish(self) -> Result<LoadResult, Error> {
        Ok(self.finish_with_sent().await?.0)
    }

    /// Like [`finish`](Self::finish), and returns what was sent, for a later load that consumes it.
    ///
    /// # Errors
    /// When a producer or consumer failed.
    pub async fn finish_with_sent(mut self) -> Result<(LoadResult, Vec<SentMessages>), Error> {
        let mut outcome = LoadResult::default();
        let mut sent = std::mem::take(&mut self.sent_before);
        sent.resize_with(sent.len().max(self.state.plan.producers), SentMessages::default);
        while let Some(produced) = self.next_producer().await? {
            outcome.add_sends(&produced);
            sent[produced.producer_index] = produced.sent;
        }
        outcome.gap =
            self.state.confirmations.longest_gap(self.state.count_until.unwrap_or_else(Instant::now));
        outcome.confirmed = sent.iter().map(SentMessages::confirmed).sum();
        self.drain(outcome.confirmed).await;
        self.state.stop.cancel();
        let mut seen: Vec<ReceivedMessages> = Vec::new();
        while let Some(consumed) = self.consuming.join_next().await {
            let consumed = consumed.map_err(|error| Error::failed("a consumer", error))??;
            outcome.end_to_end_latencies.add(&consumed.latencies);
            seen.push(consumed.seen);
        }
        outcome.delivered = self.state.delivered.load(Ordering::Relaxed);
        if self.state.plan.consumers > 0 {
            outcome.verdict = check::find_faults(&sent, &seen);
        }
        (outcome.sending, outcome.consuming) = match self.state.plan.stop_after {
            StopAfter::Time(span) => (span, span),
            StopAfter::Messages(_) => {
                (self.state.confirmations.last_event(), self.state.deliveries.last_event())
            }
        };
        Ok((outcome, sent))
    }

    /// Waits for the next producer to finish.
    async fn next_producer(&mut self) -> Result<Option<produce::ProducerResult>, Error> {
        loop {
            let Ok(joined) = tokio::time::timeout(limits::HANG_DEADLINE, self.producing.join_next()).await
            else {
                let now = Instant::now();
                let silence = now
                    .duration_since(self.state.begin)
                    .saturating_sub(self.state.confirmations.last_event());
                if self.state.count_until.is_none_or(|to| now >= to) && silence >= limits::HANG_DEADLINE {
                    return Err(Error::failed("a producer", "it hangs, and nothing is confirmed"));
                }
                continue;
            };
            let failed = |error| Error::failed("a producer", error);
            return joined.transpose().map_err(failed)?.transpose();
        }
    }

    /// Waits until `confirmed` messages have arrived, or none arrives for a long time.
    async fn drain(&self, confirmed: u64) {
        if self.state.plan.consumers == 0 {
            return;
        }
        let delivered = || self.state.delivered.load(Ordering::Relaxed);
        let mut before = delivered();
        let mut since = Instant::now();
        loop {
            let now = delivered();
            if now != before {
                before = now;
                since = Instant::now();
            }
            let patience = match (now >= confirmed, self.state.plan.await_duplicates) {
                (true, false) => return,
                (true, true) => limits::QUIET,
                (false, _) => limits::STALL_DEADLINE,
            };
            if since.elapsed() >= patience {
                return;
            }
            tokio::time::sleep(limits::LOOK_PAUSE).await;
        }
    }
}

impl LoadResult {
    fn add_sends(&mut self, produced: &produce::ProducerResult) {
        self.send_latencies.add(&produced.sends);
        self.refused += produced.refused;
        self.refused_without_delay += produced.refused_without_delay;
        self.unknown += produced.unknown;
        self.held_back += produced.held_back;
        if self.first_error.is_none() {
            self.first_error.clone_from(&produced.first_error);
        }
    }
}
