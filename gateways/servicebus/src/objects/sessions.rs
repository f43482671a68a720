//! Sessions with their holder and state, named `ENTITY#ID`. Ids and states are user data, so reading them
//! requires the permission to browse.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use phalanx_client::{AccessAction, GroupState};
use phalanx_gateway::catalog_objects::Viewer;
use phalanx_gateway::objects::{
    Detail, Field, Object, ObjectError, ObjectId, Objects, Page, Query, Stored, Value,
};
use phalanx_gateway::{Answer, Caller, Connections, Gateway as _, ObjectSource};

use super::{QUEUE, SESSION, SUBSCRIPTION, find, id_of, list, scope_of, stored};
use crate::entity::Entity;
use crate::{ServiceBusGateway, State, sessions};

/// No name of an entity has it.
const SEPARATOR: char = '#';
/// Sessions of one entity that a list reads. The engine has them in no order of their ids.
const SCANNED_MAX: usize = 20_000;
const ENGINE_PAGE_SIZE: u32 = 1_000;
const CONCURRENT_READS_MAX: usize = 16;

pub(super) struct Sessions(pub(super) Arc<State>);

impl ObjectSource for Sessions {
    fn list<'a>(&'a self, caller: &'a Caller, query: &'a Query) -> Answer<'a, Page> {
        Box::pin(async move {
            let mut objects = Vec::new();
            let mut gaps = Vec::new();
            for viewer in Viewer::all(ServiceBusGateway::NAME, &self.0.callers, caller, query).await? {
                for entity in self.entities(&viewer, query).await? {
                    if objects.len() <= query.limit.max(1) {
                        let gap = scan(&viewer, &entity, query, &mut objects).await.err();
                        gaps.extend(gap.map(|why| format!("sessions of {}: {why}", entity.address)));
                    }
                }
            }
            let mut page = query.page(objects);
            page.gaps = gaps;
            for of_entity in page.objects.chunk_by_mut(|one, other| one.parent == other.parent) {
                add_fields(&self.viewer(caller, &of_entity[0].id), of_entity).await;
            }
            Ok(page)
        })
    }

    fn describe<'a>(&'a self, caller: &'a Caller, id: &'a ObjectId) -> Answer<'a, Detail> {
        Box::pin(async move {
            let viewer = self.viewer(caller, id);
            let (path, session_id) =
                id.name.split_once(SEPARATOR).ok_or_else(|| ObjectError::not_found(id))?;
            let entity = find(&scope_of(&self.0, &viewer), path).await?;
            let entity = entity
                .filter(|entity| entity.properties.requires_session)
                .ok_or_else(|| ObjectError::not_found(id))?;
            viewer.require(AccessAction::Browse, &entity.name)?;
            let mut detail = Detail::new(object_of(&viewer, &entity, session_id));
            let GroupState { state, holder, .. } = read_state(&viewer, &detail.object).await?;
            add_fields(&viewer, std::slice::from_mut(&mut detail.object)).await;
            if state.is_empty()
                && holder.is_none()
                && detail.object.field("messages") == Some(&Value::Count(0))
            {
                return Err(ObjectError::not_found(id));
            }
            detail.facts.push(Field::new(
                "state",
                if state.is_empty() { Value::Empty } else { Value::Data(state.into()) },
            ));
            if let Some(holder) = holder {
                // The connection may be on any node.
                let query = Query::new(Connections::KIND.name).with_search(holder.to_string());
                let found = Objects::new(viewer.client).list(&id.protocol, &query).await;
                let connection = found.ok().and_then(|mut page| page.objects.pop());
                detail
                    .facts
                    .push(Field::new("connection", connection.map_or(Value::Unknown, |one| one.id.into())));
            }
            Ok(detail)
        })
    }
}

impl Sessions {
    fn viewer(&self, caller: &Caller, id: &ObjectId) -> Viewer {
        Viewer::new(ServiceBusGateway::NAME, &self.0.callers, caller, &id.namespace)
    }

