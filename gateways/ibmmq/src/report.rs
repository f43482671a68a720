//! The report of an import: what it did, and what it could not import.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

/// The result of an import or of its dry run. Objects are named as in MQSC: `QLOCAL(ORDERS)`.
#[derive(Debug, Default, Serialize)]
#[non_exhaustive]
pub struct ImportReport {
    /// Objects that did not exist.
    pub created: Vec<String>,
    /// Objects that had other settings.
    pub changed: Vec<String>,
    /// Objects that stay as they were.
    pub unchanged: Vec<String>,
    /// The lines of the commands that do not apply to Phalanx, by kind and reason.
    pub skipped: BTreeMap<String, Vec<usize>>,
    /// Attributes that were left out of imported objects.
    pub warnings: Vec<Problem>,
    /// Commands and objects that were not imported.
    pub failed: Vec<Problem>,
}

/// Something that an import could not take.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct Problem {
    /// Where the command begins, from 1.
    pub line: usize,
    /// The object, if it is known, and the reason.
    pub message: String,
}

impl ImportReport {
    /// A line for each thing that was left out, the worst last.
    #[must_use]
    pub fn omissions(&self) -> Vec<String> {
        let skipped = self.skipped.iter().map(|(what, lines)| format!("skipped: {} x {what}", lines.len()));
        let warnings = self.warnings.iter().map(|problem| format!("incomplete: {problem}"));
        let failed = self.failed.iter().map(|problem| format!("not imported: {problem}"));
        skipped.chain(warnings).chain(failed).collect()
    }

    pub(crate) fn skip(&mut self, line: usize, what: &str, why: &str) {
        self.skipped.entry(format!("{what}: {why}")).or_default().push(line);
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.message)
    }
}
