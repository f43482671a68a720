//! What a leader does by itself: it opens its term once it knows the time, ticks, and compares digests.
//!
//! Each hosted group has one task. Invariants: `TermStart` is the first batch of a term, before anything that
//! a client asked for; if Raft refuses it, the term is opened again. The batcher is open only while this
//! replica leads the term.

use std::sync::Arc;
use std::time::Duration;

use phalanx_canary::Canary;
use phalanx_raft::{Leadership, ProposalHandle, ProposeError, sleep_about};
use phalanx_state_machine::command::{CheckDigest, Command, CommandKind, TermStart, Tick};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::replica::Replica;
use crate::replica::dispatch::Dispatcher;

/// Shortest time between two ticks of a group, so that many deadlines close together cost one entry.
pub const TICK_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// Longest sleep before the due time is checked again. The computer may have slept meanwhile, and timers with
/// it.
pub const TICK_SLEEP_MAX: Duration = Duration::from_secs(5);
/// A leader without a quorum for this long ends its consumers' streams, so that they look for another leader.
/// If the quorum comes back later, it transfers its leadership.
const QUORUM_LOSS_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause after a refused `TermStart`.
const TERM_RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Time between two comparisons of the replicas' digests, while entries are applied.
const DIGEST_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Keeps the replica's time and follows its leadership until `stop`.
pub async fn run(replica: Arc<Replica>, dispatcher: Arc<Dispatcher>, stop: CancellationToken) {
    let time = replica.stop.run_until_cancelled(replica.clock_sync.sync_from_peers());
    tokio::join!(time, follow_leadership(&replica, &dispatcher, &stop));
}

async fn follow_leadership(replica: &Replica, dispatcher: &Dispatcher, stop: &CancellationToken) {
    let mut leadership = replica.group.leadership();
    let mut opened_term = 0;
    loop {
        let current = leadership.borrow_and_update().clone();
        let changed = if current.is_leader && current.term == opened_term {
            stop.run_until_cancelled(transfer_leadership(replica)).await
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

/// Leads one term. Returns when the leadership has changed; `false`: the group has stopped.
async fn lead_term(
    replica: &Replica,
    dispatcher: &Dispatcher,
    current: &Leadership,
    leadership: &mut watch::Receiver<Leadership>,
    opened_term: &mut u64,
) -> bool {
    tokio::select! {
        alive = wait_term_end(current, leadership) => return alive,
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
        alive = wait_term_end(current, leadership) => alive,
        // Raft refuses a queued entry while the leader's lease has lapsed. Without this one, the consumers
        // of earlier terms would stay attached, and be given messages that nobody receives.
        Err(ProposeError::NotLeader { .. }) = term_start => {
            *opened_term = 0;
            true
        }
        () = tick_when_due(replica) => true,
        () = check_digests(replica) => true,
    };
    replica.batcher.close();
    // No later leader sends an auto-acknowledged message that the last entries have given to a stream here.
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
        tokio::time::sleep(TERM_RETRY_PAUSE).await;
    }
    is_running
}

/// Transfers the leadership of a term that was ended here for lack of a quorum. Such a term cannot go on: its
/// consumers were sent away, but the machine still has them as attached. The next `TermStart` detaches them.
async fn transfer_leadership(own_replica: &Replica) -> bool {
    let status = own_replica.group.status();
    for voter in status.voters.into_keys().filter(|replica| *replica != status.replica) {
        match own_replica.group.transfer_leader(voter).await {
            Ok(()) => return true,
            Err(error) => {
                tracing::debug!(group_id = own_replica.id(), %error, "an ended term was not given away yet")
            }
        }
    }
    tokio::time::sleep(TERM_RETRY_PAUSE).await;
    true
}

/// Waits until this replica has lost its term, or its quorum for longer than [`QUORUM_LOSS_TIMEOUT`]. `false`
/// when the group has stopped.
async fn wait_term_end(current: &Leadership, leadership: &mut watch::Receiver<Leadership>) -> bool {
    let is_same_term = |next: &Leadership| next.term == current.term && next.leader == current.leader;
    loop {
        if leadership.wait_for(|next| !next.is_leader || !is_same_term(next)).await.is_err() {
            return false;
        }
        // Until another term begins, this leader is the only replica that could serve, with or without a
        // quorum. So a short loss of the quorum must not end every stream.
        let quorum_back = leadership.wait_for(|next| next.is_leader || !is_same_term(next));
        match tokio::time::timeout(QUORUM_LOSS_TIMEOUT, quorum_back).await {
            Ok(Ok(next)) if next.is_leader && is_same_term(&next) => {}
            Ok(Ok(_)) | Err(_) => return true,
            Ok(Err(_)) => return false,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum TermEnd {
    Changed,
    Stopped,
}

/// Queues `TermStart` without waiting for its reply: the log keeps the order of what is queued after it.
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
            Err(ProposeError::Overloaded { .. }) => tokio::time::sleep(TERM_RETRY_PAUSE).await,
            Err(error) => tracing::debug!(group_id = replica.id(), term, %error, "term not opened"),
        }
        let next = leadership.borrow().clone();
        if !(next.is_leader && next.term == term) {
            return Err(TermEnd::Changed);
        }
        if leadership.has_changed().is_err() {
            return Err(TermEnd::Stopped);
        }
        tokio::time::sleep(TERM_RETRY_PAUSE).await;
    }
}

/// Makes every replica compare its state with this one from time to time, if other entries were applied
/// meanwhile. A replica that differs reports it. Never returns.
async fn check_digests(replica: &Replica) {
    let mut checked_index = 0;
    loop {
        sleep_about(DIGEST_CHECK_INTERVAL).await;
        let (index, digest) = replica.group.read(|machine| (machine.applied_index(), machine.digest()));
        if index <= checked_index {
            continue;
        }
        // A refused comparison is made up for in the next round. Replicas that differ report it themselves,
        // so the reply is not needed.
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

/// Ticks when something is due, and when the clocks were set, since that changes what is due. Never returns:
/// the caller drops it when the term ends.
async fn tick_when_due(replica: &Replica) {
    let (mut due, mut clock_changes) = (replica.next_due_ms.clone(), replica.clock.time_of_day().changes());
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
            // The reply has no content. After a refusal (overload, a new leader) the next round tries again.
            if let Err(error) = replica.batcher.submit(Command::from(CommandKind::Tick(Tick {}))).await {
                tracing::debug!(group_id = replica.id(), %error, "tick refused");
            }
        }
        tokio::time::sleep(TICK_INTERVAL_MIN).await;
    }
}

/// Waits exactly for what is due soon. Otherwise all groups look again together, a little early.
async fn wait_for_due(wait: Duration) {
    if wait < TICK_SLEEP_MAX {
        tokio::time::sleep(wait).await;
    } else {
        sleep_about(TICK_SLEEP_MAX * 9 / 10).await;
    }
}
