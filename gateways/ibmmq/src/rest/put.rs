//! `POST .../message`, to a queue or a topic.

use bytes::Bytes;
use http::{Request, StatusCode};
use phalanx_client::{AccessAction, Client, Error as ClientError, Message};
use phalanx_gateway::Resource;
use phalanx_gateway::publish::SendRequest;
use phalanx_gateway_amqp10_kit::message::jms;
use phalanx_gateway_amqp10_kit::names::{client_for, copies};
use phalanx_levels::Feature;

use super::destination::{self, Destination, LocalQueue};
use super::route::Operation;
use super::{Call, Outcome, empty_response};
use crate::errors::{Error, Reason};
use crate::message::ids::{self, IdKind};
use crate::message::{MESSAGE_ID, SentMessage, Version};

pub(super) async fn put(call: Call, request: &Request<Bytes>) -> Outcome {
    let route = &call.route;
    let destination = match route.operation {
        Operation::Publish => Destination::TopicString(route.object.clone()),
        _ => destination::resolve(&call, AccessAction::Send).await?,
    };
    let default_priority = match &destination {
        Destination::Queue(queue) => queue.default_priority,
        _ => 0,
    };
    let id = ids::random();
    let shown_id = ids::show(&id, IdKind::Message, route.version);
    let sent = SentMessage::read(request, route.version, &route.queue_manager)?;
    let takes_many_headers = call.state.features.has(Feature::MessageLimits);
    let mut message = sent.into_native(id, default_priority, takes_many_headers)?;
    if call.state.features.has(Feature::EffectivePriorities) {
        let default = if route.version == Version::V3 { default_priority } else { jms::DEFAULT_PRIORITY };
        jms::align_priority(&mut message, default);
    }
    match destination {
        Destination::Queue(queue) => send(&call, &queue, message).await?,
        Destination::NativeTopic(name) => store(&call, &call.client, &name, message).await?,
        Destination::TopicString(topic) => Box::pin(publish(&call, &topic, message)).await?,
    }
    let mut response = empty_response(StatusCode::CREATED);
    response.headers_mut().insert(MESSAGE_ID, shown_id.try_into().expect("the id has only hex digits"));
    Ok(response)
}

async fn send(call: &Call, queue: &LocalQueue, message: Message) -> Result<(), Error> {
    // The cluster decides, because a policy may set another limit.
    let looks_too_big = message.body.len() as u64 > queue.body_bytes_max;
    match store(call, &call.client, &queue.name, message).await {
        Err(ClientError::Invalid { message }) if looks_too_big => Err(Reason::MessageTooBig.because(message)),
        outcome => Ok(outcome?),
    }
}

async fn publish(call: &Call, topic: &str, message: Message) -> Result<(), Error> {
    let names = &call.state.destinations.names;
    let namespace = call.client.namespace();
    let look_up = || names.publication(&call.state.callers, &call.caller, namespace, topic);
    let topics = look_up().await?;
    match store_copies(call, topics.clone(), message.clone()).await {
        Err(error) if error.is_queue_missing() => {}
        outcome => return Ok(outcome?),
    }
    // A topic string outlives the topic of its name, which the cache still had. No copy was stored.
    for (name, _) in &topics {
        names.kind(namespace, name).await?;
        Box::pin(names.entity(namespace, name)).await?;
    }
    Ok(store_copies(call, look_up().await?, message).await?)
}

async fn store_copies(
    call: &Call,
    topics: Vec<(String, String)>,
    message: Message,
) -> Result<(), ClientError> {
    let callers = &call.state.callers;
    let namespace = call.client.namespace();
    let uses: Vec<_> = topics.iter().map(|(name, _)| (AccessAction::Send, name.as_str())).collect();
    // Without a right on the stored topics, the gateway sends in its own name.
    let is_own = uses.iter().any(|&(action, name)| {
        !callers.allows(&call.caller, action, Resource::Name { namespace, name }, None)
    });
    if is_own {
        callers.throttle(&call.caller, message.size()).await;
    }
    let client = client_for(callers, &call.caller, namespace, uses);
    let copies: Vec<_> = copies(message, topics).collect();
    if let [(name, copy)] = copies.as_slice() {
        return store(call, &client, name, copy.clone()).await;
    }
    // A client that is refused sends again, so no copy may have arrived.
    let mut transaction = client.transaction().await_arrival();
    for (name, copy) in copies {
        transaction = transaction.send(name, [copy]);
    }
    transaction.commit().await?;
    Ok(())
}

async fn store(call: &Call, client: &Client, queue: &str, message: Message) -> Result<(), ClientError> {
    let request = SendRequest::new(client, call.caller.name.as_deref(), queue);
    call.state.publisher.send(request, vec![message]).await.map(drop)
}
