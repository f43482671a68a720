//! The partitions of a connection whose reads the node has throttled, because the consumer is far behind and
//! producers have priority. Fetches skip them briefly, and keep serving the other partitions.

use std::collections::HashMap;
use std::time::Duration;

use phalanx_client::LogBounds;
use tokio::time::Instant;

/// Delay before a throttled read is retried. Each retry costs one call per partition.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Longest wait of a fetch with a throttled partition. Java's consumer leaves the partitions whose records it
/// is processing out of a fetch, and cannot ask for them before it has the response.
pub(super) const THROTTLED_WAIT_MAX: Duration = Duration::from_millis(20);

/// The throttled partitions of a connection's last fetch, by the names of their logs.
pub(crate) type ThrottledReads = HashMap<String, ReadPause>;

/// The time for which a throttled partition is not read.
#[derive(Clone, Copy)]
pub(crate) struct ReadPause {
    retry_at: Instant,
    /// The bounds that came with the empty page. Clients compute their lag from them.
    pub(super) bounds: LogBounds,
}

impl ReadPause {
    pub(super) fn new(bounds: LogBounds) -> Self {
        Self { retry_at: Instant::now() + RETRY_PAUSE, bounds }
    }

    pub(super) fn is_over(&self) -> bool {
        self.retry_at <= Instant::now()
    }
}
