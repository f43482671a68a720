//! The publish path: stores clients' messages in their queues.
//!
//! | A client that | Is served by | In an outage |
//! |---|---|---|
//! | pipelines its sends, and needs order | [`Publisher::push`] | its messages wait |
//! | waits for the response to each request | [`Publisher::send`] | it gets an error after a deadline |
//!
//! Invariants: a message reported as stored is on disk on a majority. A message reported as rejected is never
//! stored. A call that may have taken effect is retried only under the same request id, and only while the
//! queue remembers that id; after that, its outcome is reported as unknown.

mod batch;
mod call;
mod congestion;
mod halving;
mod lane;
mod pin;
mod publication;
mod requests;
mod room;
mod sender;
#[cfg(test)]
mod tests;
mod unrouted;
mod unrouted_origins;

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::{Backoff, KeyedBatcher, MemoryPool};
use congestion::CallCongestion;
pub use halving::Halving;
pub use pin::{NameHolder, QueuePin};
pub use publication::{Adapter, Entry, Outcome, OutcomeListener, Publication};
pub use requests::SendRequest;
pub use sender::{Diversion, OverflowPolicy, Sender};
pub use unrouted::{UNROUTED_TOPIC, UnroutedBooks};
pub use unrouted_origins::{DELETED_QUEUES, UnroutedOrigin};

/// Number of lock stripes in the table of lanes.
const STRIPES: usize = 32;
/// Exponential back-off between attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));

/// Stores the messages of all clients of a gateway. Clones share everything.
#[derive(Clone)]
pub struct Publisher(Arc<Shared>);

struct Shared {
    /// The lanes, keyed by sender key and queue name.
    lanes: KeyedBatcher<(Arc<str>, Arc<str>), Entry>,
    requests: requests::Requests,
    call_memory: MemoryPool,
    congestion: CallCongestion,
    shutdown: CancellationToken,
}

/// Paces the attempts of a step that must outlast an outage, such as a lookup for routing.
pub struct Outage<'a> {
    backoff: Backoff,
    shutdown: &'a CancellationToken,
}

impl Publisher {
    /// Creates a publisher. The copies that calls make are charged to `call_memory`. Calls wait for that
    /// pool, so it must not be the pool that pending messages are charged to. After `shutdown`, messages stop
    /// waiting for the cluster.
    #[must_use]
    pub fn new(call_memory: MemoryPool, shutdown: CancellationToken) -> Self {
        Self(Arc::new(Shared {
            lanes: KeyedBatcher::with_stripes(STRIPES),
            requests: requests::Requests::default(),
            call_memory,
            congestion: CallCongestion::default(),
            shutdown,
        }))
    }

    /// Returns a new back-off, which starts with the shortest delay.
    #[must_use]
    pub fn outage(&self) -> Outage<'_> {
        Outage { backoff: BACKOFF, shutdown: &self.0.shutdown }
    }
}

impl Outage<'_> {
    /// Waits until the next attempt is due. Returns `false` if the gateway is shutting down.
    pub async fn wait(&mut self) -> bool {
        // Boxed, because the routing of each message carries this future.
        Box::pin(self.shutdown.run_until_cancelled(self.backoff.wait())).await.is_some()
    }
}
