//! The lease of one delivery, shared between the `Delivery` and the consumer's background task.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::delivery::ReturnReason;
use super::shared_window::Room;

pub(crate) struct Lease {
    pub(crate) token: u64,
    /// The original length of the lease, which is also the default for an extension.
    pub(crate) granted: Duration,
    /// The end of the lease by the local clock. For a new delivery it is slightly later than the server's
    /// deadline, by the frame's transit time. After an extension it is slightly earlier.
    deadline: Mutex<Instant>,
    lost_reason: Mutex<Option<ReturnReason>>,
    changed: Notify,
    /// Whether the delivery was dropped or given up, so that the lease is not extended.
    is_abandoned: AtomicBool,
    /// Whether a settle has been requested.
    settling: AtomicBool,
    /// The delivery's share of the consumer's window. `None` unless the queue is partitioned.
    pub(super) room: Option<Room>,
}

impl Lease {
    /// Creates a lease of the original length `granted`. Less than that may be left until `deadline`.
    pub(crate) fn new(token: u64, deadline: Instant, granted: Duration) -> Self {
        Self {
            token,
            granted,
            deadline: Mutex::new(deadline),
            lost_reason: Mutex::new(None),
            changed: Notify::new(),
            is_abandoned: AtomicBool::new(false),
            settling: AtomicBool::new(false),
            room: None,
        }
    }

    pub(crate) fn deadline(&self) -> Instant {
        *self.deadline.lock()
    }

    pub(crate) fn set_deadline(&self, deadline: Instant) {
        *self.deadline.lock() = deadline;
        self.changed.notify_waiters();
    }

    /// Marks the lease as lost. If it is called twice, the first reason is kept.
    pub(crate) fn mark_lost(&self, reason: ReturnReason) {
        self.lost_reason.lock().get_or_insert(reason);
        self.free_room();
        self.changed.notify_waiters();
    }

    pub(crate) fn is_lost(&self, now: Instant) -> bool {
        self.lost_reason.lock().is_some() || self.deadline() <= now
    }

    /// Whether the server has ended the lease, as opposed to the local deadline having passed.
    pub(crate) fn has_ended(&self) -> bool {
        self.lost_reason.lock().is_some()
    }

    pub(crate) async fn lost(&self) -> ReturnReason {
        loop {
            // Register before checking, so that a change in between is not missed.
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            if let Some(reason) = *self.lost_reason.lock() {
                return reason;
            }
            let deadline = self.deadline();
            if deadline <= Instant::now() {
                return ReturnReason::Expired;
            }
            tokio::select! {
                biased;
                () = changed => {}
                () = tokio::time::sleep_until(deadline) => {}
            }
        }
    }

    pub(super) fn free_room(&self) {
        if let Some(room) = &self.room {
            room.free();
        }
    }

    pub(crate) fn abandon(&self) {
        self.is_abandoned.store(true, Ordering::Release);
    }

    pub(crate) fn mark_settling(&self) {
        self.settling.store(true, Ordering::Release);
    }

    pub(crate) fn is_settling(&self) -> bool {
        self.settling.load(Ordering::Acquire)
    }

    /// Whether the application is processing the delivery, or has yet to take it.
    pub(crate) fn is_in_use(&self) -> bool {
        !self.is_abandoned.load(Ordering::Acquire) && !self.is_settling()
    }
}
