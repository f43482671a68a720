//! Starts and stops relays as the records of subscriptions come and go.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join_all;
use phalanx_client::{Client, Record};
use phalanx_gateway::relay::Relays;
use phalanx_gateway::{RecordMirror, RecordTable};
use phalanx_levels::Feature;
use tokio::time::timeout;

use super::SnsRelay;
use crate::gateway::State;
use crate::sns::subscription::Subscription;
use crate::sns::subscription::store::RECORD_KIND;
use crate::sns::upgrade::bindings::warn_of_outdated;

/// Longest wait of the shutdown for the relays to hand over.
const HANDOVER_WAIT: Duration = Duration::from_secs(3);

/// The relays of one namespace, by the keys of their records.
pub(super) struct RelayTable {
    state: Arc<State>,
    client: Client,
    mirror: Weak<RecordMirror<Self>>,
    relays: Relays,
}

/// Runs the relays of all accounts until the shutdown.
pub(crate) async fn run_all(state: Arc<State>) {
    let follow_all = async {
        state.features.wait_for(Feature::SnsRelays).await;
        let following = join_all(
            state.settings.accounts.namespaces().into_iter().map(|namespace| follow(&state, namespace)),
        );
        tokio::join!(following, state.sns.failures.run());
    };
    state.shutdown.run_until_cancelled(follow_all).await;
    state.sns.relays.close();
    // Otherwise the others take over a little later.
    let _ = timeout(HANDOVER_WAIT, state.sns.relays.wait()).await;
}

async fn follow(state: &Arc<State>, namespace: &str) {
    let client = state.callers.own().in_namespace(namespace);
    let warning = warn_of_outdated(client.clone());
    let mirror = Arc::new_cyclic(|mirror| {
        let records = client.records();
        let table = RelayTable {
            state: Arc::clone(state),
            client,
            mirror: mirror.clone(),
            relays: Relays::new(&state.sns.relays, &state.shutdown),
        };
        RecordMirror::new(records, RECORD_KIND, table)
    });
    tokio::join!(mirror.follow(), warning);
}

impl RecordTable for RelayTable {
    fn empty(&self) -> Self {
        Self {
            state: Arc::clone(&self.state),
            client: self.client.clone(),
            mirror: self.mirror.clone(),
            relays: Relays::new(&self.state.sns.relays, &self.state.shutdown),
        }
    }

    fn put(&mut self, record: Record) {
        self.relays.stop(&record.key);
        let Some(subscription) = Subscription::decode(&record) else {
            return tracing::warn!(kind = RECORD_KIND, key = record.key, "a record cannot be read");
        };
        self.relays.start(&record.key, || SnsRelay {
            state: Arc::clone(&self.state),
            client: self.client.clone(),
            mirror: self.mirror.clone(),
            backlog: subscription.backlog(),
            subscription,
            orphaned_since: None,
        });
    }

    fn remove(&mut self, key: &str) {
        self.relays.stop(key);
    }
}
