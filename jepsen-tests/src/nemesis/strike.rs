//! Carries out faults, and heals them.

use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use phalanx_client::{Client, NodeChange};
use rand::rngs::SmallRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::shards::add_and_use;
use super::{Fault, Strike};
use crate::cluster::{Cluster, START_DEADLINE};
use crate::history::{Facts, Function, Kind, Recorder};
use crate::machine::directory::empty;
use crate::net::{LinkEnd, LinkFaults};
use crate::run::SHARDS;
use crate::survey;
use crate::workload::parts::movable_queues;

/// Deadline of the question who leads.
const ASK_DEADLINE: Duration = Duration::from_millis(800);
/// How long a rolling restart waits for a node that answers, but is not ready.
const RESTART_WAIT: Duration = Duration::from_secs(5);

/// Deadline of a queue's move, faults included.
const MOVE_DEADLINE: Duration = Duration::from_secs(60);
/// Pause before a request to the cluster is repeated.
const AGAIN: Duration = Duration::from_millis(200);
/// A node may still stop this long after a disk fault: it may need free space to do so.
const AFTERMATH: Duration = Duration::from_secs(30);
/// What `nsenter` ends with when it cannot execute a program, and when there is none.
const NOT_EXECUTABLE: i32 = 126;
const NOT_FOUND: i32 = 127;
/// Damage waits for the repair of earlier damage, for this long at most.
const REPAIR_DEADLINE: Duration = Duration::from_secs(30);

/// Strikes the cluster of a run.
pub struct Nemesis {
    /// The cluster.
    pub cluster: Cluster,
    /// Its machines.
    pub machines: Box<dyn crate::machine::Machines>,
    /// Records the faults.
    pub recorder: Recorder,
    /// A client that asks who leads.
    pub client: Client,
    /// A queue of the run.
    pub queue: String,
    /// Nodes whose disks were emptied, and must still be declared lost.
    pub lost_disks: Vec<u64>,
    /// Nodes that are drained, to leave and join again.
    pub rejoining: Vec<u64>,
    /// The servers that nodes may run.
    pub versions: Vec<PathBuf>,
    /// The ailments that have struck so far.
    pub ailments: Vec<Fault>,
}

impl Nemesis {
    pub(super) async fn leader(&self) -> Option<u64> {
        self.leader_of(&self.queue).await
    }

    pub(super) async fn leader_of(&self, queue: &str) -> Option<u64> {
        let admin = self.client.admin();
        let topology = tokio::time::timeout(ASK_DEADLINE, admin.topology(queue)).await;
        topology.ok()?.ok()?.leader_node
    }

    /// All nodes in random order, and the leader. In 60 % of the cases the leader comes first.
    async fn victims(&self, random: &mut SmallRng) -> (Vec<u64>, Option<u64>) {
        let leader = self.leader().await;
        let mut nodes: Vec<u64> = (1..=self.cluster.size()).collect();
        nodes.shuffle(random);
        if let Some(leader) = leader.filter(|_| random.random_bool(0.6)) {
            nodes.retain(|node| *node != leader);
            nodes.insert(0, leader);
        }
        (nodes, leader)
    }

    /// Begins the faults of a strike.
    ///
    /// # Errors
    /// When the machine refuses: the run shows nothing then.
    pub async fn strike(&mut self, strike: &Strike) -> io::Result<()> {
        let mut random = SmallRng::seed_from_u64(strike.seed);
        for fault in &strike.faults {
            if fault.is_ailment() {
                self.afflict(*fault, &mut random).await?;
                continue;
            }
            let (nodes, leader) = self.victims(&mut random).await;
            let majority = nodes.len() / 2 + 1;
            let victims = match fault {
                Fault::KillMajority | Fault::PauseMajority | Fault::PowerCutMajority => &nodes[..majority],
                Fault::KillAll | Fault::PowerCutAll | Fault::Restart | Fault::Upgrade | Fault::Ring => {
                    &nodes[..]
                }
                Fault::Halves => &nodes[..nodes.len() - majority],
                Fault::IsolatedLeader => &leader.map_or([nodes[0]], |leader| [leader])[..],
                _ => &nodes[..1],
            };
            self.note_fault(*fault, victims, leader);
            self.cause(*fault, victims, &nodes, &mut random, strike.duration).await?;
        }
        Ok(())
    }

