//! The binary `phalanx-bench`.
//!
//! Results go to standard output, everything else to standard error. Exit status: 0 done, 1 a run failed or
//! Phalanx broke a guarantee, 2 a system cannot run here or the command line was wrong.

mod args;
mod run;

pub use args::{Cli, Command, RunArgs};

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser as _;

use crate::Error;
use crate::report::{Record, Summary, chart, goals_table, tables};

/// Exit status: a run failed, or Phalanx broke a guarantee.
const EXIT_FAILED: u8 = 1;
/// Exit status: a system cannot run here.
const EXIT_CANNOT_RUN: u8 = 2;

/// Runs the command of the command line.
pub fn main() -> ExitCode {
    let cli = Cli::parse();
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            note(&format!("phalanx-bench: cannot start: {error}"));
            return ExitCode::from(EXIT_FAILED);
        }
    };
    let outcome = match &cli.command {
        Command::Run(args) => runtime.block_on(run::run(args)),
        Command::Report { files, chart } => report(files, chart.as_deref()).map(|()| true),
    };
    runtime.shutdown_background();
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(EXIT_FAILED),
        Err(error) => {
            note(&format!("phalanx-bench: {error}"));
            let cannot_run = matches!(error, Error::CannotRun { .. });
            ExitCode::from(if cannot_run { EXIT_CANNOT_RUN } else { EXIT_FAILED })
        }
    }
}

fn report(files: &[PathBuf], picture: Option<&Path>) -> Result<(), Error> {
    let mut records = Vec::new();
    for file in files {
        let text = std::fs::read_to_string(file).map_err(Error::file(file))?;
        for line in text.lines().filter(|line| !line.trim().is_empty()) {
            let record: Record = serde_json::from_str(line)
                .map_err(|error| Error::failed(&file.display().to_string(), error))?;
            records.push(record);
        }
    }
    let summary = Summary::of(records);
    print(&text(&summary));
    if let Some(path) = picture {
        std::fs::write(path, chart(&summary)).map_err(Error::file(path))?;
    }
    Ok(())
}

/// The tables of results and goals.
fn text(summary: &Summary) -> String {
    format!("{}\n\n{}\n", tables(summary), goals_table(summary))
}

/// Writes results to standard output.
fn print(text: &str) {
    // A reader that is gone needs no results.
    let _ = std::io::stdout().lock().write_all(text.as_bytes());
}

/// Writes a line to standard error: progress and notes, never results.
fn note(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}
