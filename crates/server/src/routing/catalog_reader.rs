//! Reads of the catalog: linearizable lookups at its leader, listings, and checks of the feature level.
//!
//! The feature level is the set of commands and fields that all nodes of the cluster understand. A request
//! that needs a higher level is rejected, because older nodes would ignore a part of it.

use std::time::Duration;

use phalanx_levels::Feature;
use phalanx_state_machine::catalog::{Catalog, QueueEntry};
use phalanx_state_machine::command::{QueueKind, QueueSettings};
use phalanx_state_machine::reply::Rejection;
use tonic::Status;

use crate::replica::{CATALOG, Replica};
use crate::routing::node_state::NodeState;
use crate::routing::router::{self, Leader};
use crate::status::{self, Reason};

/// Maximum number of attempts of a read while the catalog's leader changes.
const ATTEMPTS_MAX: usize = 3;

/// Looks up the row of a queue or topic at the catalog's leader, so that the result is never stale.
///
/// # Errors
/// The error of the last attempt to read the catalog.
pub async fn find_entry(
    state: &NodeState,
    namespace: &str,
    name: &str,
    deadline: Duration,
) -> Result<Option<QueueEntry>, Status> {
    let mut last_error = status::no_leader(CATALOG);
    for _ in 0..ATTEMPTS_MAX {
        let result = match router::find_leader_for_node(state, CATALOG).await? {
            Leader::Local(replica) => find_entry_local(&replica, namespace, name, deadline).await,
            Leader::Remote(remote) => state.peers.ask_entry(&remote, namespace, name, deadline).await,
        };
        match result {
            Err(error) if is_retryable(&error) => last_error = error,
            result => return result,
        }
        tokio::time::sleep(status::RETRY_LEADER).await;
    }
    Err(last_error)
}

fn is_retryable(error: &Status) -> bool {
    [Reason::NotLeader, Reason::NoLeader, Reason::PeerUnreachable, Reason::Unavailable]
        .iter()
        .any(|reason| status::has_reason(error, *reason))
}

/// Looks up the row of a queue or topic linearizably on this node, which must be the catalog's leader.
///
/// # Errors
/// `NOT_LEADER` if this node does not lead the catalog.
pub async fn find_entry_local(
    replica: &Replica,
    namespace: &str,
    name: &str,
    deadline: Duration,
) -> Result<Option<QueueEntry>, Status> {
    linearize(replica, deadline).await?;
    Ok(replica.group.read(|machine| machine.catalog_state()?.lookup(namespace, name).cloned()))
}

/// Lists up to `count` rows of one kind and namespace, sorted by name, after the name `after`. `out` converts
/// each row. Rows that fail `is_visible`, and the parts of partitioned queues, are omitted. The catalog's
/// lock is held for only one page at a time.
pub fn list_visible<R>(
    replica: &Replica,
    (kind, namespace): (QueueKind, &str),
    (after, count): (&str, usize),
    out: fn(&QueueEntry) -> R,
    is_visible: impl Fn(&str) -> bool,
) -> Vec<R> {
    let mut found = Vec::new();
    let mut after = after.to_owned();
    loop {
        let rows: Vec<(String, Option<R>)> = replica.group.read(|machine| {
            let rows = machine.catalog_state().map(|catalog| catalog.list(kind, namespace, &after, count));
            rows.unwrap_or_default()
                .into_iter()
                .map(|entry| (entry.name.clone(), entry.part().is_none().then(|| out(entry))))
                .collect()
        });
        let next = rows.last().filter(|_| rows.len() == count).map(|(name, _)| name.clone());
        found.extend(rows.into_iter().filter(|(name, _)| is_visible(name)).filter_map(|(_, row)| row));
        found.truncate(count);
        match next {
            Some(name) if found.len() < count => after = name,
            _ => return found,
        }
    }
}

/// Waits until this leader has applied everything that was acknowledged before the call.
///
/// # Errors
/// `NOT_LEADER`, `DEADLINE_EXCEEDED` and the like. Never an unknown outcome, since nothing is written.
pub async fn linearize(replica: &Replica, deadline: Duration) -> Result<(), Status> {
    replica.group.read_barrier(deadline).await.map_err(|error| status::from_propose(&error))
}

