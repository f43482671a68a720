//! Holds a shard's entries back until this region has what they depend on (ADR 0074).
//!
//! Invariant: by entries alone, a shard never loses a message before the shard that has taken it over has
//! it, and never gets a queue that the catalog lacks. A dependency is older than its entry, so the shards
//! cannot all wait for each other. Only a copy can bring a shard ahead, which a promotion then reports.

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

/// Longest wait for a dependency. The entries behind it are then dropped, and fetched again.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// Longest time for which a sibling's question is held before it gets the index reached so far.
const ANSWER_WAIT_MAX: Duration = Duration::from_millis(50);

/// What an entry needs of another group.
#[derive(Clone, Copy)]
enum Dependency {
    Entries(DependOn),
    /// The catalog has given this uid. A promotion would drop the queue, with all that was moved into it.
    Queue(QueueUid),
}

/// Checks dependencies for the entries of one response.
struct DependencyCheck<'a> {
    state: &'a StandbyState,
    /// For shards that are not on this node: the first entry that most of their standbys may lack.
    remote_indexes: BTreeMap<RaftGroupId, u64>,
}

/// Stores entries as far as their dependencies allow. Returns the index of the first one that is not durable.
/// `on_wait` is called before each wait for another group.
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
    // During a promotion, siblings must become level whatever that includes.
    if state.ordered.is_cancelled() {
        return store(entries).await;
    }
    let mut check = DependencyCheck { state, remote_indexes: BTreeMap::new() };
    // Where a copy has put this shard ahead, waiting protects nothing. The shard would fall out of its log
    // while the other one is copied, and the two would take turns to be copied for ever.
    let passed = check.passed_shards(group).await;
    let mut ready = Vec::new();
    for entry in entries {
        for dependency in dependencies_of(&entry) {
            let is_passed = matches!(dependency, Dependency::Entries(on) if passed.contains(&on.shard));
            if is_passed || check.is_met(dependency) {
                continue;
            }
            // The other shard may be waiting for these.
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

/// Whether a shard is ahead of one on this node that has taken over messages of it.
pub(super) fn is_any_shard_ahead(state: &StandbyState) -> bool {
    let groups = state.all_replicas().into_iter().filter_map(|replica| state.group(replica.group));
    groups
        .flat_map(|group| group.read(|machine| machine.dependencies().clone()))
        .any(|(shard, needed)| own_index(state, shard).is_some_and(|next_index| next_index < needed))
}

/// Waits a moment for a shard's entries on this node. Returns the index of the first one that it lacks.
pub(super) async fn await_index(state: &StandbyState, request: AwaitIndexRequest) -> u64 {
    let next_index = || own_index(state, request.group).unwrap_or(0);
    // The caller compares the index in either case.
    let _ = timeout(ANSWER_WAIT_MAX, wait_until(state, || next_index() >= request.next_index)).await;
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

/// `None`: the shard is not on this node.
fn own_index(state: &StandbyState, shard: RaftGroupId) -> Option<u64> {
    let replica = state.replicas.lock().get(&shard).cloned()?;
    Some(replica.lag.lock().next_index())
}

async fn wait_until(state: &StandbyState, holds: impl Fn() -> bool) {
    let mut advances = state.advances.subscribe();
    while !holds() && advances.changed().await.is_ok() {}
}

impl DependencyCheck<'_> {
    /// The first entry of a shard that this region may lack; 0: nothing is known.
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
                        None => tokio::time::sleep(ANSWER_WAIT_MAX).await,
                    }
                }
                _ => wait_until(self.state, || self.is_met(dependency)).await,
            }
        }
    }

    /// How far a majority of a shard's standbys is. Every promotion includes one of them.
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

    /// The shards that are known to lack entries on which the group depends already.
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
        // A replica that is being opened, or whose node is silent, may well have the entries.
        needed.retain(|shard, next_index| (1..*next_index).contains(&self.known_index(*shard)));
        needed.into_keys().collect()
    }
}
