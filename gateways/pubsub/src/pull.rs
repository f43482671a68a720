//! `Pull`.

use std::time::Duration;

use phalanx_client::limits::RECEIVE_WAIT_MAX;
use phalanx_client::{ReceiveOptions, ReceivedMessage, SettleItem};
use prost::Message as _;
use tokio::time::Instant;
use tonic::Status;

use crate::acks::{ConsumerId, Holder};
use crate::names::SubscriptionName;
use crate::subscriber::Subscriber;
use crate::{Call, api, subscriptions};

const MESSAGES_MAX: i32 = 1000;
/// Size limit of a response. With an emulator's address, clients keep gRPC's limit of 4 MiB. A larger message
/// is sent alone.
const RESPONSE_BYTES_MAX: usize = 3584 * 1024;
/// The wait ends this long before the client's deadline, so that nothing is leased for a response that nobody
/// reads.
const DEADLINE_MARGIN: Duration = Duration::from_secs(1);

pub(crate) async fn pull(call: &Call, request: api::PullRequest) -> Result<api::PullResponse, Status> {
    let name = SubscriptionName::parse(&request.subscription)?;
    if request.max_messages <= 0 {
        return Err(Status::invalid_argument("max_messages must be at least 1."));
    }
    loop {
        let subscriber = Subscriber::pulling(call, &name).await?;
        let random = ConsumerId::random(&subscriber.client);
        // A consumer holds its ordering keys, so there each response needs one of its own.
        let consumer = if subscriber.is_ordered() { random } else { random.shared() };
        let mut options = ReceiveOptions::default();
        options.messages = request.max_messages.min(MESSAGES_MAX) as u32;
        options.returns_last = subscriber.returns_last();
        options.wait = if request.return_immediately { Duration::ZERO } else { wait_before(call.deadline) };
        let receive = subscriber.client.receive_as(&subscriber.subscription.queue, consumer.into(), options);
        let received = call.state.shutdown.run_until_cancelled(receive).await;
        let received = received.ok_or_else(|| Status::unavailable("The node is stopping."))?;
        let received = received.map_err(|error| subscriber.status_of(error))?;
        if !subscriber.is_replaced_by(received.first().and_then(|first| first.queue_uid)) {
            return Ok(respond(call, &subscriber, consumer, &received));
        }
        // Ids and ordering would be those of the former subscription.
        release(&subscriber, consumer, &received).await;
        subscriptions::forget(call, &name);
    }
}

fn wait_before(deadline: Option<Instant>) -> Duration {
    let Some(deadline) = deadline else { return RECEIVE_WAIT_MAX };
    let left = deadline.saturating_duration_since(Instant::now());
    (left - DEADLINE_MARGIN.min(left / 2)).min(RECEIVE_WAIT_MAX)
}

fn respond(
    call: &Call,
    subscriber: &Subscriber,
    consumer: ConsumerId,
    received: &[ReceivedMessage],
) -> api::PullResponse {
    let holder = Holder::pull(consumer);
    let mut received_messages = Vec::with_capacity(received.len());
    let mut bytes = 0;
    for message in received.iter().map(|one| subscriber.present(holder, one)) {
        bytes += message.encoded_len();
        if bytes > RESPONSE_BYTES_MAX && !received_messages.is_empty() {
            break;
        }
        received_messages.push(message);
    }
    let (sent, rest) = received.split_at(received_messages.len());
    let tasks = call.state.tasks.clone();
    if !rest.is_empty() {
        tasks.spawn(release(subscriber, consumer, rest));
    }
    let undo = release(subscriber, consumer, sent);
    call.if_unsent(move || drop(tasks.spawn(undo)));
    api::PullResponse { received_messages }
}

/// Returns messages that no client has seen, without counting an attempt.
fn release(
    subscriber: &Subscriber,
    consumer: ConsumerId,
    received: &[ReceivedMessage],
) -> impl Future<Output = ()> + Send + use<> {
    let client = subscriber.client.clone();
    let queue = subscriber.subscription.queue.clone();
    let items: Vec<_> = received.iter().map(|one| SettleItem::release(one.token)).collect();
    async move {
        if let Err(error) = client.settle_as(&queue, consumer.into(), &items).await {
            tracing::debug!(queue, %error, "unsent messages return when their leases end");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_wait_ends_before_the_deadline_of_the_client() {
        let wait_ms =
            |left_ms| wait_before(Some(Instant::now() + Duration::from_millis(left_ms))).as_millis();
        assert_eq!([0, 500, 5_000, 60_000].map(wait_ms), [0, 250, 4_000, 20_000]);
    }
}
