//! Follows the ends of the partitions that consumers wait at: one call for each partition, however many wait.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::{Client, LogBounds};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Time of one call, and how long an end is followed that nobody waits at.
const WAIT: Duration = Duration::from_secs(10);
/// Keeps fetches from asking without a pause while the call fails.
const FAILURE_PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone)]
pub(crate) struct LogEnds {
    own: Client,
    followed: Arc<Mutex<HashMap<String, watch::Sender<LogBounds>>>>,
    shutdown: CancellationToken,
}

impl LogEnds {
    pub(crate) fn new(own: Client, shutdown: CancellationToken) -> Self {
        Self { own, followed: Arc::default(), shutdown }
    }

    /// The bounds of a log if it is followed. They may lag a moment.
    pub(crate) fn known(&self, log: &str) -> Option<LogBounds> {
        self.followed.lock().get(log).map(|bounds| *bounds.borrow())
    }

    /// Follows a log that had the bounds `seen`. The channel is closed when the log cannot be read.
    pub(crate) fn follow(&self, log: &str, seen: LogBounds) -> watch::Receiver<LogBounds> {
        let mut followed = self.followed.lock();
        if let Some(bounds) = followed.get(log) {
            return bounds.subscribe();
        }
        let (bounds, receiver) = watch::channel(seen);
        followed.insert(log.to_owned(), bounds.clone());
        let (ends, log) = (self.clone(), log.to_owned());
        tokio::spawn(async move {
            ends.shutdown.run_until_cancelled(ends.publish(&log, &bounds)).await;
            ends.followed.lock().remove(&log);
        });
        receiver
    }

    async fn publish(&self, log: &str, bounds: &watch::Sender<LogBounds>) {
        let (log, mut used_at) = (self.own.log(log).uncommitted(), Instant::now());
        while used_at.elapsed() < WAIT {
            let end = bounds.borrow().end_offset;
            let Ok(current) = log.wait(end, WAIT).await else {
                return tokio::time::sleep(FAILURE_PAUSE).await;
            };
            if bounds.receiver_count() > 0 {
                used_at = Instant::now();
            }
            bounds.send_replace(current);
        }
    }
}
