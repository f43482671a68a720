//! The task of one consumer: receives and acknowledges messages, and records each delivery and its latency.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use super::check::ReceivedMessages;
use super::{Latencies, LoadState, stamp};
use crate::Error;
use crate::target::{Consumer, Delivery as _};

/// What a consumer has received.
#[derive(Debug, Default)]
pub(super) struct ConsumerResult {
    pub(super) latencies: Latencies,
    pub(super) seen: ReceivedMessages,
}

/// Acknowledges messages one by one until the load is over.
pub(super) async fn consume<C: Consumer>(
    state: Arc<LoadState>,
    mut consumer: C,
) -> Result<ConsumerResult, Error> {
    let mut consumed = ConsumerResult::default();
    let stopped = state.stop.cancelled();
    tokio::pin!(stopped);
    loop {
        let delivery = tokio::select! {
            biased;
            delivery = consumer.next() => delivery?,
            () = &mut stopped => break,
        };
        let Some(delivery) = delivery else {
            return Err(Error::failed("a consumer", "the system ended it"));
        };
        let now = Instant::now();
        let stamp = stamp::read(delivery.body(), state.plan.body_bytes);
        consumed.seen.record(stamp.map(|(number, _)| number), || delivery.is_repeated());
        if let Some((_, sent)) = stamp
            && state.counts(now)
        {
            consumed.latencies.record((now - state.begin).saturating_sub(sent));
        }
        delivery.ack().await?;
        state.deliveries.record_event(now);
        state.delivered.fetch_add(1, Ordering::Relaxed);
    }
    consumer.close().await?;
    Ok(consumed)
}
