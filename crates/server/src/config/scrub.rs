//! `[scrub]`: how a node checks its stored data while it runs.

use serde::Deserialize;

/// Lowest rate, bytes per second.
pub(super) const BYTES_PER_SECOND_MIN: u64 = 64 * 1024;
/// Longest pause between two passes, seconds: a year.
pub(super) const INTERVAL_SECONDS_MAX: u64 = 366 * 24 * 3600;

/// `[scrub]`.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ScrubSection {
    /// `scrub.bytes_per_second`: the rate at which a pass reads.
    pub bytes_per_second: u64,
    /// `scrub.interval_seconds`: pause between two passes; 0: they run only on request, and after damage.
    pub interval_seconds: u64,
}

impl Default for ScrubSection {
    fn default() -> Self {
        Self { bytes_per_second: 4 * 1024 * 1024, interval_seconds: 600 }
    }
}
