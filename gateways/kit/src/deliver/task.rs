//! The background task of a feed. It reads the cluster's stream and sends settlements, even while the gateway
//! is blocked.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures::future::OptionFuture;
use phalanx_client::{EncodedDelivery, EncodedStream, Error, StreamEvent};
use tokio::time::{Instant, Sleep, sleep};

use super::Tenure;
use super::demand::Demand;
use super::feed::RENEWED_LEASE;
use super::state::{Limit, Shared, State};

/// A message that its client has not taken within this time is released to other consumers. The shortest lock
/// lasts 5 s.
const BUFFER_AGE_MAX: Duration = Duration::from_secs(2);
/// How often a busy feed checks the age of its buffer. An idle feed does not tick.
const TICK: Duration = Duration::from_millis(100);
/// How often the leases of [`Tenure::Connection`] are extended. Several attempts in a row may fail.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(3600);
/// A stream that has not reconnected within this time counts as cut off. A move or an election takes less.
const RECOVERY_MAX: Duration = Duration::from_secs(4);

pub(super) struct FeedTask {
    shared: Arc<Shared>,
    stream: EncodedStream,
    tenure: Tenure,
    /// Whether the stream's credit is withdrawn until the feed resumes.
    is_stopped: bool,
    has_received_since_tick: bool,
    /// Runs from an interruption until the stream should have reconnected.
    recovery: Option<Pin<Box<Sleep>>>,
}

impl FeedTask {
    pub(super) fn new(shared: Arc<Shared>, stream: EncodedStream, tenure: Tenure) -> Self {
        Self { shared, stream, tenure, is_stopped: false, has_received_since_tick: false, recovery: None }
    }

    pub(super) async fn run(mut self) {
        if let Err(error) = self.serve().await {
            let mut state = self.shared.state.lock();
            state.error = Some(error);
            state.buffer.clear();
            state.flushes.clear();
            state.wake_gateway();
        } else if let Err(error) = Box::pin(self.stream.detach()).await {
            tracing::debug!(%error, "a consumer was not closed cleanly");
        }
    }

    /// Runs the feed. Returns `Ok` when the consumer should detach.
    async fn serve(&mut self) -> Result<(), Error> {
        let shared = Arc::clone(&self.shared);
        let mut tick = pin!(sleep(TICK));
        let renewal_interval =
            if self.tenure == Tenure::Renewed { RENEWED_LEASE / 3 } else { RENEWAL_INTERVAL };
        let mut renewal = pin!(sleep(renewal_interval));
        let mut is_ticking = false;
        loop {
            let is_busy = {
                let mut state = shared.state.lock();
                self.apply_requests(&mut state);
                if state.must_detach {
                    return Ok(());
                }
                self.has_received_since_tick || !state.buffer.is_empty()
            };
            if is_busy && !std::mem::replace(&mut is_ticking, true) {
                tick.as_mut().reset(Instant::now() + TICK);
            }
            tokio::select! {
                biased;
                () = &mut tick, if is_ticking => {
                    is_ticking = self.has_received_since_tick;
                    tick.as_mut().reset(Instant::now() + TICK);
                    self.tick(&mut shared.state.lock());
                }
                () = &mut renewal, if self.tenure != Tenure::Deadline => {
                    renewal.as_mut().reset(Instant::now() + renewal_interval);
                    self.stream.extend_leases();
                }
                Some(()) = OptionFuture::from(self.recovery.as_mut()) => {
                    self.check_recovery(&mut shared.state.lock());
                }
                event = self.stream.next() => self.handle(event?, &mut shared.state.lock()),
                () = shared.changed.notified() => {}
            }
        }
    }

