//! Lets idle groups *sleep* (quiesce): their ticks, heartbeats and timers stop (docs/adr/0069).
//!
//! Instead, the leader's node sends one message to each peer, with a *claim* for each sleeping group: the
//! leader's term and last entry. Sleep expires unless a claim renews it, so there is no wake-up message that
//! could be lost.
//!
//! Invariants:
//! - A follower sleeps for at most an election timeout after the last claim that matched its vote and its
//!   log.
//! - A leader sleeps only while its log is unchanged and every follower accepts its claims.
//! - A claim never counts towards a commit or a read.

mod follower;
mod leader;
pub(crate) mod rounds;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::raft::{VoteRequest, VoteResponse};
use openraft::{Instant as _, LinearizerOption, ReadPolicy};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::context::RaftOptions;
use crate::group::Group;
use crate::opaque::Opaque;
use crate::types::{LogId, Raft, Types, Vote};

type Metrics = openraft::RaftMetrics<Types>;

/// The sleep state of one replica.
pub(crate) struct Sleep {
    raft: Opaque<Raft>,
    metrics: Opaque<WatchReceiverOf<Types, Metrics>>,
    /// How long a heartbeat protects a leader.
    lease: Duration,
    /// How long a claim protects a leader. Claims are rarer than heartbeats, so this is longer by the
    /// difference, and tolerates the same network delay.
    claim_lease: Duration,
    /// Locked before `metrics` is borrowed, never after.
    state: Mutex<State>,
    /// Changes only while `state` is locked, and together with openraft's ticks.
    is_asleep: watch::Sender<bool>,
    /// Whether openraft's lease may have expired. openraft knows nothing of claims, so that happens during
    /// sleep.
    may_lack_lease: AtomicBool,
    /// Notified when the node needs this replica to do its maintenance although it sleeps.
    pub(crate) maintenance_wanted: Notify,
}

struct State {
    phase: Phase,
    /// The leader whose lease a claim has renewed last, and when.
    vouched: Option<(Vote, Instant)>,
}

enum Phase {
    /// The replica is awake. For an idle leader, `idle` has its last entry and the time since which it has
    /// been idle.
    Awake { idle: Option<(LogId, Instant)> },
    /// The leader sends claims. Its heartbeats continue until all followers have accepted one.
    Leading(leader::Claims),
    /// The follower sleeps `until` the `timeout` after the last claim has passed.
    Following { timeout: Duration, until: Instant },
}

impl Sleep {
    pub(crate) fn new(raft: Raft, options: &RaftOptions) -> Self {
        Self {
            metrics: Opaque::new(raft.metrics()),
            raft: Opaque::new(raft),
            lease: options.election_max,
            claim_lease: options.election_max + claim_interval(options) - options.heartbeat,
            state: Mutex::new(State { phase: Phase::Awake { idle: None }, vouched: None }),
            is_asleep: watch::Sender::new(false),
            may_lack_lease: AtomicBool::new(false),
            maintenance_wanted: Notify::new(),
        }
    }

    pub(crate) fn is_asleep(&self) -> bool {
        *self.is_asleep.borrow()
    }

    pub(crate) async fn until_awake(&self) {
        // It cannot fail, because `self` has the sender.
        let _ = self.is_asleep.subscribe().wait_for(|is_asleep| !is_asleep).await;
    }

    /// Wakes the replica: restarts its timers, and resets its idle time.
    pub(crate) fn end(&self) {
        self.end_locked(&mut self.state.lock());
    }

    /// Revokes the lease of a leader that is dead or is transferring leadership. A follower keeps sleeping
    /// until its timeout: the successor is triggered explicitly, and a tick would only make the others
    /// compete with it.
    pub(crate) fn withdraw(&self, leader: Vote) {
        let mut state = self.state.lock();
        state.vouched.take_if(|(vote, _)| *vote == leader);
        if let Phase::Following { timeout, until } = &mut state.phase {
            *until = (*until).min(Instant::now() + timeout.saturating_sub(self.lease));
        }
    }

