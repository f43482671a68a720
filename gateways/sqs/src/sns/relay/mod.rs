//! Relays: each takes the messages of one subscription from its backlog, filters them, fixes their form, and
//! delivers them.
//!
//! Every gateway has a relay for every subscription. A backlog has a single active consumer, so the cluster
//! chooses the one that works. Invariant: a message leaves its backlog only when it is filtered out, has been
//! delivered, or is undeliverable by the rules of SNS.

pub(super) mod request;
mod route;
mod table;
mod target;
mod to_http;
mod to_queue;

use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use phalanx_client::Client;
use phalanx_gateway::RecordMirror;
use phalanx_gateway::relay::{Interruption, Relay, Source};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::subscription::store::{STALENESS_MAX, Store};
use super::subscription::{Protocol, Subscription};
use crate::gateway::State;
use route::Route;
use table::RelayTable;
pub(crate) use table::run_all;

/// A subscription that is not confirmed is deleted after this time, as in SNS.
const PENDING_MAX: Duration = Duration::from_secs(2 * 24 * 3_600);
/// A record without a backlog is deleted after this time. Until then, a restore may be on its way.
const ORPHAN_MAX: Duration = Duration::from_secs(24 * 3_600);

/// The relay for one version of a subscription's record. It is stopped when the record changes.
struct SnsRelay {
    state: Arc<State>,
    /// Acts for the gateway, in the namespace of the topic.
    client: Client,
    mirror: Weak<RecordMirror<RelayTable>>,
    subscription: Subscription,
    backlog: String,
    /// The time since which the backlog has been missing.
    orphaned_since: Option<Instant>,
}

impl Relay for SnsRelay {
    fn name(&self) -> String {
        self.subscription.arn()
    }

    async fn run(&mut self, stop: &CancellationToken) -> Result<(), Interruption> {
        let store = Store::new(self.client.clone(), &self.state.features);
        let subscription = &self.subscription;
        let update = Box::pin(async {
            if subscription.is_ended {
                store.remove_replaced(subscription).await?;
            }
            store.update_filter(subscription).await
        });
        let Some(updated) = stop.run_until_cancelled(update).await else {
            return Ok(());
        };
        if updated.as_ref().is_err_and(|error| error.is_queue_missing()) {
            if self.orphaned_since.get_or_insert_with(Instant::now).elapsed() > ORPHAN_MAX {
                store.delete(subscription).await?;
            }
            return Ok(());
        }
        self.orphaned_since = None;
        updated?;
        if subscription.is_pending {
            return self.expire(&store, stop).await;
        }
        if subscription.is_ended && store.is_delivered(subscription).await? {
            return Ok(store.delete(subscription).await?);
        }
        tokio::select! {
            biased;
            outcome = self.deliver(&store, stop) => outcome,
            // The next run deletes it.
            () = Box::pin(store.until_delivered(subscription)), if subscription.is_ended => Ok(()),
        }
    }
}

impl SnsRelay {
    async fn deliver(&self, store: &Store, stop: &CancellationToken) -> Result<(), Interruption> {
        let is_queue = self.subscription.protocol == Protocol::Sqs;
        if is_queue && store.has_predecessor(&self.subscription).await? {
            return Err("the queue first gets the backlog of its earlier subscription".into());
        }
        let Some(route) = stop.run_until_cancelled(Route::new(self, stop)).await else { return Ok(()) };
        if is_queue { to_queue::run(&route?).await } else { to_http::run(&route?).await }
    }

    fn source(&self) -> Source<'_> {
        Source { client: &self.client, queue: &self.backlog, consumer_name: "SNS relay" }
    }

    async fn expire(&self, store: &Store, stop: &CancellationToken) -> Result<(), Interruption> {
        let created = SystemTime::UNIX_EPOCH + Duration::from_millis(self.subscription.created_ms);
        let time_left = PENDING_MAX.saturating_sub(created.elapsed().unwrap_or_default());
        stop.run_until_cancelled(sleep(time_left)).await;
        if self.is_current(stop).await? {
            store.delete(&self.subscription).await?;
        }
        Ok(())
    }

    /// Whether no change of the record has been confirmed to its caller by now.
    async fn is_current(&self, stop: &CancellationToken) -> Result<bool, Interruption> {
        let Some(mirror) = self.mirror.upgrade() else { return Ok(false) };
        stop.run_until_cancelled(mirror.sync_for(Instant::now(), STALENESS_MAX)).await.transpose()?;
        Ok(!stop.is_cancelled())
    }
}
