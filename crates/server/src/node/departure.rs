//! Self-removal of a node: it drains itself, leaves the cluster, and joins as a new disk if it is started
//! again.
//!
//! The name of a marker file in the data directory records the progress. A node that restarts before it has
//! been removed cancels the drain.
//!
//! Invariant: a data directory is cleared only after its node has seen that all its replicas are on other
//! nodes, and that it has been removed.
//!
//! The marker holds the id of the disk that has left. It is written at every feature level, so a version that
//! ignores it may run in between and turn the directory into a new member, which must not be cleared.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::command::{Command, CommandKind, NodeState as Life, SetNode};
use phalanx_storage::disk::{Disk, RealDisk};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

use super::RunningNode;
use crate::control::placement::join::removal_notice;
use crate::identity::IdentityRecord;
use crate::replica::CATALOG;
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::run_on_leader;

/// Timeout of one request to the catalog's leader.
const DECIDE_DEADLINE: Duration = Duration::from_secs(3);
/// Total time for removing a drained node, including retries.
const REMOVE_DEADLINE: Duration = Duration::from_secs(10);
/// Delay between retries, and between checks of the drain's progress.
const POLL_PAUSE: Duration = Duration::from_millis(200);

/// The progress of a departure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Draining,
    Drained,
    Removed,
}

impl Stage {
    fn file_name(self) -> &'static str {
        match self {
            Self::Draining => "departure.draining",
            Self::Drained => "departure.drained",
            Self::Removed => "departure.removed",
        }
    }
}

/// The stage of this node's departure, in memory and on disk.
pub(super) struct Departure {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    stage: Mutex<Option<Stage>>,
    /// Cancelled when a departure begins in this process.
    begun: CancellationToken,
}

impl Departure {
    pub(super) fn load(disk: Arc<dyn Disk>, dir: &Path) -> Result<Arc<Self>, phalanx_storage::Error> {
        let names = disk.list(dir)?;
        let mut stages = [Stage::Draining, Stage::Drained, Stage::Removed].into_iter();
        let stage = Mutex::new(stages.find(|stage| names.iter().any(|name| name == stage.file_name())));
        Ok(Arc::new(Self { disk, dir: dir.to_owned(), stage, begun: CancellationToken::new() }))
    }

    /// Cancels the drain of a departure that an earlier process left unfinished.
    pub(super) async fn cancel_unfinished(self: Arc<Self>, state: Arc<NodeState>) {
        if self.stage.lock().is_none() {
            return;
        }
        let resumed = async { set_own_state(&state, Life::Up).await.and_then(|()| self.store(None)) };
        match self.begun.run_until_cancelled(resumed).await {
            Some(Ok(())) => {
                tracing::info!("this node had begun to leave its cluster: the drain was cancelled")
            }
            Some(Err(why)) => {
                tracing::warn!(
                    why,
                    "this node had begun to leave its cluster, and the drain could not be cancelled"
                )
            }
            None => {}
        }
    }

    /// Handles a peer's rejection of this node. Returns `true` if it is the removal that this process
    /// requested.
    pub(super) fn accepts_refusal(&self, state: &NodeState, refusal: &str) -> bool {
        let was_drained = matches!(*self.stage.lock(), Some(Stage::Drained | Stage::Removed));
        was_drained
            && refusal == removal_notice(state.node())
            && self.store(Some(Stage::Removed)).is_ok()
            && self.begun.is_cancelled()
    }

    fn name_disk(&self, state: &NodeState) -> Result<(), phalanx_storage::Error> {
        let file = self.disk.open(&self.dir.join(Stage::Draining.file_name()))?;
        file.write_at(0, state.identity.store_id.to_string().as_bytes())?;
        file.sync_data()
    }

    fn store(&self, next: Option<Stage>) -> Result<(), String> {
        let mut stage = self.stage.lock();
        let path = |stage: Stage| self.dir.join(stage.file_name());
        let changed = match (*stage, next) {
            (None, Some(next)) => self.disk.create(&path(next)).map(drop),
            (Some(last), Some(next)) if last != next => self.disk.rename(&path(last), &path(next)),
            (Some(last), None) => self.disk.remove(&path(last)),
            _ => Ok(()),
        };
        changed.map_err(|error| error.to_string())?;
        *stage = next;
        self.disk.sync_dir(&self.dir).map_err(|error| error.to_string())
    }
}

