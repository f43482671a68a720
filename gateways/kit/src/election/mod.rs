//! Leader election among gateways: one gateway does a job, and another takes over when it is gone.
//!
//! The candidates are the consumers of a queue with a single active consumer, so the cluster picks the
//! winner. The queue and the names of its consumers are all that gateways share: keep both the same between
//! versions.

#[cfg(test)]
mod tests;

use std::time::Duration;

use phalanx_client::{Client, Consumer, Error, QueueInfo, QueueSettings};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::Backoff;

/// Pause before a candidate whose consumer has ended stands again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// Pause between two reads of the candidates.
const POLL_PAUSE: Duration = Duration::from_millis(400);
/// The first pause. It doubles until a winner is known, so that the job of a new cluster starts soon.
const FIRST_POLL_PAUSE: Duration = Duration::from_millis(25);
/// A candidate is gone after this many polls without it. All consumers attach again after a change of leader.
const POLLS_UNTIL_GONE: u32 = 3;
/// A gateway that cannot read the queue for this long knows no winner.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// A candidate that has lost its connection is listed as absent for this long.
const RESUME: Duration = Duration::from_secs(10);
/// Longest wait of the shutdown for the others to be told.
const RESIGN_WAIT: Duration = Duration::from_secs(3);

/// The choice of one gateway for a job. The queue stays empty, and each candidate is told who has won.
///
/// If the job is to process the messages of the queue, a [relay](crate::relay) on each gateway is enough.
#[derive(Clone, Debug)]
pub struct Election {
    client: Client,
    queue: String,
    is_preferred: bool,
}

/// An election as one candidate sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ElectionState {
    /// The names of all candidates. The first is this one's, even if the cluster does not know it.
    pub candidates: Vec<String>,
    /// The candidates that have lost their connection within the last seconds, and may come back.
    pub absent: Vec<String>,
    /// `None`: there is none, or this gateway is cut off from the cluster.
    pub winner: Option<String>,
}

/// An election state that ignores short absences.
struct SteadyElectionState {
    known: ElectionState,
    /// Polls in a row that have missed a candidate or the winner.
    miss_count: u32,
}

impl Election {
    /// The election among all who name this queue, in the namespace of the client.
    #[must_use]
    pub fn new(client: Client, queue: impl Into<String>) -> Self {
        Self { client, queue: queue.into(), is_preferred: false }
    }

    /// Marks this candidate as preferred. In a [campaign](Self::campaign), a preferred candidate takes over
    /// from one that is not.
    #[must_use]
    pub fn preferred(self, is_preferred: bool) -> Self {
        Self { is_preferred, ..self }
    }

    /// Asks the cluster whether this candidate is the winner. A reported state may be out of date, most of
    /// all in a process that was paused.
    ///
    /// # Errors
    /// If the queue cannot be read.
    pub async fn is_winner(&self, name: &str) -> Result<bool, Error> {
        let info = self.client.admin().queue_info(&self.queue).await?;
        Ok(ElectionState::read(name, &info).winner.as_deref() == Some(name))
    }

    /// Asks the cluster for the names of all candidates, including the absent ones.
    ///
    /// # Errors
    /// If the queue cannot be read.
    pub async fn candidates(&self) -> Result<Vec<String>, Error> {
        let info = self.client.admin().queue_info(&self.queue).await?;
        Ok(info.consumers.into_iter().map(|consumer| consumer.name).collect())
    }

