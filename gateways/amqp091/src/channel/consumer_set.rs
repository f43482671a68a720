//! The consumers of a channel: whose turn it is, and the prefetch count that they share.
//!
//! Each consumer has its own waker, so a delivery costs the same however many consumers are idle. Each may
//! fetch as much as the shared count allows, since the others may get nothing. If a message then waits for a
//! whole tick, the consumers pause and release what waits, so that a busy worker keeps no work from others.
//! They do the same at once if the node's memory for deliveries is full.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use phalanx_client::{Delivery, Error, Message, Settlement};
use tokio::task::JoinSet;

use super::consumer::{ConsumerState, QueueConsumer};
use crate::codec::method::BasicConsume;

/// What the encoding of a message, and of each of its headers, adds to its size in a window at most, bytes.
const MESSAGE_ENCODING_BYTES: usize = 64;
const HEADER_ENCODING_BYTES: usize = 12;

#[derive(Default)]
pub(super) struct ConsumerSet {
    /// By an id that is never used again, while a tag may be.
    consumers: BTreeMap<u64, (Box<QueueConsumer>, Waker)>,
    ids_by_tag: HashMap<String, u64>,
    last_id: u64,
    woken: Arc<WokenConsumers>,
    /// Consumers that have a delivery and credit, in the order of their turns.
    scheduled: VecDeque<u64>,
    /// Those that had their turn while the shared count was used up.
    throttled: VecDeque<u64>,
    /// Consumers that have settled since the last flush.
    unflushed: BTreeSet<u64>,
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

/// A message for the client.
pub(super) struct NextDelivery<'a> {
    pub(super) consumer: &'a QueueConsumer,
    pub(super) credit: Credit,
    pub(super) delivery: Delivery,
    pub(super) message: Message,
}

/// What a delivery takes of its consumer's window until it is settled.
#[derive(Clone, Copy)]
pub(super) struct Credit {
    consumer_id: u64,
    bytes: u32,
    is_shared: bool,
}

#[derive(Default)]
struct WokenConsumers {
    ids: Mutex<BTreeSet<u64>>,
    channel: AtomicWaker,
}

struct ConsumerWaker(u64, Arc<WokenConsumers>);

impl Wake for ConsumerWaker {
    fn wake(self: Arc<Self>) {
        self.1.ids.lock().insert(self.0);
        self.1.channel.wake();
    }
}

impl ConsumerSet {
    pub(super) fn has_tag(&self, tag: &str) -> bool {
        self.ids_by_tag.contains_key(tag)
    }

    pub(super) fn add(&mut self, consumer: QueueConsumer) {
        consumer.listing.set_held(0);
        self.last_id += 1;
        let waker = Waker::from(Arc::new(ConsumerWaker(self.last_id, Arc::clone(&self.woken))));
        waker.wake_by_ref();
        self.ids_by_tag.insert(consumer.tag.clone(), self.last_id);
        self.consumers.insert(self.last_id, (Box::new(consumer), waker));
    }

    /// Stops the deliveries of a consumer. It is closed when the client has settled those that it holds.
    pub(super) fn cancel(&mut self, tag: &str) {
        let Some(id) = self.ids_by_tag.remove(tag) else { return };
        let Some((consumer, waker)) = self.consumers.get_mut(&id) else { return };
        consumer.state = ConsumerState::Cancelled;
        if consumer.unacked_count > 0 {
            consumer.update_window(self.shared_prefetch);
            // If the queue has ended the consumer, there is nothing to release.
            let _ = consumer.receive(waker);
            self.unflushed.insert(id);
        }
        self.schedule(id);
    }

    /// As [`cancel`](Self::cancel), but what waits is returned only after what the client holds, which is
    /// older.
    pub(super) fn cancel_all(&mut self) {
        for id in std::mem::take(&mut self.ids_by_tag).into_values() {
            if let Some((consumer, _)) = self.consumers.get_mut(&id) {
                consumer.state = ConsumerState::Cancelled;
            }
            self.schedule(id);
        }
    }

