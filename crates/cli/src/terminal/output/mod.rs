//! Output of results and errors: tables for humans, JSON for programs, and one line for an error.

pub mod progress;
mod streams;

use std::fmt::Write as _;
use std::io;

use clap::ValueEnum;
use comfy_table::presets::UTF8_HORIZONTAL_ONLY;
use comfy_table::{ContentArrangement, LineStyle, Table};
use phalanx_formats::escape::escape_line;
pub use phalanx_formats::format::{duration, messages, millis, thousands};
use serde::Serialize;

pub(crate) use streams::for_stdout;
pub use streams::{
    binary_stdout, explain_write_error, is_attended, is_terminal, note, print_bytes, print_line,
    restrict_redirected_output, write_stdout,
};

/// Exit status: the command failed, and did nothing but what its message names.
pub const EXIT_FAILED: u8 = 1;
/// Exit status: usage error, or a context is missing.
pub const EXIT_USAGE: u8 = 2;
/// Exit status: the request may or may not have taken effect.
pub const EXIT_UNKNOWN: u8 = 3;

/// Format of the results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// Human-readable tables and text.
    Table,
    /// JSON for programs: one document, or one per line for streams of messages.
    Json,
    /// Only the message bodies, each followed by a newline. For commands that print messages.
    Raw,
}

/// Why a command failed: one line for standard error, and the exit status.
#[derive(Debug)]
pub struct Failure {
    /// What happened, and what to do about it. Empty: nothing is printed.
    pub message: String,
    /// Exit status of the process.
    pub exit_code: u8,
    /// The queue or topic that the message advises to create.
    pub missing_name: Option<String>,
}

impl Failure {
    /// A plain failure.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), exit_code: EXIT_FAILED, missing_name: None }
    }

    /// A failure whose reason was already printed as a result.
    pub fn silent(code: u8) -> Self {
        Self { exit_code: code, ..Self::new("") }
    }

    /// A wrong command line.
    pub fn usage(message: impl Into<String>) -> Self {
        Self { exit_code: EXIT_USAGE, ..Self::new(message) }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::new(error.to_string())
    }
}

impl From<phalanx_bench::Error> for Failure {
    fn from(error: phalanx_bench::Error) -> Self {
        Self::new(error.to_string())
    }
}

impl From<phalanx_local_cluster::Error> for Failure {
    fn from(error: phalanx_local_cluster::Error) -> Self {
        Self::new(error.to_string())
    }
}

impl From<phalanx_host::Error> for Failure {
    fn from(error: phalanx_host::Error) -> Self {
        match error {
            phalanx_host::Error::Usage(message) => Self::usage(message),
            other => Self::new(other.to_string()),
        }
    }
}

impl From<phalanx_client::Error> for Failure {
    fn from(error: phalanx_client::Error) -> Self {
        let exit_code = if error.is_outcome_unknown() { EXIT_UNKNOWN } else { EXIT_FAILED };
        Self { exit_code, ..Self::new(error.to_string()) }
    }
}

/// What a command returns.
pub type Outcome = Result<(), Failure>;

/// Prints `value` as one line of JSON.
pub fn print_json<T: Serialize>(value: &T) -> Outcome {
    print_bytes(&serde_json::to_vec(value).map_err(|error| Failure::new(error.to_string()))?, true);
    Ok(())
}

/// Prints `value` as JSON, or `table` for people.
pub fn show<T: Serialize>(output: OutputFormat, value: &T, table: impl FnOnce() -> String) -> Outcome {
    if output == OutputFormat::Json {
        print_json(value)?;
    } else {
        print_line(&table());
    }
    Ok(())
}

/// A table with a header row. Each cell stays on one line.
pub fn table(head: &[&str], rows: Vec<Vec<String>>) -> String {
    let lists = |row: Vec<String>| row.into_iter().map(|cell| vec![cell]).collect();
    table_of_lists(head, rows.into_iter().map(lists).collect())
}

/// A table whose cells are lists, with a line for each item.
pub fn table_of_lists(head: &[&str], rows: Vec<Vec<Vec<String>>>) -> String {
    let mut table = Table::new();
    table
        .load_style(UTF8_HORIZONTAL_ONLY.row_separator(LineStyle::none()))
        .set_content_arrangement(ContentArrangement::Disabled)
        .set_header(head.to_vec());
    // Escapes are wider than what they replace, so they are made before the columns are measured.
    let cell = |items: Vec<String>| items.iter().map(|item| escape_line(item)).collect::<Vec<_>>().join("\n");
    table.add_rows(rows.into_iter().map(|row| row.into_iter().map(cell)));
    table.to_string()
}

/// Lines of `name  value` with aligned values.
pub fn pairs(pairs: &[(&str, String)]) -> String {
    let width = pairs.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let mut text = String::new();
    for (name, value) in pairs {
        let _ = writeln!(text, "{name:width$}  {}", escape_line(value));
    }
    text.truncate(text.trim_end().len());
    text
}
