//! Opens the replicas of a standby node.
//!
//! A replica that is damaged, or has diverged from the first region, is discarded and copied again. That is
//! safe, because a standby has never voted or acknowledged anything.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use phalanx_proto::health::STANDBY_LAG_MS_MAX;
use phalanx_raft::{Group, GroupSpec, Groups, NodeContext, OpenError, PayloadBudget, RaftOptions};
use phalanx_state_machine::ids::{CATALOG, NodeId, RaftGroupId, ReplicaId};
use phalanx_state_machine::machine::MachineKind;

use super::lag::LagTracker;
use super::layout;
use super::state::StandbyState;
use crate::admin_http::Health;
use crate::auth::access::table_digest;
use crate::backup::from_disks::IgnoreEffects;
use crate::identity::read_id;
use crate::node::OnFatal;

/// Interval between checks for new shards, changed access rules and damage.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// A replica that the layout assigns to this node.
pub(super) struct StandbyReplica {
    pub group: RaftGroupId,
    replica: ReplicaId,
    /// The siblings from which this replica prefers to fetch entries.
    preferred: Vec<NodeId>,
    /// Replaces `preferred` once the shard depends on other shards.
    preferred_with_dependencies: Vec<NodeId>,
    pub lag: Mutex<LagTracker>,
    /// When this replica was created, by the node's monotonic clock.
    pub added_ms: i64,
    /// Locked while the replica is being opened, or is storing entries or a snapshot.
    pub intake: Arc<tokio::sync::Mutex<()>>,
    is_open: AtomicBool,
    is_damaged: AtomicBool,
}

impl StandbyReplica {
    pub(super) fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Acquire)
    }

    /// Records that the replica has durably stored all entries before `next_index`, and wakes the waiters.
    pub(super) fn advance(&self, state: &StandbyState, group: &Group, next_index: u64) {
        self.lag.lock().advance(next_index, &|index| group.digest_before(index));
        state.advances.send_replace(());
    }

    pub(super) fn supplier(&self, state: &StandbyState) -> Option<String> {
        let depends = state
            .group(self.group)
            .is_some_and(|group| group.read(|machine| !machine.dependencies().is_empty()));
        let preferred = if depends { &self.preferred_with_dependencies } else { &self.preferred };
        let lag = self.lag.lock();
        lag.supplier(preferred, state.ordered.is_cancelled(), state.now_ms()).map(str::to_owned)
    }
}

pub(super) fn spec(group: RaftGroupId, replica: ReplicaId) -> GroupSpec {
    let kind = if group == CATALOG { MachineKind::Catalog } else { MachineKind::Shard(group) };
    GroupSpec { group, replica, kind, peers: Vec::new() }
}

pub(super) fn new_groups(state: &StandbyState, on_fatal: OnFatal) -> Arc<Groups> {
    let platform = &state.platform;
    let limits = &state.config.limits;
    let context = NodeContext {
        node: state.config.node.id,
        cluster: read_id(&state.layout().cluster_id).unwrap_or_default(),
        wal: Arc::clone(&state.wal),
        engine: Arc::clone(&platform.engine),
        dialer: Arc::clone(&platform.dialer),
        executor: Arc::clone(&platform.executor),
        sink: Arc::new(IgnoreEffects),
        payload_budget: Arc::new(PayloadBudget::new(limits.payload_memory_bytes)),
        options: RaftOptions {
            is_standby: true,
            refill_timeout: Duration::ZERO,
            snapshot_bytes_per_second: limits.copy_bytes_per_second,
            ..platform.raft.clone()
        },
        on_fatal: Arc::new(move |error| on_fatal(error.to_string())),
    };
    Arc::clone(state.groups.get_or_init(|| Groups::new(context)))
}

