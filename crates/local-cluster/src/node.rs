//! A node of a local cluster: directory, configuration and process.

use std::fmt::Write as _;
use std::fs;
use std::io::PipeWriter;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Weak;
use std::time::{Duration, Instant};

use tokio::process::{Child, Command};

use crate::cluster::ClusterOptions;
use crate::ports::NodePorts;
use crate::{Error, ready};

/// The pause between two readiness checks is this fraction of the time waited so far, within these bounds.
const READY_PAUSE_DIVISOR: u32 = 32;
const READY_PAUSE_MIN: Duration = Duration::from_millis(2);
const READY_PAUSE_MAX: Duration = Duration::from_millis(50);
/// Bytes at the end of a log that are searched for its last line.
const LOG_TAIL_BYTES: usize = 4096;

/// The `[[peers]]` sections for the nodes that found a cluster.
fn peers(all: &[NodePorts], options: &ClusterOptions) -> String {
    let mut text = String::new();
    for (index, ports) in all.iter().enumerate() {
        let advertised = options.advertised.as_ref().and_then(|all| all.get(index));
        let client = advertised
            .cloned()
            .unwrap_or_else(|| SocketAddr::new(options.reachable_ip(), ports.client).to_string());
        let _ = write!(
            text,
            "\n[[peers]]\nid = {}\npeer = \"127.0.0.1:{}\"\nclient = \"{client}\"\n",
            index + 1,
            ports.peer,
        );
    }
    text
}

/// One node of a [`crate::LocalCluster`].
#[derive(Debug)]
pub struct Node {
    id: u64,
    ports: NodePorts,
    dir: PathBuf,
    binary: PathBuf,
    reachable_ip: IpAddr,
    janitor_pipe: Weak<PipeWriter>,
    child: Option<Child>,
}

impl Node {
    /// Writes the directory and configuration of a founding node.
    pub(crate) fn new(id: u64, all: &[NodePorts], options: &ClusterOptions) -> Result<Self, Error> {
        Self::create(id, all[id as usize - 1], options, &peers(all, options), "")
    }

    /// Writes the directory and configuration of a node that joins a cluster. `others` are the ports of the
    /// existing nodes.
    pub(crate) fn joining(
        id: u64,
        ports: NodePorts,
        others: &[NodePorts],
        options: &ClusterOptions,
    ) -> Result<Self, Error> {
        let seeds: Vec<String> = others.iter().map(|ports| format!("127.0.0.1:{}", ports.peer)).collect();
        Self::create(id, ports, options, "", &seeds.join(","))
    }

    fn create(
        id: u64,
        ports: NodePorts,
        options: &ClusterOptions,
        peers: &str,
        seeds: &str,
    ) -> Result<Self, Error> {
        let dir = options.dir.join(format!("node-{id}"));
        let node = Self {
            id,
            ports,
            dir,
            binary: options.binary.clone(),
            reachable_ip: options.reachable_ip(),
            janitor_pipe: options.janitor_pipe.clone(),
            child: None,
        };
        let file = |path: &Path, source| Error::File { path: path.to_owned(), source };
        fs::create_dir_all(&node.dir).map_err(|source| file(&node.dir, source))?;
        let config = node.config_path();
        fs::write(&config, node.config(options, peers, seeds)).map_err(|source| file(&config, source))?;
        Ok(node)
    }

    fn config(&self, options: &ClusterOptions, peers: &str, seeds: &str) -> String {
        let NodePorts { client, peer, admin } = self.ports;
        let mut text = options.top_level_config.clone();
        let client = SocketAddr::new(options.client_ip, client);
        // A string of JSON is one of TOML, too.
        let data_dir = serde_json::Value::from(self.data_dir().to_string_lossy());
        let _ = write!(
            text,
            "\n[node]\nid = {}\ndata_dir = {data_dir}\n{}\n[client]\nlisten = \"{client}\"\n\n\
             [peer]\nlisten = \"127.0.0.1:{peer}\"\n\n[admin]\nlisten = \"127.0.0.1:{admin}\"\n\n\
             [cluster]\nshards = {}\njoin = \"{seeds}\"\n{peers}\n",
            self.id, options.node_config, options.shards,
        );
        text.push_str(&options.config);
        text
    }

    /// Number of the node, from 1.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Ports on which it listens.
    #[must_use]
    pub fn ports(&self) -> NodePorts {
        self.ports
    }

    /// Its address for clients.
    #[must_use]
    pub fn address(&self) -> String {
        format!("http://{}", SocketAddr::new(self.reachable_ip, self.ports.client))
    }

    /// Its data directory.
    #[must_use]
    pub fn data_dir(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// Its configuration file.
    #[must_use]
    pub fn config_path(&self) -> PathBuf {
        self.dir.join("config.toml")
    }

    /// Its log file, which continues over restarts.
    #[must_use]
    pub fn log_path(&self) -> PathBuf {
        self.dir.join("log")
    }

    /// Opens the log file for appending.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn open_log(&self) -> Result<fs::File, Error> {
        let path = self.log_path();
        let log = fs::OpenOptions::new().create(true).append(true).open(&path);
        log.map_err(|source| Error::File { path, source })
    }

