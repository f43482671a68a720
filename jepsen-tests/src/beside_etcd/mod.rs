//! Phalanx and etcd under the same slow syncs and round trips.
//!
//! Both run as three processes on the same kind of mounted disk, behind the same kind of delayed link, and
//! one client drives both. A trial slows a healthy cluster, measures writes through the leader, kills the
//! leader, and measures the time to the next confirmed write.

mod etcd;
mod phalanx;
mod table;
mod writer;

pub use table::{Row, table};

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tonic::transport::Channel;

use crate::machine::{ControlledMachines, Machines as _, PageCache};
use crate::nemesis::Slowness;
use crate::net::{Namespaces, Network};

/// The nodes of each cluster.
const NODES: [u64; 3] = [1, 2, 3];
/// Writes follow each other for this long before the kill, so that the slowness is steady by then.
const STEADY_TIME: Duration = Duration::from_secs(5);
/// A write that is not confirmed in this time counts as never confirmed.
const WRITE_DEADLINE: Duration = Duration::from_secs(45);
/// The kill comes up to this much after the last write, so that it is not in step with heartbeats, ms.
const KILL_JITTER_MS: u64 = 100;

/// A system that is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum System {
    /// With the small log of all fault tests.
    Phalanx,
    /// With its defaults.
    Etcd,
}

/// What one trial has measured, ms. `None`: no write was confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trial {
    /// The median latency of writes that follow each other.
    pub write_ms: Option<u64>,
    /// From the leader's kill to the next confirmed write.
    pub recovery_ms: Option<u64>,
}

/// What differs between the systems.
trait Contender {
    /// One attempt at a write, without any retry.
    fn write(channel: Channel) -> impl Future<Output = Result<(), tonic::Status>> + Send + 'static;

    fn network(&self) -> &Network;

    /// Starts the nodes that do not run, and waits until all have caught up.
    async fn start(&mut self) -> io::Result<()>;

    /// The node that leads the group which takes the writes.
    async fn leader(&self) -> Option<u64>;

    /// Sends `kill -9` at once, and ends when the process has.
    async fn kill(&mut self, node: u64) -> io::Result<()>;
}

/// Runs trials on one cluster. This process must have namespaces of its own.
///
/// # Errors
/// When the cluster cannot be set up, or does not become healthy while it is fast.
pub async fn measure(
    system: System,
    binary: &Path,
    dir: &Path,
    slowness: Slowness,
    count: u64,
) -> io::Result<Vec<Trial>> {
    let network = Network::Namespaces(Namespaces::new(NODES.len() as u64, 0).await?);
    let data_dirs: Vec<PathBuf> = NODES.iter().map(|node| dir.join(format!("node-{node}/data"))).collect();
    let mut machines = ControlledMachines::default();
    // etcd maps its database into memory.
    machines.mount(&data_dirs, PageCache::WriteThrough)?;
    match system {
        System::Phalanx => {
            let cluster = phalanx::Phalanx::new(binary, dir, data_dirs, network)?;
            trials(cluster, &mut machines, slowness, count).await
        }
        System::Etcd => {
            trials(etcd::Etcd::new(binary, data_dirs, network), &mut machines, slowness, count).await
        }
    }
}

async fn trials(
    mut cluster: impl Contender,
    machines: &mut ControlledMachines,
    slowness: Slowness,
    count: u64,
) -> io::Result<Vec<Trial>> {
    let mut trials = Vec::new();
    for _ in 0..count {
        cluster.start().await?;
        for node in NODES {
            slowness.apply(node, machines, cluster.network()).await?;
        }
        trials.push(trial(&mut cluster).await?);
        cluster.network().heal().await?;
        machines.heal()?;
    }
    Ok(trials)
}

async fn trial<C: Contender>(cluster: &mut C) -> io::Result<Trial> {
    let mut channels = Vec::new();
    for node in NODES {
        channels.push(writer::connect(cluster.network(), node).await?);
    }
    let mut leader =
        cluster.leader().await.ok_or_else(|| io::Error::other("a healthy cluster has no leader"))?;
    let through_leader = channels[leader as usize - 1].clone();
    let write_ms = writer::steady_latency_ms(|| C::write(through_leader.clone())).await;
    // The slowness may have caused an election.
    leader = cluster.leader().await.unwrap_or(leader);
    channels.remove(leader as usize - 1);
    tokio::time::sleep(Duration::from_millis(rand::random_range(0..KILL_JITTER_MS))).await;
    let begin = Instant::now();
    // The kill is polled first, so no attempt can reach a leader that still lives.
    let (killed, confirmed) = tokio::join!(
        biased;
        cluster.kill(leader),
        writer::first_confirmation(|attempt| C::write(channels[attempt % channels.len()].clone())),
    );
    killed?;
    let recovery_ms = confirmed.map(|at| (at - begin).as_millis() as u64);
    Ok(Trial { write_ms, recovery_ms })
}
