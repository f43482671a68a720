//! Sessions are ordering groups, and the lock of a session is a hold on its group. The cluster decides who
//! gets it. A link that asks for a session gets its `attach` response once it has the hold, and releases it
//! when it ends.

mod held;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use phalanx_amqp10_wire::{Attach, SenderSettleMode, Value};
use phalanx_client::{GroupHold, HoldOptions};

use crate::address::Address;
use crate::connection::Link;
use crate::entity::Entity;
use crate::locks::LockOwner;
use crate::{Condition, Error, Scope, receive};
pub(crate) use held::HeldSessions;

const SESSION_FILTER: &str = "com.microsoft:session-filter";
const TIMEOUT: &str = "com.microsoft:timeout";
const LOCKED_UNTIL: &str = "com.microsoft:locked-until-utc";
/// How long a link waits for the next free session, unless it says otherwise.
const WAIT_DEFAULT: Duration = Duration::from_secs(65);
/// How long a detach waits for the release. After that, the lock ends by its deadline.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a receive-and-delete link stays open after its lock has expired. In Azure, a receive that waits
/// as long as the lock lasts ends without an error.
const LOSS_NOTICE_DELAY: Duration = Duration::from_secs(2);
/// .NET counts ticks of 100 ns from the year 1.
const TICKS_AT_UNIX_EPOCH: i64 = 621_355_968_000_000_000;
const TICKS_PER_MS: i64 = 10_000;
/// The empty session id is valid, but an empty ordering key means no group. No text has this byte.
const GROUP_OF_EMPTY_ID: &[u8] = b"\xff";

pub(crate) fn group_of(session_id: &str) -> Bytes {
    Bytes::copy_from_slice(if session_id.is_empty() { GROUP_OF_EMPTY_ID } else { session_id.as_bytes() })
}

pub(crate) fn id_of(group: &[u8]) -> String {
    if group == GROUP_OF_EMPTY_ID { String::new() } else { String::from_utf8_lossy(group).into_owned() }
}

pub(crate) fn is_asked_for(attach: &Attach) -> bool {
    filter_of(attach).is_some()
}

pub(crate) fn check_enabled(entity: &Entity) -> Result<(), Error> {
    if entity.properties.requires_session {
        return Ok(());
    }
    let address = &entity.address;
    Err(Error::not_allowed(format!("'{address}' has no sessions: it was created without RequiresSession.")))
}

pub(crate) async fn serve(scope: &Scope, address: &Address, link: &mut Link) -> Result<(), Error> {
    let entity = receive::source(scope, address).await?;
    check_enabled(&entity)?;
    let options = hold_options(link.attach())?;
    let owner = LockOwner::random(&scope.client);
    let acquired = tokio::select! {
        acquired = scope.client.hold_group(&entity.name, owner.id(), options.clone()) => Some(acquired),
        () = link.ended() => None,
    };
    let result = match acquired {
        Some(Ok(Some(hold))) => deliver(scope, link, &entity, owner, hold).await,
        Some(Ok(None)) => {
            let reason = format!("No session of '{address}' became free within {:?}.", options.wait);
            return Err(Error::new(Condition::Timeout, reason));
        }
        Some(Err(error)) if error.is_group_held() => {
            let id = id_of(&options.group.unwrap_or_default());
            // Programs look for these words.
            let reason = format!(
                "The requested session '{id}' cannot be accepted. It may be locked by another receiver."
            );
            return Err(Error::new(Condition::SessionCannotBeLocked, reason));
        }
        // A call that failed or was given up may have got a hold.
        Some(Err(error)) => Err(error.into()),
        None => Ok(()),
    };
    release(scope, &entity, owner).await;
    result
}

fn filter_of(attach: &Attach) -> Option<&Value> {
    attach.source.as_ref()?.filter.get(SESSION_FILTER).map(Value::undescribed)
}

fn hold_options(attach: &Attach) -> Result<HoldOptions, Error> {
    let mut options = HoldOptions::default();
    if let Some(filter) = filter_of(attach).filter(|filter| !filter.is_null()) {
        let id = text_of(filter).ok_or_else(|| Error::argument("A session filter is a string, or null."))?;
        options.group = Some(group_of(id));
    }
    // A number of JavaScript with a fraction arrives as a double.
    let as_ms = |value: &Value| value.as_u64().or_else(|| value.as_f64().map(|ms| ms as u64));
    options.wait = attach.properties.get(TIMEOUT).and_then(as_ms).map_or(WAIT_DEFAULT, Duration::from_millis);
    Ok(options)
}

/// Python sends a session id as binary if the program gave it as bytes.
pub(crate) fn text_of(value: &Value) -> Option<&str> {
    value.as_str().or_else(|| str::from_utf8(value.as_binary()?).ok())
}

async fn deliver(
    scope: &Scope,
    link: &mut Link,
    entity: &Arc<Entity>,
    owner: LockOwner,
    hold: GroupHold,
) -> Result<(), Error> {
    let id = id_of(&hold.group);
    let mut reply = link.reply();
    if let Some(source) = &mut reply.source {
        // Go's SDK decodes only a described value, and the others only a bare one. Each asks in its form.
        let granted = match source.filter.remove(SESSION_FILTER) {
            Some(Value::Described(mut asked)) => {
                asked.value = Value::from(id.as_str());
                Value::Described(asked)
            }
            _ => Value::from(id.as_str()),
        };
        source.filter.push(Value::symbol(SESSION_FILTER), granted);
    }
    let locked_until = TICKS_AT_UNIX_EPOCH + hold.deadline_ms.cast_signed() * TICKS_PER_MS;
    reply.properties.push(Value::symbol(LOCKED_UNTIL), locked_until);
    // It has the session's state, which a link must not keep in memory.
    drop(hold);
    let _registration = scope.connection.sessions.register(entity, id, &reply.name, owner);
    link.accept(reply);
    let result = receive::deliver(scope, link, Arc::clone(entity), owner).await;
    let is_lost = result.as_ref().is_err_and(|error| error.condition == Condition::SessionLockLost);
    if is_lost && link.attach().snd_settle_mode == SenderSettleMode::Settled {
        let _ = tokio::time::timeout(LOSS_NOTICE_DELAY, stay_idle(link)).await;
    }
    result
}

async fn stay_idle(link: &Link) {
    link.finish_drain();
    while link.next_events(&mut Vec::new()).await {
        link.finish_drain();
    }
}

async fn release(scope: &Scope, entity: &Entity, owner: LockOwner) {
    // The link may have ended because the caller lost its rights.
    let client = scope.own_client();
    let released = tokio::time::timeout(RELEASE_TIMEOUT, client.release_hold(&entity.name, owner.id())).await;
    if !matches!(released, Ok(Ok(()))) {
        tracing::debug!(queue = entity.name, ?released, "a session stays locked until its deadline");
    }
}
