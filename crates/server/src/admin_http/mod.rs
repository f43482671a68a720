//! Health checks and metrics over HTTP: `/healthz` (liveness), `/readyz` (readiness: the node does its part,
//! so another node may stop) and `/metrics`.
//!
//! `/healthz` never depends on other nodes, because a restart only helps against problems of this process.
//! `/readyz` reports what [`crate::health`] has decided.

pub mod metrics;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::net::transport::{AcceptedConnection, BoundListener};
use crate::platform::clock::Clock;
use crate::platform::threads::CommitterHandle;
use metrics::{Metrics, text};

/// The event loop and the log must make progress within this time. Otherwise the process counts as stuck.
pub const STALL_MAX: Duration = Duration::from_secs(5);
/// Interval between the event loop's heartbeats.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// How much of a past stall of the log is forgotten each time that the log makes progress.
const PAST_STALL_FADE: Duration = Duration::from_millis(250);

/// The state that the health checks report.
pub struct Health {
    clock: Arc<dyn Clock>,
    last_progress: Mutex<LastProgress>,
    /// Why the node is not ready, or `None` if it is.
    unready_reason: Mutex<Option<String>>,
    is_stopping: AtomicBool,
    failure: Mutex<Option<String>>,
}

struct LastProgress {
    event_loop: Duration,
    /// How long the event loop has seen the same `log_heartbeat`. Time in which the whole process stood still
    /// does not count.
    log_stall: Duration,
    /// The longest recent stall that has ended. It fades, so that a disk that is fast again is judged as one.
    past_log_stall: Duration,
    log_heartbeat: u64,
}

impl LastProgress {
    fn observe_log(&mut self, heartbeat: u64) {
        if std::mem::replace(&mut self.log_heartbeat, heartbeat) == heartbeat {
            self.log_stall += HEARTBEAT_INTERVAL;
            return;
        }
        let ended = std::mem::take(&mut self.log_stall).min(STALL_MAX);
        self.past_log_stall = self.past_log_stall.saturating_sub(PAST_STALL_FADE).max(ended);
    }

    /// A step of the committer can take several syncs, so a disk that has been slow gets more time.
    fn is_log_stalled(&self) -> bool {
        self.log_stall > STALL_MAX + 2 * self.past_log_stall
    }
}

impl Health {
    /// A process that is alive, but not ready.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        let now = clock.monotonic();
        Arc::new(Self {
            clock,
            last_progress: Mutex::new(LastProgress {
                event_loop: now,
                log_stall: Duration::ZERO,
                past_log_stall: Duration::ZERO,
                log_heartbeat: 0,
            }),
            unready_reason: Mutex::new(Some("it is joining its cluster, or opening the catalog".to_owned())),
            is_stopping: AtomicBool::new(false),
            failure: Mutex::new(None),
        })
    }

    /// Sets why the node is not ready. `None` marks it as ready.
    pub fn set_unready_reason(&self, reason: Option<String>) {
        *self.unready_reason.lock() = reason;
    }

    /// Marks the node as permanently not ready, because it is stopping.
    pub fn begin_stop(&self) {
        self.is_stopping.store(true, Ordering::Release);
    }

    /// Why the node is not ready, or `None` if it is.
    #[must_use]
    pub fn unready_reason(&self) -> Option<String> {
        if self.is_stopping.load(Ordering::Acquire) {
            return Some("it is stopping".to_owned());
        }
        self.unready_reason.lock().clone()
    }

    /// Whether the node is ready.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.unready_reason().is_none()
    }

    /// Whether the log has made no progress for [`STALL_MAX`], or for up to three times as long on a slow
    /// disk.
    #[must_use]
    pub fn is_log_stalled(&self) -> bool {
        self.last_progress.lock().is_log_stalled()
    }

    /// Records why the node stops.
    pub fn fail(&self, why: String) {
        self.failure.lock().get_or_insert(why);
        self.begin_stop();
    }

    /// Records that the event loop is alive, and checks whether the log's committer is. Runs until the node
    /// stops.
    pub async fn run_heartbeat(&self, log: Arc<dyn CommitterHandle>) {
        loop {
            let now = self.clock.monotonic();
            {
                let mut last_progress = self.last_progress.lock();
                last_progress.event_loop = now;
                last_progress.observe_log(log.heartbeat());
            }
            phalanx_raft::sleep_about(HEARTBEAT_INTERVAL).await;
        }
    }

    /// Why the process should be restarted; `None` if it is healthy.
    #[must_use]
    pub fn restart_reason(&self) -> Option<String> {
        if let Some(why) = self.failure.lock().clone() {
            return Some(why);
        }
        let now = self.clock.monotonic();
        let last_progress = self.last_progress.lock();
        let event_loop_stall = now.saturating_sub(last_progress.event_loop);
        let (what, stalled) = if event_loop_stall > STALL_MAX {
            ("event loop", event_loop_stall)
        } else if last_progress.is_log_stalled() {
            ("log", last_progress.log_stall)
        } else {
            return None;
        };
        Some(format!("the {what} has made no progress for {} ms", stalled.as_millis()))
    }
}

