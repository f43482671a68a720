//! The lease of one delivery, shared by its holder and by the task of its consumer.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::delivery::ReturnReason;
use super::shared_window::Room;

pub(crate) struct Lease {
    pub(crate) token: u64,
    /// Original length of the lease, and the default of an extension.
    pub(crate) granted: Duration,
    /// By the local clock. For a new delivery this is a little later than the server's deadline, by the time
    /// that the frame was on its way; after an extension it is a little earlier.
    deadline: Mutex<Instant>,
    lost_reason: Mutex<Option<ReturnReason>>,
    changed: Notify,
    /// Nobody holds the delivery any more.
    is_abandoned: AtomicBool,
    /// A settle has been requested.
    settling: AtomicBool,
    /// In a partitioned queue: what the delivery takes of its consumer's window.
    pub(super) room: Option<Room>,
}

impl Lease {
    /// `granted` is the original length of the lease; `deadline` may be earlier than that from now.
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

    /// The first reason is kept.
    pub(crate) fn mark_lost(&self, reason: ReturnReason) {
        self.lost_reason.lock().get_or_insert(reason);
        self.free_room();
        self.changed.notify_waiters();
    }

    pub(crate) fn is_lost(&self, now: Instant) -> bool {
        self.lost_reason.lock().is_some() || self.deadline() <= now
    }

    /// Whether the server ended the lease, as opposed to the local clock.
    pub(crate) fn has_ended(&self) -> bool {
        self.lost_reason.lock().is_some()
    }

    pub(crate) async fn lost(&self) -> ReturnReason {
        loop {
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

    /// Whether the application still works on the delivery, or will.
    pub(crate) fn is_in_use(&self) -> bool {
        !self.is_abandoned.load(Ordering::Acquire) && !self.is_settling()
    }
}
