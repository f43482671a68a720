//! Detects and repairs data corruption while the node runs (ADR 0047).
//!
//! Readers only record what they cannot read, and the scrubber reads the data that nobody else does. One task
//! collects these records and chooses the smallest sufficient repair: it rewrites a page, retires a log
//! segment, refills a replica from a peer, or replaces the whole checkpoint store.

mod refill;
mod rows;
mod scrubber;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use phalanx_canary::Canary;
use phalanx_state_machine::ids::ReplicaId;
use phalanx_storage::disk::Disk;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::OnFatal;
use crate::control::replica_manager::ReplicaManager;
use crate::replica::scrub_report::UNREADABLE_NAMED_MAX;
use crate::routing::node_state::NodeState;
use rows::DamagedRows;

/// Interval between checks for damage that readers have recorded.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Runs until the node stops.
pub(super) fn run(
    state: Arc<NodeState>,
    manager: Arc<ReplicaManager>,
    disk: Arc<dyn Disk>,
    on_fatal: OnFatal,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let (rounds, rounds_seen) = watch::channel(0);
        let repairer = Repairer {
            state: Arc::clone(&state),
            manager: Arc::clone(&manager),
            disk,
            on_fatal,
            rows: BTreeMap::new(),
            reported_groups: BTreeSet::new(),
            segments: Vec::new(),
            damaged_values: 0,
            reopened: JoinSet::new(),
        };
        let after_start = scrubber::read_after_start(&state, &manager, rounds_seen.clone());
        let passes = scrubber::run(&state, &manager, rounds_seen);
        let work = async { tokio::join!(after_start, passes, repairer.run(rounds)) };
        state.stop.run_until_cancelled(work).await;
    })
}

struct Repairer {
    state: Arc<NodeState>,
    manager: Arc<ReplicaManager>,
    disk: Arc<dyn Disk>,
    on_fatal: OnFatal,
    /// The damaged rows of each open replica that has any.
    rows: BTreeMap<ReplicaId, DamagedRows>,
    /// The groups that have been reported as needing a refill, and are not repaired yet.
    reported_groups: BTreeSet<u64>,
    /// The damaged segments of the log that have been counted.
    segments: Vec<String>,
    /// The checkpoint store's count of damaged values at the last check.
    damaged_values: u64,
    /// The tasks that reopen replicas after they were closed for a refill, and then run them.
    reopened: JoinSet<()>,
}

impl Repairer {
    /// The repair loop. It publishes the number of completed rounds in `rounds`.
    async fn run(mut self, rounds: watch::Sender<u64>) {
        loop {
            self.retire_segments().await;
            let mut needy = Vec::new();
            let mut rows = std::mem::take(&mut self.rows);
            for replica in self.state.replicas() {
                let mut damaged = rows.remove(&replica.group.replica()).unwrap_or_default();
                if !Canary::DamageIgnored.is_planted() {
                    damaged.repair(&self.state, &replica, &self.disk).await;
                }
                let why = replica.group.checkpoint_breakage().or_else(|| damaged.refill_reason());
                self.rows.extend((!damaged.is_empty()).then(|| (replica.group.replica(), damaged)));
                needy.push((replica, why));
            }
            let store = self.state.groups.store_condition();
            if std::mem::replace(&mut self.damaged_values, store.damaged_values) < store.damaged_values {
                self.state.scrub.request_pass();
            }
            self.refill_where_needed(needy, store.damage).await;
            self.report();
            while self.reopened.try_join_next().is_some() {}
            rounds.send_modify(|count| *count += 1);
            let is_sound =
                self.rows.is_empty() && self.segments.is_empty() && self.reported_groups.is_empty();
            let pause =
                if is_sound { self.state.groups.survey_pause(CHECK_INTERVAL) } else { CHECK_INTERVAL };
            phalanx_raft::sleep_about(pause).await;
        }
    }

    async fn retire_segments(&mut self) {
        let damaged = self.manager.wal.damaged_segments();
        let new_count = damaged.iter().filter(|segment| !self.segments.contains(segment)).count();
        self.state.scrub.count_found(new_count as u64);
        self.segments = damaged;
        if self.segments.is_empty() {
            return;
        }
        match self.state.groups.on_disk(|wal, _| wal.retire_step()).await {
            Ok(retired) => {
                self.segments.retain(|segment| !retired.contains(segment));
                for what in retired {
                    self.state.scrub.repaired(None, 1, format!("{what}; the log goes on without it"));
                }
            }
            // If the log has failed, its committer reports that.
            Err(error) => tracing::debug!(%error, "failed to retire a damaged log segment: will retry"),
        }
    }

    fn report(&self) {
        let pending_rows: usize = self.rows.values().map(DamagedRows::pending_count).sum();
        let pending = pending_rows + self.segments.len() + self.reported_groups.len();
        let unreadable = || self.rows.values().flat_map(DamagedRows::unreadable);
        let named =
            unreadable().take(UNREADABLE_NAMED_MAX).map(rows::UnreadableMessage::into_proto).collect();
        self.state.scrub.set_unrepaired(pending as u64, unreadable().count() as u64, named);
    }
}
