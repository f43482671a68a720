//! The links that carry requests to `$cbs` and to the `$management` of an entity.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use http::StatusCode;
use phalanx_amqp10_wire::{Body, DeliveryState, Map, Message, Role, Value};
use phalanx_client::AccessAction;
use tokio::time::timeout;

use super::Router;
use super::responses::Response;
use crate::address::Address;
use crate::auth::Need;
use crate::connection::{Incoming, Link, LinkEvent, LinkHandle};
use crate::entity::{self, Right};
use crate::{Condition, Error, management};

/// Requests that a link may send ahead of their responses.
const CREDIT: u32 = 1000;
/// Largest request that needs no token, bytes.
const CBS_REQUEST_BYTES_MAX: u64 = 32 * 1024;
/// Values in one request. A decoded value can take 32 times its bytes.
const CBS_VALUE_COUNT_MAX: usize = 256;
const MANAGEMENT_VALUE_COUNT_MAX: usize = 64 * 1024;
/// A token must be renewed also while the catalog is unavailable.
const AUDIENCE_LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// All other operations of `$management` are those of receivers.
const SENDER_OPERATIONS: [&str; 2] =
    ["com.microsoft:schedule-message", "com.microsoft:cancel-scheduled-message"];

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Node {
    Cbs,
    Management(Address),
}

pub(crate) struct Request {
    pub(crate) operation: String,
    /// The application properties.
    pub(crate) properties: Map,
    pub(crate) body: Value,
    /// The delivery state of the request's transfer. It may name a transaction.
    pub(crate) state: Option<DeliveryState>,
}

/// Serves either link of a pair.
pub(super) async fn serve(router: &Router, node: &Node, link: &mut Link) -> Result<(), Error> {
    if link.attach().role == Role::Receiver {
        router.response_links.serve(node, link).await;
        return Ok(());
    }
    let mut reply = link.reply();
    if *node == Node::Cbs {
        reply.max_message_size = Some(CBS_REQUEST_BYTES_MAX);
    }
    link.accept(reply);
    link.add_credit(CREDIT);
    let link = &*link;
    let mut events = Vec::new();
    let mut open = FuturesUnordered::new();
    loop {
        tokio::select! {
            is_attached = link.next_events(&mut events) => if !is_attached { break },
            Some(()) = open.next() => link.add_credit(1),
        }
        for event in events.drain(..) {
            if let LinkEvent::Transfer(mut incoming) = event {
                // A slice would keep the whole read buffer while the request waits.
                incoming.payload = incoming.payload.to_vec().into();
                open.push(answer_in_turn(router, node, link, incoming));
            }
        }
    }
    while open.next().await.is_some() {}
    Ok(())
}

async fn answer_in_turn(router: &Router, node: &Node, link: &LinkHandle, incoming: Incoming) {
    let _slot = router.request_slots.acquire().await;
    link.ready_for_response().await;
    // A request that has not begun could take messages that nobody would get.
    if !link.has_ended()
        && let Err(error) = Box::pin(answer(router, node, link, &incoming)).await
    {
        link.settle(incoming.delivery, link.rejection(error));
    }
}

/// Fails if there can be no response.
async fn answer(router: &Router, node: &Node, link: &LinkHandle, incoming: &Incoming) -> Result<(), Error> {
    let value_count_max = if *node == Node::Cbs { CBS_VALUE_COUNT_MAX } else { MANAGEMENT_VALUE_COUNT_MAX };
    let mut message = Message::decode_at_most(&incoming.payload, value_count_max)?;
    let properties = message.properties.take().unwrap_or_default();
    let response_link = router.response_links.find(node, properties.reply_to.as_deref(), link).await?;
    link.settle(incoming.delivery, accepted(incoming.state.as_ref()));
    let request = Request::new(message, incoming.state.clone());
    let (api, outcome) = match node {
        Node::Cbs => ("cbs", put_token(router, &request).await),
        Node::Management(address) => ("management", manage(router, address, request).await),
    };
    let response = outcome.unwrap_or_else(Response::failure);
    router.state.metrics.requests.with_label_values(&[api, response.status.as_str()]).inc();
    response.send(node, properties.message_id.or(properties.correlation_id), &response_link);
    Ok(())
}

