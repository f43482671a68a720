//! A Phalanx cluster of three `phalanx server` processes.

use std::path::{Path, PathBuf};
use std::time::Instant;

use phalanx_local_cluster::{ClusterOptions, LocalCluster, Ports};
use tokio::process::Command;

use super::{ClientOptions, RunPaths, System};
use crate::target::Phalanx;
use crate::{Error, disk, limits};

/// A cluster for one run.
#[derive(Debug)]
pub struct PhalanxCluster {
    cluster: LocalCluster,
    version: String,
    pids: Vec<Option<u32>>,
    data_dirs: Vec<PathBuf>,
    addresses: Vec<String>,
}

impl From<phalanx_local_cluster::Error> for Error {
    fn from(error: phalanx_local_cluster::Error) -> Self {
        Self::failed("phalanx", error)
    }
}

impl PhalanxCluster {
    /// Starts the nodes. `sections` has what to add to the configuration of each.
    pub(super) async fn start_with(paths: &RunPaths, sections: Vec<String>) -> Result<Self, Error> {
        let version = version(&paths.phalanx).await?;
        let options = ClusterOptions {
            nodes: limits::NODES,
            ports: Ports::Free,
            ..ClusterOptions::new(&paths.phalanx, &paths.dir)
        };
        let mut cluster = LocalCluster::prepare(&options)?;
        for (node, section) in cluster.nodes().iter().zip(sections) {
            let path = node.config_path();
            let config = std::fs::read_to_string(&path).map_err(Error::file(&path))?;
            std::fs::write(&path, format!("{config}\n{section}")).map_err(Error::file(&path))?;
        }
        cluster.nodes().iter_mut().try_for_each(|node| node.spawn())?;
        cluster.wait_ready(limits::START_DEADLINE).await?;
        let data_dirs: Vec<PathBuf> = cluster.nodes().iter().map(|node| node.data_dir()).collect();
        wait_until_files_settle(&data_dirs).await?;
        Ok(Self {
            version,
            pids: cluster.nodes().iter().map(|node| node.pid()).collect(),
            data_dirs,
            addresses: cluster.addresses(),
            cluster,
        })
    }
}

impl System for PhalanxCluster {
    type Target = Phalanx;

    async fn start(paths: &RunPaths) -> Result<Self, Error> {
        Self::start_with(paths, Vec::new()).await
    }

    fn version(&self) -> &str {
        &self.version
    }

    fn pids(&self) -> Vec<Option<u32>> {
        self.pids.clone()
    }

    fn data_dirs(&self) -> Vec<PathBuf> {
        self.data_dirs.clone()
    }

    async fn connect(&self, _options: ClientOptions) -> Result<Phalanx, Error> {
        // The client handles dead nodes by itself.
        Ok(Phalanx::connect(self.addresses.clone()).await?)
    }

    async fn leader(&self, target: &Phalanx, queue: &str) -> Result<Option<usize>, Error> {
        let leader = target.client().admin().queue_info(queue).await?.leader_node;
        Ok(usize::try_from(leader).ok().and_then(|leader| leader.checked_sub(1)))
    }

    async fn kill(&mut self, node: usize) -> Result<(), Error> {
        self.pids[node] = None;
        Ok(self.cluster.node(node as u64 + 1).kill().await?)
    }

    async fn stop(mut self) -> Result<(), Error> {
        Ok(self.cluster.stop().await?)
    }
}

/// Waits until the files have stopped growing. A new node creates the files of its log in the background,
/// while it serves already.
async fn wait_until_files_settle(data_dirs: &[PathBuf]) -> Result<(), Error> {
    let begin = Instant::now();
    let (mut before, mut since) = (0, begin);
    while since.elapsed() < limits::SETTLED {
        if begin.elapsed() > limits::START_DEADLINE {
            return Err(Error::failed("phalanx", "its files go on growing although nobody sends"));
        }
        tokio::time::sleep(limits::START_PAUSE).await;
        let now: u64 = data_dirs.iter().map(|dir| disk::bytes_on_disk(dir)).sum();
        if now != before {
            (before, since) = (now, Instant::now());
        }
    }
    Ok(())
}

async fn version(binary: &Path) -> Result<String, Error> {
    let told = Command::new(binary).arg("--version").kill_on_drop(true).output().await;
    let told = told.map_err(|error| {
        let message = format!(
            "{}: {error}; build it with `cargo build --release -p phalanx-cli`, or name it with --phalanx",
            binary.display()
        );
        Error::cannot_run("phalanx", message)
    })?;
    Ok(String::from_utf8_lossy(&told.stdout).trim().to_owned())
}
