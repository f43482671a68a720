//! One run: a cluster, its clients and its faults follow from one seed. Then the rules check the history.
//!
//! First the clients work while the nemesis strikes (safety). Then everything is healed, and within a bound
//! of simulated time every message must be consumed and all replicas must be level (liveness).

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use phalanx_raft::RaftOptions;
use phalanx_storage::checkpoint::ValueLogLimits;
use phalanx_storage::fail_point::{FailPoint, WriteKind};

use crate::history::{Bounds, Event, EventKind, FanOutEvent, Outcome, Recorder};
use crate::invariant::{self, Violation};
use crate::nemesis::{FaultTarget as _, Nemesis, fail_point_plan, log_rot_plan, membership_plan, plan};
use crate::net::Transport;
use crate::random::Random;
use crate::report::Report;
use crate::workload::{Phase, RESUME, SharedState, Workload};
use crate::world::{MachineDefect, ProcessEnd as Ending, Setup, World};
use crate::{determinism, trace};

/// The cluster and its queues must be ready within this time.
const PREPARE_MAX: Duration = Duration::from_secs(30);
/// Everything is consumed and level this long after healing, or the run has failed.
const DRAIN_MAX: Duration = Duration::from_secs(30);
/// Clients stop within this.
const END_MAX: Duration = Duration::from_secs(15);
/// Longest transit time of an answer, ms. Delays add up over the frames of a connection.
const TRANSIT_MAX_MS: u64 = 1_000;

/// Pause between two processes that end at the fail point, ms.
const FAIL_POINT_INTERVAL_MS: u64 = 1_500;
/// Most processes that end at the fail point in one run.
const FAIL_POINT_HITS_MAX: u64 = 3;
/// Most times that a process passes a common fail point before it ends there.
const PASSES_MAX: u64 = 4;
/// How long faults strike in a run with a fail point, ms.
const FAIL_POINT_RUN_MS: u64 = 17_500;

/// Shards after a run that adds some. The new ones are mostly idle, so the faults strike them asleep.
const GROWN_SHARDS: u64 = 4;
/// Shards are added within this time from the first faults, ms.
const GROW_WITHIN_MS: u64 = 3_000;
/// A sleeping shard has a new leader within this time, which allows for a split vote at the slowest pace.
const FAILOVER_MAX: Duration = Duration::from_secs(8);

/// What to run.
#[derive(Clone, Copy, Debug)]
pub struct RunConfig {
    /// Decides everything that the other fields leave open.
    pub seed: u64,
    /// The network that connects the hosts.
    pub transport: Transport,
    /// Nodes of the cluster. `None`: the seed decides.
    pub nodes: Option<u64>,
    /// Processes end at this boundary, in this way.
    pub fail_point: Option<(FailPoint, Ending)>,
    /// A defect of all machines that no node can survive: the rules must notice it.
    pub planted: Option<MachineDefect>,
}

/// The durations of a run. With the message transport, runs are shorter and there are more of them.
struct Timing {
    /// How long the faults go on, ms.
    fault_phase_ms: Range<u64>,
    /// Leases of the queues, ms. A run can only end when some of them have expired.
    lease_ms: Range<u64>,
    /// Heartbeat interval, ms. Election timeouts are in proportion. `None`: as in production.
    heartbeat_ms: Option<Range<u64>>,
}

