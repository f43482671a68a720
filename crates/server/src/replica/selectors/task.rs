//! The task that serves the selectors of one queue.
//!
//! It works in rounds: examine new messages, distribute the matches among the searches, and propose the
//! leases. When a round leaves nothing to do, it waits for new messages or a new search.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use phalanx_state_machine::command::{AssignSelected, CommandKind};
use phalanx_state_machine::ids::{QueueUid, Sequence};
use phalanx_state_machine::machine::SelectorView;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::Status;

use super::page::QueueReader;
use super::scans::Scans;
use super::{SEARCHES_MAX, Search, SearchKind, round, too_many};
use crate::replica::Replica;
use crate::replica::dispatch::{Dispatcher, Wake};

/// The task keeps its matches and indexes for this long after the last search, and then exits.
const IDLE_MAX: Duration = Duration::from_secs(600);
/// Timeout for receives to lease the messages that a round has given them.
const CLAIM_WAIT_MAX: Duration = Duration::from_secs(1);
/// Delay after a command that failed or made no progress, which prevents a busy loop.
const RETRY_DELAY: Duration = Duration::from_millis(10);

struct SelectorTask {
    queue: QueueReader,
    scans: Scans,
    /// The open searches, in order of arrival.
    searches: Vec<Search>,
}

/// Runs the task until it is idle, the queue is gone, or this node loses leadership. Searches that are still
/// open then fail with `NOT_LEADER`, so that their callers retry.
pub(super) async fn run(
    dispatcher: Arc<Dispatcher>,
    replica: Arc<Replica>,
    uid: QueueUid,
    mut inbox: mpsc::Receiver<Search>,
) {
    let mut task = SelectorTask {
        queue: QueueReader { replica: Arc::clone(&replica), uid },
        scans: Scans::new(Arc::clone(&dispatcher.selectors.indexed_ids)),
        searches: Vec::new(),
    };
    replica.stop.run_until_cancelled(task.serve(&dispatcher, &mut inbox)).await;
    dispatcher.selectors.inboxes.lock().remove(&(replica.id(), uid));
}

impl SelectorTask {
    async fn serve(&mut self, dispatcher: &Dispatcher, inbox: &mut mpsc::Receiver<Search>) {
        let Ok(mut offers) = dispatcher.register_log_waiter(self.queue.replica.id(), self.queue.uid) else {
            return;
        };
        let mut idle_until = Instant::now() + IDLE_MAX;
        // Discard any pending wake-up: the round that follows sees what it would announce.
        while offers.wait_published().now_or_never() != Some(Wake::Ended) {
            self.searches.retain(Search::is_open);
            while let Ok(search) = inbox.try_recv() {
                self.admit(search);
            }
            if !self.searches.is_empty() {
                idle_until = Instant::now() + IDLE_MAX;
                match self.round().await {
                    Ok(true) => {
                        tokio::task::yield_now().await;
                        continue;
                    }
                    Ok(false) => {}
                    Err(error) => {
                        self.searches.iter_mut().for_each(|search| search.finish(Err(error.clone())))
                    }
                }
            } else if Instant::now() >= idle_until {
                return;
            }
            tokio::select! {
                biased;
                // `Wake::Ended` is permanent, so the loop's condition sees it again.
                _ = offers.wait_published() => {}
                Some(search) = inbox.recv() => self.admit(search),
                () = tokio::time::sleep_until(idle_until) => {}
            }
        }
    }

    fn admit(&mut self, mut search: Search) {
        if self.searches.len() < SEARCHES_MAX {
            self.searches.push(search);
        } else {
            search.finish(Err(too_many()));
        }
    }

    /// Runs one round. Returns whether the next round may find more even if the queue does not change.
    async fn round(&mut self) -> Result<bool, Status> {
        let Self { queue, scans, searches } = self;
        let end = queue.view(|view| begin_round(view, scans, searches))?;
        scans.advance(queue, end).await?;
        let (plan, before) = queue.view(|view| (round::distribute(view, scans, searches), progress(view)))?;
        let has_more_work = plan.needs_command || plan.is_behind || !plan.claims.is_empty();
        if plan.needs_command {
            let command = AssignSelected { uid: queue.uid, streams: plan.streams, unseen_from: end };
            if let Err(error) =
                queue.replica.batcher.submit(CommandKind::AssignSelected(command).into()).await
            {
                tracing::debug!(uid = queue.uid, %error, "selected messages were not assigned");
            }
            if before.0 == end && queue.view(progress)? == before {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
        let deadline = Instant::now() + CLAIM_WAIT_MAX;
        for claim in plan.claims {
            // After the timeout, two receives may request the same message. That is safe: the state machine
            // leases it to only one.
            let _ = tokio::time::timeout_at(deadline, claim).await;
        }
        Ok(has_more_work)
    }
}

/// Marks the scans that the searches need, and fixes the goal of each search. Returns the end of the queue.
fn begin_round(view: &SelectorView<'_>, scans: &mut Scans, searches: &mut [Search]) -> Sequence {
    scans.begin_round(view);
    for search in searches {
        let is_wanted = match search.kind {
            SearchKind::Stream { consumer, incarnation } | SearchKind::Drain { consumer, incarnation } => {
                view.room(consumer, incarnation).is_some()
            }
            SearchKind::Receive { .. } | SearchKind::List { .. } => true,
        };
        search.goal = is_wanted.then(|| search.goal.unwrap_or_else(|| view.waiting_end()));
        scans.of(&search.selector).is_wanted |= is_wanted;
    }
    view.end()
}

/// A value that changes whenever a message is added, pulled from the topic, or leased.
fn progress(view: &SelectorView<'_>) -> (Sequence, u64) {
    (view.end(), view.delivered_total())
}