/// Keeps the open replicas and the access rules in sync with the catalog, and updates the node's readiness.
pub(super) async fn keep_open(state: &StandbyState, groups: &Arc<Groups>, health: &Health) -> Infallible {
    let mut loaded_rules = None;
    let mut has_had_copy = false;
    loop {
        if drop_diverged(state, groups).await.is_some() {
            add_new(state);
            join_all(state.all_replicas().iter().map(|replica| check(state, groups, replica))).await;
        }
        if let Some(catalog) = groups.get(CATALOG)
            && loaded_rules != Some(catalog.read(table_digest))
        {
            loaded_rules = Some(state.platform.access.load_rules(&catalog));
        }
        if state.read_catalog(|_| ()).is_some() {
            // Treat the local rules as current: the first region may be gone, and with it any leader that has
            // newer ones.
            state.platform.access.mark_current();
        }
        let lag_ms = state.own_lag().lag_ms;
        has_had_copy |= lag_ms.is_some();
        if has_had_copy {
            health.set_unready_reason(unready_reason(state, lag_ms).map(str::to_owned));
        }
        if state.wal.quarantined().node.is_some() && state.own_lag().lag_ms.is_some() {
            // A failure is ignored, because the next iteration retries.
            state.wal.release_node_quarantine(Box::new(drop));
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// The reason why this standby is not ready, if any. Losing the first region is no such reason, because that
/// is when operators must be able to reach the standby.
fn unready_reason(state: &StandbyState, lag_ms: Option<u64>) -> Option<&'static str> {
    let sees_first_region = state.all_replicas().iter().all(|one| one.lag.lock().is_led(state.now_ms()));
    if state.wal.is_full() {
        Some("the disk of this standby is full")
    } else if sees_first_region && lag_ms.is_none_or(|lag_ms| lag_ms > STANDBY_LAG_MS_MAX) {
        Some("this standby lags far behind, although the first region is reachable")
    } else {
        None
    }
}

/// Deletes the replicas that have diverged from the first region. If the catalog has diverged, all shards are
/// deleted before it, because the first region may not have them any more. Returns `None` if some replicas
/// must wait for the next attempt.
async fn drop_diverged(state: &StandbyState, groups: &Groups) -> Option<()> {
    let all = state.all_replicas();
    let has_diverged = |replica: &StandbyReplica| replica.lag.lock().has_diverged();
    let takes_all = all.iter().any(|replica| replica.group == CATALOG && has_diverged(replica));
    for replica in all.iter().rev().filter(|replica| takes_all || has_diverged(replica)) {
        let group_id = replica.group;
        let _intake = replica.intake.try_lock().ok()?;
        if state.record().decision.is_some() {
            break;
        }
        tracing::error!(
            group_id,
            "the first region has gone back to an earlier state: this replica is copied again"
        );
        replica.is_open.store(false, Ordering::Release);
        groups.close(group_id).await;
        let discarded = groups.discard(group_id, replica.replica).await;
        discarded
            .inspect_err(|error| tracing::warn!(group_id, %error, "failed to discard a diverged replica"))
            .ok()?;
        state.replicas.lock().remove(&group_id);
    }
    Some(())
}

fn add_new(state: &StandbyState) {
    let layout = state.layout();
    for group in state.known_groups() {
        let rows = layout::replicas(&layout, group);
        let Some(own) = rows.iter().position(|row| row.1 == state.config.node.id) else { continue };
        state.replicas.lock().entry(group).or_insert_with(|| {
            Arc::new(StandbyReplica {
                group,
                replica: rows[own].0,
                preferred: rows[..own].iter().map(|row| row.1).collect(),
                preferred_with_dependencies: layout::common_suppliers(&layout, state.config.node.id),
                lag: Mutex::default(),
                added_ms: state.now_ms(),
                intake: Arc::default(),
                is_open: AtomicBool::new(false),
                is_damaged: AtomicBool::new(false),
            })
        });
    }
}

async fn check(state: &StandbyState, groups: &Arc<Groups>, replica: &StandbyReplica) {
    let group_id = replica.group;
    let breakage = groups.get(group_id).and_then(|group| group.checkpoint_breakage());
    if replica.is_open() && breakage.is_none() {
        return;
    }
    let Ok(_intake) = replica.intake.try_lock() else { return };
    // After the decision the replica may already have been promoted, and must not be opened here as a voter.
    if state.record().decision.is_some() {
        return;
    }
    replica.is_open.store(false, Ordering::Release);
    replica.lag.lock().reset();
    groups.close(group_id).await;
    let damage = match breakage {
        Some(why) => why,
        None => match open(state, groups, replica).await {
            Ok(()) => return,
            Err(error @ (OpenError::LogDamaged { .. } | OpenError::NoRefill { .. })) => error.to_string(),
            Err(error) => return tracing::warn!(group_id, %error, "a standby replica is not open yet"),
        },
    };
    tracing::error!(group_id, damage, "a standby replica is damaged: it is copied again");
    replica.is_damaged.store(true, Ordering::Release);
}

async fn open(state: &StandbyState, groups: &Arc<Groups>, replica: &StandbyReplica) -> Result<(), OpenError> {
    let group = replica.group;
    if replica.is_damaged.load(Ordering::Acquire) {
        // Keep the damaged replica while no source can refill it: it may be all that is left of its group.
        if replica.supplier(state).is_none() && !state.record().order.is_some_and(|order| order.is_forced) {
            return Ok(());
        }
        groups.discard(group, replica.replica).await?;
        replica.is_damaged.store(false, Ordering::Release);
    }
    let opened = groups.open(spec(group, replica.replica)).await?;
    let next_index = opened.follow(Vec::new()).await;
    let next_index = next_index.map_err(|error| OpenError::Raft { group, why: error.to_string() })?;
    replica.advance(state, &opened, next_index);
    replica.is_open.store(true, Ordering::Release);
    Ok(())
}
