//! Probes, which ask a part whether it has messages for a consumer without leasing any.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use phalanx_proto::v1;
use tokio::time::Instant;

use crate::call::Idempotency;
use crate::client::{Shared, messages_client};
use crate::error::Error;
use crate::id::Id;
use crate::message::to_millis;
use crate::router::QueueKey;

/// The long-poll time of an idle consumer's probe.
const WAIT: Duration = Duration::from_secs(15);
/// Bounds of the back-off before probing a part whose last pull was empty. The part may keep offering
/// messages that this consumer cannot take.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// Minimum size of a pull, because more messages may arrive between the probe and the pull.
const WANTED_MIN: u32 = 16;

/// How many messages a consumer pulls from a part, and how long it waits before the next probe.
#[derive(Clone, Copy)]
pub(crate) struct Pace {
    /// The credit for the next pull. It tracks the part's backlog, because credit that an empty part holds is
    /// unavailable to the others.
    pub(crate) wanted: u32,
    pub(crate) pause: Duration,
}

impl Default for Pace {
    fn default() -> Self {
        Self { wanted: WANTED_MIN, pause: Duration::ZERO }
    }
}

impl Pace {
    /// Records the result of a pull, and returns whether the part may have more messages.
    pub(crate) fn record_pull(&mut self, asked: u32, got: u32) -> bool {
        self.wanted = self.wanted.max(got.saturating_mul(2));
        self.pause = if got == 0 { (2 * self.pause).clamp(PAUSE_MIN, PAUSE_MAX) } else { Duration::ZERO };
        got >= asked
    }
}

impl Shared {
    /// Probes one part. With `earlier`, it also asks whether the part has served a receive with that request
    /// id.
    pub(super) fn probe_part(
        self: &Arc<Self>,
        part: QueueKey,
        consumer: Id,
        wait: Duration,
        earlier: Option<Id>,
    ) -> BoxFuture<'static, Result<v1::ReceiveResponse, Error>> {
        let shared = Arc::clone(self);
        Box::pin(async move {
            let until = Instant::now() + wait;
            let mut call = shared.to_queue(&part, Idempotency::ReadOnly);
            call.deadline = call.deadline.min(Instant::now() + call.attempt_max) + wait;
            call.attempt_max += wait;
            call.poll_wait = wait;
            shared
                .call(call, |target, _| {
                    let request = v1::ReceiveRequest {
                        namespace: part.namespace.to_string(),
                        queue: part.name.to_string(),
                        consumer_id: consumer.to_bytes(),
                        request_id: earlier.map(Id::to_bytes).unwrap_or_default(),
                        repeated: earlier.is_some(),
                        wait_ms: to_millis(until.saturating_duration_since(Instant::now())),
                        probe: true,
                        ..v1::ReceiveRequest::default()
                    };
                    async move { messages_client(&target).receive(request).await }
                })
                .await
        })
    }

    /// Resolves when the part is worth pulling from.
    pub(crate) async fn wait_for_messages(self: Arc<Self>, part: QueueKey, consumer: Id, pace: Pace) -> Pace {
        if !pace.pause.is_zero() {
            tokio::time::sleep(pace.pause).await;
        }
        loop {
            match self.probe_part(part.clone(), consumer, WAIT, None).await {
                Ok(found) if found.available => {
                    let wanted = u32::try_from(found.ready.saturating_mul(2)).unwrap_or(u32::MAX);
                    return Pace { wanted: wanted.max(WANTED_MIN), ..pace };
                }
                Ok(_) => {}
                // Let the consumer's stream run into the error and handle it.
                Err(_) => return pace,
            }
        }
    }
}
