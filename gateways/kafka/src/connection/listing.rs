//! The details of a connection that operators see: its client id, its group and the partitions that it reads.

use std::collections::HashMap;
use std::time::Duration;

use phalanx_gateway::objects::Stored;
use phalanx_gateway::{ConnectionGuard, ConsumerGuard};
use tokio::time::Instant;

/// Fetches can be very frequent, so only one in this interval is recorded.
const NOTE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a partition stays listed after its last fetch. Clients omit a partition from their fetches while
/// its buffer is full.
const FETCHED_AGE_MAX: Duration = Duration::from_secs(30);

pub(crate) struct Listing {
    pub(super) guard: ConnectionGuard,
    has_client_id: bool,
    /// When each log was last fetched.
    fetched: HashMap<String, (Instant, ConsumerGuard)>,
    next_note: Instant,
}

impl Listing {
    pub(super) fn new(guard: ConnectionGuard) -> Self {
        Self { guard, has_client_id: false, fetched: HashMap::new(), next_note: Instant::now() }
    }

    pub(super) fn note_client_id(&mut self, client_id: &str) {
        if !self.has_client_id && !client_id.is_empty() {
            self.guard.set_client_name(client_id);
            self.has_client_id = true;
        }
    }

    pub(crate) fn note_group(&self, group: &str) {
        self.guard.set_fact("group", group.into());
    }

    pub(crate) fn note_fetch<'a>(&mut self, logs: impl Iterator<Item = &'a String>) {
        let now = Instant::now();
        if now < self.next_note {
            return;
        }
        self.next_note = now + NOTE_INTERVAL;
        for log in logs {
            let list = || (now, self.guard.consume(Stored::Topic(log.clone()), ""));
            self.fetched.entry(log.clone()).or_insert_with(list).0 = now;
        }
        self.fetched.retain(|_, (fetched_at, _)| now - *fetched_at < FETCHED_AGE_MAX);
    }
}