    /// Writes the node's process id to its file `pid`, as one line.
    ///
    /// # Errors
    /// When that cannot be written.
    pub fn write_pid_file(&self, pid: u32) -> Result<(), Error> {
        let path = self.dir.join("pid");
        fs::write(&path, format!("{pid}\n")).map_err(|source| Error::File { path, source })
    }

    /// Removes the file `pid` if it exists, because another program may get the same process id.
    pub fn remove_pid_file(&self) {
        let _ = fs::remove_file(self.dir.join("pid"));
    }

    /// Whether a process listens on its admin port, whoever has started it.
    pub async fn is_listening(&self) -> bool {
        tokio::net::TcpStream::connect(("127.0.0.1", self.ports.admin)).await.is_ok()
    }

    /// Process id, while it runs.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().and_then(Child::id)
    }

    /// Starts the process without waiting until it is ready.
    ///
    /// # Errors
    /// When it is running already, or cannot be started.
    pub fn spawn(&mut self) -> Result<(), Error> {
        let spawn = |source| Error::Spawn { binary: self.binary.clone(), source };
        if self.pid().is_some() {
            return Err(spawn(std::io::Error::other(format!("node {} is running", self.id))));
        }
        let log = self.open_log()?;
        // A node writes nothing to its standard output.
        let stdout = match self.janitor_pipe.upgrade() {
            Some(pipe) => pipe.try_clone().map(Stdio::from),
            None => log.try_clone().map(Stdio::from),
        };
        let mut command = Command::new(&self.binary);
        command.args(["server", "--until-stdin-closes", "--config"]).arg(self.config_path());
        command.stdin(Stdio::piped()).stdout(stdout.map_err(spawn)?).stderr(Stdio::from(log));
        // Settings in the caller's environment must not reach the node. Its configuration file is complete.
        for (name, _) in std::env::vars_os() {
            let name = name.to_string_lossy();
            if name.starts_with("PHALANX_") && name != "PHALANX_LOG" {
                command.env_remove(&*name);
            }
        }
        let child = command.kill_on_drop(true).spawn().map_err(spawn)?;
        if let Some(pid) = child.id() {
            self.write_pid_file(pid)?;
        }
        self.child = Some(child);
        Ok(())
    }

    /// Waits until it is ready to serve.
    ///
    /// # Errors
    /// [`Error::Exited`] if its process has ended, [`Error::NotReady`] after `deadline`.
    pub async fn wait_ready(&mut self, deadline: Duration) -> Result<(), Error> {
        let begin = Instant::now();
        loop {
            if let Some(status) = self.exited() {
                return Err(self.exited_error(status));
            }
            match ready::check_ready(self.ports.admin).await {
                Ok(()) => return Ok(()),
                Err(state) if begin.elapsed() >= deadline => {
                    let seconds = deadline.as_secs();
                    return Err(Error::NotReady { node: self.id, seconds, state, log: self.log_path() });
                }
                Err(_) => {
                    let pause = begin.elapsed() / READY_PAUSE_DIVISOR;
                    tokio::time::sleep(pause.clamp(READY_PAUSE_MIN, READY_PAUSE_MAX)).await;
                }
            }
        }
    }

    /// Kills the process with `kill -9`, and waits until it has ended.
    ///
    /// # Errors
    /// When the process cannot be killed or waited for.
    pub async fn kill(&mut self) -> Result<(), Error> {
        if let Some(mut child) = self.child.take() {
            child.kill().await.map_err(|source| Error::Spawn { binary: self.binary.clone(), source })?;
        }
        Ok(())
    }

    /// Asks it to stop gracefully, and waits. After `deadline` it is killed.
    ///
    /// # Errors
    /// When the process cannot be killed or waited for.
    pub async fn stop(&mut self, deadline: Duration) -> Result<Option<ExitStatus>, Error> {
        let Some(mut child) = self.child.take() else { return Ok(None) };
        drop(child.stdin.take());
        let failed = |source| Error::Spawn { binary: self.binary.clone(), source };
        match tokio::time::timeout(deadline, child.wait()).await {
            Ok(status) => Ok(Some(status.map_err(failed)?)),
            Err(_) => {
                child.kill().await.map_err(failed)?;
                Ok(None)
            }
        }
    }

    /// Deletes its data directory. It must not be running.
    ///
    /// # Errors
    /// When files cannot be deleted.
    pub fn wipe(&mut self) -> Result<(), Error> {
        let path = self.data_dir();
        match fs::remove_dir_all(&path) {
            Err(source) if source.kind() != std::io::ErrorKind::NotFound => Err(Error::File { path, source }),
            _ => Ok(()),
        }
    }

    /// The exit status of the node's process, if it has exited without being stopped.
    pub fn exited(&mut self) -> Option<ExitStatus> {
        self.child.as_mut().and_then(|child| child.try_wait().ok().flatten())
    }

    fn exited_error(&self, status: ExitStatus) -> Error {
        let log = self.log_path();
        let bytes = fs::read(&log).unwrap_or_default();
        let tail = String::from_utf8_lossy(&bytes[bytes.len().saturating_sub(LOG_TAIL_BYTES)..]).into_owned();
        let last_line =
            tail.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or("(nothing)").to_owned();
        Error::Exited { node: self.id, status: status.to_string(), log, last_line }
    }
}
