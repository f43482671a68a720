//! `phalanx dev` as a test suite uses it. Real clients try its gateways in `clients/python/tests/fixture`.

mod declarations;
mod emulators;
mod ending;
mod footprints;
mod image;
mod objects;
mod starting;

use std::io::Read as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::Pid;
use serde_json::Value;

use crate::commands::{CommandResult, Shell};

/// Time limit for whatever a test waits for.
const DEADLINE: Duration = Duration::from_secs(60);

/// A cluster that is ready. Dropping it stops it.
struct Dev {
    process: Child,
    announced: Value,
    shell: Shell,
}

impl Dev {
    fn start(dir: &Path, options: &str) -> Self {
        Self::try_start(dir, options).unwrap_or_else(|failed| panic!("{options}: {}", failed.err()))
    }

    fn try_start(dir: &Path, options: &str) -> Result<Self, CommandResult> {
        let mut process = spawn(dir, &format!("--output json {options}"));
        let Ok(announced) = serde_json::from_str::<Value>(&read_output(&mut process)) else {
            return Err(CommandResult::of(options, &process.wait_with_output().expect("it ends")));
        };
        let servers = text(&announced["environment"]["PHALANX_SERVERS"]).to_owned();
        Ok(Self { process, announced, shell: Shell { servers, contexts: dir.join("contexts.toml") } })
    }

    fn node_pid(&self, id: usize) -> Pid {
        let pid = self.announced["nodes"][id - 1]["pid"].as_i64().expect("a number");
        Pid::from_raw(pid as i32).expect("a pid")
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        // Waiting closes its standard input.
        let _ = self.process.wait();
    }
}

/// Starts it in a process group of its own, with `dir` as its working and temporary directory.
fn spawn(dir: &Path, options: &str) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_phalanx"));
    command.args(["dev", "--port", "0", "--until-stdin-closes"]).args(options.split_whitespace());
    command.current_dir(dir).env("TMPDIR", dir).process_group(0);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().expect("the binary is built")
}

fn read_output(process: &mut Child) -> String {
    let mut output = String::new();
    process.stdout.take().expect("piped").read_to_string(&mut output).expect("text");
    output
}

/// The result of a start that must fail without announcing anything.
fn refusal(dir: &Path, options: &str) -> CommandResult {
    let mut process = spawn(dir, &format!("--env {options}"));
    assert_eq!(read_output(&mut process), "", "{options}");
    CommandResult::of(options, &process.wait_with_output().expect("it ends"))
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}

fn is_empty(dir: &Path) -> bool {
    dir.read_dir().expect("a directory").next().is_none()
}

fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let begin = Instant::now();
    while !condition() {
        assert!(begin.elapsed() < DEADLINE, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(2));
    }
}
