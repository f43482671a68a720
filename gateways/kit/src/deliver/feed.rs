//! The gateway's handle to one consumer and its buffered deliveries.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::limits::SETTLE_DEADLINE;
use phalanx_client::{Client, ConsumerBuilder, EncodedDelivery, Error, Id, SettleItem};
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::FeedMemory;
use super::demand::Demand;
use super::prefetch::Prefetch;
use super::stall::{Stall, StallCheck};
use super::state::{Limit, Shared, State};
use super::task::FeedTask;
use crate::MemoryPool;

/// Copies of a message that are in memory at once. Each step from the disk to the client's socket makes one
/// copy and drops the previous one.
const COPIES: usize = 2;
/// The longest lease that a queue allows.
const CONNECTION_LEASE: Duration = Duration::from_secs(12 * 3600);
/// Lease duration for [`Tenure::Renewed`].
pub(super) const RENEWED_LEASE: Duration = Duration::from_secs(30);

/// The kind of flow control that a client uses.
#[derive(Clone, Copy, Debug)]
pub enum Flow {
    /// The consumer's window limits deliveries. A settlement through any node makes room in it.
    Window,
    /// At most this many deliveries are unsettled. Each must end with [`Feed::finish`]. Buffered messages are
    /// kept for a slow client unless memory is short.
    Prefetch(u32),
    /// The credit from [`Feed::set_credit`] limits deliveries, regardless of settlements.
    Credit,
}

/// How long a client may keep a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tenure {
    /// As long as the feed lives. If its node dies, the messages are requeued after the queue's `resume`
    /// period.
    Connection,
    /// As long as the feed lives, and for 20 to 30 s after an interruption. Each renewal is a log entry, so
    /// this is only a fallback for [`ConsumerBuilder::resume_min`] below feature level 10.
    Renewed,
    /// Until the deadline that the client was promised, which outlasts the feed and its node.
    Deadline,
}

/// The stream of deliveries for one consumer of a client. To the queue, dropping a feed looks like the loss
/// of the node.
pub struct Feed {
    shared: Arc<Shared>,
    consumer: Id,
    queue_uid: Option<u64>,
    tenure: Tenure,
    task: AbortOnDropHandle<()>,
    _stall_check: Option<AbortOnDropHandle<()>>,
}

impl Feed {
    /// Attaches the consumer to its queue.
    ///
    /// # Errors
    /// Any error of [`ConsumerBuilder::open`].
    pub async fn open(
        consumer: ConsumerBuilder,
        flow: Flow,
        tenure: Tenure,
        pool: &MemoryPool,
    ) -> Result<Self, Error> {
        let memory = FeedMemory::new(pool, COPIES);
        let consumer = match tenure {
            Tenure::Connection => consumer.lease(CONNECTION_LEASE),
            Tenure::Renewed => consumer.lease(RENEWED_LEASE).keep_leases(true),
            Tenure::Deadline => consumer.keep_leases(true),
        };
        let mut consumer = consumer.memory(memory.clone());
        let (limit, credit) = match flow {
            Flow::Window => (Limit::Window, u32::MAX),
            Flow::Credit => (Limit::Credit(Demand::default()), 0),
            Flow::Prefetch(count) => {
                let prefetch = Prefetch::new(count);
                let (messages, bytes) = prefetch.window;
                consumer = consumer.window(messages).window_bytes(bytes).memory_wait(CONNECTION_LEASE);
                (Limit::Prefetch(prefetch), u32::MAX)
            }
        };
        let stream = Box::pin(consumer.open_encoded(credit)).await?;
        let state = Mutex::new(State { limit, ..State::default() });
        let shared = Arc::new(Shared { state, changed: Notify::new(), memory });
        Ok(Self {
            consumer: stream.id(),
            queue_uid: stream.queue_uid(),
            task: AbortOnDropHandle::new(tokio::spawn(
                FeedTask::new(Arc::clone(&shared), stream, tenure).run(),
            )),
            tenure,
            _stall_check: None,
            shared,
        })
    }

    /// Makes [`Self::watch`] fail when the client is [stalled](Stall). `own` must be allowed to observe the
    /// queue. `wanted_count` is the limit that a client with [`Flow::Window`] has asked for, if any.
    #[must_use]
    pub fn reporting_stalls(self, own: Client, queue: &str, wanted_count: Option<u64>) -> Self {
        let check = StallCheck {
            own,
            queue: queue.to_owned(),
            consumer: self.consumer,
            tenure: self.tenure,
            wanted_count: wanted_count.unwrap_or(u64::MAX),
            held_count_max: 0,
        };
        let task = tokio::spawn(check.run(Arc::clone(&self.shared)));
        Self { _stall_check: Some(AbortOnDropHandle::new(task)), ..self }
    }

