//! Opens a replica from its checkpoint and its log. If the checkpoint is corrupt, it is first *refilled*:
//! replaced with a peer's snapshot.
//!
//! The rules:
//! - openraft starts only on a state machine that was loaded completely and matches its manifest's digest.
//! - A checkpoint is rejected only for its rows, never for its page indexes, which are just a cache.
//! - If only the checkpoint is corrupt, the replica keeps its vote, its log and its id, because everything
//!   that it has promised is still known.
//! - Corrupt entries that the checkpoint covers are purged, which breaks no promise. A follower that needs
//!   them gets a snapshot.
//! - If the log is otherwise corrupt, promises may be lost, so the replica id must not be used again
//!   ([`OpenError::LogDamaged`]).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use phalanx_proto::raft::v1;
use phalanx_state_machine::machine::{LoadError, Machine, MachineKind, MachineLoader};
use phalanx_storage::checkpoint::{CheckpointItem, ManifestFields, ReplicaCheckpoint};
use phalanx_storage::wal::{DurableCallback, GroupState, LogPosition};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::blocking;
use crate::checkpoint::writer::{CheckpointStore, StoreContext};
use crate::codec::replica_of_vote;
use crate::context::{GroupSpec, NodeContext};
use crate::error::OpenError;
use crate::machine_store::{MachineStore, State};
use crate::snapshot::{ReceivedSnapshot, copy_calls};
use crate::transport::connections::Connections;
use crate::transport::wire::RpcRoute;
use crate::types::StoredMembership;

/// Pause before the peers are asked again.
const REFILL_PAUSE: Duration = Duration::from_millis(200);

/// How much of a checkpoint is read to open it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reading {
    /// Skip the message pages that have an index. The scrubber verifies them later.
    Indexes,
    /// Read and verify every row.
    Whole,
}

/// Opens the machine of a replica.
pub(crate) async fn open(
    context: &Arc<NodeContext>,
    connections: &Arc<Connections>,
    spec: &GroupSpec,
    reading: Reading,
) -> Result<MachineStore, OpenError> {
    let log_damaged = |why| OpenError::LogDamaged { group: spec.group, replica: spec.replica, why };
    if let Some(why) = context.wal.quarantine_of(spec.group)
        && !purge_damage(context, spec, checkpoint_position(context, spec).await?)
    {
        return Err(log_damaged(why));
    }
    let log = context.wal.state(spec.group);
    check_replica(spec, &log)?;
    let mut loaded = load_from_disk(context, spec, &log, reading).await?;
    if let Err(why) = &loaded
        && delete_indexes(context, spec).await?
        && reading == Reading::Indexes
    {
        tracing::warn!(group_id = spec.group, why, "the checkpoint is read again, without its page indexes");
        loaded = load_from_disk(context, spec, &log, Reading::Whole).await?;
        if let Ok(store) = &loaded {
            store.checkpoint().had_wrong_index.store(true, Ordering::Relaxed);
        }
    }
    match loaded {
        Ok(store) => Ok(store),
        Err(why) => {
            tracing::error!(
                group_id = spec.group,
                replica_id = spec.replica,
                why,
                "the checkpoint is quarantined; asking the peers for theirs"
            );
            context.sink.refills(spec.group, &why);
            refill(context, connections, spec, &log, why).await
        }
    }
}

/// The last entry that the replica's checkpoint covers. `None` if there is none, or its manifest is damaged
/// or outdated. Its rows are not verified: the entries are committed in any case, so a peer can refill it.
pub(crate) async fn checkpoint_position(
    context: &NodeContext,
    spec: &GroupSpec,
) -> Result<Option<LogPosition>, OpenError> {
    let engine = Arc::clone(&context.engine);
    let replica = spec.replica;
    let batch = context.wal.state(spec.group).checkpoint_batch;
    let read =
        move || Ok(ReplicaCheckpoint::open_damaged(engine, replica, batch)?.and_then(|rows| rows.manifest()));
    match blocking::run(&context.executor, read).await {
        Ok(Ok(manifest)) => Ok(manifest.map(|manifest| (manifest.fields.term, manifest.fields.index))),
        // sled panics on damage.
        Ok(Err(phalanx_storage::Error::Corrupt { .. })) | Err(_) => Ok(None),
        Ok(Err(source)) => Err(OpenError::Storage { group: spec.group, source }),
    }
}

