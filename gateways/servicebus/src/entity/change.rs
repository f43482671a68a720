//! Creates, updates and deletes entities.
//!
//! The caller needs permission to manage the entity, and to send to what it forwards to. The gateway then
//! acts in its own name, because the engine would also require permissions on the dead-letter queue.

use futures::future::BoxFuture;
use phalanx_client::{AccessAction, Annotations, Declaration, Error as ClientError};
use phalanx_levels::Feature;

use super::{
    Definition, EngineSettings, Entity, EntityKind, Properties, TargetRules, admit_action, authorization,
    dead_letter, find, forget, name_to_manage, read,
};
use crate::address::EntityPath;
use crate::declarations;
use crate::{Condition, Error, Scope, rules};

/// A random id. The engine treats an identical creation as a success; with this id, only a retry is
/// identical.
pub(super) const WRITE_ID_ANNOTATION: &str = "servicebus.write-id";
/// Attempts of an update while others change the same entity.
const UPDATE_ATTEMPTS_MAX: u32 = 16;

/// `None`: the entity has changed since it was read.
type Saved = Result<Option<Entity>, Error>;

pub(crate) async fn create(scope: &Scope, definition: &Definition) -> Result<Entity, Error> {
    let Definition { kind, path, .. } = definition;
    definition.check_name()?;
    let properties = definition.properties(scope.state.settings.tier, None)?;
    let (topic, name) = admit_creation(scope, &definition.lookup_path()).await?;
    let mut settings = EngineSettings::new(*kind, &properties);
    TargetRules::of(scope, &properties).write(&mut settings);
    let write_id = format!("{:016x}", rand::random::<u64>());
    let mut annotations = Annotations::from([(WRITE_ID_ANNOTATION.to_owned(), write_id.into())]);
    settings.set_ttl_retroactive(scope);
    complete(scope, definition, &name, &properties, &mut settings, &mut annotations).await?;
    if *kind == EntityKind::Topic {
        return insert(scope, definition, &name, settings, annotations).await;
    }
    let target = admit_target(scope, definition, properties.forward_dead_letters_to.as_deref()).await?;
    let queue = dead_letter::ensure(scope, path, &name, &topic, &properties, target.clone()).await?;
    settings.set_dead_letter(&queue.name, properties.dead_letter_on_expiry);
    let created = insert(scope, definition, &name, settings, annotations).await;
    match created.as_ref().map_err(|error| error.condition) {
        Ok(_) => dead_letter::align(scope, &queue, None, &properties, target).await?,
        // The entity exists, or may yet.
        Err(Condition::EntityAlreadyExists | Condition::Timeout | Condition::ServerBusy) => {}
        Err(_) => _ = dead_letter::discard(scope, &queue, &name).await,
    }
    created
}

pub(crate) async fn update(scope: &Scope, definition: &Definition) -> Result<Entity, Error> {
    require_level(scope)?;
    let path = &definition.lookup_path();
    let updated =
        until_unchanged(scope, path, &|entity| Box::pin(try_update(scope, definition, entity))).await;
    forget(scope, path);
    updated
}

pub(crate) async fn delete(scope: &Scope, entity: &Entity) -> Result<(), Error> {
    // Another gateway's topic may be one part of a larger object, and have records that only it can remove.
    if entity.kind == EntityKind::Topic {
        let gateway = scope.own_client().admin().declaration_of(&entity.name).await?.1.gateway;
        if !gateway.is_empty() && gateway != declarations::topic().gateway {
            return Err(Error::not_allowed(format!("'{}' belongs to the gateway {gateway}.", entity.name)));
        }
    }
    let admin = scope.client.admin().only_uid(entity.uid);
    let deleted = match entity.topic_and_subscription() {
        Some((topic, name)) => admin.delete_subscription(topic, name).await,
        None if entity.kind == EntityKind::Topic => admin.delete_topic(&entity.name).await,
        None => admin.delete_queue(&entity.name).await,
    };
    forget(scope, &entity.address.entity);
    Ok(deleted?)
}

pub(crate) fn require_level(scope: &Scope) -> Result<(), Error> {
    if scope.state.features.has(Feature::ServiceBus) {
        return Ok(());
    }
    Err(Error::not_allowed(format!(
        "Entities of Service Bus need feature level {}: when all nodes run this version, run \
         `phalanx cluster upgrade`.",
        Feature::ServiceBus.level()
    )))
}

/// Reads the entity and lets `change` save it, until nobody else has changed it in between.
pub(super) async fn until_unchanged<'a>(
    scope: &Scope,
    path: &EntityPath,
    change: &(dyn Fn(Entity) -> BoxFuture<'a, Saved> + Sync),
) -> Result<Entity, Error> {
    for _ in 0..UPDATE_ATTEMPTS_MAX {
        if let Some(saved) = change(read(scope, path).await?).await? {
            return Ok(saved);
        }
    }
    Err(Error::new(Condition::ServerBusy, format!("Others keep changing '{path}'. Try again.")))
}

