//! One run: a cluster, its clients and its faults follow from one seed. Then the rules check the history.
//!
//! First the clients work while the nemesis strikes (safety). Then everything is healed, and within a bound
//! of simulated time every message must be consumed and all replicas must be level (liveness). That may
//! happen on a copy of the cluster. In the end, the other copies are drained.

mod copies;
mod setup;
mod upgrade;

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use phalanx_levels::LEVEL;
use phalanx_storage::fail_point::{FailPoint, WriteKind};

pub use setup::{three_nodes, with_production_timers};

use crate::history::{Bounds, Event, EventKind, FanOutEvent, Flow, Outcome, Recorder};
use crate::invariant::{self, Violation};
use crate::mix::{Feature, Mix, Weather};
use crate::nemesis::{self, Fault, FaultTarget as _, Nemesis, PlannedFault};
use crate::net::Transport;
use crate::random::Random;
use crate::report::Report;
use crate::slowness::Slowness;
use crate::workload::{PROBE_DEADLINE, Phase, RESUME, SharedState, Workload};
use crate::world::{MachineDefect, ProcessEnd as Ending, Setup, World};
use crate::{determinism, endings, trace};
use setup::Timing;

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

/// How long a lasting fault goes on after the cluster has had its time, ms. A probe must have the time to
/// begin and to fail, after an earlier one has failed.
const STEADY_MS: u64 = 2 * PROBE_DEADLINE.as_millis() as u64 + 500;
/// The standbys lose one member this long before the others, so that its shards are behind there, ms.
const FIRST_LOSS_AHEAD_MS: u64 = 700;

/// The faults on a slow cluster last longer, by so many of its commit times.
const SLOW_RUN_COMMITS: u64 = 5;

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
    /// What kind of run it is.
    pub kind: RunKind,
}

/// The kinds of runs. A seed means another run in each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunKind {
    /// The mix, at the newest feature level.
    Mix,
    /// The mix, on a cluster that is founded at a released feature level, and raised during the faults.
    Upgrade,
    /// One of [`crate::slow_run`].
    Slow,
}

impl RunKind {
    pub const ALL: [Self; 3] = [Self::Mix, Self::Upgrade, Self::Slow];

    /// The flag that asks for it, unless it is the default.
    pub fn flag(self) -> Option<&'static str> {
        match self {
            Self::Mix => None,
            Self::Upgrade => Some("--upgrade"),
            Self::Slow => Some("--slow"),
        }
    }
}

impl RunConfig {
    /// A run of the mix in which the seed decides everything.
    pub fn new(seed: u64, transport: Transport) -> Self {
        Self { seed, transport, nodes: None, fail_point: None, planted: None, kind: RunKind::Mix }
    }
}

