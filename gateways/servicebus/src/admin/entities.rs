//! The calls on queues, topics, subscriptions and the namespace.

use std::time::SystemTime;

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use http::header::AUTHORIZATION;
use http::{Response, StatusCode};
use phalanx_client::AccessAction;
use phalanx_gateway::http::ResponseBody;

use super::description::{entry_of, fit_to_level, read_definition};
use super::route::{Collection, Paging};
use super::{Call, Outcome, atom, dotnet};
use crate::address::EntityPath;
use crate::entity::{self, Entity, EntityKind, Tier};
use crate::xml::Element;
use crate::{Error, auth};

/// Entities of one page whose counts are read at the same time.
const CONCURRENT_READS_MAX: usize = 16;

pub(super) async fn get(call: &Call, path: &EntityPath) -> Outcome {
    let entity = read_allowed(call, path, AccessAction::Observe).await?;
    Ok(atom::entry_response(StatusCode::OK, &entry_of(call, entity).await?))
}

pub(super) async fn put(call: &Call, path: &EntityPath) -> Outcome {
    let mut definition = read_definition(call.request.body(), path, call.is_update())?;
    fit_to_level(call, &mut definition);
    let requested = definition.requested()?;
    authorize_target(call, "ServiceBusSupplementaryAuthorization", requested.forward_to).await?;
    authorize_target(call, "ServiceBusDlqSupplementaryAuthorization", requested.forward_dead_letters_to)
        .await?;
    let entity = if call.is_update() {
        let current = read_allowed(call, path, AccessAction::Manage).await?;
        entity::require_unambiguous(&call.scope, path, &current).await?;
        if dotnet::is_caller(call.request.headers()) {
            dotnet::replace_placeholders(&mut definition, &current.properties)?;
        }
        Box::pin(entity::update(&call.scope, &definition)).await?
    } else {
        Box::pin(entity::create(&call.scope, &definition)).await?
    };
    Ok(atom::entry_response(call.put_status(), &entry_of(call, entity).await?))
}

pub(super) async fn delete(call: &Call, path: &EntityPath) -> Outcome {
    let entity = read_allowed(call, path, AccessAction::Manage).await?;
    entity::require_unambiguous(&call.scope, path, &entity).await?;
    entity::delete(&call.scope, &entity).await?;
    Ok(atom::empty_response())
}

pub(super) async fn list(call: &Call, collection: &Collection) -> Outcome {
    let paging @ Paging { skip, top } = Paging::parse(call.request.uri().query())?;
    let (title, entities) = match collection {
        Collection::Queues => ("Queues", entity::list_queues(&call.scope, skip, top).await?),
        Collection::Topics => ("Topics", entity::list_topics(&call.scope, skip, top).await?),
        Collection::SubscriptionsOf(path) => {
            let topic = read_allowed(call, path, AccessAction::Observe).await?;
            if topic.kind != EntityKind::Topic {
                return Err(Error::not_found(path));
            }
            ("Subscriptions", entity::list_subscriptions(&call.scope, &topic, skip, top).await?)
        }
    };
    let entries = stream::iter(entities).map(|entity| entry_of(call, entity).boxed());
    Ok(call.feed(title, paging, entries.buffered(CONCURRENT_READS_MAX).try_collect().await?))
}

pub(super) fn get_namespace(call: &Call) -> Response<ResponseBody> {
    let (name, tier) = (call.namespace_name(), call.scope.state.settings.tier);
    // A namespace of Phalanx is never created, so it has no times.
    let info = atom::description("NamespaceInfo")
        .with_child(atom::time("CreatedTime", SystemTime::UNIX_EPOCH))
        .with_child(Element::leaf("MessagingSKU", format!("{tier:?}")))
        .with_children((tier == Tier::Premium).then(|| Element::leaf("MessagingUnits", 1)))
        .with_child(atom::time("ModifiedTime", SystemTime::UNIX_EPOCH))
        .with_child(Element::leaf("Name", name))
        .with_child(Element::leaf("NamespaceType", "Messaging"));
    atom::entry_response(StatusCode::OK, &call.entry(&call.path, name, SystemTime::now(), info))
}

/// A caller without the permission does not learn whether the entity exists. A subscription is observed
/// through its topic or itself. Only a refusal is audited here.
pub(super) async fn read_allowed(
    call: &Call,
    path: &EntityPath,
    action: AccessAction,
) -> Result<Entity, Error> {
    let scope = &call.scope;
    let found = entity::find(scope, path).await?;
    let (name, managed) = match &found {
        Some(entity) => (entity.name.clone(), entity.managed_name().to_owned()),
        None => (path.engine_name(), path.name.to_lowercase()),
    };
    let is_observing = action == AccessAction::Observe;
    let managed =
        if is_observing { managed.as_str() } else { entity::name_to_manage(scope, &managed, &name) };
    if !(scope.allows(action, managed) || is_observing && scope.allows(action, &name)) {
        let operation = if is_observing { "servicebus.GetEntity" } else { "servicebus.ChangeEntity" };
        scope.require(action, managed, operation)?;
    }
    found.ok_or_else(|| Error::not_found(path))
}

/// The token of the request may be for one entity only, so a target of forwarding needs one too.
async fn authorize_target(call: &Call, header: &str, target: Option<String>) -> Result<(), Error> {
    let Some(target) = target else { return Ok(()) };
    let fallback = AUTHORIZATION;
    let header = if call.request.headers().contains_key(header) { header } else { fallback.as_str() };
    let scope = auth::authorize_http(&call.scope.state, &call.request, header, &target).await?;
    if scope.caller.name == call.scope.caller.name {
        return Ok(());
    }
    let found = entity::find(&scope, &EntityPath::new(&target)).await?;
    let name = found.map_or_else(|| target.to_lowercase(), |found| found.name);
    Ok(scope.require(AccessAction::Send, &name, "servicebus.ForwardTo")?)
}
