//! The cluster of a seed, and the durations of its run.

use std::ops::Range;
use std::time::Duration;

use phalanx_raft::RaftOptions;
use phalanx_storage::checkpoint::ValueLogLimits;

use crate::mix::{Feature, Mix, Weather};
use crate::net::Transport;
use crate::random::Random;
use crate::workload::LARGE_BODIES_BYTES;
use crate::world::Setup;

/// Time between two measurements of the balancer, where it is to act within a run.
const FAST_LOAD_INTERVAL: Duration = Duration::from_millis(200);
/// A small disk refuses messages when less is free, bytes. Checkpoints must go on below that, and the
/// value log writes nothing unless 8 MiB and twice its batch are free.
const DISK_FREE_BYTES: u64 = 14 * 1024 * 1024;
/// The size of a small disk, beside the log: the large bodies fit once, but not twice.
const SMALL_DISK_BYTES: u64 = DISK_FREE_BYTES + LARGE_BODIES_BYTES * 7 / 4;
/// The balancer counts room in whole MiB, and would move nothing without so many bytes more.
const BALANCER_ROOM_BYTES: u64 = 3 * 1024 * 1024;
/// A run with a lasting fault is longer. Its clients store so many bytes more, with the garbage that the
/// value log may keep beside them.
const LONG_RUN_BYTES: u64 = 512 * 1024;
/// The log lends only while a segment and twice [`DISK_FREE_BYTES`] are free. With so many bytes more, a
/// small disk has room for a few adopted segments.
const ADOPTION_ROOM_BYTES: u64 = DISK_FREE_BYTES + 2 * 1024 * 1024;

/// The durations of a run. With the message transport, runs are shorter and there are more of them.
pub(super) struct Timing {
    /// How long the faults go on, ms.
    pub fault_phase_ms: Range<u64>,
    /// Leases of the queues, ms. A run can only end when some of them have expired.
    pub lease_ms: Range<u64>,
    /// Heartbeat interval, ms. Election timeouts are in proportion. `None`: as in production.
    heartbeat_ms: Option<Range<u64>>,
}

impl Timing {
    pub(super) fn of(transport: Transport) -> Self {
        match transport {
            Transport::Tonic => {
                Self { fault_phase_ms: 9_000..16_000, lease_ms: 3_500..6_000, heartbeat_ms: None }
            }
            Transport::Message => {
                Self { fault_phase_ms: 4_000..6_500, lease_ms: 2_500..4_000, heartbeat_ms: Some(150..251) }
            }
        }
    }
}

/// The cluster of a seed. Small logs and frequent checkpoints make nodes recycle segments and send snapshots
/// within seconds.
fn plain(seed: u64, nodes: Option<u64>, pace: &Timing) -> Setup {
    let mut random = Random::new(seed, 1);
    let drawn = if random.chance(30) { 5 } else { 3 };
    let nodes = nodes.unwrap_or(drawn);
    let replicas = if nodes >= 5 && random.chance(50) { 5 } else { 3 };
    let mut raft = RaftOptions {
        checkpoint_interval: Duration::from_millis(random.within(150..900)),
        log_keep_entries: random.within(8..120),
        page_index_interval: Duration::from_millis(100),
        snapshot_chunk_bytes: 8 * 1024,
        refill_timeout: Duration::from_secs(5),
        ..RaftOptions::default()
    };
    if let Some(range) = &pace.heartbeat_ms {
        let heartbeat = Duration::from_millis(Random::new(seed, 9).within(range.clone()));
        (raft.election_min, raft.election_max) = (heartbeat * 3, heartbeat * 5);
        raft.heartbeat = heartbeat;
    }
    Setup {
        nodes,
        has_spare: false,
        standbys: 0,
        empty_cluster_shards: 0,
        disk_free_bytes: 0,
        replicas,
        shards: 2,
        segment_bytes: 1024 * 1024,
        budget_bytes: 5 * 1024 * 1024,
        request_bytes: 128 * 1024,
        raft,
        value_log: value_log_limits(seed),
        level: phalanx_levels::LEVEL,
    }
}

/// The cluster of a seed, with what its mix needs.
pub(super) fn of_mix(seed: u64, mix: &Mix, nodes: Option<u64>, pace: &Timing) -> Setup {
    let mut setup = plain(seed, nodes, pace);
    let mut random = Random::new(seed, 32);
    if mix.has(Feature::Standby) {
        setup.standbys = *random.pick(&[1, 1, 2, 3]);
    }
    if mix.has(Feature::Backup) {
        setup.empty_cluster_shards = random.within(1..4);
    }
    if mix.has(Feature::Balancer) {
        setup.raft.load_interval = FAST_LOAD_INTERVAL;
    }
    if mix.has(Feature::LargeSegments) {
        setup.segment_bytes *= 2;
        setup.budget_bytes *= 2;
    }
    if mix.has(Feature::SmallDisks) {
        setup.disk_free_bytes = DISK_FREE_BYTES;
        setup.value_log.adopts_every_segment = adoption_room_bytes(seed, mix) > 0;
    }
    setup
}

/// What small disks have beyond [`disk_bytes`] in the first half of the faults. Segments that are nearly all
/// garbage may then fill them, so this is only for seeds in which sends may be refused.
pub(super) fn adoption_room_bytes(seed: u64, mix: &Mix) -> u64 {
    let may_fill = mix.has(Feature::SmallDisks) && mix.weather == Weather::Stormy;
    if may_fill && !seed.is_multiple_of(2) { ADOPTION_ROOM_BYTES } else { 0 }
}

/// Disks get their size only after the large bodies are stored. Until then, a small one must not seem to have
/// the room to adopt segments that it will never have.
pub(super) fn free_bytes_while_preparing(seed: u64, mix: &Mix) -> Option<u64> {
    let lacks_room = mix.has(Feature::SmallDisks) && adoption_room_bytes(seed, mix) == 0;
    (lacks_room && mix.has(Feature::LargeBodies)).then_some(2 * DISK_FREE_BYTES)
}

/// The size of the disks, beside the log; `None`: they never fill.
pub(super) fn disk_bytes(mix: &Mix) -> Option<u64> {
    let extra_bytes = if mix.has(Feature::Balancer) { BALANCER_ROOM_BYTES } else { 0 };
    let long_run_bytes = if mix.weather == Weather::Lasting { LONG_RUN_BYTES } else { 0 };
    mix.has(Feature::SmallDisks).then_some(SMALL_DISK_BYTES + extra_bytes + long_run_bytes)
}

/// The cluster of a seed, with three nodes.
pub fn three_nodes(seed: u64, transport: Transport) -> Setup {
    plain(seed, Some(3), &Timing::of(transport))
}

/// The cluster of a seed, with the heartbeats and election timeouts of production on either network.
pub fn with_production_timers(seed: u64, nodes: Option<u64>) -> Setup {
    plain(seed, nodes, &Timing::of(Transport::Tonic))
}

/// Most pages of messages are large enough for this value log, and a few checkpoints fill one of its files.
fn value_log_limits(seed: u64) -> ValueLogLimits {
    let mut random = Random::new(seed, 31);
    ValueLogLimits {
        value_bytes_min: random.within(64..512) as usize,
        file_bytes_max: random.within(4 * 1024..24 * 1024),
        adopts_every_segment: true,
    }
}
