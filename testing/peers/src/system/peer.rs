//! A server process of a peer. Its process id is recorded, and it is ended on drop.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use tokio::process::{Child, Command};

use super::RunPaths;
use crate::{Error, limits};

/// A running server. Dropping it kills it.
#[derive(Debug)]
pub(super) struct Peer {
    name: &'static str,
    child: Child,
    log: PathBuf,
}

impl Peer {
    /// Starts `command`, with its output in `log`.
    pub(super) fn spawn(
        name: &'static str,
        mut command: Command,
        log: PathBuf,
        place: &RunPaths,
    ) -> Result<Self, Error> {
        let file = OpenOptions::new().create(true).append(true).open(&log).map_err(Error::file(&log))?;
        let twin = file.try_clone().map_err(Error::file(&log))?;
        command.stdin(Stdio::null()).stdout(file).stderr(twin).kill_on_drop(true);
        let program = command.as_std().get_program().to_string_lossy().into_owned();
        let child =
            command.spawn().map_err(|error| Error::cannot_run(name, format!("{program}: {error}")))?;
        let peer = Self { name, child, log };
        let pids = OpenOptions::new().create(true).append(true).open(&place.pids);
        let written = pids.and_then(|mut pids| writeln!(pids, "{}", peer.pid().unwrap_or_default()));
        written.map_err(Error::file(&place.pids))?;
        Ok(peer)
    }

    pub(super) fn pid(&self) -> Option<u32> {
        self.child.id()
    }

    /// Kills the process with `kill -9`, and waits until it has ended.
    pub(super) async fn kill(&mut self) -> Result<(), Error> {
        self.child.kill().await.map_err(|error| Error::failed(self.name, error))
    }

    /// Repeats `ask` until it succeeds. Fails when the time is over or the process has ended.
    pub(super) async fn wait_ready<T, F>(&mut self, mut ask: impl FnMut() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, phalanx_bench::Error>> + Send,
    {
        let begin = Instant::now();
        loop {
            if let Ok(Some(status)) = self.child.try_wait() {
                let message = format!("its server ended ({status}) and said: {}", self.last_words());
                return Err(Error::cannot_run(self.name, message));
            }
            let answer = tokio::time::timeout(limits::START_DEADLINE, ask()).await;
            match answer {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(error)) if begin.elapsed() >= limits::START_DEADLINE => {
                    return Err(not_ready(self.name, begin.elapsed(), &error.to_string()));
                }
                Ok(Err(_)) => tokio::time::sleep(limits::START_PAUSE).await,
                Err(_) => return Err(not_ready(self.name, begin.elapsed(), "no answer")),
            }
        }
    }

    fn last_words(&self) -> String {
        let said = fs::read(&self.log).unwrap_or_default();
        let tail = &said[said.len().saturating_sub(limits::SHOWN_BYTES_MAX)..];
        String::from_utf8_lossy(tail).trim().replace('\n', " | ")
    }
}

fn not_ready(name: &str, waited: Duration, why: &str) -> Error {
    Error::cannot_run(name, format!("not ready after {} s: {why}", waited.as_secs()))
}

/// Creates a directory of the run.
pub(super) fn make_dir(dir: &Path) -> Result<(), Error> {
    fs::create_dir_all(dir).map_err(Error::file(dir))
}

/// Writes a file of the run.
pub(super) fn write(path: &Path, text: &str) -> Result<(), Error> {
    fs::write(path, text).map_err(Error::file(path))
}

/// The first line that a program prints about its version.
pub(super) async fn version(name: &str, program: &Path, argument: &str) -> Result<String, Error> {
    let told = Command::new(program).arg(argument).kill_on_drop(true).output().await;
    let told = told.map_err(|error| Error::cannot_run(name, format!("{}: {error}", program.display())))?;
    Ok(String::from_utf8_lossy(&told.stdout).lines().next().unwrap_or_default().trim().to_owned())
}
