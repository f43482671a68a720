//! Service Bus entities as objects for operators. An entity is named by its path, and includes its
//! dead-letter queue.

mod definition;
mod keys;
mod sessions;

use std::sync::Arc;

use phalanx_amqp10_wire::{Body, Message as AmqpMessage, Properties};
use phalanx_client::{AccessAction, Annotations};
use phalanx_gateway::catalog_objects::{
    Catalog, CatalogObjects, Entry, FileForm, Plan, Selection, Viewer, unless_missing,
};
use phalanx_gateway::objects::{
    Action, Definition, Edge, Field, Kind, Object, ObjectError, ObjectId, Owner, Prerequisite, Role, Section,
    Spec, Stored,
};
use phalanx_gateway::test_message::{self, SEND, TestMessage};
use phalanx_gateway::{Answer, Connections, PART_MARK};
use phalanx_gateway_amqp10_kit::stored_names::DEAD_LETTER_SUFFIX;

use crate::address::{Address, EntityPath};
use crate::entity::{self, Entity, EntityKind};
use crate::send::Destination;
use crate::{Scope, ServiceBusGateway, State, rules};

const QUEUE: &str = "queue";
const TOPIC: &str = "topic";
const SUBSCRIPTION: &str = "subscription";
const SESSION: &str = "session";
pub(crate) const KINDS: &[Kind] = &[
    Kind::new(QUEUE, "queue", "queues", Section::Queues).defined(),
    Kind::new(TOPIC, "topic", "topics", Section::Topics).defined(),
    Kind::new(SUBSCRIPTION, "subscription", "subscriptions", Section::Subscriptions)
        .defined()
        .needing(SUBSCRIPTION_NEEDS),
    Kind::new(SESSION, "session", "sessions", Section::Sessions),
    Connections::KIND,
];

const SUBSCRIPTION_NEEDS: &[Prerequisite] = &[Prerequisite::in_name(&[TOPIC], "/Subscriptions/")];

struct EntityCatalog(Arc<State>);

pub(crate) fn source(state: &Arc<State>) -> CatalogObjects {
    CatalogObjects::of::<ServiceBusGateway>(state.callers.clone(), Box::new(EntityCatalog(Arc::clone(state))))
        .with_source(SESSION, Arc::new(sessions::Sessions(Arc::clone(state))))
        .with_source(Connections::KIND.name, state.clients.clone())
}

pub(crate) fn owner_of(stored: &Stored, annotations: &Annotations) -> Option<Owner> {
    if let Some(source) = annotations.get(entity::SOURCE_ANNOTATION) {
        let path = EntityPath::parse(str::from_utf8(source).ok()?)?;
        let kind = if path.subscription.is_some() { SUBSCRIPTION } else { QUEUE };
        return Some(Owner::new(kind, path.to_string(), Role::DeadLetters));
    }
    let written = Some(entity::written_name(annotations)?);
    let (kind, name) = match stored {
        Stored::Queue(name) => (QUEUE, entity::spelled(name, written)),
        Stored::Topic(name) => (TOPIC, entity::spelled(name, written)),
        Stored::Subscription(name) => {
            let (topic, own) = name.rsplit_once('/')?;
            (SUBSCRIPTION, EntityPath::of_subscription(topic, &entity::spelled(own, written)).to_string())
        }
    };
    Some(Owner::new(kind, name, Role::Whole))
}

pub(crate) fn stored(entity: &Entity) -> Stored {
    match entity.kind {
        EntityKind::Topic => Stored::Topic(entity.name.clone()),
        EntityKind::Subscription => Stored::Subscription(entity.name.clone()),
        _ => Stored::Queue(entity.name.clone()),
    }
}

