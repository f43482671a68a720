//! Runs a command on a message, with `sh -c`.

use std::io;
use std::os::fd::AsFd as _;
use std::process::Stdio;

use futures::future::FutureExt as _;
use rustix::io::ioctl_fionread;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::ChildStdout;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Exit status of the shell when a command may not be executed.
const NOT_EXECUTABLE: i32 = 126;
/// Exit status of the shell when a command was not found.
const NOT_FOUND: i32 = 127;
/// Shells add this to the number of the signal that ended a command.
const EXIT_SIGNAL_BASE: i32 = 128;

/// The signals that ask this process to stop.
pub struct StopSignals {
    signals: [Signal; 2],
    has_arrived: bool,
}

impl StopSignals {
    /// Starts to watch for the signals.
    ///
    /// # Errors
    /// If signal handlers cannot be installed.
    pub fn watch() -> io::Result<Self> {
        let signals = [signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?];
        Ok(Self { signals, has_arrived: false })
    }

    /// Resolves when a signal arrives, or at once if one has arrived before.
    pub async fn wait(&mut self) {
        let [interrupt, terminate] = &mut self.signals;
        if !self.has_arrived {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
            self.has_arrived = true;
        }
    }

    /// Whether a signal has arrived.
    pub fn has_arrived(&mut self) -> bool {
        self.wait().now_or_never().is_some()
    }
}

/// How a command ended.
pub struct CommandExit {
    /// Its exit status; `None`: a signal ended it.
    pub status: Option<i32>,
    /// What it printed, if that was to be captured.
    pub printed: Vec<u8>,
}

impl CommandExit {
    /// Why the command cannot process any message, if that is the case.
    pub fn start_failure(&self, command: &str) -> Option<String> {
        let what = match self.status? {
            NOT_FOUND => "was not found",
            NOT_EXECUTABLE => "may not be run",
            _ => return None,
        };
        Some(format!("the command {command:?}, or one that it runs, {what} (exit status {})", self.status?))
    }

    /// Whether it ended as after Ctrl-C or a stop signal.
    pub fn is_interrupted(&self) -> bool {
        let by_signal = |signal| self.status == Some(EXIT_SIGNAL_BASE + signal);
        self.status.is_none() || by_signal(libc::SIGINT) || by_signal(libc::SIGTERM)
    }
}

/// Runs `command` with `input` on its standard input. Its output is captured up to `printed_max` bytes plus
/// one; `None`: it goes to the standard output of this process.
///
/// Only the exit of the command counts. A process that it leaves behind may keep its input and output open.
///
/// # Errors
/// When the command cannot be started, or its input and output fail.
pub async fn run_command(
    command: &str,
    variables: &[(&str, String)],
    input: &[u8],
    printed_max: Option<u64>,
) -> io::Result<CommandExit> {
    let mut child = tokio::process::Command::new("sh");
    child.args(["-c", command]).envs(variables.iter().map(|(name, value)| (name, value)));
    child.stdin(Stdio::piped()).kill_on_drop(true);
    if printed_max.is_some() {
        child.stdout(Stdio::piped());
    }
    let mut child = child.spawn()?;
    let stdin = child.stdin.take();
    let mut stdout = child.stdout.take();
    let mut printed = Vec::new();
    let feed = async {
        if let Some(mut stdin) = stdin {
            match stdin.write_all(input).await {
                // A command may ignore its input.
                Err(error) if error.kind() != io::ErrorKind::BrokenPipe => return Err(error),
                _ => {}
            }
        }
        Ok(())
    };
    let read = async {
        if let Some(stdout) = &mut stdout {
            stdout.take(printed_max.unwrap_or(0) + 1).read_to_end(&mut printed).await?;
        }
        Ok(())
    };
    let work = async { tokio::try_join!(feed, read) };
    let status = tokio::select! {
        status = child.wait() => status?,
        worked = work => {
            worked?;
            // A command that prints more than the limit must not block on a full pipe.
            drop(stdout.take());
            child.wait().await?
        }
    };
    if let Some(stdout) = &mut stdout {
        read_rest(stdout, &mut printed, printed_max.unwrap_or(0)).await?;
    }
    Ok(CommandExit { status: status.code(), printed })
}

/// Reads what a command left in its pipe when it ended. The pipe may never close, because another process can
/// still have it open.
async fn read_rest(stdout: &mut ChildStdout, printed: &mut Vec<u8>, printed_max: u64) -> io::Result<()> {
    let free_bytes = (printed_max + 1).saturating_sub(printed.len() as u64);
    let unread = ioctl_fionread(stdout.as_fd())?.min(free_bytes);
    stdout.take(unread).read_to_end(printed).await?;
    Ok(())
}
