//! Long-running changes. They run in this process, whether or not a browser is open.
//!
//! A job holds no messages. Each of its steps is one atomic call, so every message is in exactly one place
//! whenever the job, this process or a leader stops.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use phalanx_client::Error;
use phalanx_operator::messages::{Job, JobProgress};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::web::error::{PageError, PageResult};
use crate::web::request::PageRequest;

/// Jobs that run at once.
const RUNNING_MAX: usize = 16;
/// Jobs that are remembered, running ones included.
const JOBS_MAX: usize = 100;
/// A job gives up when the cluster has not responded for this long.
const RETRY_FOR: Duration = Duration::from_secs(5 * 60);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobState {
    Running,
    Finished,
    /// The job has ended without doing any of its work.
    Ineffective,
    Stopped,
    Failed(Error),
}

/// A job at one moment.
#[derive(Clone, Debug)]
pub struct JobStatus {
    pub id: u64,
    /// Who started it. Others do not see it.
    pub owner: Option<String>,
    pub namespace: String,
    pub queue: String,
    /// What it does, up to the name of the queue: `Sending back from`.
    pub doing: &'static str,
    /// Messages that the person was told of; `None`: it was not counted, or the job is not about messages.
    pub expected: Option<u64>,
    /// `None`: the job is one step, which cannot be stopped.
    pub progress: Option<JobProgress>,
    pub state: JobState,
    pub started: SystemTime,
    pub ended: Option<SystemTime>,
    stop: CancellationToken,
}

type SharedStatus = Arc<Mutex<JobStatus>>;

pub struct Jobs {
    /// The newest first.
    all: Mutex<VecDeque<SharedStatus>>,
    shutdown: CancellationToken,
}

impl Jobs {
    pub fn new(shutdown: CancellationToken) -> Self {
        Self { all: Mutex::default(), shutdown }
    }

    /// Runs a job on messages of the queue that `request` is about.
    pub fn start_on_selection(
        &self,
        request: &PageRequest,
        doing: &'static str,
        expected: Option<u64>,
        job: Job,
    ) -> PageResult<()> {
        let status = self.register(request, doing, expected, Some(JobProgress::default()))?;
        self.spawn(Arc::clone(&status), run_pages(job, status));
        Ok(())
    }

    /// Waits for one long call about the queue that `request` is about.
    pub fn start_call(
        &self,
        request: &PageRequest,
        doing: &'static str,
        call: impl Future<Output = Result<(), Error>> + Send + 'static,
    ) -> PageResult<()> {
        let status = self.register(request, doing, None, None)?;
        self.spawn(status, async { call.await.map_or_else(JobState::Failed, |()| JobState::Finished) });
        Ok(())
    }

    /// The jobs of this viewer, the newest first.
    pub fn of(&self, request: &PageRequest) -> Vec<JobStatus> {
        let all = self.all.lock();
        all.iter().map(|job| job.lock().clone()).filter(|job| job.owner == request.viewer.name).collect()
    }

    /// Lets a job of this viewer end after its current step, and returns it.
    pub fn stop(&self, request: &PageRequest, id: u64) -> Option<JobStatus> {
        self.of(request).into_iter().find(|job| job.id == id).inspect(|job| job.stop.cancel())
    }

    fn register(
        &self,
        request: &PageRequest,
        doing: &'static str,
        expected: Option<u64>,
        progress: Option<JobProgress>,
    ) -> PageResult<SharedStatus> {
        let namespace = request.namespace().to_owned();
        let queue = request.name().to_owned();
        let mut all = self.all.lock();
        let statuses = all.iter().map(|job| job.lock().clone());
        let running: Vec<JobStatus> = statuses.filter(|job| job.state == JobState::Running).collect();
        // A form that is sent twice would otherwise double the rate.
        if running.iter().any(|job| job.namespace == namespace && job.queue == queue) {
            return Err(PageError::Input(
                "Another job is running on this queue. Wait for it, or stop it.".into(),
            ));
        }
        if running.len() >= RUNNING_MAX {
            return Err(PageError::Input(format!(
                "{RUNNING_MAX} jobs are running. Wait for one, or stop one."
            )));
        }
        if all.len() >= JOBS_MAX {
            let oldest_ended = all.iter().rposition(|job| job.lock().state != JobState::Running);
            all.remove(oldest_ended.expect("fewer jobs run than are remembered"));
        }
        let status = Arc::new(Mutex::new(JobStatus {
            // Not counted, so that a page from before a restart cannot stop another job.
            id: rand::random(),
            owner: request.viewer.name.clone(),
            namespace,
            queue,
            doing,
            expected,
            progress,
            state: JobState::Running,
            started: request.now,
            ended: None,
            stop: request.viewer.revoked.child_token(),
        }));
        all.push_front(Arc::clone(&status));
        Ok(status)
    }

    fn spawn(&self, status: SharedStatus, work: impl Future<Output = JobState> + Send + 'static) {
        let shutdown = self.shutdown.clone();
        tokio::spawn(async move {
            let state = shutdown.run_until_cancelled(work).await.unwrap_or(JobState::Stopped);
            let mut status = status.lock();
            status.state = state;
            status.ended = Some(SystemTime::now());
        });
    }
}

impl JobStatus {
    pub fn can_be_stopped(&self) -> bool {
        self.state == JobState::Running && self.progress.is_some() && !self.stop.is_cancelled()
    }
}

async fn run_pages(mut job: Job, status: SharedStatus) -> JobState {
    let stop = status.lock().stop.clone();
    let has_promised = status.lock().expected > Some(0);
    let mut answered_at = Instant::now();
    // A stop waits for the page that is under way, so that the count is that of what has happened.
    while !stop.is_cancelled() {
        let stepped = job.step().await;
        let progress = job.progress();
        status.lock().progress = Some(progress.clone());
        match stepped {
            Ok(true) => answered_at = Instant::now(),
            Ok(false) if progress.is_failure() || (has_promised && progress.done == 0) => {
                return JobState::Ineffective;
            }
            Ok(false) => return JobState::Finished,
            Err(error)
                if (error.is_retryable() || error.is_outcome_unknown())
                    && answered_at.elapsed() < RETRY_FOR =>
            {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            Err(error) => return JobState::Failed(error),
        }
    }
    JobState::Stopped
}
