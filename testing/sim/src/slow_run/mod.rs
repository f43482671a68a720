//! A run on a cluster that is steadily slow, with the timers of production and a client's defaults.
//!
//! Elections and quiet spells alternate with a little work. The rule `majority-serves`: a majority whose
//! disks and links work at all serves every call, within a time in proportion to its slowness.

mod conditions;
mod errands;

use std::time::Duration;

use phalanx_client::Client;

use crate::history::{Bounds, EventKind, Recorder};
use crate::invariant::{self, Violation};
use crate::nemesis::FaultTarget as _;
use crate::random::Random;
use crate::report::Report;
use crate::run::{self, RunConfig};
use crate::script::Outcome;
use crate::slowness::Slowness;
use crate::world::World;
use crate::{determinism, trace};
use conditions::SeenConditions;
use errands::Errands;

/// What a fast cluster may take to start, or to take a node back.
const SETTLE_TIME: Duration = Duration::from_secs(15);
/// The number of commit times that a slow cluster may take in addition.
const SETTLE_COMMITS: u32 = 40;
/// The time in which a node pings each peer often enough to call its link slow.
const JUDGING_TIME: Duration = Duration::from_secs(12);
/// What disturbs the cluster in one run.
const DISTURBANCES: usize = 3;
/// The length of a quiet spell, ms. Idle shards fall asleep in it.
const QUIET_MS: std::ops::Range<u64> = 2_000..9_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disturbance {
    Kill,
    PowerCut,
    Isolation,
    Transfer,
}

impl Disturbance {
    const ALL: [Self; 4] = [Self::Kill, Self::PowerCut, Self::Isolation, Self::Transfer];

    fn kind(self) -> &'static str {
        match self {
            Self::Kill => "leader killed",
            Self::PowerCut => "leader without power",
            Self::Isolation => "leader alone",
            Self::Transfer => "leadership transferred",
        }
    }
}

struct SlowRun {
    world: World,
    recorder: Recorder,
    random: Random,
    slowness: Slowness,
    errands: Errands,
    conditions: SeenConditions,
    report: Report,
}

/// Runs one seed. A process can do this only once.
pub fn run(config: RunConfig) -> Report {
    let RunConfig { seed, transport, .. } = config;
    determinism::begin(seed);
    let _guard = trace::subscribe(tracing::Level::INFO);
    let setup = run::with_production_timers(seed, config.nodes);
    let slowness = Slowness::of(seed, setup.nodes);
    let recorder = Recorder::default();
    // An entry may wait for the commit before its own.
    let lateness_ms = 2 * slowness.commit_time().as_millis() as u64;
    recorder.bound(Bounds { lateness_ms, ..Bounds::default() });
    let mut run = SlowRun {
        world: World::new(seed, &setup, transport, recorder.clone()),
        recorder,
        random: Random::new(seed, 99),
        slowness,
        errands: Errands::new(slowness.commit_time()),
        conditions: SeenConditions::default(),
        report: Report { seed, transport, nodes: setup.nodes, ..Report::default() },
    };
    let outcome = run.run_phases();
    let SlowRun { world, recorder, errands, conditions, mut report, .. } = run;
    if let Err(why) = outcome {
        let evidence = format!("with {slowness}, at {:?}: {why}", world.now());
        report.violations.push(Violation { invariant: "majority-serves".to_owned(), evidence });
    } else if let Err(why) = conditions.check(&slowness, setup.nodes) {
        let evidence = format!("with {slowness}: {why}");
        report.violations.push(Violation { invariant: "slowness-is-named".to_owned(), evidence });
    }
    let history = recorder.take();
    report.count(&history);
    report.violations.extend(invariant::check(&history));
    report.sends_confirmed = errands.confirmed_count();
    report.sends_confirmed_in_fault = report.sends_confirmed;
    report.simulated_ms = world.now().as_millis() as u64;
    let (hash, events) = trace::result();
    (report.trace, report.trace_events) = (format!("{hash:016x}"), events);
    report
}

