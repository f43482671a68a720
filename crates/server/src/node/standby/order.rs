//! Delays a shard's entries until this region has the entries that they depend on (ADR 0074).
//!
//! Invariant: log replication never removes a message from a shard before the shard to which it was
//! transferred has it, and never gives a shard a queue that the catalog lacks. A dependency is always older
//! than its entry, so the shards cannot deadlock. Only a snapshot can put a shard ahead, and a promotion
//! reports that.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use phalanx_proto::raft::v1::{AwaitIndexRequest, Entry};
use phalanx_raft::Group;
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::command::{CommandKind, DependOn};
use phalanx_state_machine::ids::{QueueUid, RaftGroupId};
use tokio::time::timeout;
use tonic::Status;

use super::layout;
use super::replicas::StandbyReplica;
use super::state::StandbyState;

/// Timeout for a dependency. After it, the blocked entries are dropped and fetched again.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// How long a sibling's `AwaitIndex` request is held before it gets the index reached so far.
const AWAIT_INDEX_TIMEOUT: Duration = Duration::from_millis(50);

/// What an entry requires of another group before it may be stored.
#[derive(Clone, Copy)]
enum Dependency {
    Entries(DependOn),
    /// The catalog must have assigned this uid. Otherwise a promotion would drop the queue, including the
    /// messages that were moved into it.
    Queue(QueueUid),
}

/// Checks the dependencies of the entries in one response.
struct DependencyCheck<'a> {
    state: &'a StandbyState,
    /// For each shard without a replica on this node: the next index that a majority of its standbys have
    /// reached.
    remote_indexes: BTreeMap<RaftGroupId, u64>,
}

/// Stores entries as far as their dependencies allow, and returns the index of the first entry that is not
/// durable. Calls `on_wait` before each wait for another group.
pub(super) async fn follow(
    state: &StandbyState,
    replica: &StandbyReplica,
    group: &Group,
    entries: Vec<Entry>,
    mut on_wait: impl FnMut(),
) -> Result<u64, Status> {
    let store = async |entries| {
        let next_index = group.follow(entries).await?;
        replica.advance(state, group, next_index);
        Ok(next_index)
    };
    // During a promotion the siblings must catch up with each other, whether or not dependencies are met.
    if state.ordered.is_cancelled() {
        return store(entries).await;
    }
    let mut check = DependencyCheck { state, remote_indexes: BTreeMap::new() };
    // If a snapshot has already put this shard ahead of another, waiting protects nothing. This shard would
    // fall behind its source's log while the other one receives a snapshot, and the two would keep needing
    // snapshots in turn.
    let passed = check.passed_shards(group).await;
    let mut ready = Vec::new();
    for entry in entries {
        for dependency in dependencies_of(&entry) {
            let is_passed = matches!(dependency, Dependency::Entries(on) if passed.contains(&on.shard));
            if is_passed || check.is_met(dependency) {
                continue;
            }
            // Store the earlier entries first: the other shard may be waiting for them.
            let next_index = store(std::mem::take(&mut ready)).await?;
            on_wait();
            if timeout(WAIT_MAX, check.wait_for(dependency)).await.is_err() {
                return Ok(next_index);
            }
        }
        ready.push(entry);
    }
    store(ready).await
}

/// Whether any shard is ahead of a local shard to which it has transferred messages.
pub(super) fn is_any_shard_ahead(state: &StandbyState) -> bool {
    let groups = state.all_replicas().into_iter().filter_map(|replica| state.group(replica.group));
    groups
        .flat_map(|group| group.read(|machine| machine.dependencies().clone()))
        .any(|(shard, needed)| own_index(state, shard).is_some_and(|next_index| next_index < needed))
}