/// Ends the quarantine of the replica's log if the checkpoint covers all that is damaged. Returns whether it
/// did.
pub(crate) fn purge_damage(context: &NodeContext, spec: &GroupSpec, checkpoint: Option<LogPosition>) -> bool {
    // Nothing waits for this purge: if it is lost, the next start finds the same damage. If the log fails,
    // its committer reports that.
    let purged =
        checkpoint.filter(|position| context.wal.purge_damage(spec.group, *position, Box::new(drop)));
    let Some((_, index)) = purged else { return false };
    tracing::warn!(
        group_id = spec.group,
        index,
        "damaged entries are dropped, because the checkpoint covers them"
    );
    true
}

/// Deletes the page indexes, so that later startups verify everything, including the engine's own files.
/// Returns `false` if there were none.
async fn delete_indexes(context: &NodeContext, spec: &GroupSpec) -> Result<bool, OpenError> {
    let engine = Arc::clone(&context.engine);
    let replica = spec.replica;
    match blocking::run(&context.executor, move || ReplicaCheckpoint::delete_summaries(engine, replica)).await
    {
        Ok(Ok(had_any)) => Ok(had_any),
        Ok(Err(source)) if source.is_fatal() => Err(OpenError::Storage { group: spec.group, source }),
        // The next checkpoint deletes them.
        Ok(Err(_)) | Err(_) => Ok(true),
    }
}

/// Rejects a log that another replica wrote.
fn check_replica(spec: &GroupSpec, log: &GroupState) -> Result<(), OpenError> {
    let Some(vote) = &log.vote else { return Ok(()) };
    let raft = |why| OpenError::Raft { group: spec.group, why };
    let replica = replica_of_vote(vote).map_err(|error| raft(error.to_string()))?;
    if replica == spec.replica {
        return Ok(());
    }
    Err(raft(format!("the log here belongs to replica {replica}, not to {}; discard it first", spec.replica)))
}

fn shared(context: &NodeContext) -> StoreContext {
    StoreContext {
        wal: Arc::clone(&context.wal),
        executor: Arc::clone(&context.executor),
        chunk_bytes: context.options.snapshot_chunk_bytes,
        payload_budget: Arc::clone(&context.payload_budget),
        on_fatal: Arc::clone(&context.on_fatal),
        waits_for_space: context.options.waits_for_space,
    }
}

fn machine_store(
    context: &NodeContext,
    spec: &GroupSpec,
    state: State,
    checkpoint: Arc<CheckpointStore>,
) -> MachineStore {
    context.sink.applied(spec.group, &state.machine, Vec::new());
    MachineStore::new(spec.group, state, Arc::clone(&context.sink), checkpoint)
}

