//! `.../messages/head`. Receive-and-delete also locks the message first, so a client that disconnects while
//! it waits loses no message.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use phalanx_amqp10_wire::Value;
use phalanx_client::limits::RECEIVE_WAIT_MAX;
use phalanx_client::{GroupMode, ReceiveOptions, ReceivedMessage};
use phalanx_gateway::Peer;
use phalanx_gateway::http::ResponseBody;
use phalanx_gateway_amqp10_kit::message::id_text;
use tokio::time::{Instant, sleep};

use super::{Call, Outcome, REMOVAL_HEADER, empty_response, outgoing, settle, source};
use crate::entity::{Entity, EntityKind};
use crate::locks::{Action, DELETION_LOCK, LockOwner, LockToken};
use crate::message::DeliveryForm;
use crate::{Condition, Error, Scope};

/// How long a request without a `timeout` waits, as in Azure.
const WAIT_DEFAULT: Duration = Duration::from_secs(60);

pub(super) async fn serve(scope: &Scope, call: &Call, locks: bool) -> Outcome {
    let deadline = Instant::now() + wait_of(&call.request)?;
    let entity = source(scope, &call.route.address).await?;
    let _admission = scope.state.node.memory.admit_stream().ok_or_else(no_memory)?;
    let owner = LockOwner::random(&scope.client);
    let received = tokio::select! {
        biased;
        received = Box::pin(lock_next(scope, &entity, owner, locks, deadline)) => received?,
        reason = scope.caller.ended() => {
            return Err(Error::unauthorized(format!("Unauthorized access: {reason}.")));
        }
        () = scope.state.shutdown.cancelled() => {
            return Err(Error::new(Condition::ServerBusy, "The node is stopping."));
        }
    };
    let Some(received) = received else { return Ok(empty_response(StatusCode::NO_CONTENT)) };
    let lock = LockToken { owner, token: received.token };
    let mut response = match respond(scope, call, received, locks.then_some(lock)).await {
        Ok(response) => response,
        Err(error) => {
            // If this fails too, the lock expires.
            let _ = settle(scope, &entity, lock, Action::Release).await;
            return Err(error);
        }
    };
    // After a timeout the message may be deleted, and this is the only copy.
    if !locks && let Err(error) = settle(scope, &entity, lock, Action::Complete).await {
        if error.condition != Condition::Timeout {
            return Err(error);
        }
        outgoing::add_header(response.headers_mut(), REMOVAL_HEADER, "unknown");
    }
    scope.state.metrics.delivered.inc();
    Ok(response)
}

async fn lock_next(
    scope: &Scope,
    entity: &Arc<Entity>,
    owner: LockOwner,
    locks: bool,
    deadline: Instant,
) -> Result<Option<ReceivedMessage>, Error> {
    if entity.kind == EntityKind::TransferDeadLetterQueue {
        sleep(deadline.saturating_duration_since(Instant::now())).await;
        return Ok(None);
    }
    loop {
        let mut options = ReceiveOptions::default();
        options.wait = deadline.saturating_duration_since(Instant::now()).min(RECEIVE_WAIT_MAX);
        options.lease = (!locks).then_some(DELETION_LOCK);
        options.group_mode = GroupMode::KeepLeases;
        let received = scope.client.receive_as(&entity.name, owner.id(), options).await?.pop();
        if received.is_some() || Instant::now() >= deadline {
            return Ok(received);
        }
    }
}

async fn respond(scope: &Scope, call: &Call, received: ReceivedMessage, lock: Option<LockToken>) -> Outcome {
    let memory = call.response_memory.try_reserve(received.message.size()).ok_or_else(no_memory)?;
    // The entity may have been disabled during the wait.
    let entity = source(scope, &call.route.address).await?;
    let form = Box::pin(DeliveryForm::of(scope, &entity)).await?;
    let (headers, body) = outgoing::write(&form.received(&received, lock, false))?;
    let mut response = Response::new(ResponseBody::counted(body, memory));
    *response.headers_mut() = headers;
    if let Some(lock) = lock {
        *response.status_mut() = StatusCode::CREATED;
        outgoing::add_header(
            response.headers_mut(),
            "location",
            &location(&call.request, received.sequence, lock),
        );
    }
    Ok(response)
}

/// The URL that settles or renews the lock.
fn location(request: &Request<Bytes>, sequence: u64, lock: LockToken) -> String {
    let header = |name: &str| request.headers().get(name)?.to_str().ok();
    let is_tls = request.extensions().get::<Peer>().is_some_and(|peer| peer.is_tls);
    let scheme = if is_tls || header("x-forwarded-proto") == Some("https") { "https" } else { "http" };
    let host = header("host").unwrap_or("localhost");
    let (messages, _) = request.uri().path().trim_matches('/').rsplit_once('/').unwrap_or_default();
    format!("{scheme}://{host}/{messages}/{sequence}/{}", id_text(&Value::Uuid(lock.uuid())))
}

fn wait_of(request: &Request<Bytes>) -> Result<Duration, Error> {
    let mut query = form_urlencoded::parse(request.uri().query().unwrap_or_default().as_bytes());
    let Some((_, text)) = query.find(|(name, _)| name.eq_ignore_ascii_case("timeout")) else {
        return Ok(WAIT_DEFAULT);
    };
    let seconds: u16 = text.parse().map_err(|_| Error::argument("timeout must be 0 to 65535 seconds."))?;
    Ok(Duration::from_secs(u64::from(seconds)))
}

fn no_memory() -> Error {
    Error::new(Condition::ServerBusy, "The node has no memory for this receive now.")
}