impl Catalog for EntityCatalog {
    fn annotation_prefixes(&self) -> &'static [&'static str] {
        &["servicebus."]
    }

    fn reports_trouble(&self, kind: &str) -> bool {
        matches!(kind, QUEUE | TOPIC) && self.0.callers.directory().is_proof_required()
    }

    fn overlay_count(&self, kind: &str) -> usize {
        if kind == TOPIC { 1 } else { 2 }
    }

    fn entries<'a>(&'a self, viewer: &'a Viewer, selection: Selection<'a>) -> Answer<'a, Vec<Entry>> {
        Box::pin(async move {
            let scope = scope_of(&self.0, viewer);
            let url =
                Some(selection.search()).filter(|search| search.contains("://") || search.contains("/$"));
            let mut found = match (selection.name, url.or(selection.stored_name())) {
                (Some(name), _) => Vec::from_iter(find_by_id(&scope, name).await?),
                (None, Some(name)) => Vec::from_iter(find(&scope, name).await?),
                (None, None) => list(&scope, viewer, selection.kind, selection.parent_name()).await?,
            };
            let is_named = selection.name.or(url).is_some();
            found.retain(|one| one.kind.noun() == selection.kind && (is_named || one.is_of_service_bus()));
            let mut entries = Vec::new();
            for entity in found {
                let mut entry = entry_of(viewer, &entity);
                entry.object.aliases.extend(url.map(str::to_owned));
                entry.object.trouble = Box::pin(keys::trouble(&scope, &entity)).await?;
                if selection.query.is_none() {
                    definition::add_spec(&scope, &entity, &mut entry, selection.name.is_none()).await?;
                }
                entries.push(entry);
                // Rules are stored compressed, and a topic may have thousands of subscriptions.
                tokio::task::consume_budget().await;
            }
            Ok(entries)
        })
    }

    fn plan<'a>(
        &'a self,
        viewer: &'a Viewer,
        definition: &'a Definition,
        current: Option<&'a Spec>,
    ) -> Answer<'a, Plan<'a>> {
        Box::pin(definition::plan(scope_of(&self.0, viewer), viewer, definition, current))
    }

    fn send_action(&self, viewer: &Viewer, object: &Object) -> Result<Action, ObjectError> {
        if !matches!(object.id.kind.as_str(), QUEUE | TOPIC) {
            return Err(ObjectError::no_action(&object.id, SEND));
        }
        viewer.require(AccessAction::Send, object.stored[0].name())?;
        Ok(test_message::action(Some("SessionId"), "Properties"))
    }

    fn send<'a>(&'a self, viewer: &'a Viewer, object: &'a Object, message: TestMessage) -> Answer<'a, ()> {
        Box::pin(async move {
            let scope = scope_of(&self.0, viewer);
            let address =
                Address::parse(&object.id.name).ok_or_else(|| ObjectError::not_found(&object.id))?;
            let destination = Destination::of(&scope, &address).await?;
            let sent = AmqpMessage {
                properties: Some(Properties {
                    message_id: Some(viewer.client.random_id().to_string().into()),
                    group_id: message.key,
                    ..Properties::default()
                }),
                application_properties: message.headers.into_iter().collect(),
                body: Body::Data(vec![message.body.into()]),
                ..AmqpMessage::default()
            };
            let messages = destination.prepare(&sent.to_bytes(), 0)?;
            viewer.client.send(destination.entity.name.clone(), messages).await?;
            Ok(())
        })
    }

    fn remove<'a>(&'a self, viewer: &'a Viewer, object: &'a Object, is_preview: bool) -> Answer<'a, ()> {
        Box::pin(async move {
            let scope = scope_of(&self.0, viewer);
            let entity = find_by_id(&scope, &object.id.name)
                .await?
                .ok_or_else(|| ObjectError::not_found(&object.id))?;
            viewer.require(AccessAction::Manage, entity.name_to_manage(&scope))?;
            if is_preview { Ok(()) } else { Ok(entity::delete(&scope, &entity).await?) }
        })
    }
}

fn scope_of(state: &Arc<State>, viewer: &Viewer) -> Scope {
    Scope::new(state, viewer.namespace(), viewer.caller.clone())
}

fn id_of(viewer: &Viewer, entity: &Entity) -> ObjectId {
    viewer.id(entity.kind.noun(), &entity.address.entity.to_string())
}

/// Like [`find`], but the entity that is listed under this name wins. In an older pair, the name of the
/// entity `Orders` is also that of another protocol's queue.
async fn find_by_id(scope: &Scope, name: &str) -> Result<Option<Entity>, ObjectError> {
    match find_written(scope, name).await? {
        None => find(scope, name).await,
        found => Ok(found),
    }
}

