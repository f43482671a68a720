//! Fail-over trials: one cluster, and its leader struck again and again.
//!
//! A trial is measured from just before the strike to the next confirmed send. Several clients send one
//! message after the other. What is confirmed within [`IN_TRANSIT`] of the strike may have been confirmed by
//! the old leader, and does not count. Before each trial, clients pause until all replicas are level.

use std::sync::Arc;
use std::time::{Duration, Instant};

use phalanx_client::{Client, QueueSettings};
use tokio::sync::{RwLock, watch};
use tokio::task::JoinSet;

use super::{Settings, Watch, conclude, finish, or_interrupted, prepare_dir, setup};
use crate::check::CheckResults;
use crate::cluster::START_DEADLINE;
use crate::history::{Facts, Function, Kind, Recorder};
use crate::nemesis::Nemesis;
use crate::net::LinkEnd;
use crate::survey;
use crate::workload::client::{AbandonedAttempts, LONGEST_DEADLINE, RecordedCalls, connect};
use crate::workload::{Clients, SharedContext, consume_all};

/// The queue whose leader is struck.
const QUEUE: &str = "failover";
/// Number of clients that send.
const SENDERS: u64 = 6;
/// Pause between two messages of a client.
const SEND_INTERVAL: Duration = Duration::from_millis(10);
/// Pause before each strike.
const WARM_UP: Duration = Duration::from_millis(700);
/// An answer that comes this soon after a strike was already in transit.
const IN_TRANSIT: Duration = Duration::from_millis(50);
/// A trial in which nothing is confirmed for this long has failed.
const TRIAL_DEADLINE: Duration = Duration::from_secs(30);
/// How often the history is checked for a confirmed send. The time of the send is taken from the history.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Pause between the first confirmation and the healing.
const HEAL_DELAY: Duration = Duration::from_millis(300);
/// Deadline of a send with all its repetitions. No send reaches it, and ends with an unknown outcome, within
/// a trial.
const SEND_DEADLINE: Duration = Duration::from_secs(60);

/// What strikes the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum LeaderFault {
    /// Drop its packets to other nodes and to clients. Packets of clients still reach it.
    Isolate,
    /// `kill -9`.
    Kill,
}

impl LeaderFault {
    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Isolate => "isolate",
            Self::Kill => "kill",
        }
    }

    /// The 99th percentile must not exceed this.
    pub fn bound(self) -> Duration {
        match self {
            Self::Isolate => Duration::from_secs(2),
            Self::Kill => Duration::from_millis(500),
        }
    }
}

/// The settings of the trials.
#[derive(Clone, Debug)]
pub struct FailoverSettings {
    /// Settings of the cluster.
    pub settings: Settings,
    /// What strikes the leader.
    pub fault: LeaderFault,
    /// Number of trials.
    pub trials: u64,
    /// The clients' stall timeout: a call leaves a node that owes it an answer for twice as long.
    pub stall: Duration,
}

/// One trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trial {
    /// The leader that was struck.
    pub node: u64,
    /// From the strike to the next confirmed send; `None`: nothing was confirmed.
    pub took: Option<Duration>,
}

/// Runs the trials, and writes what [`super::run`] writes. Returns the trials so far if it is interrupted.
///
/// # Errors
/// When nothing could be written.
pub async fn failover(
    order: &FailoverSettings,
    watch: &mut dyn Watch,
    interrupted: impl Future<Output = ()>,
) -> Result<(Vec<Trial>, CheckResults), String> {
    prepare_dir(&order.settings)?;
    let recorder = Recorder::default();
    let mut trials = Vec::new();
    watch.tell(Duration::ZERO, 0, 0, 0, "starting");
    let outcome = or_interrupted(act(order, &recorder, &mut trials, watch), interrupted).await;
    let results = conclude(&order.settings.dir, &recorder, outcome)?;
    Ok((trials, results))
}

/// The cluster, and a gate that lets its clients send while nobody holds it.
struct TrialCluster {
    nemesis: Nemesis,
    /// A client with long deadlines, for questions.
    client: Client,
    gate: Arc<RwLock<()>>,
}

async fn act(
    order: &FailoverSettings,
    recorder: &Recorder,
    trials: &mut Vec<Trial>,
    watch: &mut dyn Watch,
) -> Result<(), String> {
    let (cluster, machines) = setup::build(&order.settings).await?;
    let addresses = cluster.addresses();
    let client = connect(&addresses, LONGEST_DEADLINE, false).map_err(|error| error.to_string())?;
    let (queue, recorder) = (QUEUE.to_owned(), recorder.clone());
    let (recorder_, client_) = (recorder.clone(), client.clone());
    let nemesis = Nemesis {
        cluster,
        machines,
        recorder: recorder_,
        client: client_,
        queue,
        lost_disks: Vec::new(),
        rejoining: Vec::new(),
        ailments: Vec::new(),
        versions: Vec::new(),
    };
    let mut cluster_under_test = TrialCluster { nemesis, client, gate: Arc::default() };
    let started = cluster_under_test.nemesis.cluster.start_all().await;
    started.map_err(|error| format!("the cluster does not start: {error}"))?;
    let made = cluster_under_test.client.admin().create_queue(QUEUE, QueueSettings::default()).await;
    made.map_err(|error| format!("queue {QUEUE}: {error}"))?;
    let class = Facts { note: Some("plain".to_owned()), queue: Some(QUEUE.to_owned()), ..Facts::default() };
    recorder.note(Function::Queue, Kind::Info, class);
    let (stop, stopped) = watch::channel(false);
    let mut senders = cluster_under_test.send(order, &recorder, &stopped)?;
    let shared = SharedContext {
        addresses,
        recorder: recorder.clone(),
        stop: stopped,
        send_interval: SEND_INTERVAL,
        cli: order.settings.cli.clone(),
        dir: order.settings.dir.clone(),
    };
    let mut consumers = Clients::new(shared, order.settings.seed);
    (0..2).try_for_each(|_| consumers.add(QUEUE, consume_all))?;
    let begin = Instant::now();
    for number in 0..order.trials {
        let (events, confirmed) = recorder.counts();
        watch.tell(begin.elapsed(), events, confirmed, number, order.fault.name());
        trials.push(cluster_under_test.trial(order.fault).await?);
    }
    recorder.note(Function::Healed, Kind::Info, Facts::default());
    watch.tell(begin.elapsed(), recorder.counts().0, recorder.counts().1, order.trials, "draining");
    finish::wait_for_leaders(&mut cluster_under_test.nemesis, &cluster_under_test.client).await;
    stop.send_replace(true);
    while let Some(sender) = senders.join_next().await {
        sender.map_err(|error| format!("a client of the test: {error}"))?;
    }
    consumers.join().await?;
    finish::finish(&mut cluster_under_test.nemesis, &cluster_under_test.client).await
}

