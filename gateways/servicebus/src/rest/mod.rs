//! Messages over HTTP. They are converted to AMQP, so entities treat them like those of the SDKs.

mod head;
mod incoming;
mod outgoing;
mod receive;
mod route;

use std::sync::Arc;

use bytes::Bytes;
use http::header::AUTHORIZATION;
use http::{Request, Response, StatusCode};
use phalanx_client::Message;
use phalanx_gateway::MemoryPool;
use phalanx_gateway::http::ResponseBody;
use phalanx_gateway::publish::SendRequest;

use crate::address::{Address, EntityPath};
use crate::auth::{self, Need};
use crate::entity::{self, Entity, Right};
use crate::locks::{self, Action, LockToken, Settlement};
use crate::send::Destination;
use crate::{Condition, Error, Scope, State, admin, errors};
pub(crate) use head::HeadRecorder;
use route::Operation;
pub(crate) use route::Route;

const BROKER_PROPERTIES: &str = "brokerproperties";
/// Tells a client that its message may also be delivered to another one.
const REMOVAL_HEADER: &str = "phalanx-removal";
/// Headers that belong to HTTP, and so are no properties of a message in either direction.
const RESERVED_HEADERS: [&str; 31] = [
    "accept",
    "authorization",
    BROKER_PROPERTIES,
    "cache-control",
    "connection",
    "cookie",
    "date",
    "expect",
    "forwarded",
    "host",
    "http2-settings",
    "keep-alive",
    "location",
    "origin",
    REMOVAL_HEADER,
    "pragma",
    "range",
    "referer",
    "refresh",
    "server",
    "set-cookie",
    "strict-transport-security",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "user-agent",
    "via",
    "www-authenticate",
    "x-ms-retrypolicy",
    "x-real-ip",
];
const RESERVED_HEADER_PREFIXES: [&str; 7] =
    ["accept-", "access-control-", "content-", "if-", "proxy-", "sec-", "x-forwarded-"];

type Outcome = Result<Response<ResponseBody>, Error>;

pub(crate) struct Call {
    pub(crate) route: Route,
    pub(crate) request: Request<Bytes>,
    /// The request's head as it was written.
    pub(crate) head: Vec<u8>,
    pub(crate) response_memory: MemoryPool,
}

pub(crate) async fn serve(state: &Arc<State>, call: Call) -> Response<ResponseBody> {
    dispatch(state, &call).await.unwrap_or_else(|error| {
        // This API has these two the other way round than `$management`.
        let status = match error.condition {
            Condition::NotFound | Condition::ResourceDeleted => StatusCode::GONE,
            Condition::MessageLockLost => StatusCode::NOT_FOUND,
            other => errors::status(other),
        };
        admin::error_response(status, &error.description)
    })
}

async fn dispatch(state: &Arc<State>, call: &Call) -> Outcome {
    let Route { address, operation, .. } = &call.route;
    let scope = Box::pin(authorize(state, call)).await?;
    match *operation {
        Operation::Send => Box::pin(send(&scope, call)).await,
        Operation::Receive { locks } => Box::pin(receive::serve(&scope, call, locks)).await,
        Operation::Settle(lock, action) => {
            let entity = source(&scope, address).await?;
            settle(&scope, &entity, lock, action).await?;
            Ok(empty_response(StatusCode::OK))
        }
        Operation::Renew(lock) => {
            let entity = source(&scope, address).await?;
            Box::pin(locks::renew(&scope, &entity, &[lock])).await?;
            Ok(empty_response(StatusCode::OK))
        }
    }
}

/// Many programs sign the URL that they call. Such a token holds for that URL alone, and not if an entity has
/// that name, because it may have been issued for the entity.
async fn authorize(state: &Arc<State>, call: &Call) -> Result<Scope, Error> {
    let Route { address, operation, path } = &call.route;
    let is_send = *operation == Operation::Send;
    let mut need = Need::new(address, Some(if is_send { Right::Send } else { Right::Listen }));
    let is_for_url = state.callers.directory().is_proof_required()
        && auth::claimed_path(route::header(&call.request, AUTHORIZATION)) == Some(path.to_lowercase());
    if is_for_url {
        need = need.at_path(path);
    }
    let scope = auth::authorize_request(state, &call.request, "authorization", &need).await?;
    // For the other operations, `Route::of` has looked for the entity.
    if is_for_url
        && is_send
        && let Some(namesake) = EntityPath::parse(path)
        && entity::find(&scope, &namesake).await?.is_some()
    {
        let why = format!("InvalidAudience: the token is for the entity '{path}'. Sign for '{address}'.");
        return Err(Error::unauthorized(why));
    }
    Ok(scope)
}

async fn send(scope: &Scope, call: &Call) -> Outcome {
    let destination = Destination::of(scope, &call.route.address).await?;
    let mut messages: Vec<Message> = Vec::new();
    for payload in incoming::read(&call.request, &call.head)? {
        messages.extend(destination.prepare(&payload, 0)?);
    }
    let request = SendRequest::new(&scope.client, scope.caller.name.as_deref(), &destination.entity.name);
    let sent = scope.state.intake.publisher.send(request, messages).await?.sent;
    scope.state.metrics.sent.inc_by(sent.len() as u64);
    Ok(empty_response(StatusCode::CREATED))
}

async fn source(scope: &Scope, address: &Address) -> Result<Arc<Entity>, Error> {
    let entity = Box::pin(crate::receive::source(scope, address)).await?;
    crate::receive::refuse_sessions(&entity)?;
    Ok(entity)
}

async fn settle(scope: &Scope, entity: &Arc<Entity>, lock: LockToken, action: Action) -> Result<(), Error> {
    let settlements = [(lock, Settlement::from(action))];
    Box::pin(locks::settle(scope, entity, &settlements)).await.into_iter().collect()
}

fn empty_response(status: StatusCode) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::default());
    *response.status_mut() = status;
    response
}

/// `name` is in lower case.
fn is_property(name: &str) -> bool {
    !RESERVED_HEADERS.contains(&name)
        && !RESERVED_HEADER_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}
