//! Health checks and metrics over HTTP: `/healthz` (is the process alive?), `/readyz` (may it get traffic?)
//! and `/metrics`.
//!
//! `/healthz` never depends on other nodes, because a restart only helps against problems of this process.
//! `/readyz` stays good while a shard has no leader, because other nodes could not serve it either.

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
/// Time between two signs of life of the event loop.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// The state that the health checks report.
pub struct Health {
    clock: Arc<dyn Clock>,
    last_progress: Mutex<LastProgress>,
    ready: AtomicBool,
    failure: Mutex<Option<String>>,
}

struct LastProgress {
    event_loop: Duration,
    log: Duration,
    log_heartbeat: u64,
}

impl Health {
    /// A process that is alive, but not ready.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        let now = clock.monotonic();
        Arc::new(Self {
            clock,
            last_progress: Mutex::new(LastProgress { event_loop: now, log: now, log_heartbeat: 0 }),
            ready: AtomicBool::new(false),
            failure: Mutex::new(None),
        })
    }

    /// Sets whether the node may get traffic.
    pub fn set_ready(&self, ready: bool) {
        self.ready.store(ready, Ordering::Release);
    }

    /// Whether the node may get traffic.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Acquire)
    }

    /// Records why the node stops.
    pub fn fail(&self, why: String) {
        self.failure.lock().get_or_insert(why);
        self.set_ready(false);
    }

    /// Records that the event loop is alive, and checks whether the log's committer is. Runs until the node
    /// stops.
    pub async fn run_heartbeat(&self, log: Arc<dyn CommitterHandle>) {
        loop {
            let now = self.clock.monotonic();
            {
                let mut last_progress = self.last_progress.lock();
                last_progress.event_loop = now;
                let log_heartbeat = log.heartbeat();
                if log_heartbeat != last_progress.log_heartbeat {
                    (last_progress.log_heartbeat, last_progress.log) = (log_heartbeat, now);
                }
            }
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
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
        for (what, at) in [("event loop", last_progress.event_loop), ("log", last_progress.log)] {
            let stalled = now.saturating_sub(at);
            if stalled > STALL_MAX {
                return Some(format!("the {what} has made no progress for {} ms", stalled.as_millis()));
            }
        }
        None
    }
}

/// Serves the health checks and metrics until `stop`.
///
/// # Errors
/// When the listener fails for good.
pub async fn serve(bound: BoundListener, metrics: Metrics, stop: CancellationToken) -> io::Result<()> {
    let (health, ready) = (Arc::clone(&metrics.health), Arc::clone(&metrics.health));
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
        let is_ready = ready.is_ready();
        async move {
            if is_ready {
                (StatusCode::OK, "ready\n")
            } else {
                (StatusCode::SERVICE_UNAVAILABLE, "not ready\n")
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
