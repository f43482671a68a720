//! Dispatch: on the leader, passes the effects of applied entries to consumers' streams and to waiting
//! receives.
//!
//! An *effect* is a notification from the state machine, such as "this message was leased to that consumer"
//! or "this queue has ready messages". The dispatcher keeps a registry of streams and waiters for each queue,
//! and routes each effect to those that it concerns. A consumer raises its *incarnation* with each attach,
//! which distinguishes its current stream from older ones.
//!
//! Effects are only hints: the leases in the state machine decide who has which message. A stream whose
//! buffer is full is closed, and so are all streams when this node loses leadership. The consumer then
//! attaches again, and the leader resends every live lease that the consumer does not have.
//!
//! Invariants:
//! - [`Dispatcher::apply_effects`] never waits.
//! - A stream gets its events in the order of the effects.
//! - A stream is registered before its attach is proposed, so that it misses nothing.

mod directory;
mod log_waiters;
mod stream;
#[cfg(phalanx_test)]
mod trusted_deliveries;
mod waiters;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use phalanx_state_machine::ids::{Id128, QueueUid, RaftGroupId};
use phalanx_state_machine::reply::Effect;

use super::selectors::SelectorTasks;
use log_waiters::LogWaiters;
use stream::StreamSender;
use waiters::ReceiveWaiters;

pub use directory::{ConsumerDirectory, ListedStream, QueueStreams, StreamRecord};
pub use log_waiters::LogWaiter;
pub use stream::{EVENTS_MAX, StreamEnd, StreamEvent, StreamEvents};
pub use waiters::{ReceiveWaiter, WaitKind, Wake};

/// Maximum number of streams on one queue. The same limit applies separately to its waiting receives of each
/// kind, and to its waiting log readers.
pub const REGISTRATIONS_MAX: usize = 10_000;

/// Why a stream or a waiting receive was not registered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegisterError {
    /// This node does not lead the group.
    #[error("this node does not lead the group")]
    NotLeading,
    /// The queue already has [`REGISTRATIONS_MAX`] registrations.
    #[error("too many streams or waiting calls on one queue")]
    TooMany,
}

/// The streams and waiting receives of all groups on this node.
#[derive(Default)]
pub struct Dispatcher {
    groups: RwLock<BTreeMap<RaftGroupId, Arc<GroupRegistry>>>,
    /// The names and addresses of the streams' consumers, for listings.
    pub directory: Arc<ConsumerDirectory>,
    pub(super) selectors: SelectorTasks,
}

/// Messages that were passed to consumers' streams since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeliveryTotals {
    /// Number of all deliveries.
    pub count: u64,
    /// Number of deliveries whose message had been delivered before.
    pub redelivered: u64,
}

/// The streams and waiting receives of one group.
#[derive(Default)]
struct GroupRegistry {
    state: Mutex<RegistryState>,
}

#[derive(Default)]
struct RegistryState {
    is_leader: bool,
    queues: BTreeMap<QueueUid, QueueRegistry>,
    /// Id of the newest registration. The ids distinguish registrations of one consumer with the same
    /// incarnation, and order the waiters.
    last_registration: u64,
    delivered: DeliveryTotals,
    #[cfg(phalanx_test)]
    trusted: trusted_deliveries::TrustedDeliveries,
}

/// The streams and waiters of one queue.
#[derive(Default)]
struct QueueRegistry {
    /// The streams of each consumer. It has several while a new incarnation replaces an old one.
    streams: BTreeMap<Id128, Vec<StreamSender>>,
    stream_count: usize,
    /// The waiting receives, indexed by [`WaitKind`].
    waiters: [ReceiveWaiters; 3],
    log_waiters: LogWaiters,
}

impl Dispatcher {
    /// Creates a dispatcher for a node that leads no group.
    #[must_use]
    pub fn new() -> Arc<Self> {
        Arc::new(Self::default())
    }