async fn put_token(router: &Router, request: &Request) -> Result<Response, Error> {
    if request.operation != "put-token" {
        return Err(Error::new(Condition::NotImplemented, "$cbs has only the operation put-token."));
    }
    let (audience, token) =
        request.properties.get("name").and_then(text_of).zip(text_of(&request.body)).ok_or_else(|| {
            Error::argument("put-token needs the property name, and the token as its body.")
        })?;
    router.grants.put(audience, token).await?;
    // Go recognises a missing entity only here. The others do at their link, and Python calls any refused
    // token a failed login.
    if router.is_go_sdk
        && timeout(AUDIENCE_LOOKUP_TIMEOUT, Box::pin(is_missing(router, audience))).await.unwrap_or(false)
    {
        return Err(Error::not_found(audience));
    }
    Ok(Response::success(StatusCode::ACCEPTED, Value::Null))
}

/// Whether the audience's entity is known to be missing. When in doubt, or if the caller may not know, the
/// link reports it instead.
async fn is_missing(router: &Router, audience: &str) -> bool {
    // The SDK does not escape a name in this URL, so these characters have two readings.
    let is_plain_url = audience.contains("://") && !audience.contains(['%', '?']);
    let Some(address) = Address::parse(audience).filter(|_| is_plain_url) else { return false };
    let Ok(scope) = router.grants.authorize(Some(&Need::new(&address, None))) else { return false };
    if !scope.allows(AccessAction::Observe, &address.entity.engine_name()) {
        return false;
    }
    let found = entity::resolve(&scope, &Address::from(address.entity)).await;
    found.is_err_and(|error| error.condition == Condition::NotFound)
}

async fn manage(router: &Router, address: &Address, request: Request) -> Result<Response, Error> {
    let right = if SENDER_OPERATIONS.contains(&request.operation.as_str()) {
        Right::Send
    } else if crate::rules::adds_action(&request.body) {
        Right::Manage
    } else {
        Right::Listen
    };
    let scope = router.grants.authorize(Some(&Need::new(address, Some(right))))?;
    let entity = Address { is_management: false, ..address.clone() };
    let body = Box::pin(management::handle(&scope, &entity, request)).await?;
    // That SDK fails to cast an empty list of rules, and needs 204, which .NET takes as a failure.
    let is_unreadable = scope.connection.is_legacy_java_sdk.load(Ordering::Relaxed)
        && body.as_ref().is_some_and(is_empty_rule_page);
    Ok(match body.filter(|_| !is_unreadable) {
        Some(body) => Response::success(StatusCode::OK, body),
        None => Response::success(StatusCode::NO_CONTENT, Value::Null),
    })
}

fn is_empty_rule_page(body: &Value) -> bool {
    matches!(body.as_map().and_then(|map| map.get("rules")).and_then(Value::as_list), Some([]))
}

impl Request {
    fn new(message: Message, state: Option<DeliveryState>) -> Self {
        let properties = message.application_properties;
        let body = match message.body {
            Body::Value(value) => value,
            Body::Data(sections) => sections.into_iter().next().into(),
            _ => Value::Null,
        };
        let operation = properties.get("operation").and_then(text_of).unwrap_or_default().to_owned();
        Self { operation, properties, body, state }
    }
}

fn accepted(transfer_state: Option<&DeliveryState>) -> DeliveryState {
    match transfer_state {
        Some(DeliveryState::Transactional { txn_id, .. }) => DeliveryState::Transactional {
            txn_id: txn_id.clone(),
            outcome: Some(Box::new(DeliveryState::Accepted)),
        },
        _ => DeliveryState::Accepted,
    }
}

/// Some clients send strings as binary.
fn text_of(value: &Value) -> Option<&str> {
    value.as_str().or_else(|| str::from_utf8(value.as_binary()?).ok())
}
