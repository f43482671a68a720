//! Statistics of all queues on this node, with one hour of history.
//!
//! Every replica samples its own state machine, whether or not it leads. Counts and totals are replicated, so
//! a new leader has the same history as the old one. Nothing here is persisted, and nothing runs on the path
//! of a message.
//!
//! Invariant: a state machine is locked for at most `QUEUES_PER_LOCK` queues at a time.

pub(crate) mod books;
mod dead_letter_targets;
pub(crate) mod expected_discards;
pub mod history_sum;
pub(crate) mod load_meter;
mod node_history;
pub mod part_sums;
mod queue_history;
mod reading;
mod sample_ring;
mod sampler;
pub mod shard_walk;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use phalanx_proto::v1;
use phalanx_state_machine::command::QueueKind;
use phalanx_state_machine::ids::{QueueUid, RaftGroupId};
use phalanx_state_machine::limits::OUTBOX_PREFIX;
use phalanx_state_machine::machine::QueueActivity;
use phalanx_state_machine::parts::Part;

use crate::platform::clock::Clock;
use crate::replica::Replica;
use dead_letter_targets::DeadLetterTargets;
use history_sum::RecentSums;
use node_history::NodeHistory;
use shard_walk::ShardWalk;

/// Number of queues that are read per lock of a state machine, which takes tens of microseconds.
const QUEUES_PER_LOCK: usize = 64;
/// Minimum time for which the result of a walk over many queues is cached, in milliseconds.
const WALK_CACHE_MS: i64 = 2_000;
/// A larger walk is cached for one millisecond per this many queues, so that walks take a bounded share of
/// the time.
const QUEUES_PER_CACHE_MS: usize = 10;

/// A time of the node's monotonic clock, ms. Negative before the process began.
type MonotonicMs = i64;

/// The cached walk of a shard. The lock is held during a walk, so that concurrent queries share it.
type CachedWalk = tokio::sync::Mutex<Option<Arc<ShardWalk>>>;

/// The statistics and history of a node's queues.
pub struct NodeStats {
    clock: Arc<dyn Clock>,
    catalog: Arc<Replica>,
    history: Mutex<NodeHistory>,
    walks: Mutex<BTreeMap<RaftGroupId, Arc<CachedWalk>>>,
    dead_letter_targets: tokio::sync::Mutex<DeadLetterTargets>,
    recent_sums: Mutex<RecentSums>,
}

/// One moment by both clocks. The history uses monotonic times, so that a clock step does not distort it.
#[derive(Clone, Copy, Debug)]
struct Moment {
    monotonic_ms: MonotonicMs,
    wall_ms: u64,
}

impl Moment {
    /// The time of day at an earlier monotonic time.
    fn wall_ms_at(self, monotonic_ms: MonotonicMs) -> u64 {
        self.wall_ms.saturating_add_signed(monotonic_ms - self.monotonic_ms)
    }
}

impl NodeStats {
    /// Starts without any history. `catalog` is the node's replica of the catalog.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>, catalog: Arc<Replica>) -> Self {
        Self {
            clock,
            catalog,
            history: Mutex::default(),
            walks: Mutex::default(),
            dead_letter_targets: tokio::sync::Mutex::default(),
            recent_sums: Mutex::default(),
        }
    }

    /// How often the node has sampled its queues since it started.
    #[must_use]
    pub fn rounds_total(&self) -> u64 {
        self.history.lock().last_round()
    }

    /// Fills in the trend of a row.
    pub fn add_trend(&self, row: &mut v1::QueueStats) {
        row.trend = self.history.lock().trend(row.uid, row.waiting);
    }

    /// The last hour of a row's queue. The row itself is the newest sample.
    #[must_use]
    pub fn history_of(&self, row: &v1::QueueStats) -> Vec<v1::HistorySample> {
        let now = self.now();
        let mut samples = self.history.lock().samples_of(row.uid, now);
        samples.push(v1::HistorySample { at_ms: now.wall_ms, ..history_sum::sample_of(row) });
        samples
    }

    fn monotonic_ms(&self) -> MonotonicMs {
        self.clock.monotonic().as_millis() as MonotonicMs
    }

    fn now(&self) -> Moment {
        let monotonic = self.clock.monotonic();
        let wall_ms = self.catalog.clock.time_of_day().at(monotonic).unwrap_or_else(|| self.clock.wall_ms());
        Moment { monotonic_ms: monotonic.as_millis() as MonotonicMs, wall_ms }
    }

    /// Time since a queue was created, ms; `None` if this node's copy of the catalog does not have it.
    fn age_ms(&self, uid: QueueUid) -> Option<u64> {
        let created_ms =
            self.catalog.group.read(|machine| Some(machine.catalog_state()?.queue(uid)?.created_ms));
        let (now_ms, wall) = self.catalog.clock.now();
        Some(wall.wall_ms(now_ms).saturating_sub(created_ms?))
    }
}

/// How long the result of a walk over `queue_count` queues is cached, in milliseconds.
fn walk_cache_ms(queue_count: usize) -> i64 {
    WALK_CACHE_MS.max((queue_count / QUEUES_PER_CACHE_MS) as i64)
}

/// Whether the queue gets a row of its own.
fn is_listed(queue: &QueueActivity<'_>) -> bool {
    // A partitioned queue gets the sums of its parts.
    let is_partitioned = queue.parts != 0 && Part::parse(queue.numbers.name).is_none();
    queue.kind != QueueKind::Binding && !is_partitioned && !queue.is_draining
}

/// Whether the queue is an outbox whose messages are all in transit. Their targets will count them.
fn is_healthy_outbox(queue: &QueueActivity<'_>) -> bool {
    queue.numbers.parked_count == 0 && queue.numbers.name.starts_with(OUTBOX_PREFIX)
}

/// Reads all listed queues of a shard in slices. `read` runs while the machine is locked, and `take` gets its
/// results for one slice after that.
async fn walk_queues<R>(
    replica: &Replica,
    read: impl Fn(&QueueActivity<'_>) -> R,
    mut take: impl FnMut(std::vec::Drain<'_, R>),
) {
    let mut first = 0;
    let mut slice = Vec::new();
    loop {
        let mut count = 0;
        replica.group.read(|machine| {
            for queue in machine.queue_activity(first).take(QUEUES_PER_LOCK) {
                first = queue.numbers.uid + 1;
                count += 1;
                slice.extend((is_listed(&queue) && !is_healthy_outbox(&queue)).then(|| read(&queue)));
            }
        });
        take(slice.drain(..));
        if count < QUEUES_PER_LOCK {
            return;
        }
        tokio::task::yield_now().await;
    }
}
