//! The timers of a replica: when it sends heartbeats, stands for election, and gives up its leadership
//! (docs/adr/0094).
//!
//! openraft's timers are constants, so they are switched off, and its leases never end. One task for each
//! replica triggers what they would, at times that follow the cluster's [`Pace`](crate::Pace).
//!
//! Invariant: timers decide only how soon a group has a leader. No commit and no read relies on them.

pub(crate) mod lease;
mod schedule;
pub(crate) mod voter;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::Fatal;
use openraft::raft::{TransferLeaderRequest, VoteRequest};
use openraft::{Instant as _, ServerState};
use phalanx_canary::Canary;
use phalanx_state_machine::ids::ReplicaId;
use tokio::time::Instant;

use crate::group::Group;
use crate::idle_timer::tick_after;
use crate::pace::Pace;
use crate::standby::NO_REPLICA;
use crate::types::{Types, Vote, log_id, vote};
use schedule::{Schedule, TimerInputs, Turn};

/// How long a leader stays in office after its lease has ended. No other replica can serve before it has won
/// an election, so giving up at once would only close every stream for a brief loss of the quorum.
const QUORUM_LOSS_GRACE: Duration = Duration::from_secs(2);

/// The Raft task has ended. [`crate::membership::leadership::track`] reports why.
type Stopped = Fatal<Types>;

/// Runs a replica's timers until its Raft task ends.
pub(crate) async fn run(group: Arc<Group>) -> Result<(), Stopped> {
    let mut leadership = group.leadership();
    let mut schedule = Schedule::new(group.options(), Instant::now());
    loop {
        leadership.mark_unchanged();
        let is_leading = group.raft().server_metrics().borrow_watched().state == ServerState::Leader;
        let wake_at = match (group.is_asleep(), is_leading) {
            (true, _) => None,
            (false, true) => Some(lead(&group, &mut schedule).await?),
            (false, false) => Some(follow(&group, &mut schedule).await?),
        };
        let timer = async {
            match wake_at {
                Some(wake_at) => tokio::time::sleep_until(wake_at).await,
                None => group.sleep.until_awake().await,
            }
        };
        tokio::select! {
            () = timer => {}
            () = group.lease.revoked() => {}
            changed = leadership.changed() => changed.map_err(|_| Fatal::Stopped)?,
        }
    }
}

/// Sends a round of heartbeats, or gives up if no quorum has answered for too long. Returns the time of the
/// next round.
async fn lead(group: &Group, schedule: &mut Schedule) -> Result<Instant, Stopped> {
    let now = Instant::now();
    let (own_vote, acknowledged_at) = {
        let metrics = group.raft().metrics();
        let metrics = metrics.borrow_watched();
        let age = metrics.last_quorum_acked.as_ref().map(|at| at.elapsed());
        (vote(metrics.current_term, group.replica(), true), age.and_then(|age| now.checked_sub(age)))
    };
    schedule.observe(own_vote, now);
    if group.leadership().borrow().is_leader {
        schedule.note_leader(group.replica());
    } else {
        let confirmed_at = acknowledged_at.max(group.sleep.vouched_at(own_vote));
        let since = schedule.voted_at().max(confirmed_at.unwrap_or(schedule.voted_at()));
        if now > since + schedule.back_off(group.options().election_max) + group.quorum_loss_timeout() {
            tracing::warn!(group_id = group.id(), "gives up its leadership: no quorum has answered");
            group.abstain_after(own_vote).await?;
        }
    }
    group.raft().trigger().heartbeat().await?;
    Ok(tick_after(group.options().heartbeat))
}

/// Asks for pre-votes if that is due. Returns the time at which to check again.
async fn follow(group: &Group, schedule: &mut Schedule) -> Result<Instant, Stopped> {
    // This waits for the Raft task, so a heartbeat that waits for it too is counted.
    let seen = group.raft_view().await?;
    let now = Instant::now();
    if schedule.observe(seen.vote, now) {
        group.lease.take_promise();
    }
    let heard_at = group.leader_heard_at(&seen);
    let revocation = group.lease.revocation(seen.vote, heard_at);
    if heard_at.is_some() && revocation.is_none() {
        schedule.note_leader(seen.vote.leader_id.voted_for);
    }
    if let Some(revocation) = revocation {
        schedule.note_revocation(seen.vote.leader_id.voted_for, revocation.stagger);
    }
    let pace = if Canary::ElectionTimerFixed.is_planted() { Pace::default() } else { group.pace() };
    let Some(turn) = turn_of(group, schedule.last_leader()) else {
        return Ok(tick_after(group.options().election_max));
    };
    let promised_at = group.lease.promised_at(heard_at);
    let due = schedule.due(&TimerInputs { heard_at, revocation, promised_at, turn, pace });
    if now < due {
        return Ok(due);
    }
    schedule.note_attempt(now);
    group.lease.take_promise();
    // A transfer of leadership to nobody has one effect: it ends openraft's own lease of this vote.
    let _ =
        group.raft().handle_transfer_leader(TransferLeaderRequest::new(seen.vote, NO_REPLICA, None)).await?;
    // Without a majority that has lost its leader too, a pre-vote does not even change the term.
    group.raft().trigger().elect(true).await?;
    Ok(schedule.due(&TimerInputs { heard_at, revocation, promised_at: None, turn, pace }))
}

/// This replica's place among the voters that may succeed `leader`. It differs between groups, so that the
/// survivors share the groups of a lost node. `None` if this replica cannot be elected.
fn turn_of(group: &Group, leader: Option<ReplicaId>) -> Option<Turn> {
    let metrics = group.raft().server_metrics();
    let metrics = metrics.borrow_watched();
    let own = group.replica();
    let voters = || metrics.membership_config.voter_ids();
    // A voter whose removal is not committed may be the only one with the whole log.
    if !voters().chain(metrics.committed_membership_config.voter_ids()).any(|voter| voter == own) {
        return None;
    }
    let successors = || voters().filter(|voter| Some(*voter) != leader);
    let count = successors().count().max(1) as u64;
    let rank = successors().position(|voter| voter == own);
    Some(Turn {
        place: rank.map_or(0, |rank| (rank as u64 + group.id()) % count) as u32,
        count: count as u32,
        is_only_voter: voters().eq([own]),
    })
}

impl Group {
    /// How long a leader that has lost its quorum waits for it to come back, before it gives up its term.
    #[must_use]
    pub fn quorum_loss_timeout(&self) -> Duration {
        QUORUM_LOSS_GRACE + self.pace().round()
    }

    /// Gives up the leadership of `term`, if this replica still has it. It may win the next election.
    pub fn step_down(&self, term: u64) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // A replica whose Raft task has ended does not lead either.
            let _ = self.abstain_after(vote(term, self.replica(), true)).await;
        })
    }

    /// Ends this replica's term by a vote for nobody in the next one. A leader of that term overrides the
    /// vote, so a replica that was cut off does not depose its successor when it returns.
    async fn abstain_after(&self, own_vote: Vote) -> Result<(), Stopped> {
        // Nobody will tell this replica what becomes of its proposals. Their callers can ask the next leader.
        self.lease.give_up();
        let nobody = vote(own_vote.leader_id.term + 1, NO_REPLICA, false);
        let mut request = VoteRequest::new(nobody, Some(log_id(u64::MAX, u64::MAX)));
        request.leadership_transfer_from = Some(own_vote);
        self.raft().vote(request).await.map(drop).map_err(|_| Fatal::Stopped)
    }
}
