//! The threads that run the log's committer and blocking jobs.
//!
//! The storage crate starts no threads. It exposes steps, which these threads call. The simulation calls the
//! same steps from tasks.
//!
//! Invariant: the first error of a step ends the committer and is passed to the callback. Nothing is
//! committed after it.

mod tasks;

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use phalanx_raft::Executor;
use phalanx_storage::wal::Wal;

use crate::platform::histogram::Histogram;

pub use tasks::{TaskExecutor, TaskLogDriver};

/// Idle time after which the log's newest batch is marked: see [`Wal::mark_idle`].
pub const IDLE_MARK_DELAY: Duration = Duration::from_millis(10);
/// On a slow disk the mark waits longer, up to this. See [`idle_mark_delay`].
const IDLE_MARK_DELAY_MAX: Duration = Duration::from_secs(3);
/// The committer wakes at least this often, so that its heartbeat shows that it is alive.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// Delay before a write is retried on a full disk.
pub const DISK_FULL_PAUSE: Duration = Duration::from_millis(100);
/// Threads for blocking jobs (checkpoints, read-back, snapshots).
const EXECUTOR_THREADS: usize = 4;

/// How long the log must be idle after a write that took `write_time`, before its newest batch is marked. The
/// mark needs a sync, and the next batch would wait for it. On a slow disk, that would double each step of an
/// election, and each write of a client that waits for the one before.
fn idle_mark_delay(write_time: Duration) -> Duration {
    (write_time * 2).clamp(IDLE_MARK_DELAY, IDLE_MARK_DELAY_MAX)
}

/// Runs the log's committer.
pub trait LogDriver: Send + Sync + 'static {
    /// Starts committing what is pending in `wal`, until the handle is dropped. `on_fatal` is called with the
    /// error that ended the committer.
    fn start(&self, wal: Arc<Wal>, on_fatal: Arc<dyn Fn(String) + Send + Sync>) -> Box<dyn CommitterHandle>;
}

/// A running committer. Dropping it writes what is pending, then stops it.
pub trait CommitterHandle: Send + Sync {
    /// A counter that increases while the committer is alive, even when there is nothing to write.
    fn heartbeat(&self) -> u64;

    /// How long writes to the log took, sync included. Stays empty when the disk is in memory.
    fn write_times(&self) -> Arc<Histogram> {
        Arc::default()
    }
}

/// Runs the committer on a thread of its own.
#[derive(Clone, Copy, Debug, Default)]
pub struct ThreadLogDriver;

struct CommitterSignal {
    pending: Mutex<bool>,
    wake: Condvar,
    stop: AtomicBool,
    heartbeat: AtomicU64,
    write_times: Arc<Histogram>,
}

impl CommitterSignal {
    fn notify(&self) {
        *self.pending.lock() = true;
        self.wake.notify_one();
    }

    /// Waits up to `timeout` for work. Returns whether there is any.
    fn wait(&self, timeout: Duration) -> bool {
        let mut pending = self.pending.lock();
        if !*pending {
            self.wake.wait_for(&mut pending, timeout);
        }
        std::mem::take(&mut *pending)
    }
}

impl LogDriver for ThreadLogDriver {
    fn start(&self, wal: Arc<Wal>, on_fatal: Arc<dyn Fn(String) + Send + Sync>) -> Box<dyn CommitterHandle> {
        let signal = Arc::new(CommitterSignal {
            pending: Mutex::new(true),
            wake: Condvar::new(),
            stop: AtomicBool::new(false),
            heartbeat: AtomicU64::new(0),
            write_times: Arc::default(),
        });
        let waker = Arc::clone(&signal);
        wal.on_pending(Arc::new(move || waker.notify()));
        let inner = Arc::clone(&signal);
        let fatal = Arc::clone(&on_fatal);
        let spawned = std::thread::Builder::new().name("wal-commit".to_owned()).spawn(move || {
            let end = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| commit_loop(&wal, &inner)));
            match end {
                Ok(Ok(())) => {}
                Ok(Err(error)) => fatal(format!("the write-ahead log has failed: {error}")),
                Err(_) => fatal("the log's committer panicked".to_owned()),
            }
        });
        let thread = match spawned {
            Ok(thread) => Some(thread),
            Err(error) => {
                on_fatal(format!("start the log's committer: {error}"));
                None
            }
        };
        Box::new(CommitterThread { signal, thread })
    }
}

