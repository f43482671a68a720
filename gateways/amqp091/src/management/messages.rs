//! Publishing and getting messages over HTTP, for people and tests.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use phalanx_client::{Delivery, Error, Message, Settlement};
use phalanx_gateway::RESERVED_PREFIX;
use phalanx_gateway::publish::{Publisher, SendRequest};
use phalanx_gateway_amqp10_kit::rabbitmq::retries;
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use super::call::Call;
use super::exchanges::name_in_path;
use super::fields::Fields;
use super::reply::{ApiError, Reply, Result};
use crate::codec::{Properties, SHORT_STRING_BYTES_MAX, routing_key};
use crate::message::AmqpMessage;
use crate::publish::Target;
use crate::statistics::Event;
use crate::topology::{Session, arguments};

/// Most messages in one response.
const GET_MESSAGES_MAX: u32 = 1_024;
/// A message is in memory as it came, as a JSON value, and in the response.
const GET_COPIES: usize = 3;
/// If the request is abandoned, its messages are back after this time.
const GET_LEASE: Duration = Duration::from_secs(30);

pub(super) async fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    match (call.method, path) {
        ("POST", ["exchanges", host, name, _]) => {
            let message = read_message(name_in_path(name), &call.fields()?)?;
            if message.properties.user_id.as_ref().is_some_and(|id| *id != call.caller.user) {
                return Err(ApiError::bad_request(format!(
                    "user_id must be the authenticated user, '{}'",
                    call.caller.user
                )));
            }
            let is_routed =
                publish(&call.gateway.state().publisher, &call.session(host).await?, message).await?;
            Ok(Reply::Json(json!({ "routed": is_routed })))
        }
        ("POST", ["queues", host, name, _]) => get(call, &call.session(host).await?, name).await,
        _ => Err(ApiError::unsupported()),
    }
}

/// Returns whether a queue got the message.
pub(crate) async fn publish(
    publisher: &Publisher,
    session: &Session,
    mut message: AmqpMessage,
) -> Result<bool> {
    let targets = Target::find_all(session, &mut message, Instant::now()).await?;
    let message = message.into_stored(session.features())?;
    // RabbitMQ publishes it as a mandatory message, on a channel with confirms.
    let tallies = session.tallies();
    tallies.add(Event::Received, 1);
    tallies.add(Event::BodyByteReceived, message.body.len());
    tallies.add(Event::ReceivedConfirm, 1);
    tallies.add(Event::Routed, targets.len());
    let mut is_routed = false;
    let mut refusal = None;
    for target in targets {
        let request = if target.is_delay_queue() {
            SendRequest::new(session.own_client(), Some(RESERVED_PREFIX), &target.queue)
        } else {
            SendRequest::new(session.client(), Some(session.acting_name()), &target.queue)
        };
        match publisher.send(request, vec![target.copy_of(&message)]).await {
            Ok(receipt) if target.deduplicates() && receipt.sent.iter().any(|one| one.duplicate) => {
                let refused = session.refused_messages();
                if let Some(route) = refused.route(&target.queue, true).await? {
                    route.client.send(&route.transit_queue, [route.letter(&message)]).await?;
                }
                refusal = Some(format!("the message is a duplicate in queue '{}'", target.queue));
            }
            Ok(_) => is_routed = true,
            Err(error) if error.is_queue_missing() => {}
            Err(error @ Error::QueueFull { .. }) => {
                let refused = session.refused_messages();
                let Some(route) = refused.route(&target.queue, false).await? else {
                    return Err(error.into());
                };
                // A queue that drops its head may only be waiting for room, so the caller shall try again.
                if !route.is_confirmed {
                    route.client.send(&route.transit_queue, [route.letter(&message)]).await?;
                }
                return Err(error.into());
            }
            Err(error) => return Err(error.into()),
        }
    }
    if let Some(message) = refusal {
        return Err(Error::Invalid { message }.into());
    }
    tallies.add(Event::Confirmed, 1);
    tallies.add(Event::UnroutableReturned, (!is_routed).into());
    Ok(is_routed)
}

