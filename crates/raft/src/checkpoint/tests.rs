//! Checkpoints whose caller has gone, such as a peer that asked for one and hung up.

use std::sync::Arc;

use futures::FutureExt as _;
use parking_lot::Mutex;
use phalanx_state_machine::machine::{Machine, MachineKind};
use phalanx_state_machine::reply::Effect;
use phalanx_storage::checkpoint::{MemoryEngine, ReplicaCheckpoint};
use phalanx_storage::disk::SimDisk;
use phalanx_storage::wal::{Wal, WalOptions};

use crate::checkpoint::writer::{CheckpointStore, StoreContext};
use crate::context::{EffectSink, Executor};
use crate::machine_store::{MachineStore, State};
use crate::types::{StoredMembership, log_id};

const GROUP: u64 = 3;
const REPLICA: u64 = 11;
/// The entry that the machine has applied.
const APPLIED: u64 = 5;

type Job = Box<dyn FnOnce() + Send>;

/// Keeps jobs until the test runs them.
#[derive(Clone, Default)]
struct ManualExecutor(Arc<Mutex<Vec<Job>>>);

impl Executor for ManualExecutor {
    fn blocking(&self, job: Job) {
        self.0.lock().push(job);
    }
}

struct IgnoredEffects;

impl EffectSink for IgnoredEffects {
    fn applied(&self, _: u64, _: &Machine, _: Vec<Effect>) {}

    fn compared(&self, group: u64, index: u64, agrees: bool) {
        assert!(agrees, "group {group} differs at {index}");
    }
}

/// A store whose machine has changes to write.
fn store(executor: &ManualExecutor, wal: &Arc<Wal>) -> MachineStore {
    let rows = ReplicaCheckpoint::open(Arc::new(MemoryEngine::default()), REPLICA, 0).unwrap();
    let shared = StoreContext {
        wal: Arc::clone(wal),
        executor: Arc::new(executor.clone()),
        chunk_bytes: 1024,
        payload_budget: Arc::new(crate::checkpoint::payload_budget::PayloadBudget::new(u64::MAX)),
        on_fatal: Arc::new(|fatal| panic!("{fatal}")),
        waits_for_space: true,
    };
    let checkpoint = CheckpointStore::new(GROUP, MachineKind::Shard(GROUP), rows, None, shared);
    let (machine, applied) = (Machine::shard(GROUP), Some(log_id(1, APPLIED)));
    let state =
        State { machine, applied, membership: StoredMembership::default(), digests: Default::default() };
    MachineStore::new(GROUP, state, Arc::new(IgnoredEffects), checkpoint)
}

/// Lets all tasks run that are ready.
async fn run_ready_tasks() {
    for _ in 0..20 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_checkpoint_that_nobody_waits_for_any_more_is_kept_all_the_same() {
    let executor = ManualExecutor::default();
    let wal = Wal::open(Arc::new(SimDisk::new(1)), std::path::Path::new("/wal"), WalOptions::small());
    let wal = Arc::new(wal.unwrap());
    let store = store(&executor, &wal);
    // The machine has handed out its changes when the caller gives up.
    let mut asked = Box::pin(store.write_checkpoint(false));
    assert!((&mut asked).now_or_never().is_none());
    run_ready_tasks().await;
    drop(asked);
    // No other checkpoint may be written, and no snapshot installed, while that one is written.
    let mut next = Box::pin(store.write_checkpoint(true));
    assert!((&mut next).now_or_never().is_none());
    run_ready_tasks().await;
    let jobs = std::mem::take(&mut *executor.0.lock());
    assert_eq!(jobs.len(), 1, "one at a time");
    jobs.into_iter().for_each(|job| job());
    run_ready_tasks().await;
    assert_eq!(store.checkpoint().durable().map(|fields| fields.index), Some(APPLIED));
    while wal.commit_pending().unwrap() {}
    assert_eq!(wal.state(GROUP).checkpoint_batch, 1, "the log remembers it");
}
