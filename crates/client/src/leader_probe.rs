//! Detects that a silent leader has lost its leadership.
//!
//! A partitioned leader neither rejects calls nor closes connections, so a client would wait for the full
//! timeout. Other nodes elect a new leader much earlier. After a short silence the client therefore asks
//! them, one after the other, who leads. Only a leader of a later term ends the wait: a leader that is merely
//! slow is not left.

use std::borrow::Cow;
use std::future::Future;
use std::pin::Pin;

use crate::limits;
use crate::router::{QueueKey, Router, Target};
use crate::stall::Stall;

/// Watches one node while it owes the client a reply about one queue.
pub(crate) struct LeaderProbe<'a> {
    router: Cow<'a, Router>,
    queue: Cow<'a, QueueKey>,
    target: Cow<'a, Target>,
    /// Whether the node was called as the queue's leader. A node that only forwards is not probed.
    leads: bool,
    silence: Stall,
    /// The question that is under way.
    probe: Option<Pin<Box<dyn Future<Output = bool> + Send>>>,
}

impl<'a> LeaderProbe<'a> {
    pub(crate) fn new(router: &'a Router, queue: &'a QueueKey, target: &'a Target) -> Self {
        let (leads, silence) = (router.is_known_leader(queue, target), Stall::new(limits::DOUBT_AFTER));
        Self {
            router: Cow::Borrowed(router),
            queue: Cow::Borrowed(queue),
            target: Cow::Borrowed(target),
            leads,
            silence,
            probe: None,
        }
    }

    /// For a stream that keeps its probe.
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

    /// A reply came.
    pub(crate) fn progress(&mut self) {
        self.silence.progress();
    }

    /// Resolves when another node is known to lead. Call it while a reply is outstanding; it may be dropped
    /// and called again.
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
