//! Idle groups sleep: their ticks, heartbeats and timers stop (docs/adr/0069).
//!
//! In their place, the leader's node vouches for all its sleeping groups in one message to each peer. No
//! message is needed to wake a replica, so none can be lost: sleep ends by itself unless it is renewed.
//! Invariants: a follower sleeps for at most an election timeout after the last claim that matched its vote
//! and its log; a leader sleeps only while its log stands still and every follower accepts its claims.
//! A claim never counts for a commit or a read.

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

/// Whether one replica sleeps, and on what grounds.
pub(crate) struct Sleep {
    raft: Opaque<Raft>,
    metrics: Opaque<WatchReceiverOf<Types, Metrics>>,
    /// How long a heartbeat protects a leader.
    lease: Duration,
    /// The same for a claim. It is longer by as much as claims are rarer, so it survives the same delay.
    claim_lease: Duration,
    /// Locked before `metrics` is borrowed, never after.
    state: Mutex<State>,
    /// Changes only while `state` is locked, and together with openraft's ticks.
    is_asleep: watch::Sender<bool>,
    /// openraft knows nothing of claims, so its lease runs out during the sleep.
    may_lack_lease: AtomicBool,
    /// The node needs the maintenance of this replica, although it sleeps.
    pub(crate) maintenance_wanted: Notify,
}

struct State {
    phase: Phase,
    /// The leader whose lease a claim has renewed last, and when.
    vouched: Option<(Vote, Instant)>,
}

enum Phase {
    /// `idle`: the last entry, and since when a leader has had nothing else to do.
    Awake { idle: Option<(LogId, Instant)> },
    /// It sends claims. Its heartbeats go on until all followers have accepted one.
    Leading(leader::Claims),
    /// It sleeps `until` a `timeout` after the last claim.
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

    /// Starts the timers again, and the idle time anew.
    pub(crate) fn end(&self) {
        self.end_locked(&mut self.state.lock());
    }

    /// Stops protecting a leader that is dead or hands over. A follower sleeps on until its timeout: whoever
    /// is to succeed is told so, and a tick would only make the others run against it.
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

    /// The refusal that openraft would give if claims were heartbeats. Without it, a node that restarts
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
        // A leader keeps its lease, which bridges the time until its heartbeats are answered.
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
    /// Whether this replica sleeps. If a leader does, all its followers answer and have applied everything.
    #[must_use]
    pub fn is_asleep(&self) -> bool {
        self.sleep.is_asleep()
    }

    /// Wakes the group, and renews the lease without which openraft writes nothing. That takes one round
    /// trip. If no quorum answers, openraft refuses what follows.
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
                tracing::debug!(group_id = self.id(), "a replica that woke up leads no quorum");
            }
        }
        let _state = sleep.state.lock();
        sleep.may_lack_lease.store(sleep.is_asleep(), Ordering::Release);
    }

    /// Waits for a read. Its own heartbeats are enough, so the group wakes only to repeat lost ones.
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