/// Stores the settings and annotations of an entity that still has its version.
pub(crate) async fn save(scope: &Scope, entity: Entity) -> Saved {
    let admin = scope.own_client().admin().only_uid(entity.uid);
    let admin = admin.extended();
    let name = &entity.name;
    let annotations = Some(entity.annotations);
    let version = Some(entity.version);
    let saved = match entity.settings {
        EngineSettings::Queue(settings) => {
            admin.update_queue(name, settings, annotations, version).await.map(Entity::of_queue)
        }
        EngineSettings::Topic(settings) => {
            admin.update_topic(name, settings, annotations, version).await.map(Entity::of_topic)
        }
        EngineSettings::Subscription(settings) => {
            let (topic, own) = name.rsplit_once('/').unwrap_or_default();
            let saved = admin.update_subscription(topic, own, settings, annotations, version).await;
            saved.map(|subscription| Entity::of_subscription(subscription, &entity.address.entity.name))
        }
    };
    match saved {
        Err(ClientError::VersionMismatch { .. }) => Ok(None),
        saved => saved?.map(Some),
    }
}

/// The names in Phalanx of the new entity's topic (empty: it has none) and of the entity.
async fn admit_creation(scope: &Scope, path: &EntityPath) -> Result<(String, String), Error> {
    let known = find(scope, &EntityPath::new(&path.name)).await?;
    let managed = known.as_ref().map_or_else(|| path.name.to_lowercase(), |known| known.name.clone());
    let name = match &path.subscription {
        Some(own) => format!("{managed}/{}", own.to_lowercase()),
        None => managed.clone(),
    };
    if path.subscription.is_some() && scope.denies(AccessAction::Subscribe, &managed) {
        scope.require(AccessAction::Subscribe, &managed, "servicebus.CreateEntity")?;
    }
    scope.require(AccessAction::Manage, name_to_manage(scope, &managed, &name), "servicebus.CreateEntity")?;
    require_level(scope)?;
    let topic = match (&path.subscription, known.map(|known| known.kind)) {
        (None, None) => String::new(),
        (Some(_), Some(EntityKind::Topic)) if find(scope, path).await?.is_none() => managed,
        (None, Some(_)) | (Some(_), Some(EntityKind::Topic)) => return Err(already_exists(path)),
        (Some(_), _) => return Err(Error::not_found(&path.name)),
    };
    // Clients take a conflict to mean that their entity is there, which it would not be.
    if scope.own_client().admin().kind_of(&name).await.is_ok() && find(scope, path).await?.is_none() {
        return Err(Error::argument(format!("'{path}' needs the name '{name}', which another object has.")));
    }
    Ok((topic, name))
}

async fn try_update(scope: &Scope, definition: &Definition, mut entity: Entity) -> Saved {
    scope.require(AccessAction::Manage, entity.name_to_manage(scope), "servicebus.UpdateEntity")?;
    if entity.kind != definition.kind {
        return Err(Error::argument(format!("'{}' is a {}.", definition.path, entity.kind.noun())));
    }
    let before = entity.properties.clone();
    let wanted = definition.updated_properties(scope.state.settings.tier, &entity)?;
    entity.settings.write(&wanted, Some(&before));
    if wanted.default_ttl != before.default_ttl {
        entity.settings.set_ttl_retroactive(scope);
    }
    // An object of another protocol gets a dead-letter queue only if a property or a rule needs one.
    let needs_dead_letters = entity.was_created_here()
        || wanted.max_delivery_count != before.max_delivery_count
        || wanted.dead_letter_on_expiry
        || wanted.forward_dead_letters_to.is_some()
        || definition.filter.is_some();
    let has_target = entity.settings.dead_letter().is_some();
    let gets_target = entity.was_created_here()
        || wanted.forward_to != before.forward_to
        || (needs_dead_letters && !has_target);
    TargetRules::of(scope, &wanted).update(&mut entity.settings, before.status, gets_target);
    // The name stays as it was first written.
    let definition = &Definition { path: entity.address.entity.clone(), ..definition.clone() };
    complete(scope, definition, &entity.name, &wanted, &mut entity.settings, &mut entity.annotations).await?;
    let target = admit_target(scope, definition, wanted.forward_dead_letters_to.as_deref()).await?;
    if !entity.may_have_own_dead_letter_queue() || !(has_target || needs_dead_letters) {
        if let Some(other) = entity.settings.dead_letter().filter(|_| target.is_some()) {
            return Err(Error::argument(format!("The dead letters of '{}' go to '{other}'.", entity.name)));
        }
        return save(scope, entity).await;
    }
    let queue =
        dead_letter::ensure(scope, &definition.path, &entity.name, &entity.name, &wanted, target.clone())
            .await?;
    entity.settings.set_dead_letter(&queue.name, wanted.dead_letter_on_expiry);
    // Once the entity is saved, a retry could no longer tell this target from one of an operator.
    if before.forward_dead_letters_to.is_some() && target.is_none() {
        dead_letter::stop_forwarding(scope, &queue).await?;
    }
    let saved = save(scope, entity).await?;
    if saved.is_some() {
        dead_letter::align(scope, &queue, Some(&before), &wanted, target).await?;
    }
    Ok(saved)
}

