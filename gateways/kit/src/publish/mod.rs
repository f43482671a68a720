//! The way of messages into their queues.
//!
//! | A client that | Is served by | In an outage |
//! |---|---|---|
//! | sends on without waiting, and needs order | [`Publisher::push`] | its messages wait |
//! | waits for the response to each request | [`Publisher::send`] | it gets an error after a deadline |
//!
//! Invariants: what is reported as stored is on disk on a majority. What is reported as refused is never
//! stored. A call that may have been carried out is retried only under its request id, and only while the
//! queue remembers that; then it is reported as unknown.

mod batch;
mod call;
mod congestion;
mod halving;
mod lane;
mod publication;
mod requests;
mod room;
mod sender;
#[cfg(test)]
mod tests;
mod unrouted;

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::{Backoff, KeyedBatcher, MemoryPool};
use congestion::CallCongestion;
pub use halving::Halving;
pub use publication::{Adapter, Entry, Outcome, OutcomeListener, Publication};
pub use requests::SendRequest;
pub use sender::{Diversion, OverflowPolicy, Sender};
pub use unrouted::{UNROUTED_TOPIC, UnroutedBooks};

/// Parts of the table of lanes, each with a lock of its own.
const STRIPES: usize = 32;
/// The pauses between attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));

/// Stores the messages of all clients of a gateway. Clones share everything.
#[derive(Clone)]
pub struct Publisher(Arc<Shared>);

struct Shared {
    /// By the key of the sender, and the queue.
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
    /// `call_memory` counts the copies that calls make. Calls wait for it, so it must not be a pool that the
    /// waiting messages count in. After `shutdown`, messages no longer wait for the cluster.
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

    /// Begins with the shortest pause.
    #[must_use]
    pub fn outage(&self) -> Outage<'_> {
        Outage { backoff: BACKOFF, shutdown: &self.0.shutdown }
    }
}

impl Outage<'_> {
    /// Waits for the time of the next attempt. `false`: there is none, because the gateway stops.
    pub async fn wait(&mut self) -> bool {
        // Boxed, because the routing of each message carries this future.
        Box::pin(self.shutdown.run_until_cancelled(self.backoff.wait())).await.is_some()
    }
}