impl Timing {
    fn of(transport: Transport) -> Self {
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
fn setup(seed: u64, nodes: Option<u64>, pace: &Timing) -> Setup {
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
        replicas,
        shards: 2,
        segment_bytes: 1024 * 1024,
        budget_bytes: 5 * 1024 * 1024,
        request_bytes: 128 * 1024,
        raft,
        value_log: value_log_limits(seed),
    }
}

/// The cluster of a seed, with three nodes.
pub fn three_nodes(seed: u64, transport: Transport) -> Setup {
    setup(seed, Some(3), &Timing::of(transport))
}

/// Most pages of messages are large enough for this value log, and a few checkpoints fill one of its files.
fn value_log_limits(seed: u64) -> ValueLogLimits {
    let mut random = Random::new(seed, 31);
    ValueLogLimits {
        value_bytes_min: random.within(64..512) as usize,
        file_bytes_max: random.within(4 * 1024..24 * 1024),
    }
}

/// Runs one seed. A process can do this only once, since entropy and clocks are replaced for all of it.
pub fn run(config: RunConfig) -> Report {
    let seed = config.seed;
    determinism::begin(seed);
    let _guard = trace::subscribe(tracing::Level::INFO);
    let timing = Timing::of(config.transport);
    let mut setup = setup(seed, config.nodes, &timing);
    if config.fail_point.is_some() {
        // A node that was away for a moment needs a snapshot.
        setup.raft.log_keep_entries = 8;
    }
    // A cluster whose members change has one more machine. Whether they do does not depend on the length of
    // the run.
    setup.has_spare = config.fail_point.is_none()
        && config.planted.is_none()
        && membership_plan(seed, timing.fault_phase_ms.start).is_some();
    let recorder = Recorder::default();
    recorder.bound(Bounds { resume_ms: RESUME.as_millis() as u64, transit_ms: TRANSIT_MAX_MS });
    let mut run = Run {
        config,
        timing,
        has_spare: setup.has_spare,
        fail_point_random: Random::new(seed, 7),
        next_fail_point_ms: 0,
        world: World::new(seed, &setup, config.transport, recorder.clone()),
        recorder,
        shared: SharedState::default(),
        report: Report { seed, transport: config.transport, nodes: setup.nodes, ..Report::default() },
    };
    if let Err(violation) = run.run_phases() {
        run.report.violations.push(violation);
    }
    let Run { world, recorder, mut report, .. } = run;
    report.fail_point_hits = world.fail_point_hits();
    report.network = world.event_counts().into_iter().map(|(what, count)| (what.to_owned(), count)).collect();
    report.value_log = world.value_log_counts();
    report.simulated_ms = world.now().as_millis() as u64;
    let history = recorder.take();
    report.count(&history);
    report.violations.extend(invariant::check(&history));
    let (hash, events) = trace::result();
    (report.trace, report.trace_events) = (format!("{hash:016x}"), events);
    report
}

struct Run {
    config: RunConfig,
    timing: Timing,
    /// There is a spare machine, and the members change.
    has_spare: bool,
    fail_point_random: Random,
    next_fail_point_ms: u64,
    world: World,
    recorder: Recorder,
    shared: SharedState,
    report: Report,
}

impl Run {
    fn run_phases(&mut self) -> Result<(), Violation> {
        let (seed, lease) = (self.config.seed, self.timing.lease_ms.clone());
        let addresses = self.world.addresses();
        let workload = Workload::new(seed, lease, addresses, self.recorder.clone(), self.shared.clone());
        let clients = workload.hosts(|name| self.world.host_network(name));
        for (name, client) in clients {
            self.world.client(&name, client);
        }
        let shared = self.shared.clone();
        self.wait_until("the cluster and its queues are there", PREPARE_MAX, move |_| {
            shared.prepared.load(Relaxed)
        })?;
        let grows = seed % 4 == 2 && self.config.fail_point.is_none() && self.config.planted.is_none();
        if grows {
            let wait_ms = Random::new(seed, 69).within(0..GROW_WITHIN_MS);
            self.world.add_shards(GROWN_SHARDS, Duration::from_millis(wait_ms));
        }
        self.work()?;
        self.drain()?;
        self.shared.begin_phase(Phase::Stopped);
        let until = self.world.now() + END_MAX;
        while self.world.now() < until && !self.world.clients_are_done() {
            self.step()?;
        }
        if grows {
            self.isolate_sleeping_leader()?;
        }
        Ok(())
    }

    /// No client is left who could wake the shard.
    fn isolate_sleeping_leader(&mut self) -> Result<(), Violation> {
        self.wait_until("the new shards take queues, and a shard sleeps", DRAIN_MAX, |world| {
            world.has_open_shards(GROWN_SHARDS)
                && world.replicas_are_level()
                && world.sleeping_leader().is_some()
        })?;
        let (shard, leader) = self.world.sleeping_leader().expect("it was waited for");
        let kind = "sleeping leader alone";
        *self.report.faults.entry(kind.to_owned()).or_default() += 1;
        self.recorder.add(EventKind::Fault { kind, detail: format!("node {leader}") });
        for other in (1..=self.world.nodes()).filter(|node| *node != leader) {
            self.world.cut(leader, other);
            self.world.cut(other, leader);
        }
        self.wait_until(
            "only another node leads the shard that slept",
            FAILOVER_MAX,
            |world| matches!(world.leaders_of(shard)[..], [only] if only != leader),
        )
    }

