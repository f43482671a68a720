//! The operations of `ENTITY/$management`: the permission that each needs, and its handler.

mod arguments;
mod batch_delete;
mod deferred;
mod locks;
mod peek;
mod schedule;
mod sessions;

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use phalanx_amqp10_wire::{DeliveryState, Map, Value};
use phalanx_client::AccessAction::{self, Browse, Observe, Receive, Send};
use phalanx_gateway::Reservation;

use crate::address::Address;
use crate::entity::{self, Entity};
use crate::locks::LockOwner;
use crate::router::Request;
use crate::{Condition, Error, Scope, rules, transactions};
use InTransaction::{Enlisted, Immediate, Refused};
use arguments::Arguments;

/// `None`: there is nothing to show, status 204.
type Response = Result<Option<Value>, Error>;
type Handler = for<'a> fn(&'a Call<'a>) -> BoxFuture<'a, Response>;

/// .NET names the ambient transaction in every request, also in those that only read or lock.
#[derive(Clone, Copy)]
enum InTransaction {
    Enlisted,
    Immediate,
    Refused,
}

/// `rules` checks the permissions that its operations need beyond these.
const OPERATIONS: [(&str, AccessAction, InTransaction, Handler); 14] = [
    ("peek-message", Browse, Immediate, |call| peek::peek(call).boxed()),
    ("renew-lock", Receive, Immediate, |call| locks::renew(call).boxed()),
    ("update-disposition", Receive, Enlisted, |call| locks::update_disposition(call).boxed()),
    ("receive-by-sequence-number", Receive, Immediate, |call| deferred::receive(call).boxed()),
    ("batch-delete-messages", Receive, Refused, |call| batch_delete::delete(call).boxed()),
    ("schedule-message", Send, Enlisted, |call| schedule::schedule(call).boxed()),
    ("cancel-scheduled-message", Send, Enlisted, |call| schedule::cancel(call).boxed()),
    ("renew-session-lock", Receive, Immediate, |call| sessions::renew(call).boxed()),
    ("get-session-state", Receive, Immediate, |call| sessions::get_state(call).boxed()),
    ("set-session-state", Receive, Enlisted, |call| sessions::set_state(call).boxed()),
    ("get-message-sessions", Browse, Immediate, |call| sessions::list(call).boxed()),
    ("add-rule", Observe, Refused, |call| rules::add_rule(call.scope, &call.entity, call.body.0).boxed()),
    ("remove-rule", Observe, Refused, |call| {
        rules::remove_rule(call.scope, &call.entity, call.body.0).boxed()
    }),
    ("enumerate-rules", Observe, Immediate, |call| {
        rules::enumerate_rules(call.scope, &call.entity, call.body.0).boxed()
    }),
];

/// A request that the caller has the permission to make.
struct Call<'a> {
    scope: &'a Scope,
    entity: Arc<Entity>,
    body: Arguments<'a>,
    link_name: Option<&'a str>,
    txn_id: Option<&'a [u8]>,
}

pub(crate) async fn handle(scope: &Scope, address: &Address, request: Request) -> Response {
    let asked = request.operation.strip_prefix("com.microsoft:");
    let Some(&(name, action, in_transaction, handler)) = OPERATIONS.iter().find(|row| Some(row.0) == asked)
    else {
        let reason = format!("There is no operation '{}'.", request.operation);
        return Err(Error::new(Condition::NotImplemented, reason));
    };
    let txn_id = match &request.state {
        Some(DeliveryState::Transactional { txn_id, .. }) => Some(&txn_id[..]),
        _ => None,
    };
    match (txn_id, in_transaction) {
        (Some(txn_id), Immediate) => transactions::enlist(scope, txn_id, Vec::new())?,
        (Some(_), Refused) => {
            return Err(Error::not_allowed(format!("'{name}' cannot be part of a transaction.")));
        }
        (Some(_), Enlisted) | (None, _) => {}
    }
    let step_of = txn_id.filter(|_| matches!(in_transaction, Enlisted));
    let note_refusal = |error: &Error| transactions::note_refusal(scope, step_of, error);
    let entity = entity::authorized(scope, address, action, name).await.inspect_err(note_refusal)?;
    let body = Arguments::of(&request.body)?;
    let link_name = Arguments(&request.properties).text("associated-link-name")?;
    let link_name = link_name.filter(|name| !name.is_empty());
    handler(&Call { scope, entity, body, link_name, txn_id }).await.inspect_err(note_refusal)
}

impl Call<'_> {
    /// The session that the request is about. To peek or receive, Go's SDK names only its link.
    fn session_id(&self) -> Result<Option<String>, Error> {
        if let Some(id) = self.body.text("session-id")? {
            return Ok(Some(id.to_owned()));
        }
        let link_name = self.link_name.filter(|_| self.entity.properties.requires_session);
        link_name.map(|name| self.scope.connection.sessions.id_of_link(&self.entity, name)).transpose()
    }

    /// Who has the lock of the session that the request names.
    fn session_owner(&self) -> Result<LockOwner, Error> {
        crate::sessions::check_enabled(&self.entity)?;
        let id = self.session_id()?.ok_or_else(|| Error::argument("The request lacks 'session-id'."))?;
        self.scope.connection.sessions.owner(&self.entity, &id, self.link_name)
    }

    /// The owner of the locks that the request takes.
    fn receiver(&self) -> Result<LockOwner, Error> {
        crate::receive::check_source(&self.entity)?;
        match self.entity.properties.requires_session {
            true => self.session_owner(),
            false => Ok(LockOwner::random(&self.scope.client)),
        }
    }
}

fn respond(key: &str, value: impl Into<Value>) -> Response {
    Ok(Some(Map::new().with(key, value).into()))
}

fn done() -> Response {
    Ok(Some(Map::new().into()))
}

/// Counts `bytes` of messages until they are in the connection's output. SDKs retry after a refusal.
fn count_messages(memory: &mut Reservation, bytes: usize) -> Result<(), Error> {
    let no_memory = || Error::new(Condition::ServerBusy, "The node has no memory for these messages now.");
    memory.try_grow_to(bytes).then_some(()).ok_or_else(no_memory)
}
