//! Finds and lists entities. A name is tried as it is written, and in lower case.
//!
//! Other protocols may have both `jobs` and `Jobs`. The path `Jobs` then means the older one, so that no new
//! object takes the senders away from running receivers (ADR 0097).

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{Admin, Extended, Queue, ResourceKind, Subscription, Topic};
use phalanx_gateway::secret::{KeyCache, key_cache};
use phalanx_gateway::{LookupCache, PART_MARK, RESERVED_PREFIX, Retention};
use phalanx_gateway_amqp10_kit::stored_names::{DEAD_LETTER_SUFFIX, ENTITY_ANNOTATION};
use ring::aead::LessSafeKey;

use super::dead_letter::{self};
use super::definition::NAME_BYTES_MAX;
use super::{EngineSettings, Entity, EntityKind, Properties, spelled};
use crate::address::{Address, EntityPath};
use crate::{Condition, Error, Scope};

/// If a read takes longer, as during an election, the earlier value is used.
const REFRESH_WAIT: Duration = Duration::from_millis(500);
/// How long a change through another gateway may go unnoticed.
const AGE_MAX: Duration = Duration::from_secs(1);
const ENTRIES_MAX: usize = 20_000;
const ENGINE_PAGE_SIZE: u32 = 1_000;
/// The state of an object whose deletion has begun.
pub(crate) const DELETING: &str = "deleting";

type Resolved = Result<Arc<Entity>, Error>;

/// All callers share these caches, so they are filled in the gateway's own name.
pub(crate) struct Entities {
    /// Resolved entities, keyed by namespace and address.
    resolved: LookupCache<(Arc<str>, Address), Resolved>,
    pub(super) sealing_key: KeyCache<LessSafeKey>,
}

impl Default for Entities {
    fn default() -> Self {
        let retention = |read: &Resolved| match read.as_ref().map_err(|error| error.condition) {
            Ok(_) => Retention::Keep,
            Err(Condition::NotFound | Condition::NotAllowed) => Retention::Discard,
            Err(_) => Retention::KeepEarlier,
        };
        let resolved = LookupCache::new(ENTRIES_MAX, AGE_MAX, retention).counting_age_from_response();
        Self { resolved, sealing_key: key_cache() }
    }
}

/// The entity as it was a moment ago. It checks no permissions, and changes nothing.
pub(crate) async fn resolve(scope: &Scope, address: &Address) -> Resolved {
    let key = (Arc::clone(&scope.namespace), Address { is_management: false, ..address.clone() });
    let read = || async {
        let entity = read(scope, &address.entity).await?;
        Ok(Arc::new(match address.sub_queue {
            Some(sub_queue) => dead_letter::read_sub_queue(scope, entity, sub_queue).await?,
            None => entity,
        }))
    };
    scope.state.entities.resolved.get_or_stale(&key, REFRESH_WAIT, read).await
}

/// Drops a changed queue or topic from the cache, with its subscriptions and sub-queues.
pub(crate) fn forget(scope: &Scope, path: &EntityPath) {
    let folded = || path.name.chars().flat_map(char::to_lowercase);
    scope.state.entities.resolved.forget_where(|(namespace, address)| {
        *namespace == scope.namespace && address.entity.name.chars().flat_map(char::to_lowercase).eq(folded())
    });
}

/// The entity as it is now.
pub(crate) async fn read(scope: &Scope, path: &EntityPath) -> Result<Entity, Error> {
    find(scope, path).await?.ok_or_else(|| Error::not_found(path))
}

pub(crate) async fn find(scope: &Scope, path: &EntityPath) -> Result<Option<Entity>, Error> {
    let admin = scope.own_client().admin();
    let mut meant: Option<Entity> = None;
    for name in engine_names(path) {
        let other = match Box::pin(read_object(&admin, &name, path)).await {
            Err(error) if error.condition == Condition::NotFound => None,
            other => other?,
        };
        let Some(other) = other else { continue };
        if meant.as_ref().is_none_or(|closer| other.hides(closer))
            && has_topic_of(scope, &other, path).await?
        {
            meant = Some(other);
        }
    }
    Ok(meant)
}

