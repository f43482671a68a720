//! `phalanx dev`: runs three nodes as child processes until Ctrl-C.

use std::path::{Path, PathBuf};

use phalanx_host::Binder;
use phalanx_host::dev::{self, DevServices};
use phalanx_local_cluster::{ClusterOptions, LocalCluster, Ports};
use phalanx_terminal::output::{Failure, Outcome, note};
use tokio::signal::unix::{SignalKind, signal};

use crate::args::DevArgs;

/// Log settings of a development node: five segments, so that three nodes on one machine need little disk.
pub const WAL_CONFIG: &str = "[wal]\nsegment_bytes = 50331648\nbudget_bytes = 251658240\n";
/// Enables metrics per queue, for trying out the dashboard.
const QUEUE_METRICS: &str = "[metrics]\nqueues_max = 100\n";
/// Pause between two checks whether the nodes still run.
const WATCH_PAUSE: std::time::Duration = std::time::Duration::from_millis(500);

/// A directory that the user named, or a temporary one that is removed on drop.
pub struct DataDir {
    path: PathBuf,
    _temporary: Option<tempfile::TempDir>,
}

impl DataDir {
    /// Creates `wanted` if needed and makes it absolute, or creates a temporary directory.
    pub fn new(wanted: Option<&Path>) -> Result<Self, Failure> {
        let Some(path) = wanted else {
            let temporary = tempfile::Builder::new().prefix("phalanx-").tempdir()?;
            return Ok(Self { path: temporary.path().to_owned(), _temporary: Some(temporary) });
        };
        let failed = |error| Failure::new(format!("{}: {error}", path.display()));
        std::fs::create_dir_all(path).map_err(failed)?;
        Ok(Self { path: path.canonicalize().map_err(failed)?, _temporary: None })
    }

    /// Path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Options for three nodes that run this binary and keep their data below `dir`.
pub fn options(dir: &Path, ports: Ports) -> Result<ClusterOptions, Failure> {
    let binary = std::env::current_exe()?;
    Ok(ClusterOptions { ports, config: WAL_CONFIG.to_owned(), ..ClusterOptions::new(binary, dir) })
}

/// Runs `phalanx dev`.
pub async fn run(args: DevArgs) -> Outcome {
    let binder = Binder::of_process()?;
    let data = DataDir::new(args.data.as_deref())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    note("starting three nodes ...");
    let mut options = options(data.path(), Ports::From(args.port))?;
    options.config.push_str(QUEUE_METRICS);
    options.config.push_str(dev::LIMITS_CONFIG);
    let mut cluster = tokio::select! {
        started = LocalCluster::start(&options) => started?,
        _ = interrupt.recv() => return Ok(()),
        _ = terminate.recv() => return Ok(()),
    };
    let served = dev::start(&binder, &cluster.addresses()).await?;
    introduce(&mut cluster, &args, data.path(), &hints(&served));
    let mut reported = Vec::new();
    loop {
        tokio::select! {
            _ = interrupt.recv() => break,
            _ = terminate.recv() => break,
            () = tokio::time::sleep(WATCH_PAUSE) => report_ended(&mut cluster, &mut reported)?,
        }
    }
    note("stopping ...");
    served.services.stop().await;
    cluster.stop().await?;
    Ok(())
}

/// What browsers and the clients of other systems need to connect. Reports the ports that are taken.
fn hints(served: &DevServices) -> String {
    let mut lines = String::new();
    for port in &served.ports {
        match &port.hint {
            Ok(hint) => lines += &format!("  {:<15} {hint}\n", port.title),
            Err(error) => note(&format!("no gateway for {}: {}: {error}", port.title, port.address)),
        }
    }
    if !lines.is_empty() {
        lines = format!("Programs for other systems work, too:\n\n{lines}\n");
    }
    format!("The console is at http://{}/\n\n{lines}", served.console_address)
}

/// `hints`: what clients of other systems need to connect.
fn introduce(cluster: &mut LocalCluster, args: &DevArgs, dir: &Path, hints: &str) {
    for node in cluster.nodes() {
        let pid = node.pid().map_or_else(|| "?".to_owned(), |pid| pid.to_string());
        note(&format!(
            "node {}  {}  pid {pid}  log {}",
            node.id(),
            node.address(),
            node.log_path().display()
        ));
    }
    let servers = if args.port == 7420 {
        String::new()
    } else {
        format!("export PHALANX_SERVERS={}\n  ", cluster.addresses().join(","))
    };
    let data = if args.data.is_some() { "kept" } else { "removed at the end; --data DIR keeps it" };
    note(&format!(
        "data in {} ({data})\n\nready. In another terminal:\n\n  {servers}phalanx queue create orders\n  \
         phalanx send orders 'hello'\n  phalanx consume orders --follow\n  phalanx queue info orders\n  \
         phalanx cluster status\n\n{hints}Kill a node (kill -9 PID) and see that nothing is lost. Ctrl-C stops the cluster.",
        dir.display()
    ));
}

/// Reports each node that has ended, once. Fails when none is left.
fn report_ended(cluster: &mut LocalCluster, reported: &mut Vec<u64>) -> Outcome {
    for node in cluster.nodes() {
        if let Some(status) = node.exited()
            && !reported.contains(&node.id())
        {
            reported.push(node.id());
            note(&format!("node {} ended ({status}); its log is {}", node.id(), node.log_path().display()));
        }
    }
    if reported.len() == cluster.nodes().len() {
        return Err(Failure::new("no node is left"));
    }
    Ok(())
}
