//! Runs one task for each record. A task survives all errors, and ends only when its record is removed or at
//! shutdown.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use crate::{Backoff, LogLimit};

/// The back-off between two runs of a relay.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Why a relay has to begin again.
pub type Interruption = Box<dyn std::error::Error + Send + Sync>;

/// The work that one record asks for.
pub trait Relay: Send {
    /// Names it in the log.
    fn name(&self) -> String;

    /// Works until `stop` is cancelled. If it returns earlier, it runs again after a back-off. Errors are
    /// logged when they persist.
    fn run(&mut self, stop: &CancellationToken) -> impl Future<Output = Result<(), Interruption>> + Send;
}

/// Running relays, by the keys of their records. Dropping this stops them.
pub struct Relays {
    running: HashMap<String, DropGuard>,
    tasks: TaskTracker,
    shutdown: CancellationToken,
}

impl Relays {
    /// A relay that was stopped stays in `tasks` until it has finished what it had begun.
    #[must_use]
    pub fn new(tasks: &TaskTracker, shutdown: &CancellationToken) -> Self {
        Self { running: HashMap::new(), tasks: tasks.clone(), shutdown: shutdown.clone() }
    }

    /// Starts a relay, unless one with this key runs.
    pub fn start<R: Relay + 'static>(&mut self, key: &str, new_relay: impl FnOnce() -> R) {
        if !self.running.contains_key(key) {
            let stop = self.shutdown.child_token();
            self.tasks.spawn(keep_running(new_relay(), stop.clone()));
            self.running.insert(key.to_owned(), stop.drop_guard());
        }
    }

    /// Stops a relay. Its token is cancelled before this returns.
    pub fn stop(&mut self, key: &str) {
        self.running.remove(key);
    }

    /// Stops the relays whose keys are no longer wanted.
    pub fn retain(&mut self, is_wanted: impl Fn(&str) -> bool) {
        self.running.retain(|key, _| is_wanted(key));
    }
}

/// Runs a relay again and again, until `stop` is cancelled.
pub async fn keep_running(mut relay: impl Relay, stop: CancellationToken) {
    static LOG_LIMIT: LogLimit = LogLimit::new();
    let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
    let mut has_failed = false;
    while !stop.is_cancelled() {
        let began_at = Instant::now();
        let outcome = Box::pin(relay.run(&stop)).await;
        let has_lasted = began_at.elapsed() > PAUSE_MAX;
        if has_lasted {
            backoff.reset();
        }
        let pause = backoff.next_pause();
        // Runs that end in a timeout never reach the longest pause.
        let persists = pause == PAUSE_MAX || (has_lasted && has_failed);
        has_failed = outcome.is_err();
        if let Err(error) = outcome
            && persists
            && let Some(silent) = LOG_LIMIT.admit()
        {
            tracing::warn!(relay = relay.name(), %error, silent, "this node cannot relay messages");
        }
        stop.run_until_cancelled(sleep(pause)).await;
    }
}