/// Checks that all nodes support annotations, according to this node's copy of the catalog.
///
/// # Errors
/// `INVALID_ARGUMENT`, with the command that upgrades the cluster.
pub fn check_annotations_level(state: &NodeState) -> Result<(), Status> {
    check_level(state, Catalog::check_annotations_level)
}

/// Checks that all nodes support these settings.
///
/// # Errors
/// The same as for [`check_annotations_level`].
pub fn check_settings_level(state: &NodeState, settings: &QueueSettings) -> Result<(), Status> {
    check_level(state, |catalog| catalog.check_settings_level(settings))
}

/// Whether this node knows `target` as the dead-letter target that a gateway has added to the queue.
pub fn has_added_target(state: &NodeState, namespace: &str, queue: &str, target: &str) -> bool {
    state.catalog().group.read(|machine| {
        machine.catalog_state().is_some_and(|catalog| catalog.has_added_target(namespace, queue, target))
    })
}

fn check_level(state: &NodeState, check: impl Fn(&Catalog) -> Result<(), Rejection>) -> Result<(), Status> {
    let checked = state.catalog().group.read(|machine| {
        let catalog = machine.catalog_state().filter(|catalog| catalog.cluster().is_some());
        catalog.map_or(Ok(()), &check)
    });
    checked.map_err(|rejection| status::from_rejection(&rejection))
}

/// Checks that all nodes support an option of [`Feature::GatewayOptions`]. Otherwise it would be ignored.
///
/// # Errors
/// `INVALID_ARGUMENT`, with the command that upgrades the cluster; `UNAVAILABLE` before the level is known.
pub fn check_option_level(state: &NodeState, field: &str) -> Result<(), Status> {
    missing_level(state, Feature::GatewayOptions)?.map_or(Ok(()), |why| Err(status::invalid(field, why)))
}

/// Checks that all nodes support a field of [`Feature::Take`]. Otherwise it would be ignored.
///
/// # Errors
/// `UNSUPPORTED`, with the command that upgrades the cluster; `UNAVAILABLE` before the level is known.
pub fn check_take_level(state: &NodeState, field: &str) -> Result<(), Status> {
    check_supported(state, Feature::Take, field)
}

/// Checks that all nodes support the commands of [`Feature::Offsets`].
///
/// # Errors
/// The same as for [`check_take_level`].
pub fn check_offsets_level(state: &NodeState, call: &str) -> Result<(), Status> {
    check_supported(state, Feature::Offsets, call)
}

/// Rejects `what` as `UNSUPPORTED` if the cluster lacks the feature that it needs.
pub(crate) fn check_supported(state: &NodeState, feature: Feature, what: &str) -> Result<(), Status> {
    let unsupported = |why| status::new(Reason::Unsupported, format!("{what}: {why}"));
    missing_level(state, feature)?.map(unsupported).map_or(Ok(()), Err)
}

/// Reads this node's copy of the catalog, which may be stale.
pub(crate) fn read_local<R>(state: &NodeState, read: impl FnOnce(&Catalog) -> R) -> Option<R> {
    state.catalog().group.read(|machine| machine.catalog_state().map(read))
}

/// The feature level according to this node's copy of the catalog. `None` until that copy is initialized.
pub(crate) fn known_level(state: &NodeState) -> Option<u32> {
    state.catalog().group.read(|machine| {
        machine.catalog_state().filter(|catalog| catalog.cluster().is_some()).map(Catalog::level)
    })
}

/// Whether this node's copy of the catalog shows that the cluster has the feature.
pub(crate) fn has_feature(state: &NodeState, feature: Feature) -> bool {
    known_level(state).is_some_and(|level| feature.is_in(level))
}

/// The error message for a cluster that lacks the feature, or `None` if it has it.
fn missing_level(state: &NodeState, feature: Feature) -> Result<Option<String>, Status> {
    let level =
        known_level(state).ok_or_else(|| status::unavailable("this node does not know the catalog yet"))?;
    let needed = feature.level();
    Ok((!feature.is_in(level)).then(|| {
        format!(
            "needs feature level {needed}, and the cluster is at {level}: when all nodes run this version, run \
             `phalanx cluster upgrade`"
        )
    }))
}