fn commit_loop(wal: &Wal, signal: &CommitterSignal) -> Result<(), phalanx_storage::Error> {
    let mut marked = false;
    let mut prepared = false;
    let mut mark_delay = IDLE_MARK_DELAY;
    loop {
        signal.heartbeat.fetch_add(1, Ordering::Relaxed);
        let since = Instant::now();
        match wal.commit_pending() {
            Ok(true) => {
                let write_time = since.elapsed();
                signal.write_times.observe(write_time);
                mark_delay = idle_mark_delay(write_time);
                marked = false;
                prepared = false;
                continue;
            }
            Ok(false) => {}
            Err(phalanx_storage::Error::DiskFull { .. }) if signal.stop.load(Ordering::Acquire) => {
                tracing::warn!(
                    "the log is full: the node stops without the writes that it has not confirmed"
                );
                return Ok(());
            }
            Err(phalanx_storage::Error::DiskFull { .. }) => {
                std::thread::sleep(DISK_FULL_PAUSE);
                continue;
            }
            Err(error) => return Err(error),
        }
        if signal.stop.load(Ordering::Acquire) {
            // Without a mark, the next start would take damage to the last batch for a torn write.
            return match wal.mark_idle() {
                Err(phalanx_storage::Error::DiskFull { .. }) => Ok(()),
                marked => marked,
            };
        }
        if !prepared {
            // Done between batches and in bounded steps, so that a commit never waits for more than one of
            // them.
            prepared = match wal.prepare_step() {
                Ok(more) => !more,
                // No space to pre-write into. Segments are created when they are needed, until there is space
                // again.
                Err(phalanx_storage::Error::DiskFull { .. }) => true,
                Err(error) => return Err(error),
            };
            if !prepared {
                continue;
            }
        }
        if signal.wait(if marked { HEARTBEAT_INTERVAL } else { mark_delay }) {
            continue;
        }
        signal.heartbeat.fetch_add(1, Ordering::Relaxed);
        // Entries that are rejected for lack of space do not wake this loop, so it has to poll for free
        // space.
        prepared &= !wal.is_full();
        if !marked {
            marked = match wal.mark_idle() {
                Ok(()) => true,
                // The mark stays pending, and is written first once there is space.
                Err(phalanx_storage::Error::DiskFull { .. }) => false,
                Err(error) => return Err(error),
            };
        }
    }
}

struct CommitterThread {
    signal: Arc<CommitterSignal>,
    thread: Option<JoinHandle<()>>,
}

impl CommitterHandle for CommitterThread {
    fn heartbeat(&self) -> u64 {
        self.signal.heartbeat.load(Ordering::Relaxed)
    }

    fn write_times(&self) -> Arc<Histogram> {
        Arc::clone(&self.signal.write_times)
    }
}

impl Drop for CommitterThread {
    fn drop(&mut self) {
        self.signal.stop.store(true, Ordering::Release);
        self.signal.notify();
        if let Some(thread) = self.thread.take() {
            // If the thread panicked, it has reported that to the callback itself.
            let _ = thread.join();
        }
    }
}

type Job = Box<dyn FnOnce() + Send>;

/// A fixed number of threads for blocking jobs. The queue is unbounded: submitters limit themselves, since
/// each group has only a few jobs at a time.
pub struct ThreadExecutor {
    jobs: mpsc::Sender<Job>,
}

impl ThreadExecutor {
    /// Starts the threads. They end after the executor was dropped and all jobs are done.
    ///
    /// # Errors
    /// When a thread cannot be started.
    pub fn start() -> io::Result<Self> {
        let (jobs, queue) = mpsc::channel::<Job>();
        let queue = Arc::new(Mutex::new(queue));
        for number in 0..EXECUTOR_THREADS {
            let queue = Arc::clone(&queue);
            std::thread::Builder::new().name(format!("blocking-{number}")).spawn(move || {
                loop {
                    let job = queue.lock().recv();
                    let Ok(job) = job else { return };
                    if std::panic::catch_unwind(std::panic::AssertUnwindSafe(job)).is_err() {
                        tracing::error!("a blocking job panicked");
                    }
                }
            })?;
        }
        Ok(Self { jobs })
    }
}