    /// The leader whose lease claims keep alive.
    pub(crate) fn vouched_leader(&self) -> Option<Vote> {
        self.state.lock().vouched.filter(|(_, at)| at.elapsed() < self.claim_lease).map(|(vote, _)| vote)
    }

    /// Rejects a vote request as openraft would if claims were heartbeats. Without this, a restarting node
    /// would depose the leaders of all sleeping groups.
    pub(crate) fn refuse_vote(&self, request: &VoteRequest<Types>) -> Option<VoteResponse<Types>> {
        let (vote, last) = {
            let metrics = self.metrics.borrow_watched();
            (metrics.vote, metrics.last_applied)
        };
        let is_protected = !request.leadership_transfer && self.vouched_leader() == Some(vote);
        is_protected.then(|| VoteResponse::new(vote, last, false))
    }

    pub(crate) fn may_lack_lease(&self) -> bool {
        self.may_lack_lease.load(Ordering::Acquire)
    }

    fn end_locked(&self, state: &mut State) {
        // A leader keeps its lease, which bridges the time until its heartbeats are acknowledged.
        if matches!(state.phase, Phase::Following { .. }) {
            state.vouched = None;
        }
        state.phase = Phase::Awake { idle: None };
        self.set_asleep(false);
    }

    fn set_asleep(&self, is_asleep: bool) {
        if self.is_asleep.send_if_modified(|old| std::mem::replace(old, is_asleep) != is_asleep) {
            self.may_lack_lease.fetch_or(is_asleep, Ordering::AcqRel);
            self.raft.runtime_config().tick(!is_asleep);
        }
    }
}

impl Group {
    /// Whether this replica sleeps. If a leader does, all its followers are responsive and have applied
    /// everything.
    #[must_use]
    pub fn is_asleep(&self) -> bool {
        self.sleep.is_asleep()
    }

    /// Wakes the group, and renews the lease without which openraft accepts no writes. That takes one round
    /// trip. If no quorum responds, openraft rejects the write that follows.
    pub(crate) async fn wake(&self) {
        let sleep = &self.sleep;
        sleep.end();
        if !sleep.may_lack_lease() {
            return;
        }
        let age = sleep.metrics.borrow_watched().last_quorum_acked.as_ref().map(|at| at.elapsed());
        if age.is_none_or(|age| age > sleep.lease / 2) {
            let _urgent = self.connections.waiting_reads.enter();
            let option = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(sleep.lease);
            let round = Box::pin(self.raft().get_read_linearizer(option));
            if !matches!(tokio::time::timeout(sleep.lease, round).await, Ok(Ok(_))) {
                tracing::debug!(
                    group_id = self.id(),
                    "a replica that woke up could not confirm its leadership"
                );
            }
        }
        let _state = sleep.state.lock();
        sleep.may_lack_lease.store(sleep.is_asleep(), Ordering::Release);
    }

    /// Waits for a linearizable read. The read sends its own heartbeats, so the group is woken only if it is
    /// slow, to resend lost ones.
    pub(crate) async fn wake_if_slow<T>(&self, read: impl Future<Output = T>) -> T {
        let mut read = std::pin::pin!(read);
        loop {
            match tokio::time::timeout(self.options().heartbeat, &mut read).await {
                Ok(result) => return result,
                Err(_) => self.sleep.end(),
            }
        }
    }
}

/// Time between two claims.
fn claim_interval(options: &RaftOptions) -> Duration {
    options.heartbeat * 5 / 2
}

/// The last entry of the log, if it is applied and from the present leader.
fn settled_entry(metrics: &Metrics) -> Option<LogId> {
    metrics.last_applied.filter(|applied| {
        metrics.running_state.is_ok()
            && metrics.last_log_index == Some(applied.index)
            && applied.leader_id.term == metrics.current_term
    })
}
