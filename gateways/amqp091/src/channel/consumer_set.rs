//! The consumers of a channel: their scheduling, and the prefetch count that they share.
//!
//! Each consumer has its own waker, so the cost of a delivery does not depend on the number of idle
//! consumers. Each may fetch as much as the shared count allows, since the others may get nothing. If a
//! message then waits for a whole tick, the consumers pause and release their buffered messages, so that a
//! busy worker does not withhold work from others.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use phalanx_client::{EncodedDelivery, Error, Id, SettleItem};
use phalanx_gateway::deliver::Feed;
use phalanx_gateway::metrics::GaugeGuard;
use phalanx_gateway::{ConsumerGuard, Reservation};
use tokio::task::JoinSet;

use super::source::DeliverySource;
use crate::codec::method::BasicConsume;
use crate::connection::Connection;
use crate::limits::UNACKED_MAX;
use crate::statistics::Tally;
use crate::topology::{DeclaredTimeout, DelayedRetry};

/// What one consumer delivers in a turn, unless a single message is larger.
pub(super) const RUN_MESSAGES_MAX: usize = 256;
pub(super) const RUN_BYTES_MAX: usize = 128 * 1024;

#[derive(Default)]
pub(super) struct ConsumerSet {
    /// The consumers, keyed by an id that is never reused, unlike a consumer tag.
    consumers: BTreeMap<u64, (Box<QueueConsumer>, Waker)>,
    ids_by_tag: HashMap<String, u64>,
    last_id: u64,
    woken: Arc<WokenConsumers>,
    /// Consumers that have a delivery and credit, in the order of their turns.
    scheduled: VecDeque<u64>,
    /// The consumers whose turn came while the shared prefetch count was exhausted.
    throttled: VecDeque<u64>,
    /// Consumers that have settled since the last flush.
    unflushed: BTreeSet<u64>,
    /// Consumers whose queues were deleted, with the number of deliveries that the client still holds.
    orphans: BTreeMap<u64, u32>,
    closing: JoinSet<()>,
    /// 0: no limit.
    shared_prefetch: u16,
    unacked_count: usize,
    has_paused: bool,
    /// Whether the shared count was used up at the last tick, and ever since.
    stayed_full: bool,
    /// Whether deliveries stopped because the client does not read.
    pub(super) is_stalled: bool,
}

pub(super) struct QueueConsumer {
    pub(super) feed: Feed,
    pub(super) tag: String,
    pub(super) queue: Arc<str>,
    pub(super) no_ack: bool,
    pub(super) is_exclusive: bool,
    pub(super) prefetch: u16,
    pub(super) source: DeliverySource,
    pub(super) timeout: Option<DeclaredTimeout>,
    pub(super) retry: Option<DelayedRetry>,
    /// The counters of its queue.
    pub(super) tally: Arc<Tally>,
    /// If the queue is deleted with its last consumer: who does that.
    pub(super) auto_deleter: Option<Arc<Connection>>,
    pub(super) state: ConsumerState,
    /// Deliveries that the client holds.
    pub(super) unacked_count: u32,
    pub(super) is_scheduled: bool,
    pub(super) listing: ConsumerGuard,
    pub(super) _counted: GaugeGuard,
    pub(super) _memory: Reservation,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ConsumerState {
    Active,
    /// Other clients shall get the messages, because the channel's shared prefetch count is used up.
    Paused {
        has_missed_turn: bool,
    },
    /// Cancelled, and kept only until the client has settled its outstanding deliveries.
    Cancelled,
}

/// Messages for the client.
pub(super) struct Run<'a> {
    pub(super) consumer_id: u64,
    pub(super) consumer: &'a QueueConsumer,
    pub(super) deliveries: Vec<EncodedDelivery>,
    /// The flag of each delivery.
    pub(super) redelivered: Vec<bool>,
}

/// What a delivery takes of its consumer's window until it is settled.
#[derive(Clone, Copy)]
pub(super) struct Credit {
    pub(super) consumer_id: u64,
    /// The id under which it is settled, also after its consumer has ended.
    pub(super) holder: Id,
    pub(super) token: u64,
    pub(super) size: usize,
}