    /// A cancelled exclusive consumer that holds deliveries keeps others out, so it also serves as its own
    /// successor. `false`: there is none.
    pub(super) fn restart_exclusive(&mut self, queue: &str, method: &BasicConsume, prefetch: u16) -> bool {
        if !method.exclusive || method.no_ack {
            return false;
        }
        let found = self.consumers.iter_mut().find(|(_, (consumer, _))| {
            consumer.is_exclusive && consumer.state == ConsumerState::Cancelled && *consumer.queue == *queue
        });
        let Some((id, (consumer, _))) = found else { return false };
        (consumer.tag, consumer.prefetch) = (method.consumer_tag.clone(), prefetch);
        (consumer.state, self.has_paused) = (ConsumerState::Paused { has_missed_turn: false }, true);
        self.ids_by_tag.insert(consumer.tag.clone(), *id);
        self.resume();
        true
    }

    pub(super) fn shared_prefetch(&self) -> u16 {
        self.shared_prefetch
    }

    pub(super) fn set_shared_prefetch(&mut self, count: u16) {
        (self.shared_prefetch, self.stayed_full) = (count, false);
        self.consumers.values_mut().for_each(|(consumer, _)| consumer.update_window(count));
        self.resume();
    }

    /// Takes what the queues have sent. Returns the tags of the consumers that their queues have ended.
    pub(super) fn poll_receive(&mut self, cx: &Context<'_>) -> Poll<Vec<(String, Error)>> {
        self.woken.channel.register(cx.waker());
        let woken = std::mem::take(&mut *self.woken.ids.lock());
        if woken.is_empty() {
            return Poll::Pending;
        }
        let mut ended = Vec::new();
        for id in woken {
            let Some((consumer, waker)) = self.consumers.get_mut(&id) else { continue };
            if let Err(error) = consumer.receive(waker) {
                if consumer.state != ConsumerState::Cancelled {
                    ended.extend(self.ids_by_tag.remove_entry(&consumer.tag).map(|(tag, _)| (tag, error)));
                }
                self.consumers.remove(&id);
            }
            self.schedule(id);
        }
        Poll::Ready(ended)
    }