    /// Creates the queue with these settings and a single active consumer, unless it exists.
    ///
    /// # Errors
    /// Those of creating a queue.
    pub async fn create_queue(&self, settings: QueueSettings) -> Result<(), Error> {
        let settings = QueueSettings { single_active: true, ..settings };
        match self.client.admin().create_queue(&self.queue, settings).await {
            // An operator may have changed its settings.
            Ok(_) | Err(Error::AlreadyExists { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Stands under this name, and reports each change of the state. At the shutdown it resigns, so that
    /// another candidate takes over at once. It creates the queue whenever there is none.
    ///
    /// For some seconds, two candidates may take themselves for the winner: the job must fence its writes.
    pub async fn campaign(
        &self,
        name: &str,
        shutdown: &CancellationToken,
        report: impl FnMut(&ElectionState),
    ) {
        let mut registration = None;
        let first_attempt = CancellationToken::new();
        let stand = async {
            let mut has_warned = false;
            loop {
                let opened = self.register(name).await;
                first_attempt.cancel();
                let error = match opened.map(|consumer| registration.insert(consumer)) {
                    Ok(consumer) => consumer.next().await.and_then(Result::err).unwrap_or(Error::Closed),
                    Err(error) => error,
                };
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(%error, queue = self.queue, "a gateway keeps trying to register");
                }
                sleep(RETRY_PAUSE).await;
            }
        };
        // Each state lists this candidate, so none is reported before the others can find it, too.
        let watch = async {
            first_attempt.cancelled().await;
            self.poll(name, report).await;
        };
        shutdown.run_until_cancelled(futures::future::join(stand, watch)).await;
        if let Some(consumer) = registration {
            // Otherwise the cluster notices it by itself.
            let _ = timeout(RESIGN_WAIT, consumer.close()).await;
        }
    }

    /// Reports the state to a candidate that has resigned, from when the others have noticed that. Its
    /// own name is empty in that state. Never returns.
    pub async fn watch_after_resigning(&self, report: impl FnMut(&ElectionState)) {
        sleep(POLL_PAUSE * POLLS_UNTIL_GONE).await;
        self.poll("", report).await;
    }

    async fn register(&self, name: &str) -> Result<Consumer, Error> {
        self.create_queue(QueueSettings { resume: Some(RESUME), ..QueueSettings::default() }).await?;
        self.client.consumer(&self.queue).name(name).priority(self.is_preferred.into()).window(1).open().await
    }

    async fn poll(&self, name: &str, mut report: impl FnMut(&ElectionState)) {
        let admin = self.client.admin();
        let mut state = SteadyElectionState { known: ElectionState::alone(name), miss_count: 0 };
        let mut backoff = Backoff::new(FIRST_POLL_PAUSE, POLL_PAUSE);
        loop {
            let has_changed = match timeout(SILENCE_MAX, admin.queue_info(&self.queue)).await {
                Ok(Ok(info)) => state.observe(ElectionState::read(name, &info)),
                Ok(Err(_)) => false,
                // This node may be cut off, and the others may have another winner by now.
                Err(_) => state.known.winner.take().is_some(),
            };
            if has_changed {
                report(&state.known);
            }
            let pause = backoff.next_pause();
            sleep(if state.known.winner.is_some() { POLL_PAUSE } else { pause }).await;
        }
    }
}

impl ElectionState {
    fn alone(own_name: &str) -> Self {
        Self { candidates: vec![own_name.to_owned()], absent: Vec::new(), winner: None }
    }

    fn read(own_name: &str, info: &QueueInfo) -> Self {
        let mut state = Self::alone(own_name);
        for consumer in info.consumers.iter().filter(|consumer| consumer.attached) {
            if !consumer.stands_by {
                state.winner = Some(consumer.name.clone());
            }
            if !state.candidates.contains(&consumer.name) {
                state.candidates.push(consumer.name.clone());
            }
        }
        let names = info.consumers.iter().map(|consumer| &consumer.name);
        state.absent = names.filter(|name| !state.candidates.contains(name)).cloned().collect();
        state
    }
}

impl SteadyElectionState {
    /// Takes the outcome of a poll. Returns whether the known state has changed.
    fn observe(&mut self, seen: ElectionState) -> bool {
        let misses_candidate = self.known.candidates.iter().any(|name| !seen.candidates.contains(name));
        let misses_winner = self.known.winner.is_some() && self.known.winner != seen.winner;
        if misses_candidate || misses_winner {
            self.miss_count += 1;
            if self.miss_count < POLLS_UNTIL_GONE {
                return false;
            }
        }
        self.miss_count = 0;
        std::mem::replace(&mut self.known, seen) != self.known
    }
}