    pub(super) fn note_fault(&self, fault: Fault, victims: &[u64], leader: Option<u64>) {
        let is_majority = victims.len() as u64 > self.cluster.size() / 2;
        let hit = victims.iter().any(|node| Some(*node) == leader);
        let all = is_majority && matches!(fault.kind(), "kill" | "power-cut" | "outage");
        let note =
            format!("{} {} {victims:?}{}", fault.kind(), fault.name(), if hit { " leader" } else { "" });
        let facts = Facts {
            note: Some(note),
            queue: Some(self.queue.clone()),
            node: victims.first().copied(),
            leader: hit.then_some(1),
            majority: (!is_majority).then_some(1),
            all: all.then_some(1),
            ..Facts::default()
        };
        self.recorder.note(Function::Fault, Kind::Info, facts);
    }

    async fn cause(
        &mut self,
        fault: Fault,
        victims: &[u64],
        nodes: &[u64],
        random: &mut SmallRng,
        hold: Duration,
    ) -> io::Result<()> {
        match fault {
            Fault::Kill | Fault::KillMajority | Fault::KillAll => self.kill(victims).await,
            Fault::Pause | Fault::PauseMajority => {
                victims.iter().try_for_each(|node| self.cluster.node(*node).pause())
            }
            Fault::Halves | Fault::Ring | Fault::Bridge | Fault::OneWay | Fault::IsolatedLeader => {
                let links = cuts(fault, victims, nodes, random);
                self.cluster.network().cut(&links).await
            }
            Fault::Slow => {
                let bad = LinkFaults {
                    delay_ms: random.random_range(20..150),
                    jitter_ms: 20,
                    ..LinkFaults::default()
                };
                self.cluster.network().worsen(victims[0], bad).await
            }
            Fault::Lossy => {
                let loss_percent = random.random_range(2..25);
                self.cluster
                    .network()
                    .worsen(
                        victims[0],
                        LinkFaults { delay_ms: 1, jitter_ms: 10, loss_percent, keeps_order: false },
                    )
                    .await
            }
            Fault::PowerCut | Fault::PowerCutMajority | Fault::PowerCutAll => {
                // The processes die in the middle of whatever they write.
                self.kill(victims).await?;
                for node in victims {
                    let lost = Some(self.machines.power_cut(*node, random.random())? as u64);
                    let facts = Facts { node: Some(*node), lost, ..Facts::default() };
                    self.recorder.note(Function::Damage, Kind::Info, facts);
                }
                Ok(())
            }
            Fault::SyncFails | Fault::Full => {
                for node in victims {
                    self.cluster.node(*node).excuse(hold + AFTERMATH);
                }
                self.machines.begin_disk_fault(victims[0], fault)
            }
            Fault::SlowDisk => self.machines.begin_disk_fault(victims[0], fault),
            Fault::Flip => self.flip(victims[0], random).await,
            Fault::Replace => self.lose_disk(victims[0]).await,
            Fault::Restart => self.rolling_restart(victims, false).await,
            Fault::Upgrade => self.rolling_restart(victims, true).await,
            Fault::Rejoin => self.drain(victims[0]).await,
            Fault::AddShards => {
                tokio::spawn(add_and_use(self.client.admin(), self.recorder.clone(), random.random()));
                Ok(())
            }
            Fault::Move => {
                self.move_queue(random).await;
                Ok(())
            }
            Fault::Skew => {
                let seconds = random.random_range(-600_i64..600);
                self.machines.set_clock(victims[0], seconds)
            }
            Fault::Strobe => self.strobe(victims[0], hold).await,
            ailment => Err(io::Error::other(format!("{} is an ailment", ailment.name()))),
        }
    }

