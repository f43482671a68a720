//! Conversion of system times to the API's timestamps.

use std::time::SystemTime;

use crate::message::to_millis;

/// Converts a time to milliseconds since the Unix epoch. Times before the epoch become 0.
#[must_use]
pub fn unix_ms(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, to_millis)
}
