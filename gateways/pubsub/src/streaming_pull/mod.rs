//! `StreamingPull`: each stream is a new consumer whose leases outlast it.
//!
//! The client's limits are the consumer's window, so an ack through any node makes room. When the stream
//! ends, what was not written to the client is released, and the rest stays leased until its deadline. With
//! ordering, a message without a receipt from the client is requeued earlier, since it blocks its ordering
//! key.

mod request;
mod session;

use std::sync::Arc;

use phalanx_gateway::deliver::{Feed, Flow, Tenure};
use tonic::Status;

use crate::acks::ConsumerId;
use crate::grpc::{Requests, Responses};
use crate::subscriber::{Subscriber, is_transient};
use crate::{Call, subscriptions};
use phalanx_levels::Feature;
use request::Opening;
use session::Session;

/// Outstanding bytes of one stream below that level.
const UNGRANTED_BYTES_MAX: u64 = 128 * 1024 * 1024;

pub(crate) async fn streaming_pull(
    call: &Call,
    requests: &mut Requests,
    responses: &mut Responses,
) -> Result<(), Status> {
    let (opening, first) = Opening::read(requests).await?;
    // Boxed, so that an idle stream does not keep the memory of this step.
    let session = Box::pin(open(call, &opening)).await.map_err(retryable)?;
    session.run(first, requests, responses).await.map_err(retryable)
}

/// All clients reconnect after `UNAVAILABLE`. After `RESOURCE_EXHAUSTED`, the subscriber for Go stops.
fn retryable(status: Status) -> Status {
    if is_transient(&status) { Status::unavailable(status.message()) } else { status }
}

async fn open<'a>(call: &'a Call, opening: &Opening) -> Result<Box<Session<'a>>, Status> {
    let has_grants = call.state.features.has(Feature::Grants);
    let window_bytes = opening.window_bytes.min(if has_grants { u64::MAX } else { UNGRANTED_BYTES_MAX });
    loop {
        let subscriber = Subscriber::pulling(call, &opening.name).await?;
        // Not the client's id: taking over a consumer would deliver again what the client still works on.
        let id = ConsumerId::random(&subscriber.client);
        let mut consumer = subscriber
            .client
            .consumer(&subscriber.subscription.queue)
            .consumer_id(id.into())
            .name(&opening.consumer_name)
            .window(opening.window_messages)
            .window_bytes(window_bytes)
            .returns_last(subscriber.returns_last())
            .lease(opening.lease);
        if subscriber.is_ordered() {
            // Clients gather their acks for 100 ms, so a small limit would cap the rate of a key.
            consumer =
                consumer.group_window(opening.window_messages.div_ceil(2)).receipts(opening.sends_receipts);
        }
        let feed = Feed::open(consumer, Flow::Window, Tenure::Deadline, &call.state.memory).await;
        let feed = feed.map_err(|error| subscriber.status_of(error))?;
        if !subscriber.is_replaced_by(feed.queue_uid()) {
            let own = call.own_client(&opening.name.project)?;
            let feed = feed.reporting_stalls(own, &subscriber.subscription.queue, opening.wanted_count);
            return Ok(Box::new(Session::new(call, Arc::new(subscriber), id, feed, opening)));
        }
        feed.detach().await;
        subscriptions::forget(call, &opening.name);
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn an_overload_ends_a_stream_with_the_code_that_all_clients_retry() {
        let status = retryable(Status::resource_exhausted("too many calls"));
        assert_eq!((status.code(), status.message()), (Code::Unavailable, "too many calls"));
        assert_eq!(retryable(Status::not_found("")).code(), Code::NotFound);
    }
}
