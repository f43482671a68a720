//! Relays: each takes the messages of one subscription from its backlog, filters them, fixes their form, and
//! delivers them.
//!
//! Every gateway has a relay for every subscription. A backlog has a single active consumer, so the cluster
//! chooses the one that works. Invariant: a message leaves its backlog only when it is filtered out, has been
//! delivered, or is undeliverable by the rules of SNS.

pub(super) mod request;
mod route;
mod table;
mod to_http;
mod to_queue;

use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use phalanx_client::{Client, Error};
use phalanx_gateway::{LogLimit, RecordMirror};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::subscription::store::{STALENESS_MAX, Store};
use super::subscription::{Protocol, Subscription};
use crate::gateway::State;
use route::Route;
use table::RelayTable;
pub(crate) use table::run_all;

/// Messages that a relay holds, bytes. A larger message comes alone.
const WINDOW_BYTES: u64 = 512 * 1024;
/// Pause after a failure. It doubles while failures follow each other.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// A subscription that is not confirmed is deleted after this time, as in SNS.
const PENDING_MAX: Duration = Duration::from_secs(2 * 24 * 3_600);
/// A record without a backlog is deleted after this time. Until then, a restore may be on its way.
const ORPHAN_MAX: Duration = Duration::from_secs(24 * 3_600);

/// Why a relay stops and begins again. What it holds returns to the backlog, in its order.
type Interruption = Box<dyn std::error::Error + Send + Sync>;

struct Relay {
    state: Arc<State>,
    /// Acts for the gateway, in the namespace of the topic.
    client: Client,
    mirror: Weak<RecordMirror<RelayTable>>,
    /// Closed when the subscription is gone.
    record: watch::Receiver<Arc<Subscription>>,
}

impl Relay {
    async fn run(mut self) {
        static LOG_LIMIT: LogLimit = LogLimit::new();
        let mut refusals = to_queue::Refusals::default();
        let mut pause = PAUSE_MIN;
        let mut backlog_seen_at = Instant::now();
        while self.record.has_changed().is_ok() && !self.state.shutdown.is_cancelled() {
            let subscription = Arc::clone(&self.record.borrow_and_update());
            let began_at = Instant::now();
            let outcome = Box::pin(self.serve(&subscription, &mut refusals, &mut backlog_seen_at)).await;
            if began_at.elapsed() > PAUSE_MAX {
                pause = PAUSE_MIN;
            }
            let Err(error) = outcome else { continue };
            if pause == PAUSE_MAX && LOG_LIMIT.admit().is_some() {
                tracing::warn!(backlog = subscription.backlog(), %error, "messages of SNS wait");
            }
            self.until_change(sleep(pause)).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    /// Works by one version of the record. Returns when it should begin again.
    async fn serve(
        &self,
        subscription: &Subscription,
        refusals: &mut to_queue::Refusals,
        backlog_seen_at: &mut Instant,
    ) -> Result<(), Interruption> {
        let store = Store(self.client.clone());
        match self.until_change(store.update_filter(subscription)).await {
            Some(Err(error)) if error.is_queue_missing() => {
                if backlog_seen_at.elapsed() > ORPHAN_MAX {
                    store.delete(subscription).await?;
                }
                self.until_change(sleep(PAUSE_MAX)).await;
                return Ok(());
            }
            Some(outcome) => outcome?,
            None => return Ok(()),
        }
        let outcome = if subscription.is_pending {
            self.expire(&store, subscription).await.map_err(Into::into)
        } else {
            self.deliver(subscription, refusals).await
        };
        *backlog_seen_at = Instant::now();
        outcome
    }

    async fn expire(&self, store: &Store, pending: &Subscription) -> Result<(), Error> {
        let created = SystemTime::UNIX_EPOCH + Duration::from_millis(pending.created_ms);
        let time_left = PENDING_MAX.saturating_sub(created.elapsed().unwrap_or_default());
        if self.until_change(sleep(time_left)).await.is_some() && self.is_current().await.unwrap_or(false) {
            store.delete(pending).await?;
        }
        Ok(())
    }

    async fn deliver(
        &self,
        subscription: &Subscription,
        refusals: &mut to_queue::Refusals,
    ) -> Result<(), Interruption> {
        // A gateway that may not call the endpoint leaves the work to the others.
        let endpoint = (subscription.protocol != Protocol::Sqs)
            .then(|| self.state.sns.pusher.endpoint(&subscription.endpoint));
        let endpoint = endpoint.transpose()?;
        let window = if endpoint.is_some() { to_http::WINDOW } else { to_queue::WINDOW };
        let open = async {
            let route = Route::new(self, subscription).await?;
            let consumer = self.client.consumer(subscription.backlog()).name("SNS relay");
            Ok::<_, Interruption>((route, consumer.window(window).window_bytes(WINDOW_BYTES).open().await?))
        };
        let Some((route, mut consumer)) = self.until_change(open).await.transpose()? else { return Ok(()) };
        let outcome = match &endpoint {
            Some(endpoint) => to_http::run(&route, &mut consumer, endpoint).await,
            None => to_queue::run(&route, &mut consumer, refusals).await,
        };
        // Otherwise the cluster notices it by itself.
        let _ = consumer.close().await;
        outcome
    }

    /// `None`: the record has changed or is gone, or the gateway stops.
    async fn until_change<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut record = self.record.clone();
        tokio::select! {
            biased;
            _ = record.changed() => None,
            () = self.state.shutdown.cancelled() => None,
            outcome = work => Some(outcome),
        }
    }

    /// Whether no change of the record has been confirmed to its caller by now.
    async fn is_current(&self) -> Result<bool, Interruption> {
        let Some(mirror) = self.mirror.upgrade() else { return Ok(false) };
        let synced = self.until_change(mirror.sync_for(Instant::now(), STALENESS_MAX)).await.transpose()?;
        Ok(synced.is_some() && self.record.has_changed().is_ok_and(|has_changed| !has_changed))
    }
}