/// Fails if the path means `meant`, and is the exact name of another object. Lists show both, so an update
/// or a deletion could be for either.
pub(crate) async fn require_unambiguous(
    scope: &Scope,
    path: &EntityPath,
    meant: &Entity,
) -> Result<(), Error> {
    let Some(exact) = engine_names(path).into_iter().next().filter(|exact| *exact != meant.name) else {
        return Ok(());
    };
    match Box::pin(read_object(&scope.own_client().admin(), &exact, path)).await {
        Ok(Some(_)) => Err(Error::argument(format!(
            "'{path}' means the older '{}', but another object has exactly that name. Write the path in \
             lower case, or use the other object's protocol.",
            meant.name
        ))),
        Err(error) if error.condition != Condition::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// `false` for a subscription of a topic that an older object hides. It would get nothing from the senders
/// that write the same path.
async fn has_topic_of(scope: &Scope, found: &Entity, path: &EntityPath) -> Result<bool, Error> {
    let Some((topic, _)) = found.topic_and_subscription().filter(|(topic, _)| *topic != topic.to_lowercase())
    else {
        return Ok(true);
    };
    let meant = Box::pin(find(scope, &EntityPath::new(&path.name))).await?;
    Ok(meant.is_none_or(|meant| meant.name == topic))
}

/// Lists at most `count` of the queues that the caller may see, after skipping `skip`.
pub(crate) async fn list_queues(scope: &Scope, skip: usize, count: usize) -> Result<Vec<Entity>, Error> {
    let admin = scope.client.admin();
    let mut window = Window { skip, count, entities: Vec::new() };
    let mut token = None;
    loop {
        let (page, next) = admin.extended().list_queues_page(ENGINE_PAGE_SIZE, token).await?;
        for queue in page.into_iter().filter(|queue| is_listed(&queue.name, &queue.state)) {
            window.offer(|| Entity::of_queue(queue))?;
        }
        if next.is_none() || window.is_full() {
            return Ok(window.entities);
        }
        token = next;
    }
}

pub(crate) async fn list_topics(scope: &Scope, skip: usize, count: usize) -> Result<Vec<Entity>, Error> {
    let mut window = Window { skip, count, entities: Vec::new() };
    let mut token = String::new();
    loop {
        let page = scope.client.admin().topics_page(ENGINE_PAGE_SIZE, &token).await?;
        for topic in page.items.into_iter().filter(|topic| is_listed(&topic.name, &topic.state)) {
            if !topic.name.contains(PART_MARK) || topic.annotations.contains_key(ENTITY_ANNOTATION) {
                window.offer(|| Entity::of_topic(topic))?;
            }
        }
        if page.next_page_token.is_empty() || window.is_full() {
            return Ok(window.entities);
        }
        token = page.next_page_token;
    }
}

pub(crate) async fn list_subscriptions(
    scope: &Scope,
    topic: &Entity,
    skip: usize,
    count: usize,
) -> Result<Vec<Entity>, Error> {
    let all = scope.client.admin().extended().list_subscriptions(&topic.name).await?;
    let page = all.into_iter().filter(|one| is_listed(&one.name, &one.state)).skip(skip).take(count);
    page.map(|one| Entity::of_subscription(one, &topic.address.entity.name)).collect()
}

struct Window {
    skip: usize,
    count: usize,
    entities: Vec<Entity>,
}

impl Window {
    fn offer(&mut self, entity: impl FnOnce() -> Result<Entity, Error>) -> Result<(), Error> {
        if self.skip > 0 {
            self.skip -= 1;
        } else if !self.is_full() {
            self.entities.push(entity()?);
        }
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.entities.len() == self.count
    }
}

fn is_listed(name: &str, state: &str) -> bool {
    !name.starts_with('~') && !name.ends_with(DEAD_LETTER_SUFFIX) && state != DELETING
}

/// The names that the entity may have in Phalanx, the closest first.
fn engine_names(path: &EntityPath) -> Vec<String> {
    let spellings = |name: &str| {
        let mut both = vec![name.to_owned(), name.to_lowercase()];
        both.dedup();
        both.retain(|name| !name.is_empty() && !name.starts_with(RESERVED_PREFIX));
        both
    };
    let mut names = spellings(&path.name);
    if let Some(subscription) = &path.subscription {
        let own = spellings(subscription);
        names = names.iter().flat_map(|topic| own.iter().map(move |own| format!("{topic}/{own}"))).collect();
    }
    names.retain(|name| name.len() <= NAME_BYTES_MAX && !name.ends_with(DEAD_LETTER_SUFFIX));
    names
}

async fn read_object(admin: &Admin, name: &str, path: &EntityPath) -> Result<Option<Entity>, Error> {
    let entity = match name.rsplit_once('/').filter(|_| path.subscription.is_some()) {
        Some((topic, own)) => {
            Entity::of_subscription(admin.extended().subscription(topic, own).await?, &path.name)
        }
        None => match admin.kind_of(name).await? {
            ResourceKind::Queue => Entity::of_queue(admin.extended().queue_info(name).await?.queue()),
            ResourceKind::Topic => Entity::of_topic(admin.extended().topic_info(name).await?.topic()),
            _ => return Ok(None),
        },
    };
    entity.map(Some)
}

/// The client has a type for each kind, with the same fields.
macro_rules! entity {
    ($kind:ident, $object:ident, $name:ident, $path:expr) => {{
        let (mut properties, written) = Properties::load(&$object.annotations).map_err(|why| {
            Error::not_allowed(format!(
                "The annotation {ENTITY_ANNOTATION} of '{}' is damaged: {why}",
                $object.$name
            ))
        })?;
        let settings = EngineSettings::$kind($object.settings());
        settings.clone().read(&mut properties);
        Ok(Entity {
            kind: EntityKind::$kind,
            is_recognised: $object.declaration().is_recognised,
            address: $path(&spelled(&$object.name, written)).into(),
            name: $object.base.$name,
            uid: $object.base.uid,
            version: $object.base.version,
            created: $object.base.created,
            updated: $object.base.updated,
            annotations: $object.base.annotations,
            properties,
            settings,
        })
    }};
}

impl Entity {
    pub(crate) fn of_queue(queue: Extended<Queue>) -> Result<Self, Error> {
        entity!(Queue, queue, name, EntityPath::new)
    }

    pub(crate) fn of_topic(topic: Extended<Topic>) -> Result<Self, Error> {
        entity!(Topic, topic, name, EntityPath::new)
    }

    pub(crate) fn of_subscription(subscription: Extended<Subscription>, topic: &str) -> Result<Self, Error> {
        let path = |name: &str| EntityPath::of_subscription(topic, name);
        entity!(Subscription, subscription, queue, path)
    }

    /// Whether it keeps a path that is closer to the name of the other. Uids grow with each creation. Earlier
    /// releases gave the path to the closer name, and the clients of their pairs rely on that.
    fn hides(&self, closer: &Self) -> bool {
        self.uid < closer.uid && !(self.is_recognised && closer.is_recognised)
    }
}