/// The entity whose path was written exactly so at its creation, if that was not in lower case.
async fn find_written(scope: &Scope, name: &str) -> Result<Option<Entity>, ObjectError> {
    let Some(path) = EntityPath::parse(name).filter(|path| *path != path.to_lowercase()) else {
        return Ok(None);
    };
    let found = find(scope, &path.to_lowercase().to_string()).await?;
    Ok(found.filter(|one| one.is_of_service_bus() && one.address.entity == path))
}

/// Finds an entity by its path, URL or native name, or by those of its dead-letter queue, if the caller may
/// see it.
fn find<'a>(scope: &'a Scope, name: &'a str) -> Answer<'a, Option<Entity>> {
    Box::pin(async move {
        let Some(Address { entity: path, .. }) = Address::parse(name).filter(|_| !name.starts_with('/'))
        else {
            return Ok(None);
        };
        let mut found = entity::find(scope, &path).await?;
        if let (None, None, Some((topic, own))) = (&found, &path.subscription, path.name.rsplit_once('/')) {
            found = entity::find(scope, &EntityPath::of_subscription(topic, own)).await?;
        }
        let may_see = |name: &str| scope.allows(AccessAction::Observe, name);
        let Some(mut found) = found.filter(|one| may_see(&one.name) || may_see(one.managed_name())) else {
            return Ok(None);
        };
        if found.kind == EntityKind::Subscription {
            // Only the topic knows how its name was written.
            let topic = entity::read(scope, &EntityPath::new(found.managed_name())).await?;
            found.address.entity.name = topic.address.entity.name;
        }
        Ok(Some(found))
    })
}

/// Lists entities, including those of other protocols. An entity with a damaged annotation counts as a native
/// object.
fn list<'a>(
    scope: &'a Scope,
    viewer: &'a Viewer,
    kind: &'a str,
    topic: Option<&'a str>,
) -> Answer<'a, Vec<Entity>> {
    Box::pin(async move {
        let topics: Vec<_> = match (kind, topic) {
            (SUBSCRIPTION, Some(topic)) => Vec::from_iter(find_by_id(scope, topic).await?),
            (_, Some(_)) => Vec::new(),
            (QUEUE, None) => {
                return Ok(viewer.queues(None).await?.into_iter().flat_map(Entity::of_queue).collect());
            }
            (_, None) => viewer.topics(None).await?.into_iter().flat_map(Entity::of_topic).collect(),
        };
        if kind == TOPIC {
            return Ok(topics);
        }
        let admin = viewer.client.admin();
        let mut subscriptions = Vec::new();
        // Each topic costs a call, and other protocols may have thousands of partitions.
        for topic in topics.iter().filter(|one| one.is_of_service_bus() || !one.name.contains(PART_MARK)) {
            let rows = unless_missing(admin.extended().list_subscriptions(&topic.name).await)?;
            let rows = rows.into_iter().flatten().filter(|row| row.state != entity::DELETING);
            subscriptions
                .extend(rows.flat_map(|row| Entity::of_subscription(row, &topic.address.entity.name)));
        }
        Ok(subscriptions)
    })
}

fn entry_of(viewer: &Viewer, entity: &Entity) -> Entry {
    let id = id_of(viewer, entity);
    let object = Object::new(id.clone())
        .with_stored(stored(entity))
        .with_field("status", format!("{:?}", entity.properties.status));
    let mut entry =
        Entry::new(object, if entity.was_created_here() { FileForm::Definition } else { FileForm::Native });
    if entity.kind != EntityKind::Topic {
        let dead_letters = Stored::Queue(format!("{}{DEAD_LETTER_SUFFIX}", entity.name));
        if entity.settings.dead_letter() == Some(dead_letters.name()) {
            entry.facts.push(Field::new("dead_letter_queue", dead_letters.clone()));
        }
        entry.object.stored.push(dead_letters);
    }
    if let Ok(rules) = rules::list(entity) {
        let topic = viewer.id(TOPIC, &entity.address.entity.name);
        entry.edges.push(Edge::new(topic.clone(), id.clone(), rules::summary(&rules)));
        entry.object.fields.push(Field::new("rules", rules.len() as u64));
        entry.object.parent = Some(topic);
    }
    entry.edges.extend(entity.properties.forward_to.clone().map(|target| Edge::new(id, target, "ForwardTo")));
    entry
}