#[derive(Default)]
pub(super) struct WokenConsumers {
    ids: Mutex<BTreeSet<u64>>,
    channel: AtomicWaker,
}

impl WokenConsumers {
    pub(super) fn waker(self: &Arc<Self>, id: u64) -> Waker {
        Waker::from(Arc::new(ConsumerWaker(id, Arc::clone(self))))
    }

    /// Takes the id that follows `last`, in a circle.
    pub(super) fn take_next(&self, cx: &Context<'_>, last: u64) -> Option<u64> {
        self.channel.register(cx.waker());
        let mut ids = self.ids.lock();
        let id = *ids.range(last + 1..).next().or(ids.first())?;
        ids.take(&id)
    }
}

struct ConsumerWaker(u64, Arc<WokenConsumers>);

impl Wake for ConsumerWaker {
    fn wake(self: Arc<Self>) {
        self.1.ids.lock().insert(self.0);
        self.1.channel.wake();
    }
}

impl QueueConsumer {
    /// How many more deliveries its own prefetch count allows.
    fn room(&self) -> usize {
        if self.state == ConsumerState::Active {
            limit(self.prefetch).saturating_sub(self.unacked_count) as usize
        } else {
            0
        }
    }

    fn update_window(&self, shared_prefetch: u16) {
        if self.state != ConsumerState::Cancelled {
            self.feed.set_prefetch(window(self.no_ack, self.prefetch, shared_prefetch));
        }
    }

    async fn close(self) {
        self.feed.detach().await;
        if let Some(connection) = self.auto_deleter {
            connection.session.queues().consumer_ended(&self.queue).await;
        }
    }
}

impl ConsumerSet {
    pub(super) fn has_tag(&self, tag: &str) -> bool {
        self.ids_by_tag.contains_key(tag)
    }

    pub(super) fn get(&self, id: u64) -> Option<&QueueConsumer> {
        self.consumers.get(&id).map(|(consumer, _)| &**consumer)
    }

    pub(super) fn add(&mut self, consumer: QueueConsumer) {
        consumer.listing.set_held(0);
        self.last_id += 1;
        let waker = self.woken.waker(self.last_id);
        waker.wake_by_ref();
        self.ids_by_tag.insert(consumer.tag.clone(), self.last_id);
        self.consumers.insert(self.last_id, (Box::new(consumer), waker));
    }

    /// Stops the deliveries of a consumer. It is closed when the client has settled those that it holds.
    /// With `may_retire`, it no longer counts as a consumer meanwhile.
    pub(super) async fn cancel(&mut self, tag: &str, may_retire: bool) {
        let Some(id) = self.ids_by_tag.remove(tag) else { return };
        self.stop(id);
        let Some((consumer, _)) = self.consumers.get_mut(&id).filter(|_| may_retire) else { return };
        consumer.is_exclusive = false;
        let retired = consumer.feed.retire().await;
        if let Some(connection) = &consumer.auto_deleter {
            connection.session.queues().consumer_ended(&consumer.queue).await;
        }
        if let Err(error) = retired {
            self.remove_ended(id, &error);
        }
    }

    /// Cancels all consumers of a closing channel. None of them retires, because their deliveries must be
    /// requeued before other consumers take over.
    pub(super) fn cancel_all(&mut self) {
        std::mem::take(&mut self.ids_by_tag).into_values().for_each(|id| self.stop(id));
    }

    /// A cancelled exclusive consumer that could not retire keeps others out, so it also serves as its own
    /// successor. `false`: there is none.
    pub(super) fn restart_exclusive(&mut self, queue: &str, method: &BasicConsume, prefetch: u16) -> bool {
        if !method.exclusive || method.no_ack {
            return false;
        }
        let found = self.consumers.iter_mut().find(|(_, (consumer, _))| {
            consumer.is_exclusive && consumer.state == ConsumerState::Cancelled && *consumer.queue == *queue
        });
        let Some((id, (consumer, _))) = found else { return false };
        consumer.tag = method.consumer_tag.clone();
        consumer.prefetch = prefetch;
        consumer.state = ConsumerState::Paused { has_missed_turn: false };
        self.has_paused = true;
        consumer.update_window(self.shared_prefetch);
        self.ids_by_tag.insert(consumer.tag.clone(), *id);
        self.resume();
        true
    }