impl RunningNode {
    /// Moves this node's replicas and votes to other nodes while it keeps serving. Meant for scaling down,
    /// where the nodes with the lowest ids stay.
    ///
    /// # Errors
    /// The reason why the cluster cannot do without this node.
    pub fn drain(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let state = self.state();
            let departure = &self.runtime.departure;
            let holds = |check: fn(&Catalog, &NodeState) -> bool| {
                state
                    .catalog()
                    .group
                    .read(|machine| machine.catalog_state().is_some_and(|now| check(now, state)))
            };
            if holds(is_indispensable) {
                return Err("fewer nodes would be left than a shard has replicas".to_owned());
            }
            departure.begun.cancel();
            departure.store(Some(Stage::Draining))?;
            departure.name_disk(state).map_err(|error| error.to_string())?;
            set_own_state(state, Life::Draining).await?;
            while !holds(is_drained) {
                tokio::time::sleep(POLL_PAUSE).await;
                // The node will stop in any case, so a `cluster resume` is undone.
                if holds(|now, state| now.node(state.node()).is_some_and(|row| row.state() == Life::Up)) {
                    set_own_state(state, Life::Draining).await?;
                }
            }
            departure.store(Some(Stage::Drained))
        })
    }

    /// Removes this node from its cluster, after [`Self::drain`]. Shut it down next.
    ///
    /// # Errors
    /// The reason why the node may still be a member.
    pub fn leave(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let departure = &self.runtime.departure;
            if matches!(*departure.stage.lock(), None | Some(Stage::Draining)) {
                return Err("it is not drained".to_owned());
            }
            let removed = tokio::time::timeout(REMOVE_DEADLINE, set_own_state(self.state(), Life::Removed));
            removed.await.map_err(|_| "the catalog's leader did not answer")??;
            departure.store(Some(Stage::Removed))
        })
    }
}

/// Whether this node is among the lowest ids that are needed to hold a shard's replicas. Without this check,
/// a node that should stay could win the race to leave against one with a higher id.
fn is_indispensable(catalog: &Catalog, state: &NodeState) -> bool {
    let members = || catalog.nodes().filter(|row| row.state() != Life::Removed);
    let shards = catalog.groups().filter(|row| row.group != CATALOG);
    let needed = shards.map(|row| row.replicas.iter().filter(|replica| !replica.learner).count()).max();
    members().take(needed.unwrap_or(0)).any(|row| row.node == state.node())
}

fn is_drained(catalog: &Catalog, state: &NodeState) -> bool {
    let is_draining = catalog
        .node(state.node())
        .is_some_and(|row| row.disk_id == state.identity.store_id && row.state() == Life::Draining);
    is_draining
        && catalog.groups().all(|row| {
            let mut own = row.replicas.iter().chain(&row.leaving).filter(|one| one.node == state.node());
            if row.group == CATALOG {
                row.is_settled() && own.all(|one| one.learner)
            } else {
                own.count() == 0
            }
        })
}

/// Sets this node's state in the catalog. Retries until the catalog has accepted or rejected the change.
async fn set_own_state(state: &NodeState, life: Life) -> Result<(), String> {
    let disk_id = Some(state.identity.store_id);
    let change = SetNode { node: state.node(), state: life.into(), is_dead: false, disk_id };
    let is_refusal = |error: &Status| error.code() == Code::InvalidArgument;
    loop {
        match run_on_leader(state, CATALOG, Command::from(CommandKind::SetNode(change)), DECIDE_DEADLINE)
            .await
        {
            Ok(_) => return Ok(()),
            Err(error) if is_refusal(&error) => return Err(error.message().to_owned()),
            Err(_) => tokio::time::sleep(POLL_PAUSE).await,
        }
    }
}

/// Empties the data directory of a node that has removed itself from its cluster. Call it before anything in
/// the directory is opened. Files that the node did not write are kept.
///
/// # Errors
/// The directory is in use, or a file cannot be deleted.
pub fn clear_after_departure(dir: &Path) -> io::Result<()> {
    let mark = dir.join(Stage::Removed.file_name());
    if !mark.exists() {
        return Ok(());
    }
    let _lock = RealDisk.lock(&dir.join("lock")).map_err(io::Error::other)?;
    if is_of_other_disk(&mark, dir)? {
        tracing::warn!("an earlier disk in this directory has left its cluster; this one stays");
    } else {
        tracing::info!("this node has left its cluster, and joins again as a new disk");
        clear(dir)?;
    }
    // Sync the removal: a marker that reappeared after a power loss could wipe the data of a member.
    std::fs::remove_file(mark)?;
    RealDisk.sync_dir(dir).map_err(io::Error::other)
}

/// Whether the marker names a different disk than the one in `dir`. It does not if it is empty, as release
/// 0.2.0 wrote it, or if an interrupted clearing has already deleted the identity file.
fn is_of_other_disk(mark: &Path, dir: &Path) -> io::Result<bool> {
    let departed = std::fs::read_to_string(mark)?;
    let present = IdentityRecord::load_any(&RealDisk, dir).ok().flatten();
    Ok(!departed.is_empty() && present.is_some_and(|record| record.store_id.to_string() != departed))
}

fn clear(dir: &Path) -> io::Result<()> {
    // Delete only the contents of the directories, which may be mount points.
    let mut paths = vec![dir.join("identity"), dir.join("identity.copy"), dir.join("standby")];
    let folders: Vec<_> =
        ["wal", "checkpoint"].iter().map(|name| dir.join(name)).filter(|at| at.exists()).collect();
    for folder in &folders {
        for entry in std::fs::read_dir(folder)? {
            paths.push(entry?.path());
        }
    }
    for path in paths.iter().filter(|path| path.exists() && !path.ends_with("lost+found")) {
        if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) }?;
    }
    for folder in folders.iter().map(PathBuf::as_path).chain([dir]) {
        RealDisk.sync_dir(folder).map_err(io::Error::other)?;
    }
    Ok(())
}
