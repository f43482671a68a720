//! What the examples share: a cluster of real processes whose leader can be killed, and workers that are
//! killed repeatedly.
//!
//! A program that uses Phalanx needs none of this. It calls `Client::connect`.
#![allow(clippy::print_stdout)] // examples print to the terminal
#![deny(missing_docs)]

mod workers;

use std::error::Error;
use std::path::PathBuf;

use clap::Args;
use phalanx_client::Client;
use phalanx_local_cluster::{ClusterOptions, LocalCluster};
use tempfile::TempDir;

pub use workers::Workers;

/// Any error, which ends the example.
pub type Failure = Box<dyn Error + Send + Sync>;

/// The cluster that an example runs on.
#[derive(Clone, Debug, Args)]
pub struct ClusterArgs {
    /// Use this cluster and kill none of its nodes. Default: start three nodes for this run.
    #[arg(long, value_delimiter = ',')]
    pub servers: Vec<String>,
    /// The `phalanx` binary for these nodes. Default: the one beside this example.
    #[arg(long, value_name = "FILE")]
    pub phalanx: Option<PathBuf>,
}

/// A running cluster.
pub struct ExampleCluster {
    addresses: Vec<String>,
    local: Option<(LocalCluster, TempDir)>,
}

impl ExampleCluster {
    /// Starts three nodes with data in a temporary directory, or uses the given cluster.
    ///
    /// # Errors
    /// When the `phalanx` binary does not exist, or its nodes do not start.
    pub async fn start(args: &ClusterArgs) -> Result<Self, Failure> {
        if !args.servers.is_empty() {
            println!("on {}; nothing of it will be killed", args.servers.join(", "));
            return Ok(Self { addresses: args.servers.clone(), local: None });
        }
        let binary = match &args.phalanx {
            Some(path) => path.clone(),
            None => std::env::current_exe()?.with_file_name("phalanx"),
        };
        if !binary.is_file() {
            let name = binary.display();
            return Err(format!(
                "{name} is not there: `cargo build --release` makes it, --phalanx names another"
            )
            .into());
        }
        let dir = tempfile::tempdir()?;
        let cluster = LocalCluster::start(&ClusterOptions::new(binary, dir.path())).await?;
        let addresses = cluster.addresses();
        println!("three nodes on {}", addresses.join(", "));
        Ok(Self { addresses, local: Some((cluster, dir)) })
    }

    /// Addresses for clients.
    #[must_use]
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// Kills the node that leads a queue, with `kill -9`. Does nothing on a cluster that was not started
    /// here.
    ///
    /// # Errors
    /// When the leader cannot be found or killed.
    pub async fn kill_leader(&mut self, client: &Client, queue: &str) -> Result<(), Failure> {
        let Some((cluster, _)) = &mut self.local else { return Ok(()) };
        let leader = client.admin().queue_info(queue).await?.leader_node;
        let pid = cluster.node(leader).pid().unwrap_or_default();
        cluster.node(leader).kill().await?;
        println!("kill -9 {pid}: node {leader}, which led {queue}");
        Ok(())
    }

    /// Stops the nodes that were started here.
    ///
    /// # Errors
    /// When a node cannot be stopped.
    pub async fn stop(mut self) -> Result<(), Failure> {
        if let Some((cluster, _)) = &mut self.local {
            cluster.stop().await?;
        }
        Ok(())
    }
}
