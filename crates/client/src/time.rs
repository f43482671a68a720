//! Times of day as the API counts them.

use std::time::SystemTime;

use crate::message::to_millis;

/// Milliseconds since 1970. An earlier time gives 0.
#[must_use]
pub fn unix_ms(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, to_millis)
}