/// Loads the machine from this replica's own checkpoint. The inner error says why the checkpoint is rejected.
async fn load_from_disk(
    context: &Arc<NodeContext>,
    spec: &GroupSpec,
    log: &GroupState,
    reading: Reading,
) -> Result<Result<MachineStore, String>, OpenError> {
    let storage = |source| OpenError::Storage { group: spec.group, source };
    let engine = Arc::clone(&context.engine);
    let replica = spec.replica;
    let batch = log.checkpoint_batch;
    let kind = spec.kind;
    let opened = blocking::run(&context.executor, move || {
        let uses_indexes = reading == Reading::Indexes;
        ReplicaCheckpoint::open_reading(engine, replica, batch, uses_indexes, |items| {
            let mut lossy_pages = Vec::new();
            let mut items = items.inspect(|item| match item {
                CheckpointItem::Row(key, row) if Machine::has_lost_payloads(key, row) => {
                    lossy_pages.push(key.clone())
                }
                _ => {}
            });
            (load_items(kind, &mut items), lossy_pages)
        })
    });
    let (rows, (loaded, lossy_pages)) = match opened.await {
        Ok(Ok(opened)) => opened,
        Ok(Err(error @ phalanx_storage::Error::Corrupt { .. })) => return Ok(Err(error.to_string())),
        Ok(Err(error)) => return Err(storage(error)),
        // sled panics on damage.
        Err(panicked) => return Ok(Err(panicked.to_string())),
    };
    // Record these pages, so that the repair task reports their lost bodies.
    lossy_pages.iter().for_each(|key| rows.note_damaged(key));
    let fields = rows.manifest().map(|manifest| manifest.fields);
    if let Some(why) = find_gap(fields.as_ref(), log) {
        return Ok(Err(why));
    }
    let checkpoint = CheckpointStore::new(spec.group, spec.kind, rows, fields.clone(), shared(context));
    let Some(fields) = fields else {
        let state = State {
            digests: Default::default(),
            machine: Machine::new(spec.kind),
            applied: None,
            membership: StoredMembership::default(),
        };
        return Ok(Ok(machine_store(context, spec, state, checkpoint)));
    };
    let machine = match loaded {
        Ok(machine) => machine,
        Err(error) => return Ok(Err(error.to_string())),
    };
    if machine.digest() != fields.digest {
        let got = machine.digest();
        let expected = fields.digest;
        return Ok(Err(format!("its rows have the digest {got:016x}, its manifest names {expected:016x}")));
    }
    // The checkpoint may have become durable before a truncation of the log did. After a power cut, the log
    // then still has the entries that it was about to drop.
    drop_conflicting(context, spec, (fields.term, fields.index)).await?;
    Ok(match State::from_checkpoint(machine, &fields) {
        Ok(state) => Ok(machine_store(context, spec, state, checkpoint)),
        Err(error) => Err(error.to_string()),
    })
}

fn load_items(
    kind: MachineKind,
    items: &mut dyn Iterator<Item = CheckpointItem>,
) -> Result<Machine, LoadError> {
    let mut items = items.peekable();
    if items.peek().is_none() {
        // A checkpoint from before the first batch.
        return Ok(Machine::new(kind));
    }
    // A replica starts as a follower, and followers keep no payloads that a checkpoint has.
    let mut loader = MachineLoader::new(kind, 0);
    items.try_for_each(|item| match item {
        CheckpointItem::Row(key, value) => loader.load(std::iter::once((key, value))),
        CheckpointItem::Summary(key, index) => loader.load_page_index(&key, &index),
    })?;
    loader.finish()
}

/// Describes the gap between the checkpoint and the log, if entries are missing.
fn find_gap(fields: Option<&ManifestFields>, log: &GroupState) -> Option<String> {
    let (_, purged) = log.purged?;
    match fields {
        None => Some(format!("there is none, but the log was purged up to entry {purged}")),
        Some(fields) if fields.index < purged => {
            Some(format!("it is of entry {}, but the log was purged up to entry {purged}", fields.index))
        }
        Some(_) => None,
    }
}

