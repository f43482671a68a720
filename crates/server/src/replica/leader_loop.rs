//! The task that follows a replica's leadership, and runs the leader's periodic work.
//!
//! When the replica is elected, the task synchronizes its clock, proposes `TermStart`, and opens the batcher
//! and the dispatcher for clients. During the term it proposes a `Tick` whenever a timer of the state machine
//! is due, and has the replicas compare their state digests. When the term ends, it closes the batcher and
//! the consumers' streams.
//!
//! Each hosted group has one such task. Invariants:
//! - `TermStart` is the first batch of a term, before any client's command. If Raft rejects it, the term is
//!   opened again.
//! - The batcher is open only while this replica is the leader of the term.

use std::sync::Arc;
use std::time::Duration;

use phalanx_canary::Canary;
use phalanx_raft::{Leadership, ProposalHandle, ProposeError, sleep_about};
use phalanx_state_machine::command::{CheckDigest, Command, CommandKind, TermStart, Tick};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::replica::Replica;
use crate::replica::dispatch::Dispatcher;

/// Minimum interval between two ticks of a group, so that many deadlines close together cost one entry.
pub const TICK_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// Maximum sleep before the due time is checked again. The computer may have been suspended meanwhile, which
/// also stops timers.
pub const TICK_SLEEP_MAX: Duration = Duration::from_secs(5);
/// Delay before a rejected `TermStart` is retried.
const TERM_RETRY_DELAY: Duration = Duration::from_millis(20);
/// Interval at which the replicas compare their digests, as long as entries are applied.
const DIGEST_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Synchronizes the replica's clock, and reacts to its changes of leadership until `stop` is cancelled.
pub async fn run(replica: Arc<Replica>, dispatcher: Arc<Dispatcher>, stop: CancellationToken) {
    let time = replica.stop.run_until_cancelled(replica.clock_sync.sync_from_peers());
    tokio::join!(time, follow_leadership(&replica, &dispatcher, &stop));
}

async fn follow_leadership(replica: &Replica, dispatcher: &Dispatcher, stop: &CancellationToken) {
    let mut leadership = replica.group.leadership();
    // The last term for which this task opened the batcher. Being leader in that term again means that the
    // quorum has come back after the term was closed here.
    let mut opened_term = 0;
    loop {
        let current = leadership.borrow_and_update().clone();
        let changed = if current.is_leader && current.term == opened_term {
            stop.run_until_cancelled(give_up_term(replica, current.term)).await
        } else if current.is_leader {
            let led = lead_term(replica, dispatcher, &current, &mut leadership, &mut opened_term);
            stop.run_until_cancelled(led).await
        } else {
            stop.run_until_cancelled(async { leadership.changed().await.is_ok() }).await
        };
        match changed {
            Some(true) => {}
            Some(false) | None => return,
        }
    }
}

/// Serves one term as leader, and records it in `opened_term`. Returns `true` when the term has ended or must
/// be opened again, and `false` if the group has stopped.
async fn lead_term(
    replica: &Replica,
    dispatcher: &Dispatcher,
    current: &Leadership,
    leadership: &mut watch::Receiver<Leadership>,
    opened_term: &mut u64,
) -> bool {
    tokio::select! {
        alive = wait_term_end(replica, current, leadership) => return alive,
        () = replica.clock_sync.prepare_to_lead() => {}
    }
    replica.clock.begin_term();
    dispatcher.start_leading(replica.id(), current.term);
    let term_start = match open_term(replica, current.term, leadership).await {
        Ok(handle) => handle,
        Err(end) => {
            dispatcher.stop_leading(replica.id());
            replica.clock.end_term();
            return end == TermEnd::Changed;
        }
    };
    tracing::info!(group_id = replica.id(), term = current.term, "leads");
    *opened_term = current.term;
    replica.batcher.open(current.term);
    let is_running = tokio::select! {
        alive = wait_term_end(replica, current, leadership) => alive,
        // Raft rejects a queued entry while the leader's lease has lapsed, so open the term again. Without
        // `TermStart`, the consumers of earlier terms would stay attached, and be assigned messages that
        // nobody receives.
        Err(ProposeError::NotLeader { .. }) = term_start => {
            *opened_term = 0;
            true
        }
        () = tick_when_due(replica) => true,
        () = check_digests(replica) => true,
    };
    replica.batcher.close();
    // The last entries may assign auto-acknowledged messages to streams on this node. No later leader sends
    // those, so apply the entries before the streams are closed.
    if is_running
        && dispatcher.directory.has_auto_ack_streams(replica.id())
        && !Canary::StreamEndsAtOnce.is_planted()
    {
        replica.wait_for_logged_entries().await;
    }
    dispatcher.stop_leading(replica.id());
    replica.clock.end_term();
    tracing::info!(group_id = replica.id(), term = current.term, "leads no more");
    if *opened_term != current.term {
        tokio::time::sleep(TERM_RETRY_DELAY).await;
    }
    is_running
}

/// Ends a term that was closed here for lack of a quorum. Such a term cannot be resumed: its consumers'
/// streams were closed, but the state machine still has the consumers as attached. The next leader's
/// `TermStart` detaches them.
///
/// Always returns `true`, so that the caller checks the leadership again.
async fn give_up_term(replica: &Replica, term: u64) -> bool {
    replica.group.step_down(term).await;
    tokio::time::sleep(TERM_RETRY_DELAY).await;
    true
}

