//! A cluster of real nodes on a simulated network of either kind, with simulated disks and clocks.
//!
//! The world advances simulated time, samples the replicas, carries out faults, and starts and ends
//! processes. A process that reports a fatal error, or whose machine has lost power, is ended at the end of
//! that step.

mod clock;
mod disk_sizes;
mod faults;
mod flipped_bits;
mod host;
mod inspect;
mod regions;
mod sleep;
mod slow;

pub use host::{Setup, SimMachine};

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use phalanx_storage::fail_point::FailPoint;
use turmoil::Sim;

use phalanx_state_machine::command::NodeState as Life;

use self::host::AdminCommand;
use crate::determinism;
use crate::history::{EventKind, Recorder, Replica};
use crate::mix::Feature;
use crate::net::{HostNetwork, LATENCY_MAX, LATENCY_MIN, Network, Routes, Transport};
use crate::slowness::Slowness;
use crate::trace;

/// Interval between two samples of the replicas.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(25);
/// Interval between two attempts to change the state of a node in the catalog.
const REQUEST_INTERVAL: Duration = Duration::from_millis(400);
/// A process that ended by itself is started again after this time.
const RESTART_AFTER: Duration = Duration::from_millis(500);

/// What the first panic of this process said, and where.
static FIRST_PANIC: OnceLock<String> = OnceLock::new();

/// Keeps the first panic for the report: later ones are only its consequences.
fn remember_panics() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let _ = FIRST_PANIC.set(panic.to_string());
        before(panic);
    }));
}

/// A cluster, its network and its clients.
pub struct World {
    sim: Sim<'static>,
    network: Box<dyn Network>,
    /// The members of the cluster, then its standbys, then an empty cluster.
    nodes: Vec<SimMachine>,
    member_count: usize,
    standby_count: usize,
    /// The places in `nodes` of the cluster that the clients use.
    serving: Range<usize>,
    routes: Routes,
    are_regions_parted: bool,
    /// See [`Self::size_disks`].
    disk_bytes: Option<u64>,
    /// Nodes whose free space a fault decides.
    limited_disks: BTreeSet<u64>,
    /// What the samples have shown of the operator's actions.
    seen: BTreeSet<Feature>,
    is_up: Vec<bool>,
    recorder: Recorder,
    clients: Vec<String>,
    clients_left: Arc<AtomicUsize>,
    /// Links that a partition cuts: from which host, and to which.
    cuts: Vec<(String, String)>,
    slowness: Slowness,
    next_sample: Duration,
    sleep: sleep::SleepWatch,
    last_samples: BTreeMap<(u64, u64), Replica>,
    /// Machines whose power fails during one of their next writes, and the time at which it fails in any
    /// case.
    failing_power: BTreeMap<u64, Duration>,
    /// Nodes that may stop by themselves, and why.
    excused_stops: BTreeMap<u64, &'static str>,
    /// The bits that have flipped in the files of each node.
    flipped_bits: BTreeMap<u64, flipped_bits::FlippedBits>,
    /// How often a replica has started from page indexes.
    indexed_starts: u64,
    /// The segments that members had adopted when their disks shrank.
    adopted_before_shrinking: u64,
    /// Nodes that are kept down.
    is_kept_down: Vec<bool>,
    /// The fail point at which processes end.
    fail_point: Option<FailPointState>,
    /// When to start a process that ended by itself.
    restarts: BTreeMap<u64, Duration>,
    /// States that nodes are to get, and do not have in the catalog yet.
    wanted_states: BTreeMap<u64, Life>,
    next_request: Duration,
}

impl World {
    /// Creates machines with empty disks, and starts them.
    pub fn new(seed: u64, setup: &Setup, transport: Transport, recorder: Recorder) -> Self {
        #[expect(clippy::assertions_on_constants, reason = "other tests must still compile without the flag")]
        {
            assert!(
                cfg!(tokio_unstable),
                "a seed repeats its run only with `--cfg tokio_unstable`. RUSTFLAGS replaces the flags of \
                 .cargo/config.toml: add that flag to it, or unset it"
            );
        }
        remember_panics();
        let mut sim = turmoil::Builder::new()
            .rng_seed(seed)
            .simulation_duration(Duration::from_secs(3_600))
            .tick_duration(transport.tick())
            .min_message_latency(LATENCY_MIN)
            .max_message_latency(LATENCY_MAX)
            .tcp_capacity(65_536)
            .enable_random_order()
            .build();
        let mut network = transport.network(seed);
        let machine = |id| SimMachine::new(id, setup, seed, network.as_mut());
        let machine_count = setup.members() + setup.standbys + u64::from(setup.empty_cluster_shards > 0);
        let nodes: Vec<SimMachine> = (1..=machine_count).map(machine).collect();
        for machine in &nodes {
            let machine = machine.clone();
            sim.host(machine.name(), move || machine.clone().run());
        }
        let mut up = vec![true; nodes.len()];
        let spare = setup.has_spare.then_some(setup.members());
        for id in spare.into_iter().chain((setup.empty_cluster_shards > 0).then_some(machine_count)) {
            let machine = &nodes[id as usize - 1];
            sim.crash(machine.name());
            machine.killed();
            up[id as usize - 1] = false;
        }
        Self {
            sim,
            network,
            nodes,
            member_count: setup.members() as usize,
            standby_count: setup.standbys as usize,
            serving: 0..setup.members() as usize,
            routes: Routes::default(),
            are_regions_parted: false,
            disk_bytes: None,
            limited_disks: BTreeSet::new(),
            seen: BTreeSet::new(),
            is_kept_down: up.iter().map(|up| !up).collect(),
            is_up: up,
            recorder,
            clients: Vec::new(),
            clients_left: Arc::default(),
            cuts: Vec::new(),
            sleep: sleep::SleepWatch::new(&setup.raft),
            slowness: Slowness::default(),
            next_sample: Duration::ZERO,
            last_samples: BTreeMap::new(),
            failing_power: BTreeMap::new(),
            excused_stops: BTreeMap::new(),
            flipped_bits: BTreeMap::new(),
            indexed_starts: 0,
            adopted_before_shrinking: 0,
            fail_point: None,
            restarts: BTreeMap::new(),
            wanted_states: BTreeMap::new(),
            next_request: Duration::ZERO,
        }
    }