/// Runs one seed. A process can do this only once, since entropy and clocks are replaced for all of it.
pub fn run(config: RunConfig) -> Report {
    let seed = config.seed;
    determinism::begin(seed);
    let _guard = trace::subscribe(tracing::Level::INFO);
    let timing = Timing::of(config.transport);
    let is_mixed = config.fail_point.is_none() && config.planted.is_none();
    let level = if config.kind == RunKind::Upgrade { upgrade::founding_level(seed) } else { LEVEL };
    let mix = if is_mixed { Mix::at_level(seed, level) } else { Mix::without_operator(seed) };
    let mut setup = Setup { level, ..setup::of_mix(seed, &mix, config.nodes, &timing) };
    if config.fail_point.is_some() {
        // A node that was away for a moment needs a snapshot.
        setup.raft.log_keep_entries = 8;
    }
    // A cluster whose members change has one more machine. Whether they do does not depend on the length of
    // the run.
    setup.has_spare = is_mixed && nemesis::membership_plan(seed, timing.fault_phase_ms.start).is_some();
    let recorder = Recorder::default();
    recorder.bound(Bounds {
        resume_ms: RESUME.as_millis() as u64,
        transit_ms: TRANSIT_MAX_MS,
        lateness_ms: 0,
    });
    let mut run = Run {
        config,
        timing,
        mix,
        has_spare: setup.has_spare,
        parted_us: None,
        fail_point_random: Random::new(seed, 7),
        next_fail_point_ms: 0,
        world: World::new(seed, &setup, config.transport, recorder.clone()),
        recorder,
        shared: SharedState::default(),
        report: Report { seed, transport: config.transport, nodes: setup.nodes, ..Report::default() },
    };
    run.report.features.extend((level < LEVEL).then(|| format!("from-level-{level}")));
    if let Err(violation) = run.run_phases() {
        run.report.violations.push(violation);
    }
    let Run { world, recorder, mut report, mix, .. } = run;
    // The operator's actions count only when they have happened.
    let is_given = |one: &&Feature| {
        **one < Feature::Moves
            || matches!(one, Feature::LargeSegments | Feature::SmallDisks)
            || matches!(one, Feature::LogTransactions | Feature::Slowness)
    };
    let given = Feature::ALL.iter().filter(is_given).copied().filter(|one| mix.has(*one));
    let names = given.chain(world.seen_actions()).map(Feature::name).chain([mix.weather.name()]);
    report.features.extend(names.map(str::to_owned));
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
    mix: Mix,
    /// There is a spare machine, and the members change.
    has_spare: bool,
    /// When the standbys were cut off.
    parted_us: Option<u64>,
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
        let addresses = (self.world.addresses(), self.report.nodes);
        let workload =
            Workload::new((seed, &self.mix), lease, addresses, self.recorder.clone(), self.shared.clone());
        let clients = workload.hosts(|name| self.world.routed_connector(name));
        for (name, client) in clients {
            self.world.client(&name, client);
        }
        let shared = self.shared.clone();
        let free_bytes = setup::free_bytes_while_preparing(seed, &self.mix);
        self.wait_until("the cluster and its queues are there", PREPARE_MAX, move |world| {
            if let Some(bytes) = free_bytes {
                world.set_free_bytes_of_members(bytes);
            }
            shared.prepared.load(Relaxed)
        })?;
        self.check_founding_level()?;
        self.wait_for_standbys().map_err(stuck)?;
        let grows = self.mix.has(Feature::Shards);
        if grows {
            let wait_ms = Random::new(seed, 69).within(0..GROW_WITHIN_MS);
            self.world.add_shards(GROWN_SHARDS, Duration::from_millis(wait_ms));
        }
        self.work()?;
        self.finish_upgrade()?;
        if let Some(copy) = self.mix.successor {
            self.fail_over(copy).map_err(stuck)?;
        }
        self.drain()?;
        self.shared.begin_phase(Phase::Stopped);
        let until = self.world.now() + END_MAX;
        while self.world.now() < until && !self.world.clients_are_done() {
            self.step()?;
        }
        if self.mix.successor.is_none() {
            if grows {
                self.isolate_sleeping_leader()?;
                self.note(Feature::Shards);
            }
            self.end_original().map_err(stuck)?;
        }
        self.end_on_backup().map_err(stuck)
    }

    fn note(&mut self, feature: Feature) {
        self.report.features.insert(feature.name().to_owned());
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

    /// How slow the cluster is while the faults strike.
    fn slowness(&self) -> Slowness {
        if self.mix.has(Feature::Slowness) {
            Slowness::of(self.config.seed, self.report.nodes)
        } else {
            Slowness::default()
        }
    }

    /// How long the safety phase lasts, its faults, and from when on sends must go on in spite of them, ms.
    fn plan(&self) -> (u64, Vec<PlannedFault>, Option<u64>) {
        if self.config.fail_point.is_some() {
            return (FAIL_POINT_RUN_MS, nemesis::fail_point_plan(FAIL_POINT_RUN_MS), None);
        }
        let seed = self.config.seed;
        let mut during_ms = Random::new(seed, 6).within(self.timing.fault_phase_ms.clone());
        during_ms += self.slowness().commit_time().as_millis() as u64 * SLOW_RUN_COMMITS;
        let members = nemesis::membership_plan(seed, during_ms).filter(|_| self.has_spare);
        let planned_changes =
            members.iter().flatten().copied().filter(|one| matches!(one.fault, Fault::Join | Fault::Drain));
        let (mut planned, steady_ms) = match self.mix.weather {
            Weather::Stormy => {
                let special = members.or_else(|| nemesis::log_rot_plan(seed));
                (special.unwrap_or_else(|| nemesis::plan(seed, during_ms)), None)
            }
            Weather::Calm => {
                (nemesis::hand_overs(seed, during_ms).into_iter().chain(planned_changes).collect(), Some(0))
            }
            Weather::Lasting => {
                let (fault, steady_ms) = nemesis::lasting_fault(seed);
                during_ms = steady_ms + STEADY_MS;
                let lasting = PlannedFault { at_ms: 0, fault, lasts_ms: during_ms };
                let changes = planned_changes.filter(|one| one.fault == Fault::Join);
                ([lasting].into_iter().chain(changes).collect(), Some(steady_ms))
            }
        };
        if self.mix.has(Feature::Moves) {
            let flows = [
                (Feature::LargeBodies, Flow::LargeBodies),
                (Feature::AutoAckStream, Flow::AutoAck),
                (Feature::RetryLoop, Flow::RetryLoop),
                (Feature::LogTransactions, Flow::LogTransactions),
            ];
            let present = flows.into_iter().filter(|(feature, _)| self.mix.has(*feature));
            let wanted: Vec<&str> = present.map(|(_, flow)| flow.queues()[0]).collect();
            planned.extend(nemesis::moves(seed, during_ms, &wanted));
        }
        (during_ms, planned, steady_ms)
    }

    /// The safety phase.
    fn work(&mut self) -> Result<(), Violation> {
        self.shared.begin_phase(Phase::Work);
        if let Some(betrayal) = self.config.planted {
            self.world.add_defect(betrayal);
        }
        let seed = self.config.seed;
        let room_bytes = setup::adoption_room_bytes(seed, &self.mix);
        self.world.size_disks(setup::disk_bytes(&self.mix).map(|bytes| bytes + room_bytes));
        let (during_ms, planned, mut steady_ms) = self.plan();
        let mut shrink_ms = (room_bytes > 0).then_some(during_ms / 2);
        // Those that see a cold copy, or get the clients, follow until the end.
        let parts_regions = self.mix.has(Feature::Standby)
            && !self.mix.has(Feature::ColdCopy)
            && self.mix.successor.is_none();
        let mut part_ms = parts_regions.then(|| Random::new(seed, 34).within(during_ms / 3..during_ms));
        let mut first_loss_ms = part_ms.map(|at_ms| at_ms - FIRST_LOSS_AHEAD_MS);
        self.begin_upgrade(during_ms);
        let mut nemesis = Nemesis::new(seed, planned);
        self.world.slow_down(&self.slowness());
        let begin = self.world.now();
        let mut seen = self.recorder.len();
        loop {
            let now_ms = (self.world.now() - begin).as_millis() as u64;
            if shrink_ms.take_if(|at_ms| *at_ms <= now_ms).is_some() {
                self.world.shrink_disks(room_bytes);
            }
            if first_loss_ms.take_if(|at_ms| *at_ms <= now_ms).is_some() {
                self.world.cut_standbys_from(1 + seed % self.report.nodes);
            }
            if part_ms.take_if(|at_ms| *at_ms <= now_ms).is_some() {
                self.part_regions();
            }
            if now_ms >= during_ms {
                break;
            }
            if steady_ms.take_if(|at_ms| *at_ms <= now_ms).is_some() {
                let is_calm = self.mix.weather == Weather::Calm;
                self.recorder.add(EventKind::Steady { struck: nemesis.down_nodes(), is_calm });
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
        self.world.slow_down(&Slowness::default());
        nemesis.heal(&mut self.world);
        if self.parted_us.is_some() {
            let count = self.world.standby_ids().len();
            self.world.spawn(&self.world.member_ids(), async move |client| {
                endings::forget_standbys(client, count).await
            });
        }
        // Without a fault there is nothing to heal, so the disks must do until the end.
        if self.mix.weather != Weather::Calm {
            self.world.size_disks(None);
        }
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

fn stuck(why: Box<dyn std::error::Error>) -> Violation {
    Violation { invariant: "liveness".to_owned(), evidence: why.to_string() }
}

fn is_confirmed_send(event: &Event) -> bool {
    matches!(
        &event.kind,
        EventKind::SendEnd { end: Outcome::Known(_), .. }
            | EventKind::FanOut(FanOutEvent::Published { end: Outcome::Known(_), .. })
    )
}