    /// Allows streams and receives to register, when this node becomes the leader of `group`.
    pub fn start_leading(&self, group: RaftGroupId, term: u64) {
        tracing::debug!(group_id = group, term, "dispatch started");
        self.registry(group).state.lock().is_leader = true;
    }

    /// Ends all streams and waiting receives of `group`, when this node loses its leadership.
    pub fn stop_leading(&self, group: RaftGroupId) {
        let registry = self.registry(group);
        let ended = {
            let mut state = registry.state.lock();
            state.is_leader = false;
            std::mem::take(&mut state.queues)
        };
        for queue in ended.into_values() {
            queue.end(StreamEnd::LeaderChanged);
        }
    }

    /// Whether this node is between [`Self::start_leading`] and [`Self::stop_leading`].
    #[must_use]
    pub fn is_leading(&self, group: RaftGroupId) -> bool {
        self.groups.read().get(&group).is_some_and(|registry| registry.state.lock().is_leader)
    }

    /// Registers a consumer's stream. Call it before the attach is proposed, and
    /// [`StreamEvents::set_attached`] once the consumer is attached.
    ///
    /// # Errors
    /// See [`RegisterError`].
    pub fn register_stream(
        &self,
        group: RaftGroupId,
        uid: QueueUid,
        consumer: Id128,
        incarnation: u64,
    ) -> Result<StreamEvents, RegisterError> {
        let registry = self.registry(group);
        let mut state = registry.state.lock();
        if !state.is_leader {
            return Err(RegisterError::NotLeading);
        }
        state.last_registration += 1;
        let registration = state.last_registration;
        let queue = state.queues.entry(uid).or_default();
        if queue.stream_count >= REGISTRATIONS_MAX {
            return Err(RegisterError::TooMany);
        }
        let (slot, mut events) =
            stream::open(Arc::downgrade(&registry), uid, consumer, incarnation, registration);
        let slots = queue.streams.entry(consumer).or_default();
        if let Some(replaced_index) = slots.iter().position(|slot| slot.incarnation() == incarnation) {
            // The consumer is retrying its attach, because the response to the first attempt was lost.
            std::mem::replace(&mut slots[replaced_index], slot).end(StreamEnd::Replaced);
            events = events.into_replacement();
        } else {
            slots.push(slot);
            queue.stream_count += 1;
        }
        #[cfg(phalanx_test)]
        for effect in state.trusted.resend_trusted(uid, consumer, incarnation) {
            state.dispatch(effect);
        }
        Ok(events)
    }

    /// Registers a receive that may wait. Call it before its first proposal, so that it misses no wake-up.
    ///
    /// # Errors
    /// See [`RegisterError`].
    pub fn register_waiter(
        &self,
        group: RaftGroupId,
        uid: QueueUid,
        consumer: Id128,
        kind: WaitKind,
    ) -> Result<ReceiveWaiter, RegisterError> {
        let registry = self.registry(group);
        let mut state = registry.state.lock();
        if !state.is_leader {
            return Err(RegisterError::NotLeading);
        }
        state.last_registration += 1;
        let registration = state.last_registration;
        let queue = state.queues.entry(uid).or_default();
        if queue.waiters(kind).len() >= REGISTRATIONS_MAX {
            return Err(RegisterError::TooMany);
        }
        Ok(queue.waiters(kind).open(Arc::downgrade(&registry), uid, kind, consumer, registration))
    }

    /// Registers a reader that may wait at the end of a topic's log. Call it before reading the log, so that
    /// it misses no wake-up.
    ///
    /// # Errors
    /// See [`RegisterError`].
    pub fn register_log_waiter(&self, group: RaftGroupId, uid: QueueUid) -> Result<LogWaiter, RegisterError> {
        let registry = self.registry(group);
        let mut state = registry.state.lock();
        if !state.is_leader {
            return Err(RegisterError::NotLeading);
        }
        let topic = state.queues.entry(uid).or_default();
        if topic.log_waiters.len() >= REGISTRATIONS_MAX {
            return Err(RegisterError::TooMany);
        }
        Ok(topic.log_waiters.open(Arc::downgrade(&registry), uid))
    }

