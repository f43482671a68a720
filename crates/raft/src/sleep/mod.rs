//! Lets idle groups *sleep* (quiesce): their heartbeats and timers stop (docs/adr/0069).
//!
//! Instead, the leader's node sends one message to each peer, with a *claim* for each sleeping group: the
//! leader's term and last entry. Sleep expires unless a claim renews it, so there is no wake-up message that
//! could be lost.
//!
//! Invariants:
//! - A follower sleeps for at most a lease after the last claim that matched its vote and its log.
//! - A leader sleeps only while its log is unchanged and every follower accepts its claims.
//! - A claim never counts towards a commit or a read.

mod follower;
mod leader;
pub(crate) mod rounds;

use std::sync::Arc;
use std::time::Duration;

use openraft::alias::WatchReceiverOf;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::context::RaftOptions;
use crate::group::Group;
use crate::opaque::Opaque;
use crate::transport::connections::Connections;
use crate::types::{LogId, Raft, Types, Vote};

type Metrics = openraft::RaftMetrics<Types>;

/// The sleep state of one replica.
pub(crate) struct Sleep {
    connections: Arc<Connections>,
    metrics: Opaque<WatchReceiverOf<Types, Metrics>>,
    /// How long a heartbeat protects a leader on a fast cluster.
    lease: Duration,
    /// How much rarer claims are than heartbeats.
    claim_lag: Duration,
    /// Locked before `metrics` is borrowed, never after.
    state: Mutex<State>,
    /// Changes only while `state` is locked.
    is_asleep: watch::Sender<bool>,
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
    /// The follower sleeps `until` the lease of the last claim ends.
    Following { until: Instant },
}

impl Sleep {
    pub(crate) fn new(raft: &Raft, connections: Arc<Connections>, options: &RaftOptions) -> Self {
        Self {
            metrics: Opaque::new(raft.metrics()),
            connections,
            lease: options.election_max,
            claim_lag: claim_interval(options) - options.heartbeat,
            state: Mutex::new(State { phase: Phase::Awake { idle: None }, vouched: None }),
            is_asleep: watch::Sender::new(false),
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

    /// How long a heartbeat protects a leader. A follower has one heartbeat in flight at a time, so on a long
    /// link they are a round trip apart, and the leader learns of each a round trip after it was sent.
    pub(crate) fn lease(&self) -> Duration {
        self.connections.pace().allow_link(self.lease)
    }

    /// When a claim has last renewed the lease of this leader.
    pub(crate) fn vouched_at(&self, leader: Vote) -> Option<Instant> {
        self.state.lock().vouched.filter(|(vote, _)| *vote == leader).map(|(_, at)| at)
    }

    /// Whether claims keep the lease of this leader alive. That also bridges the time after a wake-up, until
    /// its heartbeats are acknowledged.
    pub(crate) fn is_vouched_for(&self, leader: Vote) -> bool {
        self.vouched_at(leader).is_some_and(|at| at.elapsed() < self.claim_lease())
    }

    /// How long a claim protects a leader. It tolerates the same delay as a heartbeat.
    fn claim_lease(&self) -> Duration {
        self.lease() + self.claim_lag
    }

    fn end_locked(&self, state: &mut State) {
        state.phase = Phase::Awake { idle: None };
        self.set_asleep(false);
    }

    fn set_asleep(&self, is_asleep: bool) {
        self.is_asleep.send_if_modified(|old| std::mem::replace(old, is_asleep) != is_asleep);
    }
}

impl Group {
    /// Whether this replica sleeps. If a leader does, all its followers are responsive and have applied
    /// everything.
    #[must_use]
    pub fn is_asleep(&self) -> bool {
        self.sleep.is_asleep()
    }

    /// Waits for a linearizable read. The read sends its own heartbeats, so the group is woken only if it is
    /// slow, to resend lost ones.
    pub(crate) async fn wake_if_slow<T>(&self, read: impl Future<Output = T>) -> T {
        let mut read = std::pin::pin!(read);
        loop {
            match tokio::time::timeout(self.pace().allow_link(self.options().heartbeat), &mut read).await {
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
