//! Detects that an unresponsive leader has been replaced.
//!
//! A partitioned leader neither rejects calls nor closes connections, so a client would wait for the full
//! timeout, although the other nodes elect a new leader much earlier. After a short wait, the client
//! therefore asks the other nodes in turn who the leader is. It fails over only to a leader of a later term,
//! so a leader that is merely slow is not abandoned.

use std::borrow::Cow;
use std::future::Future;
use std::pin::Pin;

use crate::limits;
use crate::router::{QueueKey, Router, Target};
use crate::stall::Stall;

/// Watches one node while a response about one queue is outstanding.
pub(crate) struct LeaderProbe<'a> {
    router: Cow<'a, Router>,
    queue: Cow<'a, QueueKey>,
    target: Cow<'a, Target>,
    /// Whether the node was called as the queue's leader. A node that only forwards is not probed.
    leads: bool,
    silence: Stall,
    /// The probe request in progress, if any.
    probe: Option<Pin<Box<dyn Future<Output = bool> + Send>>>,
}

impl<'a> LeaderProbe<'a> {
    pub(crate) fn new(router: &'a Router, queue: &'a QueueKey, target: &'a Target) -> Self {
        let leads = router.is_known_leader(queue, target);
        let silence = Stall::new(limits::DOUBT_AFTER);
        Self {
            router: Cow::Borrowed(router),
            queue: Cow::Borrowed(queue),
            target: Cow::Borrowed(target),
            leads,
            silence,
            probe: None,
        }
    }

    /// Removes the borrows, so that a stream can store the probe.
    pub(crate) fn into_owned(self) -> LeaderProbe<'static> {
        LeaderProbe {
            router: Cow::Owned(self.router.into_owned()),
            queue: Cow::Owned(self.queue.into_owned()),
            target: Cow::Owned(self.target.into_owned()),
            leads: self.leads,
            silence: self.silence,
            probe: self.probe,
        }
    }

    /// Sets whether a reply is outstanding now.
    pub(crate) fn set_waiting(&mut self, is_waiting: bool) {
        self.silence.set_waiting(is_waiting);
    }

    /// Records that a response has arrived.
    pub(crate) fn progress(&mut self) {
        self.silence.progress();
    }

    /// Resolves when another node is known to be the leader. Call it while a response is outstanding. Cancel
    /// safe.
    pub(crate) async fn leader_changed(&mut self) {
        if !self.leads {
            return std::future::pending().await;
        }
        loop {
            if self.probe.is_none() {
                self.silence.elapsed().await;
            }
            let probe = self.probe.get_or_insert_with(|| {
                let router = Router::clone(&self.router);
                let queue = QueueKey::clone(&self.queue);
                let target = Target::clone(&self.target);
                Box::pin(async move { router.leader_has_moved(&queue, &target).await })
            });
            let has_moved = probe.await;
            self.probe = None;
            if has_moved {
                return;
            }
            self.silence.progress();
            self.silence.set_waiting(true);
        }
    }
}