async fn get(call: &Call<'_>, session: &Session, queue: &str) -> Result<Reply> {
    let fields = call.fields()?;
    let settle: Option<fn(Delivery) -> Settlement> = match (fields.text("ackmode")?, fields.flag("requeue")?)
    {
        (Some("ack_requeue_true" | "reject_requeue_true"), _) | (None, Some(true)) => None,
        (Some("ack_requeue_false"), _) | (None, Some(false)) => Some(Delivery::ack),
        (Some("reject_requeue_false"), _) => Some(Delivery::reject),
        _ => {
            return Err(ApiError::bad_request(
                "'ackmode' must be like ack_requeue_true or reject_requeue_false",
            ));
        }
    };
    let count = fields.number("count")?.unwrap_or(1).min(GET_MESSAGES_MAX);
    let truncate = fields.number("truncate")?.unwrap_or(usize::MAX);
    let is_base64 = fields.text("encoding")? == Some("base64");
    session.check_read(queue, "amqp/basic.get")?;
    let status = session.queues().check(queue).await?;
    session.queues().refuse_stream(&status, "basic.get")?;
    if count == 0 {
        return Ok(Reply::list([]));
    }
    let receiver = session.client().receiver(queue).lease(GET_LEASE);
    let (deliveries, refusal) = match receiver.receive(count, Duration::ZERO).await {
        Ok(none) if none.is_empty() => (none, session.queues().check_none_reserved(&status).await.err()),
        Err(error @ Error::Exclusive { .. }) => (Vec::new(), Some(error.into())),
        received => (received?, None),
    };
    let found: Vec<_> = match refusal {
        None => deliveries.iter().map(|one| (one.message().clone(), one.attempt() > 1)).collect(),
        // Messages that go back need no lease.
        Some(_) if settle.is_none() && status.is_declared => {
            let peeked = session.queues().peek_ready(queue, count).await?;
            peeked.into_iter().map(|one| (one.message, one.attempts > 0)).collect()
        }
        Some(error) => return Err(error.into()),
    };
    if let Err(error) = call.reserve(found.iter().map(|(message, _)| GET_COPIES * message.size()).sum()) {
        drop(found);
        futures::future::join_all(deliveries.into_iter().map(Delivery::release)).await;
        return Err(error);
    }
    let is_acked = fields.text("ackmode")?.map_or(settle.is_some(), |mode| mode == "ack_requeue_false");
    count_gets(session, status.uid, is_acked, &found, count);
    let reply = Reply::list(found.into_iter().zip(1..).map(|((message, is_redelivered), taken)| {
        let is_redelivered = is_redelivered || retries::count(&message) > 0;
        let message = AmqpMessage::from_message(message, queue);
        let body = &message.body[..truncate.min(message.body.len())];
        let (payload, encoding) = match str::from_utf8(body) {
            Ok(text) if !is_base64 => (text.to_owned(), "string"),
            _ => (STANDARD.encode(body), "base64"),
        };
        json!({
            "payload": payload, "payload_encoding": encoding, "payload_bytes": message.body.len(),
            "exchange": message.exchange, "routing_key": routing_key::text(&message.routing_key),
            "redelivered": is_redelivered, "message_count": status.messages.saturating_sub(taken),
            "properties": describe_properties(message.properties),
        })
    }));
    // The first look makes a message redelivered. Further ones must not use up its delivery limit.
    let finish = |delivery: Delivery| match settle {
        Some(settle) => settle(delivery),
        None if status.is_declared && delivery.attempt() == 1 => delivery.nack(Duration::ZERO),
        None => delivery.release(),
    };
    // The caller gets the messages in any case: some may be acknowledged even if others are not.
    futures::future::join_all(deliveries.into_iter().map(finish)).await;
    Ok(reply)
}

/// RabbitMQ repeats `basic.get` until it has the `wanted` count, or the queue is empty.
fn count_gets(session: &Session, uid: u64, is_acked: bool, found: &[(Message, bool)], wanted: u32) {
    let tallies = session.tallies();
    let event = if is_acked { Event::GetAutoAck } else { Event::GetManualAck };
    for (event, count) in [(event, found.len()), (Event::GetEmpty, (found.len() < wanted as usize).into())] {
        tallies.add(event, count);
        tallies.queue(uid).add(event, count);
    }
    tallies.add(Event::Redelivered, found.iter().filter(|(_, is_redelivered)| *is_redelivered).count());
}

fn read_message(exchange: &str, fields: &Fields) -> Result<AmqpMessage> {
    let payload = fields.required("payload")?;
    let body = match fields.text("payload_encoding")? {
        None | Some("string") => payload.as_bytes().to_vec(),
        Some("base64") => STANDARD
            .decode(payload.replace(['\r', '\n'], ""))
            .map_err(|error| ApiError::bad_request(format!("'payload' is not Base64: {error}")))?,
        Some(_) => return Err(ApiError::bad_request("'payload_encoding' must be string or base64")),
    };
    let given = fields.object("properties")?;
    let mut properties = Properties {
        headers: Some(given.table("headers")?).filter(|headers| !headers.0.is_empty()),
        delivery_mode: given.number("delivery_mode")?,
        priority: given.number("priority")?,
        timestamp: given.number("timestamp")?,
        ..Properties::default()
    };
    for (name, property) in text_properties(&mut properties) {
        *property = short_text(&given, name)?.map(Bytes::from);
    }
    let routing_key = short_text(fields, "routing_key")?.unwrap_or_default();
    Ok(AmqpMessage {
        exchange: exchange.to_owned(),
        routing_key,
        blind_keys: Vec::new(),
        properties,
        body: body.into(),
    })
}

fn short_text(fields: &Fields, name: &str) -> Result<Option<String>> {
    match fields.text(name)? {
        Some(text) if text.len() > SHORT_STRING_BYTES_MAX => {
            Err(ApiError::bad_request(format!("'{name}' has more than {SHORT_STRING_BYTES_MAX} bytes")))
        }
        text => Ok(text.map(str::to_owned)),
    }
}

fn describe_properties(mut properties: Properties) -> Map<String, Value> {
    let others = [
        ("headers", json!(properties.headers.as_ref().map(arguments::from_table))),
        ("delivery_mode", json!(properties.delivery_mode)),
        ("priority", json!(properties.priority)),
        ("timestamp", json!(properties.timestamp)),
    ];
    let texts = text_properties(&mut properties)
        .map(|(name, text)| (name, json!(text.as_deref().map(String::from_utf8_lossy))));
    let present = others.into_iter().chain(texts).filter(|(_, value)| !value.is_null());
    present.map(|(name, value)| (name.to_owned(), value)).collect()
}

fn text_properties(properties: &mut Properties) -> [(&'static str, &mut Option<Bytes>); 10] {
    [
        ("content_type", &mut properties.content_type),
        ("content_encoding", &mut properties.content_encoding),
        ("correlation_id", &mut properties.correlation_id),
        ("reply_to", &mut properties.reply_to),
        ("expiration", &mut properties.expiration),
        ("message_id", &mut properties.message_id),
        ("type", &mut properties.kind),
        ("user_id", &mut properties.user_id),
        ("app_id", &mut properties.app_id),
        ("cluster_id", &mut properties.cluster_id),
    ]
}
