//! Unary receives that wait for messages (long polling), served first come, first served.
//!
//! A waiter is not handed a message. It is woken, and then proposes a receive to the log. The effect `Ready`
//! says that messages are available, but not how many. So it wakes only the first waiter, and a waiter that
//! leaves after it was woken wakes the next one. Invariant: after a `Ready`, waiters keep proposing until a
//! proposal comes back empty, even if some of them are cancelled.
//!
//! `GroupReady` announces messages that only one consumer may get. It starts the same chain among that
//! consumer's waiters, because others would find nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use phalanx_state_machine::ids::{Id128, QueueUid};
use tokio::sync::Notify;

use super::GroupRegistry;

/// What a call waits for. Each kind has its own FIFO queue, because a waiter that finds nothing ends the
/// chain of wake-ups, although a waiter of another kind might have found something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitKind {
    /// Any message.
    Message,
    /// A message of the ordering group that the consumer holds.
    HeldMessage,
    /// An ordering group that is free to be held.
    FreeGroup,
}

/// The waiting receives of one queue and kind, in order of arrival.
#[derive(Default)]
pub(super) struct ReceiveWaiters {
    /// The waiters, keyed by their rising registration ids.
    entries: BTreeMap<u64, WaiterEntry>,
    by_consumer: BTreeSet<(Id128, u64)>,
}

struct WaiterEntry {
    consumer: Id128,
    wake: Arc<Notify>,
    /// The waiter was woken, and has not started its proposal yet.
    is_woken: bool,
    /// The waiter's proposal is in progress. If the waiter leaves now, ready messages may remain.
    is_proposing: bool,
    /// The waiter was woken for messages that only its consumer may get, and no proposal has come back empty
    /// since.
    has_group_wake: bool,
}

impl ReceiveWaiters {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Registers a waiter. It starts as proposing, because its call looks for messages before it first waits.
    pub(super) fn open(
        &mut self,
        registry: Weak<GroupRegistry>,
        uid: QueueUid,
        kind: WaitKind,
        consumer: Id128,
        registration: u64,
    ) -> ReceiveWaiter {
        let wake = Arc::new(Notify::new());
        let entry = WaiterEntry {
            consumer,
            wake: Arc::clone(&wake),
            is_woken: false,
            is_proposing: true,
            has_group_wake: false,
        };
        self.entries.insert(registration, entry);
        self.by_consumer.insert((consumer, registration));
        ReceiveWaiter { registry, uid, kind, registration, wake }
    }

    /// Wakes the first waiter that is not woken yet.
    pub(super) fn wake_first(&mut self) {
        if let Some(entry) = self.entries.values_mut().find(|entry| !entry.is_woken) {
            entry.wake();
        }
    }

    /// Wakes the first waiter of `consumer` that is not woken yet.
    pub(super) fn wake_first_of(&mut self, consumer: Id128) {
        let of_consumer =
            || self.by_consumer.range((consumer, 0)..=(consumer, u64::MAX)).map(|(_, number)| *number);
        let is_asleep = |number: &u64| self.entries.get(number).is_some_and(|entry| !entry.is_woken);
        // If all are already woken, mark the first one anyway, so that it passes the wake-up on when it
        // leaves.
        let Some(registration) = of_consumer().find(is_asleep).or_else(|| of_consumer().next()) else {
            return;
        };
        if let Some(entry) = self.entries.get_mut(&registration) {
            entry.has_group_wake = true;
            entry.wake();
        }
    }

    /// Ends all waits. Woken waiters find that their entry is gone.
    pub(super) fn end(self) {
        for entry in self.entries.into_values() {
            entry.wake.notify_one();
        }
    }

    /// Records that a waiter's proposal came back empty. Returns `false` if the waiter is not registered any
    /// more.
    fn mark_idle(&mut self, registration: u64) -> bool {
        let Some(entry) = self.entries.get_mut(&registration) else { return false };
        entry.is_proposing = false;
        entry.has_group_wake &= entry.is_woken;
        true
    }

    /// Consumes a pending wake-up, and marks the waiter as proposing. Returns whether there was one.
    fn take_wake(&mut self, registration: u64) -> bool {
        let Some(entry) = self.entries.get_mut(&registration) else { return false };
        let woken = std::mem::take(&mut entry.is_woken);
        entry.is_proposing |= woken;
        woken
    }

    /// Unregisters a waiter, and passes on any wake-up that it has not used up.
    fn remove(&mut self, kind: WaitKind, registration: u64) {
        let Some(entry) = self.entries.remove(&registration) else { return };
        self.by_consumer.remove(&(entry.consumer, registration));
        if kind != WaitKind::HeldMessage && (entry.is_woken || entry.is_proposing) {
            self.wake_first();
        }
        if entry.has_group_wake {
            self.wake_first_of(entry.consumer);
        }
    }
}

impl WaiterEntry {
    fn wake(&mut self) {
        self.is_woken = true;
        self.wake.notify_one();
    }
}

/// How a wait ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wake {
    /// Messages may be available: check again.
    Ready,
    /// The queue is gone, or this node has lost leadership. Look the queue up again.
    Ended,
}

/// One waiting receive. Dropping it unregisters it.
pub struct ReceiveWaiter {
    registry: Weak<GroupRegistry>,
    uid: QueueUid,
    kind: WaitKind,
    registration: u64,
    wake: Arc<Notify>,
}

impl ReceiveWaiter {
    /// Waits until a proposal may find messages. Call it only after a proposal came back empty. Cancel safe.
    pub async fn wait_ready(&mut self) -> Wake {
        loop {
            let is_registered = self.with(|waiters, number| waiters.mark_idle(number));
            if is_registered != Some(true) {
                return Wake::Ended;
            }
            if self.with(|waiters, number| waiters.take_wake(number)) == Some(true) {
                return Wake::Ready;
            }
            self.wake.notified().await;
        }
    }

    /// Calls `work` under the registry's lock. Returns `None` if the queue's registrations were ended.
    fn with<R>(&self, work: impl FnOnce(&mut ReceiveWaiters, u64) -> R) -> Option<R> {
        let registration = self.registration;
        self.registry.upgrade()?.with_waiters(self.uid, self.kind, |waiters| work(waiters, registration))
    }
}

impl Drop for ReceiveWaiter {
    fn drop(&mut self) {
        self.with(|waiters, number| waiters.remove(self.kind, number));
    }
}