impl TrialCluster {
    /// Starts the clients that send.
    fn send(
        &self,
        order: &FailoverSettings,
        recorder: &Recorder,
        stopped: &watch::Receiver<bool>,
    ) -> Result<JoinSet<()>, String> {
        let mut senders = JoinSet::new();
        let addresses = self.nemesis.cluster.addresses();
        for number in 0..SENDERS {
            let mut ordered = addresses.clone();
            ordered.rotate_left(number as usize % addresses.len());
            let builder = Client::builder().addresses(ordered).request_deadline(SEND_DEADLINE);
            let client = builder.stall_timeout(order.stall).build().map_err(|error| error.to_string())?;
            let (recorder, queue) = (recorder.clone(), QUEUE.to_owned());
            let calls =
                RecordedCalls { recorder, queue, holder: number, abandoned: AbandonedAttempts::default() };
            let (gate, stopped) = (self.gate.clone(), stopped.clone());
            senders.spawn(async move {
                while !*stopped.borrow() {
                    let open = gate.read().await;
                    let value = calls.recorder.fresh_value();
                    calls.send(&client, value.to_string().into(), value, Facts::default(), None).await;
                    drop(open);
                    tokio::time::sleep(SEND_INTERVAL).await;
                }
            });
        }
        Ok(senders)
    }

    async fn trial(&mut self, blow: LeaderFault) -> Result<Trial, String> {
        self.make_level().await?;
        tokio::time::sleep(WARM_UP).await;
        let node = self.leader().await?;
        let recorder = self.nemesis.recorder.clone();
        let kind = if blow == LeaderFault::Kill { "kill kill" } else { "partition isolated-leader" };
        let facts = Facts {
            note: Some(format!("{kind} [{node}] leader")),
            queue: Some(QUEUE.to_owned()),
            node: Some(node),
            leader: Some(1),
            majority: Some(1),
            ..Facts::default()
        };
        let struck_ns = recorder.now_ns();
        recorder.note(Function::Fault, Kind::Info, facts);
        self.strike(blow, node).await.map_err(|error| format!("node {node} cannot be struck: {error}"))?;
        let counts_from_ns = recorder.now_ns() + IN_TRANSIT.as_nanos() as u64;
        let begin = Instant::now();
        let confirmed_ns = loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let confirmed = recorder.confirmed_since(counts_from_ns);
            if confirmed.is_some() || begin.elapsed() >= TRIAL_DEADLINE {
                break confirmed;
            }
        };
        tokio::time::sleep(HEAL_DELAY).await;
        self.nemesis.heal().await.map_err(|error| format!("node {node} cannot be healed: {error}"))?;
        let took = confirmed_ns.map(|ns| Duration::from_nanos(ns - struck_ns));
        Ok(Trial { node, took })
    }

    async fn strike(&mut self, blow: LeaderFault, node: u64) -> std::io::Result<()> {
        let cluster = &mut self.nemesis.cluster;
        if blow == LeaderFault::Kill {
            cluster.node(node).send_kill()?;
            return cluster.node(node).kill().await;
        }
        let others = (1..=cluster.size()).filter(|other| *other != node).map(LinkEnd::Node);
        let mut links = vec![(LinkEnd::Node(node), LinkEnd::Clients)];
        links.extend(others.flat_map(|other| [(LinkEnd::Node(node), other), (other, LinkEnd::Node(node))]));
        cluster.network().cut(&links).await
    }

    /// Pauses the clients until all nodes serve and all replicas are level.
    async fn make_level(&mut self) -> Result<(), String> {
        let gate = self.gate.clone();
        let closed = gate.write().await;
        self.nemesis.supervise().map_err(|error| error.to_string())?;
        let cluster = &mut self.nemesis.cluster;
        for id in 1..=cluster.size() {
            cluster.wait_ready(id, START_DEADLINE).await.map_err(|error| error.to_string())?;
        }
        let (_, level) =
            survey::wait_level(&self.client, &cluster.addresses(), cluster.copies(), START_DEADLINE).await;
        drop(closed);
        if level { Ok(()) } else { Err(format!("replicas are not level after {START_DEADLINE:?}")) }
    }

    async fn leader(&self) -> Result<u64, String> {
        let begin = Instant::now();
        while begin.elapsed() < START_DEADLINE {
            // Asks the queue's shard itself: what other nodes believe may be old.
            if let Ok(info) = self.client.admin().queue_info(QUEUE).await {
                return Ok(info.leader_node);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(format!("{QUEUE} has no leader for {START_DEADLINE:?}"))
    }
}