    fn members(&self) -> &[SimMachine] {
        &self.nodes[..self.member_count]
    }

    /// Takes no more samples: what follows is not the history of one cluster.
    pub fn stop_sampling(&mut self) {
        self.next_sample = Duration::MAX;
        self.sleep.forget_orphans();
    }

    /// Gives every machine a defect, from now on.
    pub fn add_defect(&mut self, betrayal: MachineDefect) {
        for machine in &self.nodes {
            match betrayal {
                MachineDefect::LyingDisk => machine.disk.lie_about_syncs(),
                MachineDefect::JumpingClock => machine.wall.move_monotonic(),
            }
        }
    }

    /// Asks for the wanted states of nodes until the catalog has them, as an operator would.
    fn request_states(&mut self) {
        if self.wanted_states.is_empty() || self.now() < self.next_request {
            return;
        }
        self.next_request = self.now() + REQUEST_INTERVAL;
        for (node, life) in self.wanted_states.clone() {
            let rows = self.members().iter().filter_map(SimMachine::node).filter_map(|state| {
                state.catalog().group.read(|machine| machine.catalog_state()?.node(node).cloned())
            });
            let rows: Vec<_> = rows.collect();
            if rows.iter().any(|row| row.state() == life) {
                self.wanted_states.remove(&node);
                if life == Life::Lost {
                    self.start_node(node);
                }
            } else if let Some(row) = rows.first() {
                // More than one of these commands may succeed, and late.
                for machine in self.members().iter().filter(|machine| machine.node().is_some()) {
                    machine.send_command(AdminCommand::Change(node, life, row.disk_id));
                }
            }
        }
    }

    /// Addresses of all members, for clients.
    pub fn addresses(&self) -> Vec<String> {
        self.members().iter().map(SimMachine::address).collect()
    }

    pub fn address_of(&self, node: u64) -> String {
        self.nodes[node as usize - 1].address()
    }

    /// Hosts of clients so far.
    pub fn client_count(&self) -> usize {
        self.clients.len()
    }

    /// The network as the host of a client sees it.
    pub fn host_network(&mut self, host: &str) -> Arc<dyn HostNetwork> {
        self.network.host_network(host)
    }

