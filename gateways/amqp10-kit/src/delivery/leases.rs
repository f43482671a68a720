//! The unsettled deliveries of a link whose messages are requeued when it detaches, unless a transaction
//! holds them.
//!
//! Invariant: a lease is tracked here for as long as the link or a transaction can still settle it. So a
//! transaction may keep leases after their link has ended.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::{Client, Id, SettleItem};
use phalanx_gateway::Features;
use phalanx_gateway::deliver::outlast_outage;
use phalanx_levels::Feature;
use tokio::sync::Notify;

use super::Action;
use crate::rabbitmq::retries::{self, UncountedReturn};

/// How long a returned message waits, given whether this delivery has failed, and how many did before.
/// `None`: its queue has no delayed retry.
pub type RetryDelay = Arc<dyn Fn(bool, u32) -> Option<Duration> + Send + Sync>;

pub struct Leases {
    client: Client,
    queue: String,
    consumer: Id,
    /// How a message returns that the application may have seen.
    on_failure: Action,
    retry_delay: Option<RetryDelay>,
    table: Mutex<LeaseTable>,
    transaction_ended: Notify,
}

#[derive(Default)]
struct LeaseTable {
    by_token: BTreeMap<u64, Lease>,
    is_queue_deleted: bool,
    has_link_ended: bool,
}

struct Lease {
    is_enlisted: bool,
    /// The client can give no other outcome: it has settled the delivery, or its link has ended.
    is_final: bool,
    history: LeaseHistory,
}

/// What has happened to a message before its present delivery.
#[derive(Clone, Copy)]
pub(super) struct LeaseHistory {
    pub(super) has_attempts: bool,
    pub(super) failures: u32,
    /// Its [`retries::count`].
    pub(super) retries: u32,
}

impl Leases {
    pub fn new(client: &Client, queue: &str, consumer: Id, on_failure: Action) -> Self {
        Self {
            client: client.clone(),
            queue: queue.to_owned(),
            consumer,
            on_failure,
            retry_delay: None,
            table: Mutex::default(),
            transaction_ended: Notify::new(),
        }
    }

    pub fn with_retry_delay(self, retry_delay: Option<RetryDelay>) -> Self {
        Self { retry_delay, ..self }
    }

    /// How long the message of this lease waits if it returns now. `None`: as its queue says.
    pub fn retry_delay(&self, token: u64, is_failure: bool) -> Option<Duration> {
        let delay_of = self.retry_delay.as_ref()?;
        let earlier_failures = self.table.lock().by_token.get(&token)?.history.failures;
        delay_of(is_failure, earlier_failures)
    }

    /// The [`retries::count`] of the message of this lease.
    pub fn earlier_retries(&self, token: u64) -> u32 {
        self.table.lock().by_token.get(&token).map_or(0, |lease| lease.history.retries)
    }

    /// Whether the release of a quorum queue's message must count as an attempt. Without
    /// [`Feature::SeenReleases`], a message goes before higher priorities only if it has one.
    pub fn must_count_release(&self, token: u64, features: &Features) -> bool {
        let is_first = || self.table.lock().by_token.get(&token).is_some_and(|one| !one.history.has_attempts);
        !features.has(Feature::SeenReleases) && is_first() && self.retry_delay(token, false).is_none()
    }

    pub fn client(&self) -> &Client {
        &self.client
    }

    pub fn consumer(&self) -> Id {
        self.consumer
    }

    pub fn on_failure(&self) -> Action {
        self.on_failure
    }

    pub fn remove(&self, token: u64) {
        self.table.lock().by_token.remove(&token);
    }

    /// Notes that the client has settled a delivery. Returns whether a transaction has its outcome.
    pub fn note_settled(&self, token: u64) -> bool {
        self.table.lock().by_token.get_mut(&token).is_some_and(|lease| {
            lease.is_final = true;
            lease.is_enlisted
        })
    }

