//! One node: its directory, its configuration, its process.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

/// A graceful stop may take this long; after it the node is killed.
const STOP_DEADLINE: Duration = Duration::from_secs(15);

/// Name of the file in the node's directory.
const CONFIG: &str = "config.toml";

/// One node of a [`super::Cluster`].
pub struct Node {
    id: u64,
    dir: PathBuf,
    data_dir: PathBuf,
    /// The command that runs the server, if any: its words come first.
    wrapper: Vec<String>,
    binary: PathBuf,
    environment: Vec<(String, String)>,
    child: Option<Child>,
    is_paused: bool,
    excused_until: Option<Instant>,
}

impl Node {
    /// Writes its configuration; starts nothing.
    pub(crate) fn new(
        id: u64,
        dir: &Path,
        data_dir: &Path,
        config: &str,
        wrapper: Vec<String>,
        binary: &Path,
    ) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        fs::write(dir.join(CONFIG), config)?;
        let (dir, data_dir) = (dir.to_owned(), data_dir.to_owned());
        Ok(Self {
            id,
            dir,
            data_dir,
            wrapper,
            binary: binary.to_owned(),
            environment: Vec::new(),
            child: None,
            is_paused: false,
            excused_until: None,
        })
    }

    /// Its number, from 1.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// The directory with its configuration and its log.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The directory with everything that it stores.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// The log of all its processes.
    pub fn log_path(&self) -> PathBuf {
        self.dir.join("log")
    }

    /// Sets an environment variable, from the next start on.
    pub fn set_environment(&mut self, name: &str, value: impl Into<String>) {
        self.environment.retain(|(known, _)| known != name);
        self.environment.push((name.to_owned(), value.into()));
    }

    /// Sets its soft and hard limit of open files, from the next start on.
    pub fn limit_descriptors(&mut self, most: usize) {
        self.wrapper.extend(["prlimit".to_owned(), format!("--nofile={most}"), "--".to_owned()]);
    }

    /// The server that it runs, or will run from the next start on.
    pub fn binary(&self) -> &Path {
        &self.binary
    }

    /// Sets the server that it runs from the next start on.
    pub fn set_binary(&mut self, binary: &Path) {
        self.binary = binary.to_owned();
    }

    /// For this time, a fault explains it if the process ends.
    pub fn excuse(&mut self, time: Duration) {
        self.excused_until = Some(Instant::now() + time);
    }

    /// Whether a fault explains it if the process ends now.
    pub fn is_excused(&self) -> bool {
        self.excused_until.is_some_and(|until| Instant::now() < until)
    }

    /// Whether it has a process.
    pub fn is_running(&self) -> bool {
        self.child.is_some()
    }

    /// Whether it has a process that is not paused.
    pub fn is_working(&self) -> bool {
        self.child.is_some() && !self.is_paused
    }

    /// Starts its process, and returns the process id.
    ///
    /// # Errors
    /// When it cannot be started.
    pub(crate) fn spawn(&mut self) -> io::Result<u32> {
        let log = File::options().create(true).append(true).open(self.log_path())?;
        let mut command = match self.wrapper.split_first() {
            Some((program, words)) => {
                let mut command = Command::new(program);
                command.args(words).arg(&self.binary);
                command
            }
            None => Command::new(&self.binary),
        };
        command.args(["server", "--until-stdin-closes", "--config"]).arg(self.dir.join(CONFIG));
        command.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log).kill_on_drop(true);
        for (name, _) in std::env::vars_os() {
            let name = name.to_string_lossy();
            if name.starts_with("PHALANX_") && name != "PHALANX_LOG" {
                command.env_remove(&*name);
            }
        }
        // A signal from the terminal is for this program, not for its nodes.
        command.process_group(0);
        command.env("RUST_BACKTRACE", "1").envs(self.environment.iter().cloned());
        let child = command.spawn()?;
        let pid = child.id().unwrap_or_default();
        (self.child, self.is_paused) = (Some(child), false);
        Ok(pid)
    }

    /// How many files and sockets its process has open; 0 without a process.
    pub fn open_descriptors(&self) -> usize {
        let pid = self.child.as_ref().and_then(Child::id);
        pid.and_then(|pid| fs::read_dir(format!("/proc/{pid}/fd")).ok()).map_or(0, Iterator::count)
    }

    fn signal(&self, signal: Signal) -> io::Result<()> {
        let pid = self.child.as_ref().and_then(Child::id).and_then(|pid| Pid::from_raw(pid as i32));
        match pid {
            Some(pid) => Ok(kill_process(pid, signal)?),
            None => Ok(()),
        }
    }

    /// `kill -9`, without waiting until it is gone.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub fn send_kill(&mut self) -> io::Result<()> {
        self.signal(Signal::KILL)
    }

    /// `kill -9`, and waits until it is gone.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub async fn kill(&mut self) -> io::Result<()> {
        match self.child.take() {
            Some(mut child) => child.kill().await,
            None => Ok(()),
        }
    }

    /// Pauses the process until [`Node::resume`].
    ///
    /// # Errors
    /// When the kernel refuses.
    pub fn pause(&mut self) -> io::Result<()> {
        self.is_paused = true;
        self.signal(Signal::STOP)
    }

    /// Continues a paused process.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub fn resume(&mut self) -> io::Result<()> {
        if !self.is_paused {
            return Ok(());
        }
        self.is_paused = false;
        self.signal(Signal::CONT)
    }

    /// Asks it to stop, and waits.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub async fn stop(&mut self) -> io::Result<()> {
        let Some(mut child) = self.child.take() else { return Ok(()) };
        drop(child.stdin.take());
        match tokio::time::timeout(STOP_DEADLINE, child.wait()).await {
            Ok(status) => status.map(|_| ()),
            Err(_) => child.kill().await,
        }
    }

    /// The exit status, if the process has ended by itself. The node then no longer counts as running.
    pub fn take_exit(&mut self) -> Option<ExitStatus> {
        let status = self.child.as_mut().and_then(|child| child.try_wait().ok().flatten())?;
        self.child = None;
        Some(status)
    }
}