    /// Dispatches the effects of one entry. It runs on the apply path, and never waits.
    pub fn apply_effects(&self, group: RaftGroupId, effects: Vec<Effect>) {
        if effects.is_empty() {
            return;
        }
        let Some(registry) = self.groups.read().get(&group).cloned() else { return };
        let mut state = registry.state.lock();
        if !state.is_leader {
            return;
        }
        for effect in effects {
            #[cfg(phalanx_test)]
            state.trusted.record_trusted(&effect);
            state.dispatch(effect);
        }
    }

    /// The delivery counters, summed over all groups.
    #[must_use]
    pub fn delivered(&self) -> DeliveryTotals {
        let registries: Vec<_> = self.groups.read().values().cloned().collect();
        registries.iter().map(|registry| registry.state.lock().delivered).fold(
            DeliveryTotals::default(),
            |sum, one| DeliveryTotals {
                count: sum.count + one.count,
                redelivered: sum.redelivered + one.redelivered,
            },
        )
    }

    fn registry(&self, group: RaftGroupId) -> Arc<GroupRegistry> {
        if let Some(registry) = self.groups.read().get(&group) {
            return Arc::clone(registry);
        }
        Arc::clone(self.groups.write().entry(group).or_default())
    }
}

impl RegistryState {
    fn dispatch(&mut self, effect: Effect) {
        match effect {
            Effect::Deliver { uid, consumer, incarnation, delivery } => {
                let Some(queue) = self.queues.get_mut(&uid) else { return };
                self.delivered.count += 1;
                self.delivered.redelivered += u64::from(delivery.attempt > 1);
                queue.offer(consumer, Some(incarnation), StreamEvent::Deliver(delivery));
            }
            Effect::LeaseEnded { uid, consumer, token, reason } => {
                let Some(queue) = self.queues.get_mut(&uid) else { return };
                queue.offer(consumer, None, StreamEvent::LeaseEnded { token, reason });
            }
            Effect::Detached { uid, consumer, incarnation } => {
                let Some(queue) = self.queues.get_mut(&uid) else { return };
                queue.detach(consumer, incarnation);
            }
            Effect::Drained { uid, consumer, incarnation, .. } => {
                let Some(queue) = self.queues.get_mut(&uid) else { return };
                queue.offer(consumer, Some(incarnation), StreamEvent::Drained);
            }
            Effect::HoldEnded { uid, consumer } => {
                let Some(queue) = self.queues.get_mut(&uid) else { return };
                queue.end_hold(consumer);
            }
            Effect::Ready { uid } => {
                if let Some(queue) = self.queues.get_mut(&uid) {
                    queue.waiters(WaitKind::Message).wake_first();
                    queue.waiters(WaitKind::FreeGroup).wake_first();
                    queue.log_waiters.wake_all();
                }
            }
            Effect::GroupReady { uid, consumer } => {
                if let Some(queue) = self.queues.get_mut(&uid) {
                    queue.waiters(WaitKind::Message).wake_first_of(consumer);
                    queue.waiters(WaitKind::HeldMessage).wake_first_of(consumer);
                    queue.log_waiters.wake_all();
                }
            }
            Effect::Published { uid } | Effect::Selecting { uid } => {
                if let Some(queue) = self.queues.get(&uid) {
                    queue.log_waiters.wake_all();
                }
            }
            Effect::QueueMoved { uid } => {
                // The queue is on another shard, so its consumers must look for their leader again.
                if let Some(queue) = self.queues.remove(&uid) {
                    queue.end(StreamEnd::LeaderChanged);
                }
            }
            Effect::QueueGone { uid } => {
                if let Some(queue) = self.queues.remove(&uid) {
                    queue.end(StreamEnd::QueueGone);
                }
            }
        }
    }