/// Waits briefly until a local shard reaches the requested index. Returns the shard's next index.
pub(super) async fn await_index(state: &StandbyState, request: AwaitIndexRequest) -> u64 {
    let next_index = || own_index(state, request.group).unwrap_or(0);
    // A timeout is no error: the caller checks the returned index.
    let _ = timeout(AWAIT_INDEX_TIMEOUT, wait_until(state, || next_index() >= request.next_index)).await;
    next_index()
}

fn dependencies_of(entry: &Entry) -> Vec<Dependency> {
    let commands = phalanx_raft::commands_of(entry).into_iter();
    let dependencies = commands.filter_map(|command| match command.kind? {
        CommandKind::DependOn(on) => Some(Dependency::Entries(on)),
        CommandKind::PutQueue(put) => Some(Dependency::Queue(put.uid)),
        _ => None,
    });
    dependencies.collect()
}

/// The next index of a shard's local replica, or `None` if this node has no replica of it.
fn own_index(state: &StandbyState, shard: RaftGroupId) -> Option<u64> {
    let replica = state.replicas.lock().get(&shard).cloned()?;
    Some(replica.lag.lock().next_index())
}

async fn wait_until(state: &StandbyState, holds: impl Fn() -> bool) {
    let mut advances = state.advances.subscribe();
    while !holds() && advances.changed().await.is_ok() {}
}

impl DependencyCheck<'_> {
    /// The index of the first entry of a shard that this region may lack, or 0 if nothing is known.
    fn known_index(&self, shard: RaftGroupId) -> u64 {
        own_index(self.state, shard).or(self.remote_indexes.get(&shard).copied()).unwrap_or(0)
    }

    fn is_met(&self, dependency: Dependency) -> bool {
        match dependency {
            Dependency::Queue(uid) => self.state.read_catalog(Catalog::last_uid) >= Some(uid),
            Dependency::Entries(on) => self.known_index(on.shard) >= on.next_index,
        }
    }

    async fn wait_for(&mut self, dependency: Dependency) {
        while !self.is_met(dependency) {
            match dependency {
                Dependency::Entries(on) if own_index(self.state, on.shard).is_none() => {
                    match self.ask_siblings(on).await {
                        Some(next_index) => _ = self.remote_indexes.insert(on.shard, next_index),
                        None => tokio::time::sleep(AWAIT_INDEX_TIMEOUT).await,
                    }
                }
                _ => wait_until(self.state, || self.is_met(dependency)).await,
            }
        }
    }

    /// The next index that a majority of a shard's standbys have reached. Every promotion includes at least
    /// one node of that majority.
    async fn ask_siblings(&self, on: DependOn) -> Option<u64> {
        let holders = layout::replicas(&self.state.layout(), on.shard);
        let request = AwaitIndexRequest { group: on.shard, next_index: on.next_index };
        let mut calls = FuturesUnordered::new();
        for (_, node) in &holders {
            let mut client = self.state.siblings.get(node)?.clone();
            calls.push(async move { client.await_index(request).await });
        }
        let mut indexes = Vec::new();
        while indexes.len() * 2 <= holders.len() {
            indexes.extend(calls.next().await?.map(|response| response.get_ref().next_index));
        }
        indexes.into_iter().min()
    }

    /// The shards that are known to lack entries on which `group` already depends.
    async fn passed_shards(&mut self, group: &Group) -> Vec<RaftGroupId> {
        let mut needed = group.read(|machine| machine.dependencies().clone());
        let mut questions = Vec::new();
        for (&shard, &next_index) in
            needed.iter().filter(|(shard, _)| own_index(self.state, **shard).is_none())
        {
            let question = timeout(WAIT_MAX, self.ask_siblings(DependOn { shard, next_index }));
            questions.push(async move { Some((shard, question.await.ok()??)) });
        }
        self.remote_indexes = join_all(questions).await.into_iter().flatten().collect();
        // An index of 0 proves nothing: a replica that is being opened, or is unreachable, may have the
        // entries.
        needed.retain(|shard, next_index| (1..*next_index).contains(&self.known_index(*shard)));
        needed.into_keys().collect()
    }
}
