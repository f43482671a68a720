//! One attempt to post one message.

use std::future::pending;
use std::time::Duration;

use http::header::CONTENT_LENGTH;
use phalanx_client::{Delivery, EndReason, Error, Settlement};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::{PushProtocol, Request, Transport, Verdict};
use crate::relay::Interruption;
use crate::relay::memory::{Account, Health, POLL};

/// How long a message may make no progress while other relays wait for its memory.
pub(super) const STALL_MAX: Duration = Duration::from_secs(2);
/// A response is slow after its time limit divided by this.
const SLOW_DIVISOR: u32 = 4;

/// What the attempts of one consumer share.
pub(super) struct Attempts<'a, 't, P> {
    pub(super) protocol: &'a P,
    pub(super) transport: &'a Transport<'t>,
    pub(super) account: &'a Account,
    /// No request begins after this is cancelled.
    pub(super) closing: &'a CancellationToken,
}

/// What an attempt means for the window.
#[derive(Clone, Copy)]
pub(super) enum Outcome {
    Accepted {
        is_slow: bool,
    },
    Throttled,
    Failed {
        attempt: u32,
    },
    /// The attempt says nothing about the health of the endpoint.
    Skipped,
}

/// How far an attempt has come.
enum End {
    Judged {
        verdict: Verdict,
        is_slow: bool,
    },
    Filtered,
    /// The endpoint did not read the request, and another relay needs the memory.
    Stalled,
    Cancelled,
}

impl<P: PushProtocol> Attempts<'_, '_, P> {
    /// Makes one attempt. After `Ok`, the lease has certainly ended.
    pub(super) async fn run(&self, mut delivery: Delivery, is_keyed: bool) -> Result<Outcome, Interruption> {
        let failed = Outcome::Failed { attempt: delivery.attempt() };
        let (settlement, outcome) = match self.post(&mut delivery, is_keyed).await {
            Ok(End::Judged { verdict, is_slow }) => match verdict {
                Verdict::Accepted => (delivery.ack(), Outcome::Accepted { is_slow }),
                Verdict::AcceptedThrottled => (delivery.ack(), Outcome::Throttled),
                Verdict::Retry(delay) => (delivery.nack(delay), failed),
                Verdict::GiveUp(reason) => (delivery.discard(reason), failed),
                Verdict::Park => (delivery.park(), failed),
            },
            Ok(End::Filtered) => (delivery.discard(EndReason::Filtered), Outcome::Skipped),
            // The endpoint had time left, so the queue must not count this attempt.
            Ok(End::Stalled) => (delivery.release(), failed),
            Ok(End::Cancelled) => (delivery.release(), Outcome::Skipped),
            Err(error) => {
                drop(delivery.release());
                return Err(error);
            }
        };
        // Before the settle takes effect, because that brings the next message.
        match outcome {
            Outcome::Accepted { .. } | Outcome::Throttled => self.account.set_health(Health::Working),
            Outcome::Failed { .. } => self.account.set_health(Health::Failing),
            Outcome::Skipped => {}
        }
        is_carried_out(settlement).await?;
        Ok(outcome)
    }

    async fn post(&self, delivery: &mut Delivery, is_keyed: bool) -> Result<End, Interruption> {
        // The return of a message ends the leases of the later ones of its key, and the client may not have
        // heard of that yet.
        if delivery.is_lost() || (is_keyed && !is_carried_out(delivery.extend(None)).await?) {
            return Ok(End::Cancelled);
        }
        let message = delivery.message().clone();
        let arrived_at = Instant::now();
        let encoded = tokio::select! {
            biased;
            () = self.closing.cancelled() => return Ok(End::Cancelled),
            encoded = Box::pin(self.protocol.encode(delivery)) => encoded?,
            () = self.until_displaced(|| Some(arrived_at)) => return Ok(End::Cancelled),
        };
        if delivery.is_lost() || self.closing.is_cancelled() {
            return Ok(End::Cancelled);
        }
        let Some((Request { mut headers, body, time_limit }, context)) = encoded else {
            return Ok(End::Filtered);
        };
        drop(delivery.take_message());
        let (body, unsent) = body.start(message);
        // Without this, an empty body has no length, which some servers reject.
        headers.insert(CONTENT_LENGTH, body.left_bytes.into());
        let began_at = Instant::now();
        let response = tokio::select! {
            biased;
            response = (self.transport)(Request { headers, body, time_limit }) => response,
            _ = delivery.lost() => return Ok(End::Cancelled),
            () = self.until_displaced(|| unsent.lock().progressed_at) => return Ok(End::Stalled),
        };
        drop(unsent);
        let is_slow = began_at.elapsed() > time_limit / SLOW_DIVISOR;
        let verdict = Box::pin(self.protocol.judge(delivery, context, response)).await?;
        Ok(End::Judged { verdict, is_slow })
    }

    /// Returns when the message must give its memory up. `progressed_at` is `None` once it has none.
    async fn until_displaced(&self, progressed_at: impl Fn() -> Option<Instant>) {
        while let Some(at) = progressed_at() {
            if at.elapsed() < STALL_MAX {
                sleep_until(at + STALL_MAX).await;
            } else if self.account.holds_claimed_memory() {
                return;
            } else {
                sleep(POLL).await;
            }
        }
        pending().await
    }
}

/// `false`: the lease had ended before.
async fn is_carried_out(settlement: Settlement) -> Result<bool, Error> {
    match settlement.await {
        Err(Error::LeaseOver { .. }) => Ok(false),
        outcome => outcome.map(|()| true),
    }
}