    /// Removes a queue without streams and waiting calls.
    fn remove_if_unused(&mut self, uid: QueueUid) {
        if self.queues.get(&uid).is_some_and(QueueRegistry::is_unused) {
            self.queues.remove(&uid);
        }
    }
}

impl QueueRegistry {
    fn waiters(&mut self, kind: WaitKind) -> &mut ReceiveWaiters {
        &mut self.waiters[kind as usize]
    }

    fn is_unused(&self) -> bool {
        self.stream_count + self.log_waiters.len() == 0
            && self.waiters.iter().all(|waiters_of_kind| waiters_of_kind.len() == 0)
    }

    /// Ends the streams of a consumer that has lost its hold on an ordering group. Its waiting calls are
    /// woken, propose again, and learn of the loss from the reply.
    fn end_hold(&mut self, consumer: Id128) {
        for slot in self.streams.remove(&consumer).unwrap_or_default() {
            self.stream_count -= 1;
            slot.end(StreamEnd::HoldEnded);
        }
        for waiters_of_kind in &mut self.waiters {
            waiters_of_kind.wake_first_of(consumer);
        }
    }

    /// Passes an event to the consumer's stream with that incarnation, or to its newest stream if
    /// `incarnation` is `None`. A stream whose buffer is full is ended, because the apply path must not wait.
    fn offer(&mut self, consumer: Id128, incarnation: Option<u64>, event: StreamEvent) {
        let Some(slots) = self.streams.get_mut(&consumer) else { return };
        let position = match incarnation {
            Some(incarnation) => slots.iter().position(|slot| slot.incarnation() == incarnation),
            None => (0..slots.len()).max_by_key(|position| slots[*position].incarnation()),
        };
        let Some(position) = position else { return };
        if slots[position].offer(event).is_err() {
            slots.swap_remove(position).end(StreamEnd::Overflow);
            self.stream_count -= 1;
            if slots.is_empty() {
                self.streams.remove(&consumer);
            }
        }
    }

    /// Ends the consumer's streams up to and including `incarnation`.
    fn detach(&mut self, consumer: Id128, incarnation: u64) {
        let Some(slots) = self.streams.remove(&consumer) else { return };
        let (ended, newer): (Vec<_>, Vec<_>) =
            slots.into_iter().partition(|slot| slot.incarnation() <= incarnation);
        self.stream_count -= ended.len();
        let reason = if newer.is_empty() { StreamEnd::Detached } else { StreamEnd::Replaced };
        for slot in ended {
            slot.end(reason);
        }
        if !newer.is_empty() {
            self.streams.insert(consumer, newer);
        }
    }

    /// Ends all streams and waiters of the queue. Log readers are woken by the drop of their channel.
    fn end(self, reason: StreamEnd) {
        for slot in self.streams.into_values().flatten() {
            slot.end(reason);
        }
        self.waiters.into_iter().for_each(ReceiveWaiters::end);
    }
}

impl GroupRegistry {
    /// Called when the receiving half of a stream is dropped.
    fn unregister_stream(&self, uid: QueueUid, consumer: Id128, registration: u64) {
        let mut state = self.state.lock();
        let Some(queue) = state.queues.get_mut(&uid) else { return };
        let Some(slots) = queue.streams.get_mut(&consumer) else { return };
        let before = slots.len();
        slots.retain(|slot| slot.registration() != registration);
        queue.stream_count -= before - slots.len();
        if slots.is_empty() {
            queue.streams.remove(&consumer);
        }
        state.remove_if_unused(uid);
    }

    /// Calls `work` with a queue's waiting receives of one kind. Returns `None` if the queue has no
    /// registrations.
    fn with_waiters<R>(
        &self,
        uid: QueueUid,
        kind: WaitKind,
        work: impl FnOnce(&mut ReceiveWaiters) -> R,
    ) -> Option<R> {
        let mut state = self.state.lock();
        let result = state.queues.get_mut(&uid).map(|queue| work(queue.waiters(kind)));
        state.remove_if_unused(uid);
        result
    }
}
