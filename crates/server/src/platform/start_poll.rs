//! Exponential back-off for polling during a node's startup. An empty node is ready within milliseconds,
//! while one that waits for its peers may wait for hours.

use std::time::Duration;

const PAUSE_MIN: Duration = Duration::from_millis(4);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The pause that follows `last`. Pauses grow by a quarter, so a wait ends about a quarter late at most.
pub(crate) fn next_pause(last: Duration) -> Duration {
    (last + last / 4).clamp(PAUSE_MIN, PAUSE_MAX)
}

/// Waits until `is_done`.
pub(crate) async fn until(is_done: impl Fn() -> bool) {
    let mut pause = Duration::ZERO;
    while !is_done() {
        pause = next_pause(pause);
        tokio::time::sleep(pause).await;
    }
}