/// Waits until this replica has lost its term, or has had no quorum for too long. A replica whose log hangs
/// cannot leave its term, but must close its consumers' streams all the same. Returns `false` if the group
/// has stopped.
async fn wait_term_end(
    replica: &Replica,
    current: &Leadership,
    leadership: &mut watch::Receiver<Leadership>,
) -> bool {
    let is_same_term = |next: &Leadership| next.term == current.term && next.leader == current.leader;
    loop {
        if leadership.wait_for(|next| !next.is_leader || !is_same_term(next)).await.is_err() {
            return false;
        }
        // Until another term begins, no other replica can serve the group, with or without a quorum. So a
        // brief loss of the quorum must not close every stream.
        let quorum_back = leadership.wait_for(|next| next.is_leader || !is_same_term(next));
        match tokio::time::timeout(replica.group.quorum_loss_timeout(), quorum_back).await {
            Ok(Ok(next)) if next.is_leader && is_same_term(&next) => {}
            Ok(Ok(_)) | Err(_) => return true,
            Ok(Err(_)) => return false,
        }
    }
}

/// Why a term could not be opened: the leadership changed, or the group stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TermEnd {
    Changed,
    Stopped,
}

/// Proposes `TermStart`, and retries until Raft has queued it. There is no need to wait for the commit,
/// because the log keeps later proposals behind it.
async fn open_term(
    replica: &Replica,
    term: u64,
    leadership: &mut watch::Receiver<Leadership>,
) -> Result<ProposalHandle, TermEnd> {
    loop {
        let start = TermStart { term, leader: replica.group.replica() };
        let batch = replica.clock.batch(vec![Command::from(CommandKind::TermStart(start))]);
        match replica.group.propose(batch, term).await {
            Ok(handle) => return Ok(handle),
            Err(ProposeError::Overloaded { .. }) => tokio::time::sleep(TERM_RETRY_DELAY).await,
            Err(error) => {
                tracing::debug!(group_id = replica.id(), term, %error, "proposing TermStart failed")
            }
        }
        let next = leadership.borrow().clone();
        if !(next.is_leader && next.term == term) {
            return Err(TermEnd::Changed);
        }
        if leadership.has_changed().is_err() {
            return Err(TermEnd::Stopped);
        }
        tokio::time::sleep(TERM_RETRY_DELAY).await;
    }
}

/// Periodically proposes the leader's state digest, so that each replica compares it with its own and reports
/// a divergence. An idle group is skipped. Never returns.
async fn check_digests(replica: &Replica) {
    let mut checked_index = 0;
    loop {
        sleep_about(DIGEST_CHECK_INTERVAL).await;
        let (index, digest) = replica.group.read(|machine| (machine.applied_index(), machine.digest()));
        if index <= checked_index {
            continue;
        }
        // A failed proposal is retried in the next round. Diverged replicas report themselves, so the reply
        // is not needed. The check's own entry counts as checked, or an idle group would be checked forever.
        match replica
            .batcher
            .submit(Command::from(CommandKind::CheckDigest(CheckDigest { index, digest })))
            .await
        {
            Ok(_) => checked_index = *replica.applied_index.borrow(),
            Err(error) => tracing::debug!(group_id = replica.id(), %error, "digests were not compared"),
        }
    }
}

/// Proposes a `Tick` whenever a timer is due. The state machine has no clock, so on an idle group only such
/// an entry ends leases and delays. A step of the wall clock also causes a tick, because it changes what is
/// due.
///
/// Never returns: the caller cancels it when the term ends.
async fn tick_when_due(replica: &Replica) {
    let mut due = replica.next_due_ms.clone();
    let mut clock_changes = replica.clock.time_of_day().changes();
    loop {
        clock_changes.mark_unchanged();
        let due_ms = *due.borrow_and_update();
        let next = if replica.clock.has_new_wall_offset() { Some(0) } else { due_ms };
        let wait = match next {
            None => TICK_SLEEP_MAX,
            Some(next_ms) => {
                Duration::from_millis(next_ms.saturating_sub(replica.clock.now_ms())).min(TICK_SLEEP_MAX)
            }
        };
        if !wait.is_zero() {
            tokio::select! {
                () = wait_for_due(wait) => {}
                _ = clock_changes.changed() => {}
                changed = due.changed() => if changed.is_err() { return std::future::pending().await; },
            }
            continue;
        }
        if next.is_some() {
            // The reply has no content. After a rejection (overload, a new leader) the next iteration
            // retries.
            if let Err(error) = replica.batcher.submit(Command::from(CommandKind::Tick(Tick {}))).await {
                tracing::debug!(group_id = replica.id(), %error, "tick rejected");
            }
        }
        tokio::time::sleep(TICK_INTERVAL_MIN).await;
    }
}

/// Sleeps precisely if a timer is due soon. Otherwise the sleep is coarse, so that the node's groups wake up
/// together, slightly before [`TICK_SLEEP_MAX`].
async fn wait_for_due(wait: Duration) {
    if wait < TICK_SLEEP_MAX {
        tokio::time::sleep(wait).await;
    } else {
        sleep_about(TICK_SLEEP_MAX * 9 / 10).await;
    }
}