    /// Returns the stall that made [`Self::watch`] fail, provided that the consumer is still attached.
    #[must_use]
    pub fn stall(&self) -> Option<Stall> {
        let state = self.shared.state.lock();
        state.stall.filter(|_| state.error.is_none())
    }

    /// The consumer id under which the feed's deliveries are settled.
    #[must_use]
    pub fn consumer(&self) -> Id {
        self.consumer
    }

    /// Uid of the queue that the consumer attached to, if known.
    #[must_use]
    pub fn queue_uid(&self) -> Option<u64> {
        self.queue_uid
    }

    /// The feed's share of the memory pool.
    #[must_use]
    pub fn memory(&self) -> &Arc<FeedMemory> {
        &self.shared.memory
    }

    /// Registers the caller's waker. It is woken once when deliveries arrive or are dropped, a drain
    /// completes, or the feed pauses or ends. Call this before checking any of those conditions.
    ///
    /// # Errors
    /// The reason why the queue has permanently ended the consumer. A [stall](Self::stall) is reported only
    /// once, so that the gateway can close the consumer normally.
    pub fn watch(&self, cx: &Context<'_>) -> Result<(), Error> {
        let mut state = self.shared.state.lock();
        state.gateway = Some(cx.waker().clone());
        let stall = state.unreported_stall.take().map(|stall| Error::Invalid { message: stall.to_string() });
        state.error.clone().or(stall).map_or(Ok(()), Err)
    }

    /// Waits until `condition` holds. Cancel safe.
    ///
    /// # Errors
    /// Any error of [`Self::watch`].
    pub async fn until(&self, condition: impl Fn(&Self) -> bool) -> Result<(), Error> {
        std::future::poll_fn(|cx| {
            self.watch(cx)?;
            if condition(self) { Poll::Ready(Ok(())) } else { Poll::Pending }
        })
        .await
    }

    /// Number of buffered deliveries that are ready to be taken.
    #[must_use]
    pub fn ready_count(&self) -> usize {
        self.shared.state.lock().buffer.len()
    }

    /// Whether the buffer holds at least `count` deliveries, or at least `bytes` bytes.
    #[must_use]
    pub fn has_run(&self, count: usize, bytes: usize) -> bool {
        let buffer = &self.shared.state.lock().buffer;
        buffer.len() >= count || buffer.iter().map(|(_, delivery)| delivery.size()).sum::<usize>() >= bytes
    }

    /// Whether the feed has ever been without a leader for longer than a move or an election takes. The feed
    /// keeps trying, but a client that reconnects automatically may be better off at another node.
    #[must_use]
    pub fn was_cut_off(&self) -> bool {
        self.shared.state.lock().was_cut_off
    }

    /// Whether the feed has ever lost its leader, even for a moment.
    #[must_use]
    pub fn was_interrupted(&self) -> bool {
        self.shared.state.lock().was_interrupted
    }

    /// Takes the oldest deliveries, within both limits unless the first alone exceeds `bytes_max`. Take only
    /// what can be sent to the client immediately. The deliveries, and one encoded copy of each, are charged
    /// to the pool until they are dropped.
    #[must_use]
    pub fn take(&self, count_max: usize, bytes_max: usize) -> Vec<EncodedDelivery> {
        let state = &mut *self.shared.state.lock();
        let mut run = Vec::with_capacity(count_max.min(state.buffer.len()));
        let mut bytes = 0;
        while run.len() < count_max
            && let Some((_, next)) =
                state.buffer.pop_front_if(|(_, next)| run.is_empty() || bytes + next.size() <= bytes_max)
        {
            bytes += next.size();
            run.push(next);
        }
        let may_get_more = match &mut state.limit {
            Limit::Window => false,
            Limit::Prefetch(prefetch) => {
                prefetch.held_count += run.len() as u32;
                prefetch.held_bytes += bytes as u64;
                prefetch.is_outdated()
            }
            Limit::Credit(demand) => {
                if demand.credit != u32::MAX {
                    demand.credit = demand.credit.saturating_sub(run.len() as u32);
                }
                demand.credit > 0 && state.buffer.is_empty()
            }
        };
        if may_get_more || self.shared.memory.was_overdrawn() {
            self.shared.changed.notify_one();
        }
        run
    }

    /// Releases deliveries that were taken but did not reach the client, together with all later ones.
    pub fn give_back(&self, tokens: impl IntoIterator<Item = u64>) {
        self.request(|state| {
            state.release_buffer();
            state.stop.get_or_insert_default().extend(tokens);
        });
    }

    /// Settles deliveries that were taken but must not reach the client ([`Flow::Credit`] only). A drain in
    /// progress restarts, so that it finds the messages that these deliveries were blocking. Set
    /// `has_returns` if a message is requeued, which may also end later leases.
    pub fn decline(&self, settles: impl Iterator<Item = SettleItem>, has_returns: bool) {
        self.request(|state| {
            state.settles.extend(settles);
            if has_returns {
                state.release_buffer();
            } else if let Limit::Credit(demand) = &mut state.limit {
                demand.restart_drain();
            }
        });
    }

