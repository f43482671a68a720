//! The committer and blocking jobs as tasks, for nodes whose disk is in memory: nothing blocks, no thread is
//! started, and all time is tokio's.

use std::sync::Arc;
use std::time::Duration;

use phalanx_raft::Executor;
use phalanx_storage::wal::Wal;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::{
    CommitterHandle, DISK_FULL_PAUSE, HEARTBEAT_INTERVAL, IDLE_MARK_DELAY, LogDriver, idle_mark_delay,
};

/// Runs blocking jobs as tasks.
#[derive(Clone, Copy, Debug)]
pub struct TaskExecutor {
    /// How long each job takes.
    pub job_time: Duration,
}

impl Executor for TaskExecutor {
    fn blocking(&self, job: Box<dyn FnOnce() + Send>) {
        let job_time = self.job_time;
        tokio::spawn(async move {
            tokio::time::sleep(job_time).await;
            job();
        });
    }
}

/// Runs the log's committer as a task, with the same steps in the same order as the thread of production.
#[derive(Clone)]
pub struct TaskLogDriver {
    /// Returns how long the next write with its sync takes.
    pub sync_time: Arc<SyncTime>,
}

type SyncTime = dyn Fn() -> Duration + Send + Sync;

struct CommitterTask {
    task: AbortHandle,
    since: Instant,
}

impl LogDriver for TaskLogDriver {
    fn start(&self, wal: Arc<Wal>, on_fatal: Arc<dyn Fn(String) + Send + Sync>) -> Box<dyn CommitterHandle> {
        let sync_time = Arc::clone(&self.sync_time);
        let pending = Arc::new(Notify::new());
        let waker = Arc::clone(&pending);
        wal.on_pending(Arc::new(move || waker.notify_one()));
        let task = tokio::spawn(async move {
            if let Err(error) = commit_loop(&wal, &pending, &*sync_time).await {
                on_fatal(format!("the write-ahead log has failed: {error}"));
            }
        });
        Box::new(CommitterTask { task: task.abort_handle(), since: Instant::now() })
    }
}

async fn commit_loop(
    wal: &Wal,
    pending: &Notify,
    sync_time: &SyncTime,
) -> Result<(), phalanx_storage::Error> {
    let mut marked = false;
    let mut prepared = false;
    let mut mark_delay = IDLE_MARK_DELAY;
    loop {
        let since = Instant::now();
        if !wal.is_idle() {
            tokio::time::sleep(sync_time()).await;
        }
        match wal.commit_pending() {
            Ok(true) => {
                mark_delay = idle_mark_delay(since.elapsed());
                marked = false;
                prepared = false;
                continue;
            }
            Ok(false) => {}
            Err(phalanx_storage::Error::DiskFull { .. }) => {
                tokio::time::sleep(DISK_FULL_PAUSE).await;
                continue;
            }
            Err(error) => return Err(error),
        }
        if !prepared {
            prepared = match wal.prepare_step() {
                Ok(more) => !more,
                Err(phalanx_storage::Error::DiskFull { .. }) => true,
                Err(error) => return Err(error),
            };
            if !prepared {
                continue;
            }
        }
        let idle_timeout = if marked { HEARTBEAT_INTERVAL } else { mark_delay };
        if tokio::time::timeout(idle_timeout, pending.notified()).await.is_ok() {
            continue;
        }
        prepared &= !wal.is_full();
        if !marked {
            marked = match wal.mark_idle() {
                Ok(()) => true,
                Err(phalanx_storage::Error::DiskFull { .. }) => false,
                Err(error) => return Err(error),
            };
            // The mark is synced, too, and the next batch waits for that.
            tokio::time::sleep(sync_time()).await;
        }
    }
}

impl CommitterHandle for CommitterTask {
    fn heartbeat(&self) -> u64 {
        // A task cannot hang while tokio's time goes on, so elapsed time serves as the heartbeat.
        u64::try_from(self.since.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}

impl Drop for CommitterTask {
    fn drop(&mut self) {
        self.task.abort();
    }
}
