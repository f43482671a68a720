//! The baseline: a file with the allowed instructions for one message, one operation per line.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::{Error, OPERATIONS};

/// How far an operation may be above its baseline, percent.
pub const TOLERANCE_PERCENT: u64 = 10;

/// What operations cost when the baseline was written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Baseline(BTreeMap<String, u64>);

/// A count beside its baseline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BaselineComparison {
    /// Within the tolerance.
    Kept,
    /// So far below it that the baseline should be lowered. Otherwise the gain could be lost again unnoticed.
    Better,
    /// Above it.
    Exceeded,
    /// The baseline does not have it.
    Unknown,
}

impl Baseline {
    /// A baseline with these counts.
    pub fn of(counts: impl IntoIterator<Item = (String, u64)>) -> Self {
        Self(counts.into_iter().collect())
    }

    /// Parses the output of [`Baseline::text`]. Lines that begin with `#` are comments.
    ///
    /// # Errors
    /// Names the line that does not parse.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let mut counts = BTreeMap::new();
        for (number, line) in text.lines().enumerate().filter(|(_, line)| !line.starts_with('#')) {
            let parsed = line.split_once('\t').and_then(|(name, count)| Some((name, count.parse().ok()?)));
            let (name, count) = parsed.ok_or_else(|| {
                Error::Baseline(format!(
                    "line {}: expected a name, a tab and a count, found {line:?}",
                    number + 1
                ))
            })?;
            counts.insert(name.to_owned(), count);
        }
        Ok(Self(counts))
    }

    /// The contents of the file, in the order of [`OPERATIONS`].
    pub fn text(&self) -> String {
        let mut text = String::from(
            "# Instructions for one message of 256 bytes. Written by `phalanx-budget check --write`; a higher count needs a line in an ADR.\n",
        );
        for operation in OPERATIONS {
            if let Some(count) = self.count(operation.name) {
                let _ = writeln!(text, "{}\t{count}", operation.name);
            }
        }
        text
    }

    /// The count of an operation.
    pub fn count(&self, name: &str) -> Option<u64> {
        self.0.get(name).copied()
    }

    /// Compares `count` with the baseline of an operation.
    pub fn compare(&self, name: &str, count: u64) -> BaselineComparison {
        let Some(baseline) = self.count(name) else { return BaselineComparison::Unknown };
        let (most, least) = (100 + TOLERANCE_PERCENT, 100 - TOLERANCE_PERCENT);
        match count * 100 {
            count if count > baseline * most => BaselineComparison::Exceeded,
            count if count < baseline * least => BaselineComparison::Better,
            _ => BaselineComparison::Kept,
        }
    }
}

impl BaselineComparison {
    /// The verdict for the table.
    pub fn text(self) -> &'static str {
        match self {
            Self::Kept => "kept",
            Self::Better => "better: lower the baseline",
            Self::Exceeded => "EXCEEDED",
            Self::Unknown => "NOT IN THE BASELINE",
        }
    }

    /// Whether a change with this verdict may be merged.
    pub fn is_good(self) -> bool {
        matches!(self, Self::Kept | Self::Better)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_baseline_is_the_same_after_it_was_written() {
        let baseline = Baseline::of([("send".to_owned(), 1234), ("ack".to_owned(), 99)]);
        assert_eq!(Baseline::parse(&baseline.text()).unwrap(), baseline);
        let refusal = Baseline::parse("# remark\nsend 12\n").unwrap_err().to_string();
        assert!(refusal.contains("line 2"), "{refusal}");
    }

    #[test]
    fn a_tenth_more_is_kept_and_any_more_is_not() {
        let baseline = Baseline::of([("send".to_owned(), 1000)]);
        let verdict = |count| baseline.compare("send", count);
        assert_eq!((verdict(1100), verdict(1101)), (BaselineComparison::Kept, BaselineComparison::Exceeded));
        assert_eq!((verdict(900), verdict(899)), (BaselineComparison::Kept, BaselineComparison::Better));
        assert_eq!(baseline.compare("ack", 1), BaselineComparison::Unknown);
        assert!(!BaselineComparison::Unknown.is_good() && !BaselineComparison::Exceeded.is_good());
    }
}