    /// What happened to messages so far, by kind.
    pub fn event_counts(&self) -> BTreeMap<&'static str, u64> {
        self.network.event_counts()
    }

    /// Runs `client` on a host of its own.
    pub fn client(&mut self, name: &str, client: impl Future<Output = ()> + 'static) {
        self.clients.push(name.to_owned());
        let left = Arc::clone(&self.clients_left);
        left.fetch_add(1, Relaxed);
        self.sim.client(name, async move {
            client.await;
            left.fetch_sub(1, Relaxed);
            Ok(())
        });
    }

    /// Whether all clients have ended.
    pub fn clients_are_done(&self) -> bool {
        self.clients_left.load(Relaxed) == 0
    }

    /// Simulated time.
    pub fn now(&self) -> Duration {
        self.sim.elapsed()
    }

    /// Advances simulated time by one step.
    ///
    /// # Errors
    /// The first panic, or why a host ended.
    pub fn step(&mut self) -> Result<(), String> {
        self.network.step(self.sim.elapsed());
        let stepped = catch_unwind(AssertUnwindSafe(|| self.sim.step()));
        determinism::set_now_ns(u64::try_from(self.sim.elapsed().as_nanos()).unwrap_or(u64::MAX));
        match stepped {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => return Err(format!("a host ended: {error}")),
            Err(_) => return Err(FIRST_PANIC.get().cloned().unwrap_or_else(|| "a task panicked".to_owned())),
        }
        self.end_failed_processes();
        if self.now() >= self.next_sample {
            self.next_sample = self.now() + SAMPLE_INTERVAL;
            self.sample_replicas();
            self.sample_sleepers();
            self.request_shards();
            self.request_states();
            self.measure_disks();
        }
        Ok(())
    }

    /// Ends processes that have failed or lost power, and starts those that are due for a restart.
    fn end_failed_processes(&mut self) {
        for at in 0..self.nodes.len() {
            let id = at as u64 + 1;
            if !self.is_up[at] {
                continue;
            }
            let patience_is_over = self.failing_power.get(&id).is_some_and(|until| *until <= self.now());
            if self.nodes[at].disk.is_without_power()
                && !self.failing_power.contains_key(&id)
                && self.fail_point.is_some()
            {
                self.end_at_fail_point(id);
                continue;
            }
            if self.nodes[at].disk.is_without_power() || patience_is_over {
                self.end(id, ProcessEnd::PowerCut);
                continue;
            }
            let (fatal, refused) = {
                let telling = self.nodes[at].process.lock();
                (telling.fatal.clone(), telling.refused.clone())
            };
            if let Some(why) = fatal.or(refused) {
                let planted = self.excused_stops.remove(&id);
                self.recorder.add(EventKind::Stopped { node: id, why, planted });
                self.end(id, ProcessEnd::Kill);
                if !self.is_kept_down[at] {
                    self.restarts.insert(id, self.now() + RESTART_AFTER);
                }
            }
        }
        let due: Vec<u64> =
            self.restarts.iter().filter(|(_, at)| **at <= self.now()).map(|(id, _)| *id).collect();
        for id in due {
            self.restarts.remove(&id);
            self.start_node(id);
        }
    }

    fn end(&mut self, id: u64, how: ProcessEnd) {
        let at = id as usize - 1;
        if !self.is_up[at] {
            return;
        }
        let machine = self.nodes[at].clone();
        trace::record(&format!("{how:?} {}", machine.name()));
        if how == ProcessEnd::PowerCut {
            // A machine that loses power closes no connection. Its peers just hear nothing more.
            self.cut_off(id);
        }
        self.network.process_ends(&machine.name());
        self.sim.crash(machine.name());
        match how {
            ProcessEnd::Kill => machine.killed(),
            ProcessEnd::PowerCut => machine.power_failed(),
        }
        self.inspect_value_log(id);
        self.failing_power.remove(&id);
        self.is_up[at] = false;
    }

    /// Ends the process on node `id`, which has reached the fail point. Only one process ends there at a
    /// time.
    fn end_at_fail_point(&mut self, id: u64) {
        let Some(ambush) = &mut self.fail_point else { return };
        ambush.hits += 1;
        ambush.is_armed = false;
        let how = ambush.how;
        let detail = format!("node {id}, {how:?}");
        self.recorder.add(EventKind::Fault { kind: "fail point", detail });
        self.end(id, how);
        if !self.is_kept_down[id as usize - 1] {
            self.restarts.insert(id, self.now() + RESTART_AFTER);
        }
        for machine in &self.nodes {
            machine.disk.heal();
        }
    }

    fn start_node(&mut self, id: u64) {
        let at = id as usize - 1;
        self.is_kept_down[at] = false;
        if !self.is_up[at] {
            self.is_up[at] = true;
            self.reconnect(id);
            self.sim.bounce(self.nodes[at].name());
        }
    }

    /// The next process that reaches `point` ends there; each passes it `passes` times before.
    pub fn arm_fail_point(&mut self, point: FailPoint, how: ProcessEnd, mut passes: impl FnMut() -> u64) {
        let hits = self.fail_point.as_ref().map_or(0, |ambush| ambush.hits);
        self.fail_point = Some(FailPointState { how, is_armed: true, hits });
        for machine in &self.nodes {
            machine.disk.end_process_at(point, passes());
        }
    }

    /// Whether no fail point is armed and no restart is due.
    pub fn can_arm_fail_point(&self) -> bool {
        self.fail_point.as_ref().is_none_or(|ambush| !ambush.is_armed) && self.restarts.is_empty()
    }

    /// Number of processes that have ended at the fail point.
    pub fn fail_point_hits(&self) -> u64 {
        self.fail_point.as_ref().map_or(0, |ambush| ambush.hits)
    }
}

/// A defect of disks or clocks that no node can survive. It shows that the rules notice one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MachineDefect {
    /// Disks answer syncs and do nothing.
    LyingDisk,
    /// Monotonic clocks jump with the wall clock.
    JumpingClock,
}

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessEnd {
    /// What it wrote stays.
    Kill,
    /// What it did not sync is lost.
    PowerCut,
}

/// Processes end at a fail point, one after the other.
#[derive(Debug)]
struct FailPointState {
    how: ProcessEnd,
    is_armed: bool,
    hits: u64,
}