impl SlowRun {
    fn run_phases(&mut self) -> Outcome {
        // Some clusters are founded on slow machines. The others become slow while they run.
        let is_founded_slow = self.random.chance(30);
        if is_founded_slow {
            self.slow_down();
        }
        self.settle("the cluster is founded")?;
        self.serve("the queues are created", None, Errands::prepare)?;
        if !is_founded_slow {
            self.slow_down();
        }
        for _ in 0..DISTURBANCES {
            self.maybe_rest()?;
            if self.random.chance(50) {
                self.serve("the whole cluster serves", None, Errands::pass_messages)?;
                self.maybe_rest()?;
            }
            self.disturb()?;
        }
        // A node that has just started needs several seconds to judge its links.
        self.rest(JUDGING_TIME)?;
        if self.random.chance(50) {
            self.serve("a queue comes and goes", None, Errands::use_new_queue)
        } else {
            self.serve("an operator works", None, Errands::operate)
        }
    }

    fn slow_down(&mut self) {
        self.world.slow_down(&self.slowness);
        for kind in self.slowness.kinds() {
            self.note(kind, self.slowness.to_string());
        }
    }

    fn note(&mut self, kind: &'static str, detail: String) {
        *self.report.faults.entry(kind.to_owned()).or_default() += 1;
        self.recorder.add(EventKind::Fault { kind, detail });
    }

    fn maybe_rest(&mut self) -> Outcome {
        if self.random.chance(40) {
            return Ok(());
        }
        let time = Duration::from_millis(self.random.within(QUIET_MS));
        self.rest(time)
    }

    fn rest(&mut self, time: Duration) -> Outcome {
        let until = self.world.now() + time;
        self.world.run_until("a quiet spell passes", |world| world.now() >= until)
    }

    /// Takes a leader away, has the others serve, and brings it back.
    fn disturb(&mut self) -> Outcome {
        let disturbance = *self.random.pick(&Disturbance::ALL);
        let members = self.world.member_ids();
        let leaders = self.world.leaders_of(self.random.within(0..3));
        let node = match leaders.first() {
            Some(leader) if disturbance != Disturbance::Transfer => *leader,
            _ => *self.random.pick(&members),
        };
        self.note(disturbance.kind(), format!("node {node}"));
        match disturbance {
            Disturbance::Kill => self.world.kill(node),
            Disturbance::PowerCut => self.world.cut_power(node, 0),
            Disturbance::Isolation => {
                for other in members.into_iter().filter(|other| *other != node) {
                    self.world.cut(node, other);
                    self.world.cut(other, node);
                }
            }
            Disturbance::Transfer => self.world.transfer(node),
        }
        let absent = (disturbance != Disturbance::Transfer).then_some(node);
        self.serve("the majority serves", absent, Errands::pass_messages)?;
        self.world.start(node);
        self.world.heal_network();
        self.settle("the cluster is whole again")
    }

    /// Waits until every node is ready, and every group has a leader.
    fn settle(&mut self, what: &str) -> Outcome {
        let within = SETTLE_TIME + self.slowness.commit_time() * SETTLE_COMMITS;
        self.world.run_within(what, within, World::are_members_ready)
    }

    /// Runs errands with a new client of all nodes but `absent`.
    fn serve(
        &mut self,
        what: &str,
        absent: Option<u64>,
        errand: impl AsyncFnOnce(Errands, Client) -> Outcome + 'static,
    ) -> Outcome {
        let mut nodes = self.world.member_ids();
        nodes.retain(|node| Some(*node) != absent);
        let errands = self.errands.clone();
        let slot = self.world.spawn(&nodes, async move |client| errand(errands, client).await);
        // Each errand has a limit of its own.
        self.world.run_within(what, Duration::MAX, |world| {
            self.conditions.look(world);
            slot.borrow().is_some()
        })?;
        let outcome = slot.take().expect("it was waited for");
        outcome.map_err(|why| format!("{what}: {why}\n  {}", self.world.describe()).into())
    }
}
