//! `[scrub]`: how a node checks its stored data while it runs.

use serde::Deserialize;

/// The minimum of `scrub.bytes_per_second`.
pub(super) const BYTES_PER_SECOND_MIN: u64 = 64 * 1024;
/// The maximum of `scrub.interval_seconds`: one year.
pub(super) const INTERVAL_SECONDS_MAX: u64 = 366 * 24 * 3600;

/// `[scrub]`: background checks of stored data.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ScrubSection {
    /// `scrub.bytes_per_second`: the rate at which a pass reads.
    pub bytes_per_second: u64,
    /// `scrub.interval_seconds`: the pause between passes. With 0, passes run only on request and after
    /// damage has been found.
    pub interval_seconds: u64,
}

impl Default for ScrubSection {
    fn default() -> Self {
        Self { bytes_per_second: 4 * 1024 * 1024, interval_seconds: 600 }
    }
}
