//! Delivery to HTTP endpoints: at least once, and in any order.

use std::time::Duration;

use http::StatusCode;
use phalanx_client::{Delivery, EndReason, Error};
use phalanx_gateway::push::PushError;
use phalanx_gateway::relay::{self, Interruption, PostOptions, PushProtocol, Verdict, send_copies};
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::request::{Request, is_retried};
use super::route::{Notification, Route};
use super::target::Target;
use crate::message::headers;
use crate::metrics::Outcome;

/// There are no pauses, since the delivery policy says when a message is retried and given up. The copies
/// are the message, its envelope as a tree, and the string that is signed or sent, while that grows.
/// The window does not grow: probing for an endpoint's limit would use up the few attempts of messages.
const OPTIONS: PostOptions =
    PostOptions { is_ordered: false, window_min: 16, window_max: 16, pauses: false, copies: 4 };
/// Delay of a message that its dead-letter queue cannot take now.
const DEAD_LETTER_DELAY: Duration = Duration::from_secs(5);

struct HttpRoute<'a> {
    route: &'a Route<'a>,
    throttle: Mutex<()>,
}

struct OpenRequest {
    /// Kept only for a dead-letter queue.
    notification: Option<Notification>,
    /// `None`: this is the last attempt.
    retry_delay: Option<Duration>,
    is_throttled: bool,
}

pub(super) async fn run(route: &Route<'_>) -> Result<(), Interruption> {
    let poster = &route.relay.state.sns.poster;
    // A gateway that may not call the endpoint leaves the work to the others.
    let endpoint = poster.pusher().endpoint(&route.subscription.endpoint)?;
    let protocol = HttpRoute { route, throttle: Mutex::new(()) };
    poster.run(route.relay.source(), &endpoint, &protocol, OPTIONS, route.stop).await
}

impl PushProtocol for HttpRoute<'_> {
    type Context = OpenRequest;

    async fn encode(
        &self,
        delivery: &mut Delivery,
    ) -> Result<Option<(relay::Request, OpenRequest)>, Interruption> {
        let route = self.route;
        if !route.relay.is_current(route.stop).await? {
            return Err("the subscription has changed".into());
        }
        let topic = route.topic().await?;
        let policy = topic.delivery_policy.apply(&route.policies.delivery);
        let Some(notification) = route.prepare(delivery, &topic).await? else { return Ok(None) };
        let is_throttled = !policy.request_gap().is_zero();
        if is_throttled {
            let _turn = self.throttle.lock().await;
            sleep(policy.request_gap()).await;
        }
        let request = request(route, &notification, policy.content_type());
        let open = OpenRequest {
            notification: route.policies.dead_letter_queue.is_some().then_some(notification),
            retry_delay: policy.schedule().delay_after(delivery.attempt()),
            is_throttled,
        };
        Ok(Some((request.into(), open)))
    }

    async fn judge(
        &self,
        delivery: &Delivery,
        open: OpenRequest,
        response: Result<StatusCode, PushError>,
    ) -> Result<Verdict, Interruption> {
        let error = match response {
            Ok(status) if status.is_success() => {
                self.route.count(Outcome::Delivered, 1);
                return Ok(if open.is_throttled { Verdict::AcceptedThrottled } else { Verdict::Accepted });
            }
            Ok(status) => PushError::Status(status),
            Err(error) => error,
        };
        self.route.note_failure(&error);
        if let Some(delay) = open.retry_delay.filter(|_| is_retried(&error)) {
            self.route.count(Outcome::Retried, 1);
            return Ok(Verdict::Retry(delay));
        }
        dead_letter(self.route, delivery, open.notification, &error).await
    }
}

async fn dead_letter(
    route: &Route<'_>,
    delivery: &Delivery,
    notification: Option<Notification>,
    why: &PushError,
) -> Result<Verdict, Interruption> {
    let target = Target::find(route, route.policies.dead_letter_queue.as_ref()).await?;
    let Some((target, mut notification)) = target.zip(notification) else {
        route.note_undeliverable(Outcome::Dropped, why);
        return Ok(Verdict::GiveUp(EndReason::OutOfAttempts));
    };
    route.mark_failed(&mut notification, "endpoint-failed", &why.to_string());
    let copies = [target.copy(&notification, false)];
    let mut report = send_copies(route.relay.source(), &route.relay.state.features, delivery, &copies).await;
    let Some(error) = report.errors.pop() else {
        route.count(Outcome::DeadLettered, 1);
        return Ok(Verdict::GiveUp(EndReason::DeadLettered));
    };
    if let Error::Invalid { message } = target.explain(route, &notification, error).await {
        route.note_undeliverable(Outcome::Parked, &message);
        return Ok(Verdict::Park);
    }
    // A full dead-letter queue must not hold up the other messages.
    route.count(Outcome::Retried, 1);
    Ok(Verdict::Retry(DEAD_LETTER_DELAY))
}

fn request(route: &Route<'_>, notification: &Notification, content_type: &str) -> Request {
    let Notification { message, form, .. } = notification;
    let subscription = route.subscription;
    let public_url = &route.relay.state.settings.public_url;
    let base_url = if public_url.is_empty() { &subscription.base_url } else { public_url };
    let body =
        if form.is_raw { message.body.clone() } else { form.envelope(message, base_url).to_string().into() };
    let message_id = headers::text(message, headers::TOPIC_MESSAGE_ID).unwrap_or_default();
    let mut request = Request::new(subscription, "Notification", message_id, content_type, body);
    request.add_header("x-amz-sns-subscription-arn", &subscription.arn());
    if form.is_raw {
        request.add_header("x-amz-sns-rawdelivery", "true");
    }
    if let Some(trace) = headers::text(message, headers::TRACE) {
        request.add_header("x-amzn-trace-id", trace);
    }
    request
}
