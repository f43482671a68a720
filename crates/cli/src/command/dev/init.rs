//! Runs the commands of `--init`, after the files are applied and before the cluster is announced.

use std::collections::BTreeMap;
use std::io;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::Command;

use crate::terminal::output::{Failure, Outcome};

/// Kills the processes of a command that still runs when `dev` is stopped.
struct RunningGroup(Option<Pid>);

impl Drop for RunningGroup {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // It fails only if they have all ended.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// Runs the commands in their order with the variables of `--env`, and stops at the first that fails.
pub async fn run(commands: &[String], environment: &BTreeMap<&'static str, String>) -> Outcome {
    for command in commands {
        let failure = |why: String| Failure::new(format!("--init {command:?} failed: {why}"));
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", command]).envs(environment).process_group(0);
        // Standard input and output belong to `--until-stdin-closes` and `--env`.
        #[expect(clippy::disallowed_methods, reason = "the user's own command writes to it, not `phalanx`")]
        let log = io::stderr();
        shell.stdin(Stdio::null()).stdout(log);
        let mut child = shell.spawn().map_err(|error| failure(error.to_string()))?;
        let mut group = RunningGroup(child.id().and_then(|id| Pid::from_raw(id.cast_signed())));
        let status = child.wait().await?;
        // The id may be reused from here on.
        group.0.take();
        if !status.success() {
            return Err(failure(status.to_string()));
        }
    }
    Ok(())
}