    /// Makes a node's clock jump back and forth for the time `hold`.
    async fn strobe(&mut self, victim: u64, hold: Duration) -> io::Result<()> {
        let end = tokio::time::Instant::now() + hold;
        let mut is_ahead = false;
        while tokio::time::Instant::now() < end {
            is_ahead = !is_ahead;
            self.machines.set_clock(victim, if is_ahead { 300 } else { -300 })?;
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        Ok(())
    }

    /// Flips bits in the files of a node that is down. Two damaged replicas of three are more than is
    /// promised.
    async fn flip(&mut self, victim: u64, random: &mut SmallRng) -> io::Result<()> {
        if !self.is_repaired().await {
            return Ok(());
        }
        self.kill(&[victim]).await?;
        let dir = self.cluster.node(victim).data_dir().to_owned();
        let flipped = crate::machine::flip(&dir, random)?;
        let (flips, note) = (Some(flipped.len() as u64), Some(flipped.join(", ")));
        self.recorder.note(Function::Damage, Kind::Info, Facts { flips, note, ..Facts::default() });
        Ok(())
    }

    /// Empties a node's disk, which is declared lost when the network is healed. As with damage, this is done
    /// to one replica of a group at a time.
    pub(super) async fn lose_disk(&mut self, victim: u64) -> io::Result<()> {
        if !self.is_repaired().await {
            return Ok(());
        }
        self.kill(&[victim]).await?;
        empty(self.cluster.node(victim).data_dir())?;
        self.lost_disks.push(victim);
        let note = Some("the disk is empty".to_owned());
        self.recorder.note(
            Function::Damage,
            Kind::Info,
            Facts { node: Some(victim), note, ..Facts::default() },
        );
        Ok(())
    }

    pub(super) async fn kill(&mut self, victims: &[u64]) -> io::Result<()> {
        for node in victims {
            self.cluster.node(*node).send_kill()?;
        }
        for node in victims {
            self.cluster.node(*node).kill().await?;
        }
        Ok(())
    }

    pub(super) async fn is_repaired(&self) -> bool {
        let (addresses, copies) = (self.cluster.addresses(), self.cluster.copies());
        survey::wait_healthy(&self.client, &addresses, copies, REPAIR_DEADLINE).await
    }

    /// Moves a node's replicas to others. It leaves and joins again when the network is healed.
    async fn drain(&mut self, victim: u64) -> io::Result<()> {
        if self.is_repaired().await
            && self.client.admin().change_node(victim, NodeChange::Drain).await.is_ok()
        {
            self.rejoining.push(victim);
        }
        Ok(())
    }

    /// Lets a drained node leave the cluster, and join it as a new one. A node that cannot be drained in time
    /// stays.
    async fn rejoin(&mut self, node: u64) -> io::Result<()> {
        let admin = self.client.admin();
        let begin = Instant::now();
        loop {
            let status = admin.status().await;
            let row = status.iter().flat_map(|status| &status.nodes).find(|row| row.node == node);
            if row.is_some_and(|row| row.state == "drained") {
                break;
            }
            if begin.elapsed() > REPAIR_DEADLINE {
                return admin.change_node(node, NodeChange::Resume).await.map_err(io::Error::other);
            }
            tokio::time::sleep(AGAIN).await;
        }
        self.cluster.node(node).stop().await?;
        admin.change_node(node, NodeChange::Remove).await.map_err(io::Error::other)?;
        empty(self.cluster.node(node).data_dir())?;
        let peers = self.cluster.peers_of(node);
        self.cluster.node(node).set_environment("PHALANX_CLUSTER_JOIN", peers);
        self.cluster.start(node)?;
        self.cluster.wait_ready(node, START_DEADLINE).await?;
        self.recorder.note(Function::Rejoined, Kind::Ok, Facts { node: Some(node), ..Facts::default() });
        Ok(())
    }

    /// Moves some queue or topic to some shard while the other faults strike. The history says how that
    /// ended.
    async fn move_queue(&self, random: &mut SmallRng) {
        let admin = self.client.admin();
        let queues = tokio::time::timeout(ASK_DEADLINE, movable_queues(&admin)).await;
        let mut names: Vec<String> = queues.into_iter().flatten().flatten().collect();
        let topics = tokio::time::timeout(ASK_DEADLINE, admin.list_topics()).await;
        names.extend(topics.into_iter().flatten().flatten().map(|topic| topic.name));
        if names.is_empty() {
            return;
        }
        let name = names.swap_remove(random.random_range(0..names.len()));
        let (recorder, shard) = (self.recorder.clone(), random.random_range(1..=SHARDS));
        tokio::spawn(async move {
            let moved = tokio::time::timeout(MOVE_DEADLINE, admin.move_queue(&name, shard)).await;
            let (kind, note) = match moved {
                Ok(Ok(())) => (Kind::Ok, format!("to shard {shard}")),
                Ok(Err(error)) => (Kind::Fail, error.to_string()),
                Err(_) => (Kind::Info, "it takes long".to_owned()),
            };
            recorder.note(
                Function::Move,
                kind,
                Facts { queue: Some(name), note: Some(note), ..Facts::default() },
            );
        });
    }

    /// Restarts nodes one after the other. With `changes`, each comes back with another version than it had.
    async fn rolling_restart(&mut self, nodes: &[u64], changes: bool) -> io::Result<()> {
        for node in nodes {
            self.cluster.node(*node).stop().await?;
            let other = self.versions.iter().find(|version| *version != self.cluster.node(*node).binary());
            if let Some(other) = other.filter(|_| changes) {
                self.cluster.node(*node).set_binary(other);
            }
            self.cluster.start(*node)?;
            self.wait_restarted(*node).await?;
        }
        Ok(())
    }

    /// Waits until a node is ready. Another fault of the strike may keep it from its peers, and so from being
    /// ready: then it is enough that it answers clients.
    async fn wait_restarted(&mut self, node: u64) -> io::Result<()> {
        let address = self.cluster.addresses().swap_remove(node as usize - 1);
        let begin = Instant::now();
        while let Err(error) = self.cluster.wait_ready(node, RESTART_WAIT).await {
            if self.client.admin().status_at(&address).await.is_ok() {
                break;
            }
            if begin.elapsed() > START_DEADLINE {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Declares a node's disk lost, as an operator would, until the cluster has accepted it.
    async fn declare_disk_lost(&self, node: u64) -> io::Result<()> {
        let begin = Instant::now();
        while let Err(error) = self.client.admin().change_node(node, NodeChange::Replace).await {
            if begin.elapsed() > REPAIR_DEADLINE {
                return Err(io::Error::other(format!(
                    "the disk of node {node} could not be given up: {error}"
                )));
            }
            tokio::time::sleep(AGAIN).await;
        }
        Ok(())
    }

    /// Starts the nodes whose disks were emptied.
    pub(super) async fn replace_lost_disks(&mut self) -> io::Result<()> {
        for id in std::mem::take(&mut self.lost_disks) {
            self.declare_disk_lost(id).await?;
            self.cluster.start(id)?;
        }
        Ok(())
    }

    /// Notes nodes that have ended by themselves, and starts them again, as a supervisor does.
    ///
    /// # Errors
    /// When one cannot be started.
    pub fn supervise(&mut self) -> io::Result<()> {
        for id in 1..=self.cluster.size() {
            let node = self.cluster.node(id);
            let Some(status) = node.take_exit() else { continue };
            // As in a shell, these codes say that the program could not be executed. That says nothing about
            // a node.
            if matches!(status.code(), Some(NOT_EXECUTABLE | NOT_FOUND)) {
                return Err(io::Error::other(format!("node {id}: the server cannot be executed: {status}")));
            }
            let facts = Facts {
                node: Some(id),
                planned: node.is_excused().then_some(1),
                note: Some(status.to_string()),
                ..Facts::default()
            };
            self.recorder.note(Function::Exit, Kind::Info, facts);
            self.cluster.start(id)?;
        }
        Ok(())
    }

    /// Ends all faults: network and disks are repaired, and all processes run.
    ///
    /// # Errors
    /// When the machine refuses.
    pub async fn heal(&mut self) -> io::Result<()> {
        self.cluster.network().heal().await?;
        self.machines.heal()?;
        for id in 1..=self.cluster.size() {
            self.cluster.node(id).resume()?;
            if !self.lost_disks.contains(&id) {
                self.cluster.start(id)?;
            }
        }
        self.replace_lost_disks().await?;
        for id in std::mem::take(&mut self.rejoining) {
            self.rejoin(id).await?;
        }
        self.recorder.note(Function::Heal, Kind::Info, Facts::default());
        Ok(())
    }
}

/// The links that a partition cuts.
fn cuts(fault: Fault, victims: &[u64], nodes: &[u64], random: &mut SmallRng) -> Vec<(LinkEnd, LinkEnd)> {
    let both = |a: LinkEnd, b: LinkEnd| [(a, b), (b, a)];
    let rest: Vec<u64> = nodes.iter().copied().filter(|node| !victims.contains(node)).collect();
    let mut links = Vec::new();
    match fault {
        Fault::Ring => {
            // Each node reaches only its neighbours. Of three nodes, one pair does not reach each other.
            let count = nodes.len();
            for a in 0..count {
                for b in a + 1..count {
                    let apart = (b - a).min(count - (b - a));
                    if apart > count / 4 + usize::from(count >= 3) || (count == 3 && (a, b) == (0, 1)) {
                        links.extend(both(LinkEnd::Node(nodes[a]), LinkEnd::Node(nodes[b])));
                    }
                }
            }
        }
        Fault::Bridge => {
            let (bridge, others) = (nodes[0], &nodes[1..]);
            let (left, right) = others.split_at(others.len() / 2);
            debug_assert!(!left.contains(&bridge) && !right.contains(&bridge));
            for a in left {
                links.extend(right.iter().flat_map(|b| both(LinkEnd::Node(*a), LinkEnd::Node(*b))));
            }
        }
        Fault::OneWay => {
            let hears = random.random_bool(0.5);
            for other in rest.iter().map(|node| LinkEnd::Node(*node)) {
                let victim = LinkEnd::Node(victims[0]);
                links.push(if hears { (victim, other) } else { (other, victim) });
            }
        }
        _ => {
            for victim in victims.iter().map(|node| LinkEnd::Node(*node)) {
                links.extend(rest.iter().flat_map(|other| both(victim, LinkEnd::Node(*other))));
                if fault == Fault::IsolatedLeader && random.random_bool(0.5) {
                    links.extend(both(victim, LinkEnd::Clients));
                }
            }
        }
    }
    links
}