/// Loads the machine from a peer's checkpoint, which replaces the rejected one.
async fn refill(
    context: &Arc<NodeContext>,
    connections: &Arc<Connections>,
    spec: &GroupSpec,
    log: &GroupState,
    why: String,
) -> Result<MachineStore, OpenError> {
    let engine = Arc::clone(&context.engine);
    let replica = spec.replica;
    let batch = log.checkpoint_batch;
    let opened =
        blocking::run(&context.executor, move || ReplicaCheckpoint::open_rejected(engine, replica, batch))
            .await;
    let failed = |operation: &blocking::JobError| phalanx_storage::Error::Engine {
        operation: "open a rejected checkpoint",
        why: operation.to_string(),
    };
    let opened = opened.unwrap_or_else(|panicked| Err(failed(&panicked)));
    let rows = opened.map_err(|source| OpenError::Storage { group: spec.group, source })?;
    let checkpoint = CheckpointStore::new(spec.group, spec.kind, rows, None, shared(context));
    let received = fetch_from_any(context, connections, spec, log, &checkpoint, why).await?;
    let term = received.fields.term;
    let index = received.fields.index;
    let ReceivedSnapshot { install, fields, row_count, machine } = received;
    let state = State::from_checkpoint(machine, &fields);
    let state = state.map_err(|error| OpenError::Raft { group: spec.group, why: error.to_string() })?;
    drop_conflicting(context, spec, (term, index)).await?;
    let storage = |source| OpenError::Storage { group: spec.group, source };
    checkpoint.finish_install(install, fields, row_count, || ()).await.map_err(storage)?;
    tracing::info!(
        group_id = spec.group,
        replica_id = spec.replica,
        index,
        "the replica was refilled from a peer"
    );
    Ok(machine_store(context, spec, state, checkpoint))
}

/// Drops log entries that conflict with the committed entry (term, index): an entry of another term at that
/// index was never committed, and neither was anything after it.
async fn drop_conflicting(
    context: &NodeContext,
    spec: &GroupSpec,
    (term, index): (u64, u64),
) -> Result<(), OpenError> {
    let wal = &context.wal;
    let local_term = wal.term_of(spec.group, index);
    if local_term.is_none_or(|here| here == term) {
        return Ok(());
    }
    let kept = index.checked_sub(1).and_then(|before| Some((wal.term_of(spec.group, before)?, before)));
    let (done, truncated) = oneshot::channel();
    let done: DurableCallback = Box::new(move |result| {
        // The caller may have been cancelled. The next attempt will find the truncated log.
        let _ = done.send(result);
    });
    wal.truncate_after(spec.group, kept, done);
    let raft = |why: String| OpenError::Raft { group: spec.group, why };
    let result = truncated.await.map_err(|_| raft("the log was closed".to_owned()))?;
    result.map_err(|source| OpenError::Storage { group: spec.group, source })
}

async fn fetch_from_any(
    context: &Arc<NodeContext>,
    connections: &Arc<Connections>,
    spec: &GroupSpec,
    log: &GroupState,
    checkpoint: &Arc<CheckpointStore>,
    why: String,
) -> Result<ReceivedSnapshot, OpenError> {
    let until = Instant::now() + context.options.refill_timeout;
    let index_min = log.purged.map_or(0, |(_, index)| index);
    let mut peers = "there are none".to_owned();
    loop {
        for peer in spec.peers.iter().filter(|peer| peer.node != context.node) {
            match fetch(context, connections, spec, &peer.address, index_min, checkpoint).await {
                Ok(received) => return Ok(received),
                Err(answer) => peers = format!("node {peer}: {answer}"),
            }
        }
        if Instant::now() >= until || spec.peers.iter().all(|peer| peer.node == context.node) {
            return Err(OpenError::NoRefill { group: spec.group, why, peers });
        }
        tokio::time::sleep(REFILL_PAUSE).await;
    }
}

/// Fetches one peer's checkpoint into a new generation. What has arrived is kept for the next attempt.
async fn fetch(
    context: &NodeContext,
    connections: &Connections,
    spec: &GroupSpec,
    address: &str,
    index_min: u64,
    checkpoint: &Arc<CheckpointStore>,
) -> Result<ReceivedSnapshot, String> {
    let part_timeout = context.options.snapshot_chunk_timeout;
    let route = RpcRoute { cluster: context.cluster, group: spec.group, from: spec.replica, to: 0 };
    let request = v1::FetchSnapshotRequest { peer: Some(route.encode()), index_at_least: index_min };
    let bulk = connections.to(address).bulk.clone();
    copy_calls::fetch(bulk, request, checkpoint, part_timeout).await.map_err(|status| status.to_string())
}
