//! The only access to standard output and standard error. It escapes terminal control sequences.
//!
//! Human-readable text is always escaped. Data for programs (JSON, raw bodies, files) is written unchanged
//! unless it goes to a terminal. `crates/cli/clippy.toml` keeps commands from opening the streams themselves.
#![expect(clippy::disallowed_methods, reason = "this module is the way to the streams")]

use std::borrow::Cow;
use std::io::{self, IsTerminal as _, Write as _};
use std::sync::LazyLock;

use phalanx_formats::escape::{escape, escape_as_json};
use rustix::fs::{FileType, Mode};

use super::EXIT_FAILED;

/// Writes text for people and a newline to standard output. JSON needs [`print_json`](super::print_json).
pub fn print_line(text: &str) {
    print_bytes(escape(text.as_bytes(), true).as_bytes(), true);
}

/// Writes data to standard output, then a newline if asked for. If its reader is gone, the program ends
/// quietly, as `cat` does.
pub fn print_bytes(bytes: &[u8], newline: bool) {
    if let Err(error) = write_stdout(&[bytes, if newline { b"\n" } else { b"" }].concat()) {
        if error.kind() == io::ErrorKind::BrokenPipe {
            std::process::exit(0);
        }
        note(&format!("phalanx: {}", explain_write_error(&error)));
        std::process::exit(i32::from(EXIT_FAILED));
    }
}

/// Writes data to standard output.
///
/// # Errors
/// Unless all of it was written.
pub fn write_stdout(bytes: &[u8]) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(&for_stdout(bytes))?;
    out.flush()
}

/// Standard output for binary data; `None` if it is a terminal.
pub fn binary_stdout() -> Option<tokio::io::Stdout> {
    (!is_terminal()).then(tokio::io::stdout)
}

/// Makes the file private that a shell has created for `> FILE`. A file that already has content, such as a
/// log, is left alone.
pub fn restrict_redirected_output() {
    let is_new_file = rustix::fs::fstat(io::stdout()).is_ok_and(|file| {
        FileType::from_raw_mode(file.st_mode) == FileType::RegularFile && file.st_size == 0
    });
    if is_new_file && let Err(error) = rustix::fs::fchmod(io::stdout(), Mode::RUSR | Mode::WUSR) {
        note(&format!("warning: the output file cannot be made private: {error}"));
    }
}

/// Whether standard output is a terminal.
pub fn is_terminal() -> bool {
    static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());
    *IS_TERMINAL
}

/// Whether standard error is a terminal, so that somebody reads notes as they appear.
pub fn is_attended() -> bool {
    io::stderr().is_terminal()
}

/// Explains why a write to standard output failed.
pub fn explain_write_error(error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::BrokenPipe {
        return "the reader of standard output has ended".to_owned();
    }
    format!("cannot write to standard output: {error}")
}

/// Writes a line to standard error: progress and notes, never results.
pub fn note(text: &str) {
    // There is no way left to report that standard error is closed.
    let _ = writeln!(io::stderr(), "{}", escape(text.as_bytes(), true));
}

/// Data as it may be written to standard output.
pub(crate) fn for_stdout(bytes: &[u8]) -> Cow<'_, [u8]> {
    if is_terminal() { escape_as_json(bytes, true).into_bytes().into() } else { bytes.into() }
}
