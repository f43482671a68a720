//! Follows the ends of the partitions that consumers wait at: one call for each partition, however many wait.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::{Client, LogBounds};
use phalanx_gateway::metrics::{GaugeGuard, IntGauge};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Time of one call, and how long an end is followed that nobody waits at or asks to follow.
const WAIT: Duration = Duration::from_secs(10);
/// Keeps fetches from asking without a pause while the call fails.
const FAILURE_PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone)]
pub(crate) struct LogEnds {
    own: Client,
    followed: Arc<Mutex<HashMap<String, FollowedEnd>>>,
    count: IntGauge,
    shutdown: CancellationToken,
}

struct FollowedEnd {
    bounds: watch::Sender<LogBounds>,
    /// A fetch has asked to follow it since the last call returned. A busy consumer seldom holds a receiver.
    is_wanted: bool,
}

impl LogEnds {
    pub(crate) fn new(own: Client, count: IntGauge, shutdown: CancellationToken) -> Self {
        Self { own, followed: Arc::default(), count, shutdown }
    }

    /// The bounds of a log if it is followed. They may lag a moment.
    pub(crate) fn known(&self, log: &str) -> Option<LogBounds> {
        self.followed.lock().get(log).map(|end| *end.bounds.borrow())
    }

    /// Follows a log that had the bounds `seen`. The channel is closed when the log cannot be read.
    pub(crate) fn follow(&self, log: &str, seen: LogBounds) -> watch::Receiver<LogBounds> {
        let mut followed = self.followed.lock();
        if let Some(end) = followed.get_mut(log) {
            end.is_wanted = true;
            return end.bounds.subscribe();
        }
        let (bounds, receiver) = watch::channel(seen);
        followed.insert(log.to_owned(), FollowedEnd { bounds: bounds.clone(), is_wanted: false });
        let (ends, log) = (self.clone(), log.to_owned());
        tokio::spawn(async move {
            let _followed = GaugeGuard::new(&ends.count);
            ends.shutdown.run_until_cancelled(ends.publish(&log, &bounds)).await;
            ends.followed.lock().remove(&log);
        });
        receiver
    }

    fn take_wanted(&self, log: &str) -> bool {
        self.followed.lock().get_mut(log).is_some_and(|end| std::mem::take(&mut end.is_wanted))
    }

    async fn publish(&self, name: &str, bounds: &watch::Sender<LogBounds>) {
        let (log, mut used_at) = (self.own.log(name).uncommitted(), Instant::now());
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
