//! Dead letters that have not yet left their source queue.

use std::time::Duration;

use phalanx_client::Client;
use phalanx_gateway::Backoff;

/// Longest time for which a client waits for them.
pub(crate) const LEAVING_WAIT: Duration = Duration::from_secs(20);
/// The pause between two looks at a queue doubles from the first value to the second.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Returns when the queue's current dead letters have left it, or when reading it fails permanently.
pub(crate) async fn wait_for_dead_letters(client: &Client, queue: &str) {
    let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
    let mut first_total = None;
    loop {
        backoff.wait().await;
        match client.admin().queue_info(queue).await {
            Ok(info) => {
                let total = info.dead_lettered_total;
                let newer = total.saturating_sub(*first_total.get_or_insert(total));
                if info.leaving <= newer {
                    return;
                }
            }
            Err(error) if error.is_retryable() => {}
            Err(_) => return,
        }
    }
}
