//! Drives a log from a thread, as a node does.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use phalanx_storage::wal::Wal;

/// Pause before trying again on a full log.
const FULL_PAUSE: Duration = Duration::from_millis(10);

#[derive(Default)]
struct State {
    pending: bool,
    stop: bool,
    /// How much longer each write takes.
    delay: Duration,
}

/// Commits what waits, until it is dropped; then nothing more, as if the process had died.
pub struct Committer {
    signal: Arc<(Mutex<State>, Condvar)>,
    thread: Option<JoinHandle<()>>,
    wake: Arc<dyn Fn() + Send + Sync>,
}

impl Committer {
    pub fn start(wal: Arc<Wal>) -> Self {
        let signal: Arc<(Mutex<State>, Condvar)> = Arc::default();
        signal.0.lock().pending = true;
        let woken = Arc::clone(&signal);
        let wake: Arc<dyn Fn() + Send + Sync> = Arc::new(move || {
            woken.0.lock().pending = true;
            woken.1.notify_one();
        });
        wal.on_pending(Arc::clone(&wake));
        let inner = Arc::clone(&signal);
        let thread = std::thread::spawn(move || {
            loop {
                {
                    let mut state = inner.0.lock();
                    while !state.pending && !state.stop {
                        inner.1.wait(&mut state);
                    }
                    if state.stop {
                        return;
                    }
                    state.pending = false;
                }
                loop {
                    let delay = inner.0.lock().delay;
                    std::thread::sleep(delay);
                    match wal.commit_pending() {
                        Ok(true) => {}
                        Ok(false) => break,
                        // Entries stay queued until something is purged.
                        Err(phalanx_storage::Error::DiskFull { .. }) => std::thread::sleep(FULL_PAUSE),
                        Err(error) => panic!("commit: {error}"),
                    }
                    if inner.0.lock().stop {
                        return;
                    }
                }
                wal.mark_idle().expect("mark");
            }
        });
        Self { signal, thread: Some(thread), wake }
    }

    /// Makes each write take this much longer.
    pub fn slow_down(&self, delay: Duration) {
        self.signal.0.lock().delay = delay;
    }

    /// The function that wakes it when the log has work.
    pub fn wake(&self) -> Arc<dyn Fn() + Send + Sync> {
        Arc::clone(&self.wake)
    }
}

impl Drop for Committer {
    fn drop(&mut self) {
        self.signal.0.lock().stop = true;
        self.signal.1.notify_one();
        let ended = self.thread.take().map(JoinHandle::join);
        assert!(!matches!(ended, Some(Err(_))) || std::thread::panicking(), "the committer panicked");
    }
}