/// Adds the target, the filter and the annotations.
async fn complete(
    scope: &Scope,
    definition: &Definition,
    name: &str,
    properties: &Properties,
    settings: &mut EngineSettings,
    annotations: &mut Annotations,
) -> Result<(), Error> {
    if let Some(receivers) = settings.of_receivers() {
        *receivers.forward_to = admit_target(scope, definition, properties.forward_to.as_deref()).await?;
    }
    properties.store(definition.path.subscription.as_ref().unwrap_or(&definition.path.name), annotations);
    annotations.extend(definition.annotations.clone());
    if let EngineSettings::Subscription(subscription) = settings {
        if let Some(filter) = &definition.filter {
            if rules::may_have_action(filter, &definition.annotations) {
                admit_action(scope, name.rsplit_once('/').map_or(name, |(topic, _)| topic))?;
            }
            subscription.filter.clone_from(filter);
        }
        rules::set_options(scope, &mut subscription.base.filter, annotations, properties);
    }
    match &definition.authorization_rules {
        Some(rules) => authorization::store(scope, name, rules.clone(), annotations).await,
        None => Ok(()),
    }
}

/// The name in Phalanx of a queue or topic that the caller wants to forward to.
pub(crate) async fn admit_target(
    scope: &Scope,
    definition: &Definition,
    target: Option<&str>,
) -> Result<Option<String>, Error> {
    let Some(target) = target else { return Ok(None) };
    let found = find(scope, &EntityPath::new(target)).await?;
    let name = found.as_ref().map_or_else(|| target.to_lowercase(), |found| found.name.clone());
    scope.require(AccessAction::Send, &name, "servicebus.ForwardTo")?;
    if found.is_none() && !definition.is_from_file {
        return Err(Error::argument(format!("There is no queue or topic '{target}' to forward to.")));
    }
    Ok(Some(name))
}

async fn insert(
    scope: &Scope,
    definition: &Definition,
    name: &str,
    settings: EngineSettings,
    annotations: Annotations,
) -> Result<Entity, Error> {
    let path = &definition.path;
    let declaration = match settings {
        EngineSettings::Queue(_) => declarations::queue(),
        EngineSettings::Topic(_) => declarations::topic(),
        EngineSettings::Subscription(_) => declarations::subscription(),
    };
    let create_as = |declaration| {
        Box::pin(create_object(scope, declaration, path, name, settings.clone(), annotations.clone()))
    };
    let mut created = create_as(declaration).await;
    // Only an older entity may share its path with another spelling (ADR 0097). Any other cause of the
    // refusal holds for the second attempt too.
    if definition.is_from_file && matches!(created, Err(ClientError::Invalid { .. })) {
        created = create_as(Declaration::recognised()).await;
    }
    forget(scope, path);
    match created {
        Err(ClientError::AlreadyExists { .. }) if find(scope, path).await?.is_some() => {
            Err(already_exists(path))
        }
        // An earlier entity of this name is being deleted.
        Err(ClientError::AlreadyExists { message }) => Err(Error::new(Condition::ServerBusy, message)),
        created => created?,
    }
}

async fn create_object(
    scope: &Scope,
    declaration: Declaration,
    path: &EntityPath,
    name: &str,
    settings: EngineSettings,
    annotations: Annotations,
) -> Result<Result<Entity, Error>, ClientError> {
    let admin = scope.own_client().admin().declaring(declaration);
    let admin = admin.extended();
    match settings {
        EngineSettings::Queue(settings) => {
            let beside = settings.dead_letter.clone().unwrap_or_default();
            admin.create_queue(name, &beside, settings, annotations).await.map(Entity::of_queue)
        }
        EngineSettings::Topic(settings) => {
            admin.create_topic(name, "", settings, annotations).await.map(Entity::of_topic)
        }
        EngineSettings::Subscription(settings) => {
            let (topic, own) = name.rsplit_once('/').unwrap_or_default();
            let created = admin.create_subscription(topic, own, settings, None, annotations).await;
            created.map(|subscription| Entity::of_subscription(subscription, &path.name))
        }
    }
}

fn already_exists(path: &EntityPath) -> Error {
    Error::new(Condition::EntityAlreadyExists, format!("The messaging entity '{path}' already exists."))
}
