//! Push subscriptions.
//!
//! Every gateway runs a relay for each of them: a consumer that posts its messages. The engine distributes
//! the messages, keeps each ordering key at one relay, counts the attempts and dead-letters messages.
//! Invariant: a message is acknowledged only after its endpoint has accepted it.

mod accounts;
mod health;
mod registration;
mod relay;
mod request;
mod token;
mod upgrade;

use std::sync::Arc;

use phalanx_gateway::metrics::{IntCounterVec, IntGauge};
use phalanx_gateway::push::AllowedHosts;
use phalanx_gateway::relay::{Poster, RelayFailures, RelayMemory, Relays};
use phalanx_gateway::{GatewayContext, RecordMirror};

pub(crate) use accounts::check_accounts;
pub(crate) use health::{author, obstacle, revoked_author, state_of};
use phalanx_levels::Feature;
use registration::Registrations;
pub(crate) use registration::{check, is_unregistered, register, unregister};
use relay::PushRelay;
pub(crate) use token::well_known;
pub(crate) use upgrade::preview_upgrade;

use crate::State;

/// What the relays of a gateway share.
pub(crate) struct Push {
    poster: Poster,
    registrations: RecordMirror<Registrations>,
    /// Delivery failures, keyed by registration id.
    failures: RelayFailures,
    keys: token::Keys,
    attempts: IntCounterVec,
    consumers: IntGauge,
}

impl Push {
    pub(crate) fn new(hosts: AllowedHosts, context: &GatewayContext) -> Self {
        let GatewayContext { callers, metrics, .. } = context;
        let bytes = metrics.gauge("phalanx_pubsub_push_bytes", "Requests on their way to push endpoints.");
        let memory = RelayMemory::new(context.node.memory.pool("pushes", Some(&bytes)));
        let requests = context.node.memory.pool("push_requests", Some(&bytes));
        Self {
            poster: Poster::new(hosts, memory, requests, context.shutdown.clone()),
            registrations: RecordMirror::new(
                callers.own().records(),
                registration::KIND,
                Registrations::default(),
            ),
            failures: RelayFailures::new(callers, "pubsub"),
            keys: token::Keys::new(callers.own()),
            attempts: metrics.counters(
                "phalanx_pubsub_pushes_total",
                "Requests to push endpoints.",
                &["outcome"],
            ),
            consumers: metrics
                .gauge("phalanx_pubsub_push_subscriptions", "Subscriptions that this node pushes."),
        }
    }
}

/// Starts and stops relays as registrations come and go, until the shutdown.
pub(crate) async fn run(state: Arc<State>) {
    let follow = async {
        state.features.wait_for(Feature::PubSub).await;
        tokio::join!(
            state.push.registrations.follow(),
            supervise(&state),
            state.push.failures.run(),
            Box::pin(upgrade::adopt_earlier(&state))
        );
    };
    state.shutdown.run_until_cancelled(follow).await;
}

async fn supervise(state: &Arc<State>) {
    let mut changes = state.push.registrations.changes();
    changes.mark_changed();
    let mut relays = Relays::new(&state.tasks, &state.shutdown);
    while changes.changed().await.is_ok() {
        let registrations = state.push.registrations.read();
        relays.retain(|id| registrations.by_id.contains_key(id));
        for (id, registration) in &registrations.by_id {
            relays.start(id, || PushRelay::new(state, id, registration));
        }
    }
}
