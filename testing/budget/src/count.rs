//! Counts instructions with callgrind.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::{Error, Operation, ROUND_MESSAGES, ROUNDS_MAX, ROUNDS_MIN};

const VALGRIND: &str = "valgrind";
/// The line with the count in callgrind's output begins with this.
const TOTAL: &str = "totals: ";

/// Instructions of an operation for one message. `program rounds OPERATION COUNT` must do that many rounds of
/// the operation.
///
/// # Errors
/// When valgrind is not installed, or fails.
pub fn count(program: &Path, operation: &Operation) -> Result<u64, Error> {
    let few = total(program, operation.name, ROUNDS_MIN)?;
    let many = total(program, operation.name, ROUNDS_MAX)?;
    let messages = ((ROUNDS_MAX - ROUNDS_MIN) * ROUND_MESSAGES) as u64;
    Ok(many.saturating_sub(few) / messages)
}

fn total(program: &Path, operation: &str, rounds: usize) -> Result<u64, Error> {
    let failed = |why: String| Error::CannotCount(format!("{operation}: {why}"));
    let dir = tempfile::tempdir().map_err(|error| failed(error.to_string()))?;
    let result = dir.path().join("counts");
    let ended = Command::new(VALGRIND)
        .args(["--quiet", "--tool=callgrind"])
        .arg(format!("--callgrind-out-file={}", result.display()))
        .arg(program)
        .args(["rounds", operation, &rounds.to_string()])
        // Temporary files of the program are deleted with this directory.
        .env("TMPDIR", dir.path())
        .stdin(Stdio::null())
        .output()
        .map_err(|error| failed(format!("{VALGRIND}: {error}; install valgrind")))?;
    if !ended.status.success() {
        let said = String::from_utf8_lossy(&ended.stderr);
        return Err(failed(format!("{VALGRIND} ended with {}: {}", ended.status, said.trim())));
    }
    let text = fs::read_to_string(&result).map_err(|error| failed(error.to_string()))?;
    let total = text.lines().find_map(|line| line.strip_prefix(TOTAL)?.trim().parse().ok());
    total.ok_or_else(|| failed("its result has no total".to_owned()))
}