/// Serves the health checks and metrics until `stop`.
///
/// # Errors
/// When the listener fails permanently.
pub async fn serve(bound: BoundListener, metrics: Metrics, stop: CancellationToken) -> io::Result<()> {
    let health = Arc::clone(&metrics.health);
    let ready = Arc::clone(&metrics.health);
    let healthz = move || {
        let restart_reason = health.restart_reason();
        async move {
            match restart_reason {
                None => (StatusCode::OK, "ok\n".to_owned()),
                Some(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
            }
        }
    };
    let readyz = move || {
        let unready_reason = ready.unready_reason();
        async move {
            match unready_reason {
                None => (StatusCode::OK, "ready\n".to_owned()),
                Some(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n")),
            }
        }
    };
    let metrics = Arc::new(metrics);
    let scrape = move || {
        let metrics = Arc::clone(&metrics);
        async move { ([(CONTENT_TYPE, text::CONTENT_TYPE)], metrics.page().await) }
    };
    let app = Router::new()
        .route("/healthz", get(healthz))
        .route("/readyz", get(readyz))
        .route("/metrics", get(scrape));
    let listener = Incoming { address: bound.address, incoming: bound.incoming };
    axum::serve(listener, app).with_graceful_shutdown(stop.cancelled_owned()).await
}

struct Incoming {
    address: String,
    incoming: BoxStream<'static, io::Result<AcceptedConnection>>,
}

impl axum::serve::Listener for Incoming {
    type Io = AcceptedConnection;
    type Addr = String;

    async fn accept(&mut self) -> (AcceptedConnection, String) {
        loop {
            match self.incoming.next().await {
                Some(Ok(socket)) => return (socket, self.address.clone()),
                Some(Err(error)) => tracing::debug!(%error, "accept failed"),
                None => return std::future::pending().await,
            }
        }
    }

    fn local_addr(&self) -> io::Result<String> {
        Ok(self.address.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the log counts as stalled at the end of each of these steps of its committer.
    fn stalls(steps_s: &[u32]) -> Vec<bool> {
        let zero = Duration::ZERO;
        let mut progress =
            LastProgress { event_loop: zero, log_stall: zero, past_log_stall: zero, log_heartbeat: 0 };
        let step = |(heartbeat, seconds): (u64, &u32)| {
            (0..=2 * seconds).for_each(|_| progress.observe_log(heartbeat));
            progress.is_log_stalled()
        };
        (1..).zip(steps_s).map(step).collect()
    }

    #[test]
    fn a_slow_log_gets_more_time_than_a_fast_one_before_it_counts_as_stalled() {
        assert_eq!(stalls(&[0, 8]), [false, true]);
        assert_eq!(stalls(&[2, 8, 20]), [false, false, true]);
        let fast_again = stalls(&[&[2][..], &[0; 10], &[8]].concat());
        assert_eq!(fast_again.last(), Some(&true));
    }
}
