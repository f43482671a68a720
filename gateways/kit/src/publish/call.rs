//! One send call of a lane, with the retries that resolve an unknown outcome.

use std::time::Duration;

use phalanx_client::{Client, EncodedMessage, Error, SendAttempts, Sent};
use tokio::time::Instant;

use super::batch::{Item, pinned_uid};
use super::{BACKOFF, Publisher};
use crate::is_transient;

/// How long after an attempt with an unknown outcome a retry may start. A retry takes up to 12 s, and a queue
/// remembers a request id for 120 s, including time without a leader.
const RETRY_WINDOW: Duration = Duration::from_secs(105);
/// Memory charged for a call in addition to its messages, bytes. This bounds the number of concurrent calls.
const CALL_OVERHEAD_BYTES: usize = 16 * 1024;

impl Publisher {
    /// Sends the result of `messages`, and reserves `bytes` of memory during each attempt. Every error except
    /// an unknown outcome proves that the queue has not stored the messages, so they may be resent in other
    /// calls. Retries stop when all `items`, from which the messages are built, are withdrawn.
    pub(super) async fn call(
        &self,
        client: &Client,
        queue: &str,
        items: &[Item],
        bytes: usize,
        messages: impl Fn() -> Vec<EncodedMessage>,
    ) -> Result<Vec<Sent>, Error> {
        let mut attempts = SendAttempts::new(client.random_id());
        if let Some(uid) = pinned_uid(items, queue) {
            attempts = attempts.up_to_uid(uid);
        }
        let mut first_unknown: Option<(Instant, Error)> = None;
        let mut backoff = BACKOFF;
        loop {
            let memory = self.0.call_memory.reserve(bytes + CALL_OVERHEAD_BYTES).await;
            if let Some((_, error)) = &first_unknown
                && items.iter().all(|item| item.entry.publication.is_withdrawn())
            {
                return Err(error.clone());
            }
            if let Some((_, error)) = first_unknown.take_if(|(at, _)| at.elapsed() > RETRY_WINDOW) {
                drop(memory);
                Box::pin(self.wait_for_leader(client, queue)).await;
                return Err(error);
            }
            let started_at = Instant::now();
            // Boxed, so that lanes that wait for memory are small.
            let error = match Box::pin(client.try_send_encoded(queue, &messages(), &attempts)).await {
                Ok(receipt) => {
                    self.0.congestion.record(started_at.elapsed());
                    return Ok(receipt.sent);
                }
                Err(error) => error,
            };
            drop(memory);
            match &first_unknown {
                None if error.is_outcome_unknown() => first_unknown = Some((started_at, error)),
                Some(_) if is_transient(&error) => {}
                // The earlier attempt may still be in flight, so this rejection proves nothing. A deleted
                // queue may have delivered the messages, so the lane must not try its successor.
                Some((_, unknown)) if !matches!(error, Error::QueueNotFound { .. }) => {
                    return Err(unknown.clone());
                }
                _ => return Err(error),
            }
            backoff.wait().await;
        }
    }

    /// Delays the report of an unknown outcome until the outage is over. A client that then reconnects finds
    /// a working cluster, and the batches behind this call do not each end with an unknown outcome too.
    async fn wait_for_leader(&self, client: &Client, queue: &str) {
        let served = async {
            let mut backoff = BACKOFF;
            while client.admin().queue_info(queue).await.is_err_and(|error| is_transient(&error)) {
                backoff.wait().await;
            }
        };
        self.0.shutdown.run_until_cancelled(served).await;
    }
}