    /// The next message that the prefetch counts allow. The caller must [`settle`](Self::settle) its credit.
    pub(super) fn next_delivery(&mut self) -> Option<NextDelivery<'_>> {
        let is_full = self.is_full();
        loop {
            let id = self.throttled.pop_front_if(|_| !is_full).or_else(|| self.scheduled.pop_front())?;
            let Some((consumer, _)) = self.consumers.get_mut(&id) else { continue };
            if is_full && !consumer.no_ack {
                self.throttled.push_back(id);
                continue;
            }
            consumer.is_scheduled = false;
            if !consumer.has_credit() {
                continue;
            }
            let Some(mut delivery) = consumer.waiting.pop() else { continue };
            let message = delivery.take_message();
            let bytes = message.size()
                + MESSAGE_ENCODING_BYTES
                + message.headers.len() * HEADER_ENCODING_BYTES
                + consumer.queue.len();
            let credit = Credit { consumer_id: id, bytes: bytes as u32, is_shared: !consumer.no_ack };
            consumer.unacked_count += 1;
            consumer.listing.set_held(consumer.unacked_count.into());
            consumer.unacked_bytes += u64::from(credit.bytes);
            consumer.has_delivered_since_tick = true;
            consumer.update_window(self.shared_prefetch);
            self.unacked_count += usize::from(credit.is_shared);
            self.schedule(id);
            return Some(NextDelivery { consumer: &self.consumers.get(&id)?.0, credit, delivery, message });
        }
    }

    /// Pauses the consumers whose deliveries the client cannot take now, so that they release them.
    pub(super) fn release_blocked(&mut self) {
        let stalled = if self.is_stalled { std::mem::take(&mut self.scheduled) } else { VecDeque::new() };
        for id in std::mem::take(&mut self.throttled).into_iter().chain(stalled) {
            let Some((consumer, waker)) = self.consumers.get_mut(&id) else { continue };
            consumer.is_scheduled = false;
            if consumer.state == ConsumerState::Active {
                (consumer.state, self.has_paused) = (ConsumerState::Paused { has_missed_turn: true }, true);
                consumer.update_window(self.shared_prefetch);
                waker.wake_by_ref();
            }
        }
    }

    /// Gives the credit of a delivery back. `settle` is called after the window has shrunk, so that the queue
    /// does not refill it.
    pub(super) fn settle(&mut self, credit: Credit, settle: impl FnOnce() -> Option<Settlement>) {
        let was_full = self.is_full();
        self.unacked_count -= usize::from(credit.is_shared);
        if let Some((consumer, _)) = self.consumers.get_mut(&credit.consumer_id) {
            consumer.unacked_count -= 1;
            consumer.listing.set_held(consumer.unacked_count.into());
            consumer.unacked_bytes -= u64::from(credit.bytes);
            consumer.update_window(self.shared_prefetch);
            if let Some(settlement) = settle() {
                consumer.last_settlements.add(settlement);
            }
            self.unflushed.insert(credit.consumer_id);
            self.schedule(credit.consumer_id);
        }
        if was_full && !self.is_full() {
            self.stayed_full = false;
            self.resume();
        }
    }

    /// Waits until the cluster has answered all settles, and has closed the consumers that are finished.
    pub(super) async fn flush(&mut self) {
        for id in std::mem::take(&mut self.unflushed) {
            if let Some((consumer, waker)) = self.consumers.get_mut(&id) {
                consumer.flush(waker).await;
            }
        }
        while self.closing.join_next().await.is_some() {}
    }

    /// Returns whether another tick is needed even if nothing happens.
    pub(super) fn tick(&mut self) -> bool {
        while self.closing.try_join_next().is_some() {}
        let is_full = self.is_full();
        let keeps_work = is_full
            && self.consumers.values().any(|(consumer, _)| !consumer.no_ack && !consumer.waiting.is_empty());
        let must_pause = std::mem::replace(&mut self.stayed_full, is_full) && keeps_work;
        let mut has_delivered = false;
        for (consumer, waker) in self.consumers.values_mut() {
            if must_pause && !consumer.no_ack && consumer.state == ConsumerState::Active {
                consumer.state = ConsumerState::Paused { has_missed_turn: !consumer.waiting.is_empty() };
                waker.wake_by_ref();
            }
            let is_idle = !std::mem::take(&mut consumer.has_delivered_since_tick);
            has_delivered |= !is_idle;
            // The next message may be too large for the window, and the client may ack only when it has more.
            let may_be_stuck = is_idle && consumer.unacked_count > 0 && consumer.has_credit();
            consumer.is_widened = !self.is_stalled && (consumer.is_widened || may_be_stuck);
            consumer.update_window(self.shared_prefetch);
        }
        self.has_paused |= must_pause;
        // For a client that does not read, the same messages would be fetched and released again and again.
        let is_read = has_delivered || !self.is_stalled;
        if is_read {
            self.resume();
        }
        // Nothing wakes a channel when the node's memory for deliveries fills up or has room again. So one
        // that must release messages or resume then looks at each tick.
        let keeps_unread =
            self.is_stalled && self.consumers.values().any(|(consumer, _)| !consumer.waiting.is_empty());
        has_delivered || keeps_work || keeps_unread || (self.has_paused && !is_full)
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
            if consumer.state == (ConsumerState::Paused { has_missed_turn }) && consumer.has_released_all() {
                consumer.state = ConsumerState::Active;
                consumer.update_window(self.shared_prefetch);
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
        } else if !consumer.is_scheduled && !consumer.waiting.is_empty() && consumer.has_credit() {
            consumer.is_scheduled = true;
            self.scheduled.push_back(id);
        }
    }
}
