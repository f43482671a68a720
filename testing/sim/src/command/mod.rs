//! The commands of the program: arguments, output and exit codes. The exit code is 0 if every rule held, 1 if
//! a rule was broken, and 2 if the run showed nothing.
//!
//! Arguments are parsed by hand: a parser that asks for entropy before the seed is set would make runs
//! differ.

mod canaries;
mod canary_build;
mod fail_points;
mod pairs;
mod platform_test;
mod processes;
mod run;
mod standby;
mod sweep;

use std::process::ExitCode;

use crate::net::Transport;
use crate::run::RunKind;
use crate::world::MachineDefect;

pub use canary_build::run_as_rustc_wrapper;

const USAGE: &str = "usage:
  phalanx-sim run --seed N [--transport tonic|message] [--nodes 3|5] [--trace FILE] [--json]
                  [--fail-point NAME [--how kill|power] | --slow | --upgrade]
                                                                     one run
  phalanx-sim sweep --seeds N [--transport tonic|message] [--from S] [--jobs J] [--json]
                    [--check-determinism N] [--pairs] [--planted lying-disk|jumping-clock | --slow | --upgrade]
                                                                     many runs, each in a process of its own
  phalanx-sim failpoints [--transport tonic|message] [--from S] [--jobs J] [--json]
                                                                     a process ends at every boundary of a persist
  phalanx-sim canaries [--seeds MAX] [--from S] [--jobs J] [--only NAME] [--transport T] [--json]
                                                                     bugs planted on purpose: each must be found
  phalanx-sim standby --seed N [--transport tonic|message] [--trace FILE]
                                                                     a standby region follows, and is promoted
  phalanx-sim seams [--seed N | --check]                             the simulated platform alone: start, 1,000 sends, one leader killed";

/// Exit code of a run that shows nothing, and of a wrong command line.
const EXIT_UNKNOWN: u8 = 2;

/// Runs the command that `arguments` name.
pub fn dispatch(arguments: &[&str]) -> ExitCode {
    let result = match arguments.split_first() {
        Some((&"run", rest)) => run::command(rest),
        Some((&"sweep", rest)) => sweep::command(rest),
        Some((&"failpoints", rest)) => fail_points::command(rest),
        Some((&"canaries", rest)) => canaries::command(rest),
        Some((&"standby", rest)) => standby::command(rest),
        Some((&"seams", rest)) => platform_test::command(rest),
        _ => Err(USAGE.to_owned()),
    };
    result.unwrap_or_else(|why| {
        eprintln!("phalanx-sim: {why}");
        ExitCode::from(EXIT_UNKNOWN)
    })
}

#[allow(clippy::print_stdout)] // Standard output is the program's result.
fn print(line: &str) {
    println!("{line}");
}

/// Arguments that no option has taken yet: `--name value` pairs and flags.
struct Options<'a>(Vec<&'a str>);

impl<'a> Options<'a> {
    fn new(words: &[&'a str]) -> Self {
        Self(words.to_vec())
    }

    /// Removes `name` and the argument after it, and returns that argument.
    fn value(&mut self, name: &str) -> Result<Option<&'a str>, String> {
        let Some(at) = self.0.iter().position(|word| *word == name) else { return Ok(None) };
        if at + 1 >= self.0.len() {
            return Err(format!("{name} needs a value\n{USAGE}"));
        }
        let value = self.0.remove(at + 1);
        self.0.remove(at);
        Ok(Some(value))
    }

    /// Like [`Options::value`], for a number.
    fn number(&mut self, name: &str) -> Result<Option<u64>, String> {
        let Some(text) = self.value(name)? else { return Ok(None) };
        text.parse().map(Some).map_err(|_| format!("{name}: {text:?} is not a number"))
    }

    /// `--jobs`: by default the number of cores.
    fn jobs(&mut self) -> Result<u64, String> {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get) as u64;
        Ok(self.number("--jobs")?.unwrap_or(cores).max(1))
    }

    /// `--transport`: by default real tonic.
    fn transport(&mut self) -> Result<Transport, String> {
        let Some(name) = self.value("--transport")? else { return Ok(Transport::default()) };
        Transport::named(name)
            .ok_or_else(|| format!("--transport {name}: one of {:?}", Transport::ALL.map(Transport::name)))
    }

    /// `--planted`: a defect of every machine.
    fn planted(&mut self) -> Result<Option<MachineDefect>, String> {
        let Some(name) = self.value("--planted")? else { return Ok(None) };
        let all = [MachineDefect::LyingDisk, MachineDefect::JumpingClock];
        let found = all.into_iter().find(|betrayal| run::defect_name(*betrayal) == name);
        found.map(Some).ok_or_else(|| format!("--planted {name}: one of {:?}", all.map(run::defect_name)))
    }

    /// Removes the flag `name`, and returns whether it was there.
    fn flag(&mut self, name: &str) -> bool {
        let before = self.0.len();
        self.0.retain(|word| *word != name);
        self.0.len() < before
    }

    /// Takes one flag for the kind of run. A second one is left over.
    fn kind(&mut self) -> RunKind {
        let mut kinds = RunKind::ALL.into_iter();
        kinds.find(|kind| kind.flag().is_some_and(|flag| self.flag(flag))).unwrap_or(RunKind::Mix)
    }

    /// Fails if an argument is left over.
    fn end(self) -> Result<(), String> {
        match self.0.first() {
            Some(word) => Err(format!("unexpected argument {word:?}\n{USAGE}")),
            None => Ok(()),
        }
    }
}
