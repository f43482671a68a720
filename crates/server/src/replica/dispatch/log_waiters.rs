//! Readers that wait for new records at the end of a topic's log (long polling).
//!
//! Readers do not compete for records, so a publish wakes all of them. The task that serves a queue's
//! selectors waits in the same way for messages to become available.

use std::sync::Weak;

use phalanx_state_machine::ids::QueueUid;
use tokio::sync::watch;

use super::{GroupRegistry, Wake};

/// The waiting readers of one topic. Dropping it ends their waits.
#[derive(Default)]
pub(super) struct LogWaiters {
    /// Created when the first reader registers, because most queues never have one.
    published: Option<watch::Sender<()>>,
}

impl LogWaiters {
    pub(super) fn len(&self) -> usize {
        self.published.as_ref().map_or(0, watch::Sender::receiver_count)
    }

    pub(super) fn open(&mut self, registry: Weak<GroupRegistry>, uid: QueueUid) -> LogWaiter {
        let published = self.published.get_or_insert_with(|| watch::Sender::new(())).subscribe();
        LogWaiter { published, _registration: Registration { registry, uid } }
    }

    pub(super) fn wake_all(&self) {
        if let Some(published) = &self.published {
            published.send_replace(());
        }
    }
}

/// One waiting reader. Dropping it unregisters it.
pub struct LogWaiter {
    published: watch::Receiver<()>,
    /// Must be declared after `published`. Fields are dropped in order, and the cleanup must not count this
    /// reader any more.
    _registration: Registration,
}

impl LogWaiter {
    /// Waits until something has been published since the registration, or since the last call. Cancel safe.
    pub async fn wait_published(&mut self) -> Wake {
        self.published.changed().await.map_or(Wake::Ended, |()| Wake::Ready)
    }
}

/// A guard that removes the queue from the dispatcher's registry if this was its last user.
struct Registration {
    registry: Weak<GroupRegistry>,
    uid: QueueUid,
}

impl Drop for Registration {
    fn drop(&mut self) {
        if let Some(registry) = self.registry.upgrade() {
            registry.state.lock().remove_if_unused(self.uid);
        }
    }
}
