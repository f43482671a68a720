//! The lock and state of a session, and the list of sessions.

use bytes::Bytes;
use phalanx_amqp10_wire::{Map, Type, Value};

use super::{Arguments, Call, Response, done, respond};
use crate::transactions::{self, Step};
use crate::{Condition, Error, sessions};

/// The limit of the engine, and the default size of a message in the tier Premium.
const STATE_BYTES_MAX: usize = 1024 * 1024;
/// Most session ids in one response.
const PAGE_SIZE: usize = 1_000;

pub(super) async fn renew(call: &Call<'_>) -> Response {
    let hold = call.scope.client.renew_hold(&call.entity.name, call.session_owner()?.id()).await?;
    respond("expiration", Value::Timestamp(hold.deadline_ms.cast_signed()))
}

pub(super) async fn get_state(call: &Call<'_>) -> Response {
    let hold = call.scope.client.get_hold(&call.entity.name, call.session_owner()?.id()).await?;
    respond("session-state", Some(hold.state).filter(|state| !state.is_empty()))
}

pub(super) async fn set_state(call: &Call<'_>) -> Response {
    let owner = call.session_owner()?;
    let state = call.body.binary("session-state")?.map_or(&[][..], |state| state);
    if state.len() > STATE_BYTES_MAX {
        let reason = format!(
            "A session state of {} bytes: at most {STATE_BYTES_MAX}, because states are kept in memory.",
            state.len()
        );
        return Err(Error::new(Condition::MessageSizeExceeded, reason));
    }
    // A transaction must not keep the whole request in memory.
    let state = Bytes::copy_from_slice(state);
    match call.txn_id {
        Some(txn_id) => {
            transactions::checks::session(call.scope, txn_id, &call.entity, owner).await?;
            let step = Step::SetState { queue: call.entity.name.clone(), consumer: owner.id(), state };
            transactions::enlist(call.scope, txn_id, vec![step])?;
        }
        None => call.scope.client.set_group_state(&call.entity.name, owner.id(), state).await?,
    }
    done()
}

/// Sessions with messages or a state; or, with a time, those whose state was set since.
pub(super) async fn list(call: &Call<'_>) -> Response {
    sessions::check_enabled(&call.entity)?;
    let since = call.body.time("last-updated-time")?;
    let skip = call.body.count("skip")?.unwrap_or(0);
    let top = call.body.required("top", Arguments::count)?.min(PAGE_SIZE);
    let admin = call.scope.client.admin();
    let mut ids = Vec::new();
    let mut to_skip = skip;
    let mut token = None;
    while ids.len() < top {
        let (keys, next) = admin.group_keys_page(&call.entity.name, PAGE_SIZE as u32, token, since).await?;
        let wanted = keys.iter().skip(to_skip).take(top - ids.len());
        ids.extend(wanted.map(|key| Value::from(sessions::id_of(key))));
        to_skip = to_skip.saturating_sub(keys.len());
        token = next;
        if token.is_none() {
            break;
        }
    }
    if ids.is_empty() {
        return Ok(None);
    }
    let body = Map::new().with("skip", i32::try_from(skip + ids.len()).unwrap_or(i32::MAX));
    Ok(Some(body.with("sessions-ids", Value::array(Type::String, ids)).into()))
}
