//! The relay of a registration: it posts while its subscription names that registration.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use http::header::AUTHORIZATION;
use phalanx_client::{Delivery, unix_ms};
use phalanx_gateway::metrics::GaugeGuard;
use phalanx_gateway::push::PushError;
use phalanx_gateway::relay::{Interruption, PostOptions, PushProtocol, Relay, Request, Source, Verdict};
use phalanx_gateway::{LogLimit, LookupCache, Retention};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

use super::registration::{KIND, Registration, STALENESS_MAX};
use super::request::headers_and_body;
use super::token::TokenCache;
use crate::State;
use crate::message::DeliveryForm;
use crate::names::SubscriptionName;
use crate::subscriptions::{self, Subscription};

const ACKNOWLEDGING_STATUSES: [u16; 5] = [102, 200, 201, 202, 204];
/// Google also begins with a window of a single digit. The data is encoded while it is sent.
/// Up to 3,000, the window of Google's Pub/Sub grows exponentially (guide "Push subscriptions").
const OPTIONS: PostOptions =
    PostOptions { is_ordered: false, window_min: 4, window_max: 3_000, pauses: true, copies: 2 };
/// The delay of a failed message whose subscription has no retry policy doubles between these.
const DELAY_MIN: Duration = Duration::from_millis(100);
const DELAY_MAX: Duration = Duration::from_secs(60);
/// An unused registration is deleted after this time. Until then, a restore may bring its subscription.
const UNUSED_MAX: Duration = Duration::from_secs(24 * 3_600);

pub(super) struct PushRelay {
    state: Arc<State>,
    id: String,
    name: SubscriptionName,
    registration: Registration,
    token: TokenCache,
    subscription: LookupCache<(), Result<Arc<Subscription>, Status>>,
    /// The time since which no subscription has named the registration.
    unused_since: Option<Instant>,
}

impl PushRelay {
    pub(super) fn new(state: &Arc<State>, id: &str, registration: &Registration) -> Self {
        let retention =
            |found: &Result<_, _>| if found.is_ok() { Retention::Keep } else { Retention::Discard };
        Self {
            state: Arc::clone(state),
            id: id.to_owned(),
            name: registration.name(state),
            registration: registration.clone(),
            token: TokenCache::default(),
            subscription: LookupCache::new(1, STALENESS_MAX, retention),
            unused_since: None,
        }
    }

    /// The subscription, or `NOT_FOUND` unless it names this registration.
    async fn subscription(&self) -> Result<Arc<Subscription>, Status> {
        let read = || async {
            let found = subscriptions::find_fresh(&self.state, &self.name).await?;
            if found.push_id == self.id && !found.resource.detached {
                Ok(found)
            } else {
                Err(self.name.not_found())
            }
        };
        self.subscription.get(&(), read).await
    }
}

impl Relay for PushRelay {
    fn name(&self) -> String {
        self.name.to_string()
    }

    async fn run(&mut self, stop: &CancellationToken) -> Result<(), Interruption> {
        let State { callers, push, .. } = &*self.state;
        // The gateway may have adopted it since the last run.
        if let Some(current) = push.registrations.read().by_id.get(&self.id) {
            self.registration.clone_from(current);
        }
        // A gateway that may not call the endpoint leaves the work to the others.
        let endpoint = self.registration.authorize(&self.state)?;
        let Some(found) = stop.run_until_cancelled(self.subscription()).await else { return Ok(()) };
        if found.as_ref().is_err_and(|error| error.code() == Code::NotFound) {
            if self.unused_since.get_or_insert_with(Instant::now).elapsed() > UNUSED_MAX {
                callers.own().records().delete(KIND, &self.id, None).await?;
            }
            return Ok(());
        }
        self.unused_since = None;
        let subscription = found?;
        let client = self.registration.receiver().map_or_else(|| callers.own(), |name| callers.named(name));
        let client = client.in_namespace(&subscription.namespace);
        let source = Source { client: &client, queue: &subscription.queue, consumer_name: "Pub/Sub push" };
        let options = PostOptions { is_ordered: subscription.resource.enable_message_ordering, ..OPTIONS };
        push.poster.run(source, &endpoint, self, options, stop).await
    }
}

impl PushProtocol for PushRelay {
    type Context = Arc<Subscription>;

    fn count_consumer(&self) -> Option<GaugeGuard> {
        Some(GaugeGuard::new(&self.state.push.consumers))
    }

    fn counts_processing(&self) -> bool {
        true
    }

    async fn encode(
        &self,
        delivery: &mut Delivery,
    ) -> Result<Option<(Request, Self::Context)>, Interruption> {
        let token = match &self.registration.identity {
            Some(identity) => Some(self.token.header(&self.state, identity).await?),
            None => None,
        };
        let subscription = self.subscription().await?;
        let form = DeliveryForm::of(&self.state, &subscription).await?;
        let message = form.message(delivery.message(), delivery.sequence(), unix_ms(delivery.enqueued()));
        let attempt = form.delivery_attempt(delivery.attempt());
        let (mut headers, body) =
            headers_and_body(self.registration.payload, &self.name(), &message, attempt);
        headers.extend(token.map(|token| (AUTHORIZATION, token)));
        let time_limit =
            Duration::from_secs(subscription.resource.ack_deadline_seconds.unsigned_abs().into());
        Ok(Some((Request { headers, body, time_limit }, subscription)))
    }

    async fn judge(
        &self,
        delivery: &Delivery,
        subscription: Self::Context,
        response: Result<StatusCode, PushError>,
    ) -> Result<Verdict, Interruption> {
        let (label, error) = match response {
            Ok(status) if ACKNOWLEDGING_STATUSES.contains(&status.as_u16()) => ("accepted", None),
            Ok(status) => ("refused", Some(PushError::Status(status))),
            Err(error) => ("no-response", Some(error)),
        };
        self.state.push.attempts.with_label_values(&[label]).inc();
        let Some(error) = error else {
            self.state.push.failures.note_delivery(&self.id);
            return Ok(Verdict::Accepted);
        };
        self.state.push.failures.note_failure(&self.id, &error);
        static LOG_LIMIT: LogLimit = LogLimit::new();
        if LOG_LIMIT.admit().is_some() {
            tracing::warn!(subscription = %self.name, %error, "a push has failed");
        }
        Ok(Verdict::Retry(match subscription.resource.retry_policy {
            None => DELAY_MAX.min(DELAY_MIN * 2_u32.saturating_pow(delivery.attempt().saturating_sub(1))),
            // This would be a busy loop.
            Some(policy) if policy.maximum_backoff == Some(prost_types::Duration::default()) => DELAY_MIN,
            // Without a delay, the engine goes by the policy.
            Some(_) => Duration::ZERO,
        }))
    }
}