    pub(super) fn shared_prefetch(&self) -> u16 {
        self.shared_prefetch
    }

    pub(super) fn set_shared_prefetch(&mut self, count: u16) {
        self.shared_prefetch = count;
        self.stayed_full = false;
        self.consumers.values_mut().for_each(|(consumer, _)| consumer.update_window(count));
        self.resume();
    }

    /// Schedules the consumers that have news. Returns the tags of those that their queues have ended.
    pub(super) fn poll_receive(&mut self, cx: &Context<'_>) -> Poll<Vec<(String, Error)>> {
        self.woken.channel.register(cx.waker());
        let woken = std::mem::take(&mut *self.woken.ids.lock());
        if woken.is_empty() {
            return Poll::Pending;
        }
        let mut ended = Vec::new();
        for id in woken {
            let Some((consumer, waker)) = self.consumers.get_mut(&id) else { continue };
            if let Err(error) = consumer.feed.watch(&Context::from_waker(waker)) {
                if consumer.feed.stall().is_some() {
                    // A close would starve a client that acks seldom. Only its consumer timeout may end it.
                    tracing::warn!(queue = &*consumer.queue, tag = consumer.tag, %error, "a consumer waits");
                    self.schedule(id);
                    continue;
                }
                let is_cancelled = consumer.state == ConsumerState::Cancelled;
                let listed = if is_cancelled { None } else { self.ids_by_tag.remove_entry(&consumer.tag) };
                self.remove_ended(id, &error);
                ended.extend(listed.map(|(tag, _)| (tag, error)));
            }
            self.schedule(id);
        }
        Poll::Ready(ended)
    }