    /// Lists the entities, in the order of the names of their sessions.
    async fn entities(&self, viewer: &Viewer, query: &Query) -> Result<Vec<Entity>, ObjectError> {
        let scope = scope_of(&self.0, viewer);
        let parent = query.parent.as_ref().map(|parent| parent.name.as_str());
        let mut entities = Vec::new();
        if let Some(name) = query.stored.as_ref().map(Stored::name).or(parent) {
            entities.extend(find(&scope, name).await?);
        } else {
            for kind in [QUEUE, SUBSCRIPTION] {
                entities.extend(list(&scope, viewer, kind, None).await?);
            }
        }
        entities.retain(|entity| entity.properties.requires_session);
        entities.sort_by_cached_key(|entity| format!("{}{SEPARATOR}", entity.address));
        Ok(entities)
    }
}

/// Adds the sessions that have messages or a state. The error says why some are missing.
async fn scan(
    viewer: &Viewer,
    entity: &Entity,
    query: &Query,
    found: &mut Vec<Object>,
) -> Result<(), ObjectError> {
    viewer.require(AccessAction::Browse, &entity.name)?;
    let admin = viewer.client.admin();
    let mut token = None;
    let mut scanned_count = 0;
    while scanned_count < SCANNED_MAX {
        let (keys, next) = admin.group_keys_page(&entity.name, ENGINE_PAGE_SIZE, token, None).await?;
        let objects = keys.iter().map(|key| object_of(viewer, entity, &sessions::id_of(key)));
        found.extend(objects.filter(|object| query.matches(object)));
        if next.is_none() {
            return Ok(());
        }
        scanned_count += keys.len();
        token = next;
    }
    Err(ObjectError::Invalid(format!("a list reads {SCANNED_MAX}; open others as ENTITY{SEPARATOR}ID")))
}

fn object_of(viewer: &Viewer, entity: &Entity, session_id: &str) -> Object {
    Object::new(viewer.id(SESSION, &format!("{}{SEPARATOR}{session_id}", entity.address)))
        .with_alias(session_id)
        .with_parent(id_of(viewer, entity))
        .with_stored(stored(entity))
}

async fn read_state(viewer: &Viewer, session: &Object) -> Result<GroupState, ObjectError> {
    Ok(viewer
        .client
        .admin()
        .group_state(session.stored[0].name(), sessions::group_of(&session.aliases[0]))
        .await?)
}

/// Adds fields to session objects, which must belong to one entity.
async fn add_fields(viewer: &Viewer, objects: &mut [Object]) {
    let admin = viewer.client.admin();
    let queue = objects[0].stored[0].name();
    let consumers = admin.queue_info(queue).await.map(|info| info.consumers).unwrap_or_default();
    let groups = admin.groups(queue, SCANNED_MAX).await;
    let has_all = groups.as_ref().is_ok_and(|groups| groups.len() < SCANNED_MAX);
    let counts: BTreeMap<_, _> = groups.iter().flatten().map(|group| (&group.key, group.messages)).collect();
    for some in objects.chunks_mut(CONCURRENT_READS_MAX) {
        let states = join_all(some.iter().map(|session| read_state(viewer, session))).await;
        for (session, read) in some.iter_mut().zip(states) {
            let count =
                counts.get(&sessions::group_of(&session.aliases[0])).copied().or(has_all.then_some(0));
            let holder = read.as_ref().map_or(Value::Unknown, |read| {
                let Some(id) = read.holder else { return Value::Empty };
                let named = consumers.iter().find(|one| one.consumer_id == Some(id) && !one.name.is_empty());
                named.map_or_else(|| id.to_string(), |one| one.name.clone()).into()
            });
            session.fields = vec![
                Field::new("messages", Value::count_or_unknown(count)),
                Field::new("locked_by", holder),
                Field::new(
                    "state_size",
                    read.map_or(Value::Unknown, |read| Value::Bytes(read.state.len() as u64)),
                ),
            ];
        }
    }
}