    /// Whether the feed is waiting for [`Self::resume`]. A feed also pauses automatically when its client
    /// does not take the buffered deliveries.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.shared.state.lock().is_paused
    }

    /// Releases all deliveries that were not taken, and stops leasing messages.
    pub fn pause(&self) {
        self.request(|state| {
            if !std::mem::replace(&mut state.is_paused, true) {
                state.release_buffer();
            }
        });
    }

    /// Ends a pause. Call it when the client can take messages again.
    pub fn resume(&self) {
        if std::mem::take(&mut self.shared.state.lock().is_paused) {
            self.shared.changed.notify_one();
        }
    }

    /// Changes the prefetch count ([`Flow::Prefetch`] only).
    pub fn set_prefetch(&self, count: u32) {
        self.request(|state| {
            if let Limit::Prefetch(prefetch) = &mut state.limit {
                prefetch.count_max = count;
            }
        });
    }

    /// Sets how many deliveries the client may still take, and whether it is draining, that is, wants only
    /// the messages that are available immediately ([`Flow::Credit`] only). Unless `may_raise` is set, the
    /// consumer's credit is not increased.
    pub fn set_credit(&self, credit: u32, is_draining: bool, may_raise: bool) {
        let Limit::Credit(demand) = &mut self.shared.state.lock().limit else { return };
        if demand.is_draining != is_draining {
            demand.restart_drain();
        } else if demand.credit == credit && demand.may_raise == may_raise {
            return;
        }
        demand.credit = credit;
        demand.is_draining = is_draining;
        demand.may_raise = may_raise;
        self.shared.changed.notify_one();
    }

    /// Sets the number of feeds that share one connection's read-ahead budget ([`Flow::Credit`] only).
    pub fn share_with(&self, count: usize) {
        if let Limit::Credit(demand) = &mut self.shared.state.lock().limit {
            demand.sharer_count = count;
        }
    }

    /// Whether a draining client has taken all messages that the queue had.
    #[must_use]
    pub fn is_drained(&self) -> bool {
        let state = self.shared.state.lock();
        state.buffer.is_empty() && matches!(&state.limit, Limit::Credit(demand) if demand.is_exhausted())
    }

    /// Changes the lease duration of deliveries that are not in flight yet ([`Tenure::Deadline`] only).
    pub fn set_lease(&self, lease: Duration) {
        self.request(|state| state.lease = Some(lease));
    }

    /// Completes a taken delivery of this [size](EncodedDelivery::size). `settle` is applied in order with
    /// the other settlements, however long the cluster is unavailable. Pass `None` if the delivery was
    /// settled by other means.
    pub fn finish(&self, size: usize, settle: Option<SettleItem>) {
        let mut state = self.shared.state.lock();
        if let Limit::Prefetch(prefetch) = &mut state.limit {
            prefetch.held_count -= 1;
            prefetch.held_bytes -= size as u64;
        }
        if state.settles.is_empty() {
            self.shared.changed.notify_one();
        }
        state.settles.extend(settle);
    }

    /// Settles taken deliveries as one batch, so that the queue delivers nothing between their nacks. Each
    /// delivery must still end with [`Self::finish`].
    pub fn settle_together(&self, settles: impl Iterator<Item = SettleItem>) {
        self.request(|state| state.settles.extend(settles));
    }

    /// Waits until the cluster has applied all settlements and releases, or until the settle deadline passes.
    pub async fn flush(&self) {
        let (flush, flushed) = oneshot::channel();
        self.request(|state| {
            state.flushes.retain(|earlier| !earlier.is_closed());
            state.flushes.extend(state.error.is_none().then_some(flush));
        });
        let _ = timeout(SETTLE_DEADLINE, flushed).await;
    }

    /// Retires a consumer that its client has cancelled while still holding deliveries: see
    /// [`EncodedStream::retire`](phalanx_client::EncodedStream::retire). Waits like [`Self::flush`].
    ///
    /// # Errors
    /// Any error of [`Self::watch`]. The queue is reported missing if it was deleted with its last consumer.
    pub async fn retire(&self) -> Result<(), Error> {
        self.pause();
        self.request(|state| state.must_retire = true);
        self.flush().await;
        self.shared.state.lock().error.clone().map_or(Ok(()), Err)
    }

    /// Closes the consumer after its pending settlements. All its other deliveries are requeued without
    /// counting an attempt.
    pub async fn detach(self) {
        self.request(|state| {
            state.buffer.clear();
            state.must_detach = true;
        });
        // After the timeout, the queue treats the consumer as lost.
        let _ = timeout(SETTLE_DEADLINE, self.task).await;
    }

    fn request(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.shared.state.lock());
        self.shared.changed.notify_one();
    }
}