    fn apply_requests(&mut self, state: &mut State) {
        let is_overdrawn = !state.buffer.is_empty() && self.shared.memory.is_overdrawn();
        if let Some(unused) = state.stop.take().or_else(|| (is_overdrawn && !self.is_stopped).then(Vec::new))
        {
            self.stream.stop(unused);
            self.is_stopped = true;
            if let Limit::Credit(demand) = &mut state.limit {
                demand.note_stopped();
            }
        }
        state.settles.drain(..).for_each(|item| self.stream.settle(item));
        if let Some(lease) = state.lease.take() {
            self.stream.set_lease(lease);
        }
        if std::mem::take(&mut state.must_retire) {
            self.stream.retire();
        }
        if self.stream.is_settled() {
            state.flushes.clear();
        }
        // The window is updated even during a pause, because it counts towards quotas.
        if let Limit::Prefetch(prefetch) = &mut state.limit {
            prefetch.apply_window(&mut self.stream);
        }
        if state.is_paused || is_overdrawn {
            return;
        }
        if self.is_stopped && matches!(state.limit, Limit::Window) && self.shared.memory.was_overdrawn() {
            // A leader of an older version would resend the whole window, which has just overdrawn the pool.
            state.limit = Limit::Credit(Demand::unlimited());
        }
        if std::mem::take(&mut self.is_stopped) && !matches!(state.limit, Limit::Credit(_)) {
            self.stream.set_credit(u32::MAX);
        }
        let buffered = state.buffer.len() as u32;
        match &mut state.limit {
            Limit::Window => {}
            Limit::Prefetch(prefetch) => prefetch.apply_credit(&mut self.stream, buffered),
            Limit::Credit(demand) => demand.apply(&mut self.stream, buffered),
        }
    }

    fn handle(&mut self, event: StreamEvent, state: &mut State) {
        match (event, &mut state.limit) {
            (StreamEvent::Deliveries(run), limit) => {
                if let Limit::Credit(demand) = limit {
                    demand.note_deliveries(run.len(), run.iter().map(EncodedDelivery::size).sum());
                }
                self.has_received_since_tick = true;
                state.received_count += run.len() as u64;
                state.has_polled = false;
                let now = Instant::now();
                match &mut state.stop {
                    // Release these too, or they would overtake the deliveries that were just given back.
                    Some(unused) => unused.extend(run.iter().map(EncodedDelivery::token)),
                    None => state.buffer.extend(run.into_iter().map(|delivery| (now, delivery))),
                }
            }
            (StreamEvent::Drained, Limit::Credit(demand)) => {
                demand.note_drained();
                state.has_polled |= demand.is_exhausted();
            }
            (StreamEvent::LeasesEnded(tokens), _) => {
                state.buffer.retain(|(_, delivery)| tokens.binary_search(&delivery.token()).is_err());
            }
            (StreamEvent::Interrupted, _) => {
                state.was_interrupted = true;
                self.recovery = Some(Box::pin(sleep(RECOVERY_MAX)));
                // The buffered leases may expire unnoticed, and another consumer may get the messages.
                self.drop_buffer(state);
            }
            _ => return,
        }
        state.wake_gateway();
    }

    /// Discards what an interrupted queue or part has in the buffer. It is fetched again under its leases,
    /// because a released message counts as redelivered, and may expire or be evicted.
    fn drop_buffer(&mut self, state: &mut State) {
        let buffered = state.buffer.iter().map(|(_, delivery)| delivery.token());
        let Some(rewound) = self.stream.rewind_unused(buffered) else { return state.release_buffer() };
        if let Limit::Credit(demand) = &mut state.limit
            && !rewound.is_empty()
        {
            demand.note_rewound(&mut self.stream, rewound.len());
        }
        state.buffer.retain(|(_, delivery)| rewound.binary_search(&delivery.token()).is_err());
    }

    /// Tells the gateway if the stream has not recovered from its last interruption.
    fn check_recovery(&mut self, state: &mut State) {
        self.recovery = None;
        if !self.stream.is_attached() {
            state.was_cut_off = true;
            state.wake_gateway();
        }
    }

    fn tick(&mut self, state: &mut State) {
        let is_idle = !std::mem::take(&mut self.has_received_since_tick) && state.buffer.is_empty();
        let mut is_overdue = state.buffer.front().is_some_and(|(since, _)| since.elapsed() >= BUFFER_AGE_MAX);
        if let Limit::Prefetch(prefetch) = &mut state.limit {
            prefetch.is_widened = !is_overdue && (prefetch.is_widened || is_idle && prefetch.held_count > 0);
            is_overdue &= self.shared.memory.is_short();
        }
        if is_overdue {
            state.is_paused = true;
            state.release_buffer();
            state.wake_gateway();
        }
        if is_idle {
            state.buffer.shrink_to_fit();
            state.settles.shrink_to_fit();
        }
    }
}