    /// The queue has ended with the link, so transactions have nothing to settle there.
    pub fn note_queue_deleted(&self) {
        *self.table.lock() =
            LeaseTable { by_token: BTreeMap::new(), is_queue_deleted: true, has_link_ended: true };
    }

    pub fn is_empty(&self) -> bool {
        self.table.lock().by_token.is_empty()
    }

    /// Returns the messages that no transaction has.
    pub async fn end_link(&self, action: Action, is_failure: bool, features: &Features) {
        self.table.lock().has_link_ended = true;
        let mut tokens = Vec::new();
        for (token, lease) in &mut self.table.lock().by_token {
            lease.is_final = true;
            tokens.extend((!lease.is_enlisted).then_some(*token));
        }
        // Only a quorum queue has a retry delay. As in RabbitMQ 4.3, only failures count towards its limit.
        let is_uncounted = action == Action::Requeue && !is_failure && self.retry_delay.is_some();
        let (uncounted, others): (Vec<u64>, Vec<u64>) =
            tokens.iter().partition(|token| is_uncounted && !self.must_count_release(**token, features));
        let without_count = |&token| UncountedReturn {
            token,
            delay: self.retry_delay(token, false).unwrap_or_default(),
            earlier_count: self.earlier_retries(token),
        };
        let uncounted: Vec<_> = uncounted.iter().map(without_count).collect();
        let mut items = self.returns_of(&others, action, is_failure);
        items.extend(uncounted.iter().map(UncountedReturn::item));
        tokens.into_iter().for_each(|token| self.remove(token));
        Box::pin(retries::give_back(&self.client, &self.queue, self.consumer, &uncounted)).await;
        self.give_back(&items).await;
    }

    /// Waits until transactions have released their leases. Call this after [`Self::end_link`].
    pub async fn wait_for_transactions(&self) {
        while !self.is_empty() {
            self.transaction_ended.notified().await;
        }
    }

    pub(super) fn insert(&self, tokens: impl Iterator<Item = (u64, LeaseHistory)>) {
        let leases =
            tokens.map(|(token, history)| (token, Lease { is_enlisted: false, is_final: false, history }));
        self.table.lock().by_token.extend(leases);
    }

    /// `false`: it was settled before.
    pub(crate) fn enlist(&self, token: u64) -> bool {
        self.table.lock().by_token.get_mut(&token).map(|lease| lease.is_enlisted = true).is_some()
    }

    pub(crate) fn is_queue_deleted(&self) -> bool {
        self.table.lock().is_queue_deleted
    }

    /// Releases a transaction's hold on its deliveries. After a rollback, a delivery stays with a client that
    /// can still settle it (section 4.4.4.2).
    pub(crate) async fn end_transaction(&self, tokens: BTreeSet<u64>, is_committed: bool) {
        let mut ended: Vec<u64> = tokens.into_iter().collect();
        if !is_committed {
            ended.retain(|token| {
                self.table.lock().by_token.get_mut(token).is_some_and(|lease| {
                    lease.is_enlisted = lease.is_final;
                    lease.is_final
                })
            });
            self.give_back(&self.returns_of(&ended, self.on_failure, true)).await;
        }
        ended.into_iter().for_each(|token| self.remove(token));
        self.transaction_ended.notify_one();
    }

    /// The last comes first, because in an ordering group a return also ends the leases behind it.
    fn returns_of(&self, tokens: &[u64], action: Action, is_failure: bool) -> Vec<SettleItem> {
        let mut items: Vec<_> =
            tokens.iter().map(|token| action.item(*token, self.retry_delay(*token, is_failure))).collect();
        // A requeue ends no other lease, and the dead letters that it makes must keep their order.
        if action != Action::Requeue {
            items.reverse();
        }
        items
    }

    async fn give_back(&self, items: &[SettleItem]) {
        let settle = |_| self.client.settle_as(&self.queue, self.consumer, items);
        if let Err(error) = Box::pin(outlast_outage(|| !self.table.lock().has_link_ended, settle)).await {
            tracing::debug!(%error, "unsettled messages return when their consumer ends");
        }
    }
}
