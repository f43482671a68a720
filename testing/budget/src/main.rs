//! `phalanx-budget`. See the library.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use comfy_table::presets::ASCII_MARKDOWN;
use comfy_table::{CellAlignment, Table};
use phalanx_budget::baseline::{Baseline, TOLERANCE_PERCENT};
use phalanx_budget::count::count;
use phalanx_budget::{Error, OPERATIONS, ROUNDS_MAX};

/// Exit status: a budget is exceeded.
const EXIT_EXCEEDED: u8 = 1;
/// Exit status: nothing could be counted.
const EXIT_CANNOT_RUN: u8 = 2;

/// Count the instructions that a message costs, with callgrind, and compare them with the baseline.
///
/// Exit status: 0 kept, 1 exceeded, 2 could not count.
#[derive(Parser)]
#[command(name = "phalanx-budget", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Count all operations; fail if one costs over a tenth more than its baseline.
    Check {
        /// The baseline.
        #[arg(long, default_value = "testing/budget/baseline.tsv")]
        baseline: PathBuf,
        /// Write the counts to the baseline instead of judging them.
        #[arg(long)]
        write: bool,
    },
    /// Run some rounds of one operation, so that they can be counted.
    #[command(hide = true)]
    Rounds {
        /// Its name.
        operation: String,
        /// How many.
        #[arg(value_parser = clap::value_parser!(u16).range(0..=ROUNDS_MAX as i64))]
        rounds: u16,
    },
}

fn main() -> ExitCode {
    let outcome = match Cli::parse().command {
        Command::Check { baseline, write } => check(&baseline, write),
        Command::Rounds { operation, rounds } => do_rounds(&operation, rounds),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(EXIT_EXCEEDED),
        Err(error) => {
            note(&format!("phalanx-budget: {error}"));
            ExitCode::from(EXIT_CANNOT_RUN)
        }
    }
}

fn do_rounds(name: &str, rounds: u16) -> Result<bool, Error> {
    let operation = OPERATIONS.iter().find(|operation| operation.name == name);
    let operation = operation.ok_or_else(|| Error::CannotCount(format!("there is no operation {name:?}")))?;
    let mut round = (operation.prepare)();
    for _ in 0..rounds {
        round();
    }
    // Not dropped: dropping what was prepared but not used would be counted, and costs more in the short run.
    std::mem::forget(round);
    Ok(true)
}

fn check(path: &Path, write: bool) -> Result<bool, Error> {
    let program = std::env::current_exe().map_err(|error| Error::CannotCount(error.to_string()))?;
    let unreadable = |error: std::io::Error| Error::Baseline(format!("{}: {error}", path.display()));
    let baseline = match write {
        true => Baseline::default(),
        false => Baseline::parse(&std::fs::read_to_string(path).map_err(unreadable)?)?,
    };
    let mut table = Table::new();
    table.load_style(ASCII_MARKDOWN);
    table.set_header(["operation", "for each message", "instructions", "baseline", "verdict"]);
    let (mut counts, mut is_good) = (Vec::new(), true);
    for operation in OPERATIONS {
        note(&format!("{} ...", operation.name));
        let count = count(&program, operation)?;
        let verdict = baseline.compare(operation.name, count);
        is_good &= verdict.is_good();
        table.add_row([
            operation.name,
            operation.description,
            &count.to_string(),
            &baseline.count(operation.name).map_or_else(|| "-".to_owned(), |count| count.to_string()),
            if write { "written" } else { verdict.text() },
        ]);
        counts.push((operation.name.to_owned(), count));
    }
    for column in table.column_iter_mut().skip(2).take(2) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    let _ = writeln!(std::io::stdout(), "{table}");
    if write {
        std::fs::write(path, Baseline::of(counts).text()).map_err(unreadable)?;
        return Ok(true);
    }
    if !is_good {
        note(&format!(
            "an operation costs over {TOLERANCE_PERCENT} % more than {} allows: make it cheaper, or say in docs/adr why it is worth it and \
             write the baseline anew with --write",
            path.display()
        ));
    }
    Ok(is_good)
}

/// Writes a line to standard error.
fn note(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}
