//! A timestamp that distinguishes this process from its node's earlier and later processes. Gateways put it
//! into consumer ids, and the server reports it to its peers.

use std::sync::OnceLock;
use std::time::SystemTime;

static STAMP_MS: OnceLock<u64> = OnceLock::new();

/// The Unix time of the first call in this process, ms.
pub fn get_or_init() -> u64 {
    *STAMP_MS.get_or_init(|| SystemTime::UNIX_EPOCH.elapsed().map_or(0, |age| age.as_millis() as u64))
}

/// The stamp, or 0 if [`get_or_init`] has not been called. This reads no clock, so a simulated node may call
/// it.
pub fn get() -> u64 {
    STAMP_MS.get().copied().unwrap_or(0)
}