    /// The next messages that the prefetch counts allow. Unless their consumer is `no_ack`, the caller must
    /// [`settle`](Self::settle) each.
    pub(super) fn next_run(&mut self) -> Option<Run<'_>> {
        let is_full = self.is_full();
        loop {
            let id = self.throttled.pop_front_if(|_| !is_full).or_else(|| self.scheduled.pop_front())?;
            let Some((consumer, _)) = self.consumers.get_mut(&id) else { continue };
            // As in `rabbit_limiter.erl`, a full channel also stops the consumers that need no acks.
            if is_full {
                self.throttled.push_back(id);
                continue;
            }
            consumer.is_scheduled = false;
            let mut count_max = consumer.room().min(RUN_MESSAGES_MAX);
            if count_max == 0 {
                continue;
            }
            if self.shared_prefetch > 0 && !consumer.no_ack {
                let free = usize::from(self.shared_prefetch) - self.unacked_count;
                count_max = count_max.min(free.div_ceil(1 + self.scheduled.len() + self.throttled.len()));
            }
            consumer.feed.resume();
            let deliveries = consumer.feed.take(count_max, RUN_BYTES_MAX);
            if deliveries.is_empty() {
                continue;
            }
            if consumer.no_ack {
                consumer.feed.memory().note_settled();
                self.unflushed.insert(id);
            } else {
                consumer.unacked_count += deliveries.len() as u32;
                consumer.listing.set_held(consumer.unacked_count.into());
                self.unacked_count += deliveries.len();
            }
            let redelivered = deliveries.iter().map(|delivery| consumer.source.pass_on(delivery)).collect();
            self.schedule(id);
            let consumer = &self.consumers.get(&id)?.0;
            return Some(Run { consumer_id: id, consumer, deliveries, redelivered });
        }
    }

    /// Whether the queue of a delivery was deleted. Another one may have its name by now.
    pub(super) fn is_orphaned(&self, credit: Credit) -> bool {
        self.orphans.contains_key(&credit.consumer_id)
    }

    /// Gives the credit of a delivery back. Without `item`, it was settled in another way.
    pub(super) fn settle(&mut self, credit: Credit, item: Option<SettleItem>) {
        let was_full = self.is_full();
        self.unacked_count -= 1;
        if let Some((consumer, _)) = self.consumers.get_mut(&credit.consumer_id) {
            let had_room = consumer.room() > 0;
            consumer.unacked_count -= 1;
            consumer.listing.set_held(consumer.unacked_count.into());
            consumer.feed.memory().note_settled();
            consumer.feed.finish(credit.size, item);
            self.unflushed.insert(credit.consumer_id);
            if !had_room {
                self.schedule(credit.consumer_id);
            }
        } else if let Some(held_count @ 2..) = self.orphans.remove(&credit.consumer_id) {
            self.orphans.insert(credit.consumer_id, held_count - 1);
        }
        if was_full && !self.is_full() {
            self.stayed_full = false;
            self.resume();
        }
    }

    /// Waits until the cluster has confirmed all settlements, and has closed the consumers that are finished.
    pub(super) async fn flush(&mut self) {
        for id in std::mem::take(&mut self.unflushed) {
            if let Some((consumer, _)) = self.consumers.get(&id) {
                consumer.feed.flush().await;
            }
        }
        while self.closing.join_next().await.is_some() {}
    }

    /// Returns whether another tick is needed even if nothing happens.
    pub(super) fn tick(&mut self) -> bool {
        while self.closing.try_join_next().is_some() {}
        let is_full = self.is_full();
        let keeps_work =
            is_full && self.consumers.values().any(|(consumer, _)| consumer.feed.ready_count() > 0);
        if std::mem::replace(&mut self.stayed_full, is_full) && keeps_work {
            self.has_paused = true;
            for (consumer, _) in self.consumers.values_mut() {
                if consumer.state == ConsumerState::Active {
                    consumer.state =
                        ConsumerState::Paused { has_missed_turn: consumer.feed.ready_count() > 0 };
                    consumer.feed.pause();
                }
            }
        }
        self.resume();
        keeps_work || (self.has_paused && !is_full)
    }

    fn stop(&mut self, id: u64) {
        let Some((consumer, _)) = self.consumers.get_mut(&id) else { return };
        consumer.state = ConsumerState::Cancelled;
        if consumer.unacked_count > 0 {
            // It stays attached, and its window counts in the quota of its user.
            consumer.feed.set_prefetch(1);
        }
        consumer.feed.pause();
        self.unflushed.insert(id);
        self.schedule(id);
    }

    fn remove_ended(&mut self, id: u64, error: &Error) {
        let Some((consumer, _)) = self.consumers.remove(&id) else { return };
        if error.is_queue_missing() && consumer.unacked_count > 0 {
            self.orphans.insert(id, consumer.unacked_count);
        }
    }

    fn is_full(&self) -> bool {
        self.shared_prefetch > 0 && self.unacked_count >= self.shared_prefetch.into()
    }

    /// Resumes the consumers that have missed their turn, or else all. So a fast queue starves no other.
    fn resume(&mut self) {
        if !self.has_paused || self.is_full() {
            return;
        }
        let missed = ConsumerState::Paused { has_missed_turn: true };
        let has_missed_turn = self.consumers.values().any(|(consumer, _)| consumer.state == missed);
        self.has_paused = false;
        for (consumer, _) in self.consumers.values_mut() {
            if consumer.state == (ConsumerState::Paused { has_missed_turn }) {
                consumer.state = ConsumerState::Active;
                consumer.feed.resume();
            }
            self.has_paused |= matches!(consumer.state, ConsumerState::Paused { .. });
        }
    }

    /// Gives a consumer a turn if it can deliver, or closes it if it is finished.
    fn schedule(&mut self, id: u64) {
        let Some((consumer, _)) = self.consumers.get_mut(&id) else { return };
        if consumer.state == ConsumerState::Cancelled && consumer.unacked_count == 0 {
            if let Some((consumer, _)) = self.consumers.remove(&id) {
                self.closing.spawn(consumer.close());
            }
        } else if !consumer.is_scheduled
            && consumer.room() > 0
            && (consumer.feed.ready_count() > 0 || consumer.feed.is_paused())
        {
            consumer.is_scheduled = true;
            self.scheduled.push_back(id);
        }
    }
}

/// The most deliveries that a consumer can have unsettled.
pub(super) fn window(no_ack: bool, prefetch: u16, shared_prefetch: u16) -> u32 {
    if no_ack { UNACKED_MAX } else { limit(prefetch).min(limit(shared_prefetch)) }
}

fn limit(prefetch: u16) -> u32 {
    if prefetch == 0 { UNACKED_MAX } else { prefetch.into() }
}
