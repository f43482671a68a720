//! Watches the end offsets of logs for waiting readers, with one long poll per log however many readers wait.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::{Client, LogBounds};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::pages::RunningFetches;
use crate::metrics::{GaugeGuard, IntGauge};

/// The duration of one long poll, and how long a log stays watched while no reader needs it.
const WAIT: Duration = Duration::from_secs(10);
/// Back-off after a failed poll, which keeps readers from retrying in a tight loop.
const FAILURE_PAUSE: Duration = Duration::from_millis(200);

/// The logs of one namespace that readers wait for. Clones share them.
#[derive(Clone)]
pub struct LogEnds {
    pub(super) own: Client,
    pub(super) fetches: RunningFetches,
    followed: Arc<Mutex<HashMap<String, FollowedEnd>>>,
    count: Option<IntGauge>,
    shutdown: CancellationToken,
}

struct FollowedEnd {
    bounds: watch::Sender<LogBounds>,
    /// Whether a reader has asked for this log since the last poll returned. The receiver count is not
    /// enough, because a busy consumer rarely holds a receiver.
    is_wanted: bool,
}

impl LogEnds {
    /// `own` acts in the gateway's name, and `count` shows how many logs are watched.
    #[must_use]
    pub fn new(own: Client, count: Option<IntGauge>, shutdown: CancellationToken) -> Self {
        Self { own, fetches: RunningFetches::default(), followed: Arc::default(), count, shutdown }
    }

    /// The bounds of a log, if it is being watched. They may be slightly stale.
    #[must_use]
    pub fn known(&self, log: &str) -> Option<LogBounds> {
        self.followed.lock().get(log).map(|end| *end.bounds.borrow())
    }

    /// Watches a log whose bounds were last seen as `seen`. The channel closes when the log cannot be read.
    pub fn follow(&self, log: &str, seen: LogBounds) -> watch::Receiver<LogBounds> {
        let mut followed = self.followed.lock();
        if let Some(end) = followed.get_mut(log) {
            end.is_wanted = true;
            return end.bounds.subscribe();
        }
        let (bounds, receiver) = watch::channel(seen);
        followed.insert(log.to_owned(), FollowedEnd { bounds: bounds.clone(), is_wanted: false });
        let ends = self.clone();
        let log = log.to_owned();
        tokio::spawn(async move {
            let _followed = ends.count.as_ref().map(GaugeGuard::new);
            ends.shutdown.run_until_cancelled(ends.publish(&log, &bounds)).await;
            ends.followed.lock().remove(&log);
        });
        receiver
    }

    fn take_wanted(&self, log: &str) -> bool {
        self.followed.lock().get_mut(log).is_some_and(|end| std::mem::take(&mut end.is_wanted))
    }

    async fn publish(&self, name: &str, bounds: &watch::Sender<LogBounds>) {
        let log = self.own.log(name).uncommitted();
        let mut used_at = Instant::now();
        while used_at.elapsed() < WAIT {
            let end = bounds.borrow().end_offset;
            let Ok(current) = log.wait(end, WAIT).await else {
                return tokio::time::sleep(FAILURE_PAUSE).await;
            };
            if self.take_wanted(name) || bounds.receiver_count() > 0 {
                used_at = Instant::now();
            }
            bounds.send_replace(current);
        }
    }
}
