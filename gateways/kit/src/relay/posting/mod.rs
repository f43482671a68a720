//! Posts the messages of a queue to an HTTP endpoint, at least once.
//!
//! A retry waits in the queue, so it survives its node and blocks only its own ordering key.

mod attempt;
mod body;
mod session;
mod slots;
mod window;

use std::time::Duration;

use futures::future::BoxFuture;
use http::{HeaderMap, StatusCode};
use phalanx_client::{Delivery, EndReason};
use tokio_util::sync::CancellationToken;

use super::{Interruption, RelayMemory, Source};
use crate::MemoryPool;
use crate::metrics::GaugeGuard;
use crate::push::{AllowedHosts, Endpoint, PushError, Pusher};
use attempt::Attempts;
pub use body::RequestBody;
pub(super) use body::Upload;
use session::Session;
use slots::Slots;

/// Open requests of a gateway. Further ones wait.
const REQUESTS_MAX: u64 = 8_192;
/// Open requests are limited to the process's limit of open files divided by this.
const DESCRIPTORS_DIVISOR: u64 = 4;

/// What the pushing relays of one gateway share.
pub struct Poster {
    pusher: Pusher,
    memory: RelayMemory,
    slots: Slots,
    shutdown: CancellationToken,
}

/// What a protocol makes of messages and of responses.
pub trait PushProtocol: Sync {
    /// What is kept while a request is open. A part of the message would keep all its memory.
    type Context: Send;

    /// Counts the relay in a metric while its consumer is attached.
    fn count_consumer(&self) -> Option<GaugeGuard> {
        None
    }

    /// Whether `102 Processing` counts as the response, whatever follows it.
    fn counts_processing(&self) -> bool {
        false
    }

    /// The request for a message. `None`: it is acknowledged without one. This is cancelled when the relay
    /// stops, or takes long while others need the memory.
    fn encode(
        &self,
        delivery: &mut Delivery,
    ) -> impl Future<Output = Result<Option<(Request, Self::Context)>, Interruption>> + Send;

    /// What becomes of the message, which the delivery no longer has.
    fn judge(
        &self,
        delivery: &Delivery,
        context: Self::Context,
        response: Result<StatusCode, PushError>,
    ) -> impl Future<Output = Result<Verdict, Interruption>> + Send;
}

/// How a protocol uses an endpoint.
#[derive(Clone, Copy, Debug)]
pub struct PostOptions {
    /// Whether a message waits until the one before it with the same ordering key is settled.
    pub is_ordered: bool,
    /// Open requests at first, and after failures.
    pub window_min: u32,
    /// Open requests while the endpoint accepts them quickly.
    pub window_max: u32,
    /// Whether the relay pauses while first attempts keep failing.
    pub pauses: bool,
    /// How many times a message is in memory while it is encoded. The transport alone needs 2.
    pub copies: usize,
}

/// A `POST`.
pub struct Request<B = RequestBody> {
    /// `Content-Length` is added.
    pub headers: HeaderMap,
    /// The body.
    pub body: B,
    /// Time for the endpoint to respond.
    pub time_limit: Duration,
}

/// What becomes of a message after its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The message is acknowledged, and the window grows.
    Accepted,
    /// The message is acknowledged, and the window stays at its minimum, because the protocol limits the
    /// rate.
    AcceptedThrottled,
    /// The message is redelivered after this delay. With zero, the queue's back-off applies.
    Retry(Duration),
    /// The message is discarded for this reason, although the endpoint has not accepted it.
    GiveUp(EndReason),
    /// The message is parked.
    Park,
}

/// Makes one request. Tests with paused time cannot use sockets.
pub(super) type Transport<'a> =
    dyn Fn(Request<Upload>) -> BoxFuture<'a, Result<StatusCode, PushError>> + Sync + 'a;

impl Poster {
    /// `memory` is for messages until they are sent, and `requests` for connections until their responses.
    #[must_use]
    pub fn new(
        hosts: AllowedHosts,
        memory: RelayMemory,
        requests: MemoryPool,
        shutdown: CancellationToken,
    ) -> Self {
        let descriptors = phalanx_os::descriptors::raise_limit();
        let requests_max = REQUESTS_MAX.min(descriptors / DESCRIPTORS_DIVISOR) as usize;
        Self {
            pusher: Pusher::new(hosts).with_requests_max(requests_max),
            memory,
            // The other half is for the first request of each relay.
            slots: Slots::new(requests, requests_max / 2),
            shutdown,
        }
    }

    /// Checks URLs, and makes requests that carry no message.
    #[must_use]
    pub fn pusher(&self) -> &Pusher {
        &self.pusher
    }

    /// Posts until `stop` is cancelled. Open requests then finish, so that they are not made twice.
    ///
    /// # Errors
    /// If the queue cannot be consumed, the outcome of a settle is unknown, or the protocol fails.
    pub async fn run(
        &self,
        source: Source<'_>,
        endpoint: &Endpoint,
        protocol: &impl PushProtocol,
        options: PostOptions,
        stop: &CancellationToken,
    ) -> Result<(), Interruption> {
        let counts_processing = protocol.counts_processing();
        let transport: &Transport<'_> = &|Request { headers, body, time_limit }| {
            Box::pin(self.pusher.post_for_status(
                endpoint,
                headers,
                reqwest::Body::wrap(body),
                time_limit,
                counts_processing,
            ))
        };
        self.run_over(source, &endpoint.host_and_port(), transport, protocol, options, stop).await
    }

    pub(super) async fn run_over(
        &self,
        source: Source<'_>,
        host: &str,
        transport: &Transport<'_>,
        protocol: &impl PushProtocol,
        options: PostOptions,
        stop: &CancellationToken,
    ) -> Result<(), Interruption> {
        let account = self.memory.account(host, options.copies);
        let mut consumer = source.consumer(&account).window(options.window_min);
        if options.is_ordered {
            consumer = consumer.group_window(1);
        }
        let Some(consumer) = stop.run_until_cancelled(consumer.open()).await else { return Ok(()) };
        let closing = stop.child_token();
        let attempts = Attempts { protocol, transport, account: &account, closing: &closing };
        let start = |delivery, is_keyed| Box::pin(attempts.run(delivery, is_keyed)) as BoxFuture<'_, _>;
        let mut session = Session::new(consumer?, &account, &self.slots, options);
        let _counted = protocol.count_consumer();
        let outcome = stop.run_until_cancelled(session.serve(start)).await;
        closing.cancel();
        session.close(&self.shutdown).await;
        outcome.unwrap_or(Ok(()))
    }
}
