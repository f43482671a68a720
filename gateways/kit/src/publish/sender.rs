//! The identity under which messages are sent, and the policy for messages that a queue has no room for.

use std::sync::Arc;

use futures::future::BoxFuture;
use phalanx_client::{Client, Error};

use super::Adapter;

/// A caller in a namespace. All senders of a caller share their lanes and calls.
pub struct Sender {
    pub(super) key: Arc<str>,
    pub(super) client_for: Box<dyn Fn(&str) -> Client + Send + Sync>,
    pub(super) overflow: Option<Box<dyn OverflowPolicy>>,
    pub(super) refuses_duplicates: bool,
}

/// Decides where messages go when a full queue rejects them. With a policy, a message with a duplicate
/// deduplication id is rejected in the same way. Without a policy, a duplicate counts as stored.
pub trait OverflowPolicy: Send + Sync {
    /// Tries to enlarge a queue that has rejected this many bytes. Returns `true` if the send should be
    /// retried.
    fn enlarge<'a>(&'a self, _queue: &'a str, _bytes: usize) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(false))
    }

    /// Returns where rejected messages are diverted to, or `None` for nowhere. Retried after a
    /// [transient](crate::is_transient) error.
    fn diversion<'a>(
        &'a self,
        queue: &'a str,
        are_duplicates: bool,
    ) -> BoxFuture<'a, Result<Option<Diversion>, Error>>;
}

/// An alternative queue for rejected messages.
pub struct Diversion {
    /// A client with permission to send to the queue.
    pub client: Client,
    /// Name of the queue.
    pub queue: String,
    /// Builds the queue's copy of each message.
    pub adapter: Adapter,
    /// Whether diverted messages are reported as stored rather than rejected.
    pub counts_as_stored: bool,
}

impl Sender {
    /// Creates a sender. `client` acts for the caller whose name in the access rules is `name`.
    #[must_use]
    pub fn new(client: &Client, name: Option<&str>) -> Self {
        let own = client.clone();
        Self::with_clients(client.namespace(), name, move |_| own.clone())
    }

    /// Creates a sender whose client depends on the queue. All senders of a caller must choose the same way.
    pub fn with_clients(
        namespace: &str,
        name: Option<&str>,
        client_for: impl Fn(&str) -> Client + Send + Sync + 'static,
    ) -> Self {
        let key = format!("{namespace}\n{}", name.unwrap_or_default()).into();
        Self { key, client_for: Box::new(client_for), overflow: None, refuses_duplicates: false }
    }

    /// Sets the overflow policy. All senders of the caller must have the same one.
    #[must_use]
    pub fn on_overflow(self, policy: impl OverflowPolicy + 'static) -> Self {
        Self { overflow: Some(Box::new(policy)), refuses_duplicates: true, ..self }
    }

    /// Lets a duplicate count as stored, in spite of an overflow policy that was set before.
    #[must_use]
    pub fn accepting_duplicates(self) -> Self {
        Self { refuses_duplicates: false, ..self }
    }

    /// The lane key. Messages to one queue from senders with equal keys stay in order.
    #[must_use]
    pub fn key(&self) -> &Arc<str> {
        &self.key
    }
}