    fn step(&mut self) -> Result<(), Violation> {
        if let Some(evidence) = self.world.lost_wake_up() {
            return Err(Violation { invariant: "no-lost-wake-up".to_owned(), evidence });
        }
        self.arm_fail_point();
        self.world.step().map_err(|evidence| Violation { invariant: "no-panic".to_owned(), evidence })
    }

    fn wait_until(
        &mut self,
        what: &str,
        within: Duration,
        mut holds: impl FnMut(&World) -> bool,
    ) -> Result<(), Violation> {
        let from = self.world.now();
        while !holds(&self.world) {
            if self.world.now() - from > within {
                let evidence = format!("not within {within:?}: {what}\n  {}", self.world.describe());
                return Err(Violation { invariant: "liveness".to_owned(), evidence });
            }
            self.step()?;
        }
        Ok(())
    }

    /// Arms the fail point of the run for the next process.
    fn arm_fail_point(&mut self) {
        let Some((point, how)) = self.config.fail_point else { return };
        let now_ms = self.world.now().as_millis() as u64;
        if self.shared.phase() as u8 > Phase::Work as u8
            || self.world.fail_point_hits() >= FAIL_POINT_HITS_MAX
        {
            return;
        }
        if !self.world.can_arm_fail_point() {
            self.next_fail_point_ms = now_ms + FAIL_POINT_INTERVAL_MS;
        } else if now_ms >= self.next_fail_point_ms {
            let random = &mut self.fail_point_random;
            let is_rare =
                matches!(point.write_kind, WriteKind::Truncate | WriteKind::Install | WriteKind::Flip);
            let passes = || if is_rare { 0 } else { random.within(0..PASSES_MAX) };
            self.world.arm_fail_point(point, how, passes);
        }
    }

    /// The safety phase.
    fn work(&mut self) -> Result<(), Violation> {
        self.shared.begin_phase(Phase::Work);
        if let Some(betrayal) = self.config.planted {
            self.world.add_defect(betrayal);
        }
        let seed = self.config.seed;
        let (during_ms, planned) = if self.config.fail_point.is_some() {
            (FAIL_POINT_RUN_MS, fail_point_plan(FAIL_POINT_RUN_MS))
        } else {
            let during_ms = Random::new(seed, 6).within(self.timing.fault_phase_ms.clone());
            let planned = if self.has_spare { membership_plan(seed, during_ms) } else { log_rot_plan(seed) };
            (during_ms, planned.unwrap_or_else(|| plan(seed, during_ms)))
        };
        let mut nemesis = Nemesis::new(seed, planned);
        let begin = self.world.now();
        let mut seen = self.recorder.len();
        loop {
            let now_ms = (self.world.now() - begin).as_millis() as u64;
            if now_ms >= during_ms {
                break;
            }
            for begun in nemesis.step(now_ms, &mut self.world) {
                *self.report.faults.entry(begun.kind.to_owned()).or_default() += 1;
                self.recorder.add(EventKind::Fault { kind: begun.kind, detail: begun.detail });
            }
            self.step()?;
            let confirmed = self
                .recorder
                .since(seen, |events| events.iter().filter(|event| is_confirmed_send(event)).count());
            seen = self.recorder.len();
            if nemesis.is_active() {
                self.report.sends_confirmed_in_fault += confirmed as u64;
            }
        }
        nemesis.heal(&mut self.world);
        self.recorder.add(EventKind::Healed);
        Ok(())
    }

    /// The liveness phase.
    fn drain(&mut self) -> Result<(), Violation> {
        self.shared.begin_phase(Phase::Drain);
        let healed = self.world.now();
        let shared = self.shared.clone();
        let wanted = "everything is consumed, all replicas are level, and the time of day is right";
        self.wait_until(wanted, DRAIN_MAX, move |world| {
            let is_consumed = shared.sending.load(Relaxed) == 0 && world.depth() == Some(0);
            is_consumed && world.replicas_are_level() && world.time_of_day_is_right()
        })?;
        self.report.drained_after_ms = (self.world.now() - healed).as_millis() as u64;
        self.recorder.add(EventKind::Drained);
        Ok(())
    }
}

fn is_confirmed_send(event: &Event) -> bool {
    matches!(
        &event.kind,
        EventKind::SendEnd { end: Outcome::Known(_), .. }
            | EventKind::FanOut(FanOutEvent::Published { end: Outcome::Known(_), .. })
    )
}