impl Executor for ThreadExecutor {
    fn blocking(&self, job: Job) {
        if self.jobs.send(job).is_err() {
            tracing::error!("a blocking job was dropped: the executor's threads have ended");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use bytes::Bytes;
    use phalanx_storage::disk::SimDisk;
    use phalanx_storage::wal::{LogEntry, WalOptions};

    use super::*;

    /// Far longer than anything in these tests takes.
    const SOON: Duration = Duration::from_secs(30);

    type Durable = mpsc::Receiver<Result<(), phalanx_storage::Error>>;

    fn append(wal: &Wal, index: u64) -> Result<Durable, phalanx_storage::Error> {
        let (done, durable) = mpsc::channel();
        let entry = LogEntry { index, term: 1, body: Bytes::from(vec![7; 8 * 1024]) };
        wal.append(1, vec![entry], Box::new(move |result| drop(done.send(result))))?;
        Ok(durable)
    }

    fn eventually<T>(mut look: impl FnMut() -> Option<T>) -> T {
        let began = std::time::Instant::now();
        loop {
            if let Some(seen) = look() {
                return seen;
            }
            assert!(began.elapsed() < SOON, "waited in vain");
            std::thread::sleep(IDLE_MARK_DELAY);
        }
    }

    #[test]
    fn a_stop_while_entries_wait_for_space_is_no_failure() {
        let disk = SimDisk::new(1);
        let wal = Wal::open(Arc::new(disk.clone()), Path::new("/wal"), WalOptions::small()).unwrap();
        let wal = Arc::new(wal);
        disk.set_free_bytes(Some(0));
        let body = bytes::Bytes::from(vec![0; 16 * 1024]);
        let entry = |index| phalanx_storage::wal::LogEntry { index, term: 1, body: body.clone() };
        wal.append(1, (1..20).map(entry).collect(), Box::new(drop)).unwrap();
        let (report, failures) = mpsc::channel();
        drop(ThreadLogDriver.start(Arc::clone(&wal), Arc::new(move |why| report.send(why).unwrap())));
        assert!(!wal.is_idle());
        assert_eq!(failures.try_iter().collect::<Vec<_>>(), Vec::<String>::new());
    }

    #[test]
    fn after_a_stop_damage_to_the_last_batch_is_not_taken_for_a_torn_write() {
        let disk = SimDisk::new(1);
        let open = || Wal::open(Arc::new(disk.clone()), Path::new("/wal"), WalOptions::small()).unwrap();
        let wal = Arc::new(open());
        let _durable = append(&wal, 0).unwrap();
        drop(ThreadLogDriver.start(wal, Arc::new(|why| panic!("{why}"))));
        let path = Path::new("/wal/00000000.seg");
        let body = disk.contents(path).unwrap().windows(64).position(|window| window == [7; 64]);
        disk.flip_bit(path, body.unwrap() as u64, 0);
        assert_eq!(open().quarantine_of(1).as_deref(), Some("entry 0 is damaged"));
    }

    #[test]
    fn a_full_log_takes_entries_again_once_there_is_space_even_if_nothing_else_happens() {
        let disk = SimDisk::new(1);
        let wal = Wal::open(Arc::new(disk.clone()), Path::new("/wal"), WalOptions::small()).unwrap();
        let wal = Arc::new(wal);
        disk.set_free_bytes(Some(0));
        let committer = ThreadLogDriver.start(Arc::clone(&wal), Arc::new(|why| panic!("{why}")));
        let mut waiting = Vec::new();
        let mut next = 1..1_000;
        let refused = next.find(|index| {
            if wal.is_full() {
                return true;
            }
            let durable = append(&wal, *index).unwrap();
            // An entry that was accepted before the committer noticed the full disk waits for space.
            let stored = eventually(|| match durable.try_recv() {
                Ok(result) => Some(result.is_ok()),
                Err(_) => wal.is_full().then_some(false),
            });
            if !stored {
                waiting.push(durable);
            }
            false
        });
        let refused = refused.expect("the log is full some time");
        assert!(wal.is_full());
        // Wait until nothing is left that could wake the committer.
        std::thread::sleep(HEARTBEAT_INTERVAL * 2);
        disk.set_free_bytes(None);
        eventually(|| (!wal.is_full()).then_some(()));
        waiting.push(append(&wal, refused).unwrap());
        for durable in waiting {
            durable.recv_timeout(SOON).expect("the committer answers").expect("there is space");
        }
        drop(committer);
    }
}
