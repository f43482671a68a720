//! Dead-letter queues. The engine deletes `NAME/$deadletterqueue` with `NAME`, and gives it the same access
//! rules.
//!
//! It is created before its entity. So no entity is ever without one, and a crash in between leaves an empty
//! queue, which the next attempt uses.

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{Annotations, Error as ClientError, Extended, Queue, QueueSettings};
use phalanx_gateway::{RESERVED_PREFIX, edit_queue};
use phalanx_gateway_amqp10_kit::stored_names::DEAD_LETTER_SUFFIX;

use super::change::{require_level, save, until_unchanged};
use super::lookup::DELETING;
use super::settings::MIB;
use super::{Entity, EntityKind, Properties, Status, TargetRules, forget, resolve};
use crate::address::{Address, EntityPath, SubQueue};
use crate::declarations;
use crate::{Condition, Error, Scope};

/// The path of its entity, since `a/b` may be a queue or a subscription. Stored: see `tests/stored/`.
pub(crate) const SOURCE_ANNOTATION: &str = "servicebus.source";
/// How often, and after which pause, a creation looks whether the queue of an earlier entity is gone.
const DELETION_LOOKS_MAX: u32 = 200;
const DELETION_PAUSE: Duration = Duration::from_millis(50);

/// Makes sure that the dead-letter queue exists, and returns the entity or that queue again. Objects of other
/// protocols may have none, and would drop what a receiver dead-letters. The caller must have a permission on
/// the entity.
pub(crate) async fn with_dead_letter_queue(scope: &Scope, entity: Arc<Entity>) -> Result<Arc<Entity>, Error> {
    let is_missing = match entity.kind {
        EntityKind::Queue | EntityKind::Subscription => entity.settings.dead_letter().is_none(),
        EntityKind::DeadLetterQueue => entity.uid == 0,
        EntityKind::Topic | EntityKind::TransferDeadLetterQueue => false,
    };
    if !is_missing {
        return Ok(entity);
    }
    require_level(scope)?;
    let path = &entity.address.entity;
    until_unchanged(scope, path, &|mut source| {
        Box::pin(async move {
            if source.may_have_own_dead_letter_queue() {
                let queue = ensure(
                    scope,
                    &source.address.entity,
                    &source.name,
                    &source.name,
                    &source.properties,
                    None,
                )
                .await?;
                source.settings.set_dead_letter(&queue.name, source.properties.dead_letter_on_expiry);
            }
            save(scope, source).await
        })
    })
    .await?;
    forget(scope, path);
    resolve(scope, &entity.address).await
}

impl Entity {
    /// Whether its dead letters go to no queue or topic that somebody else has chosen.
    pub(crate) fn may_have_own_dead_letter_queue(&self) -> bool {
        let is_own = |target: &str| target.strip_suffix(DEAD_LETTER_SUFFIX) == Some(&self.name);
        self.kind != EntityKind::Topic && self.settings.dead_letter().is_none_or(is_own)
    }
}

pub(super) async fn read_sub_queue(
    scope: &Scope,
    source: Entity,
    sub_queue: SubQueue,
) -> Result<Entity, Error> {
    let address = Address { sub_queue: Some(sub_queue), ..source.address.clone() };
    let (kind, target) = match sub_queue {
        SubQueue::DeadLetter => (EntityKind::DeadLetterQueue, source.settings.dead_letter()),
        SubQueue::TransferDeadLetter => (EntityKind::TransferDeadLetterQueue, None),
    };
    let queue = match target.filter(|target| !target.starts_with(RESERVED_PREFIX)) {
        Some(target) => find_queue(scope, target).await?,
        None => None,
    };
    let status = if source.properties.status == Status::Disabled { Status::Disabled } else { Status::Active };
    let mut entity = match (queue, target) {
        (Some(queue), _) => Entity::of_queue(queue)?,
        (None, _) if source.kind == EntityKind::Topic => return Err(Error::not_found(address)),
        (None, Some(target)) if !source.may_have_own_dead_letter_queue() => {
            let why = format!("'{address}' cannot be read: the dead letters go to '{target}'.");
            return Err(Error::not_allowed(why));
        }
        (None, _) => {
            let name = format!("{}{DEAD_LETTER_SUFFIX}", source.name);
            Entity { name, uid: 0, properties: Properties::default(), ..source }
        }
    };
    entity.properties.status = status;
    Ok(Entity { kind, address, ..entity })
}

/// Creates the dead-letter queue of `source` on the shard of `beside`. One that exists stays as it is.
pub(super) async fn ensure(
    scope: &Scope,
    path: &EntityPath,
    source: &str,
    beside: &str,
    properties: &Properties,
    forward_to: Option<String>,
) -> Result<Extended<Queue>, Error> {
    let name = format!("{source}{DEAD_LETTER_SUFFIX}");
    let admin = scope.own_client().admin().declaring(declarations::dead_letter_queue());
    let mut settings = new_settings(properties, forward_to);
    TargetRules::of(scope, properties).write_for_dead_letters(&mut settings.extra);
    let annotations = Annotations::from([(SOURCE_ANNOTATION.to_owned(), path.to_string().into())]);
    for _ in 0..DELETION_LOOKS_MAX {
        match admin.extended().create_queue(&name, beside, settings.clone(), annotations.clone()).await {
            Err(ClientError::AlreadyExists { .. }) => {}
            created => return Ok(created?),
        }
        match find_queue(scope, &name).await? {
            Some(queue) if queue.extra.ignore_groups => return Ok(queue),
            // The rights on the source do not cover it, so it must not be changed or forwarded.
            Some(_) => {
                let why = format!("'{source}' needs the name '{name}', which an ordinary queue has.");
                return Err(Error::argument(why));
            }
            None => tokio::time::sleep(DELETION_PAUSE).await,
        }
    }
    Err(Error::new(Condition::ServerBusy, format!("An earlier '{name}' is still being deleted.")))
}

pub(super) fn new_settings(properties: &Properties, forward_to: Option<String>) -> Extended<QueueSettings> {
    let mut settings = Extended::from(QueueSettings {
        lease: Some(properties.lock_duration),
        bytes_max: Some(properties.max_size_mib * MIB),
        max_deliveries: Some(u32::MAX),
        count_all_deliveries: true,
        ..QueueSettings::default()
    });
    settings.extra.ignore_groups = true;
    settings.extra.forward_to = forward_to;
    settings
}

/// Gives a dead-letter queue what follows from the properties of its entity. It never shrinks. After an
/// update from `before`, it keeps what an operator has set, unless that property has changed.
pub(super) async fn align(
    scope: &Scope,
    queue: &Extended<Queue>,
    before: Option<&Properties>,
    properties: &Properties,
    forward_to: Option<String>,
) -> Result<(), Error> {
    let target_rules = TargetRules::of(scope, properties);
    let change = |settings: &mut Extended<QueueSettings>, _: &mut Annotations| {
        if before.is_none_or(|before| before.lock_duration != properties.lock_duration) {
            settings.lease = Some(properties.lock_duration);
        }
        if before.is_none_or(|before| before.max_size_mib != properties.max_size_mib) {
            settings.bytes_max = settings.bytes_max.max(Some(properties.max_size_mib * MIB));
        }
        if before.is_none() || forward_to.is_some() {
            settings.extra.forward_to.clone_from(&forward_to);
        }
        let keeps_pause =
            settings.extra.forward_paused && before.is_some_and(|before| before.status != Status::Disabled);
        target_rules.write_for_dead_letters(&mut settings.extra);
        settings.extra.forward_paused |= keeps_pause;
    };
    Ok(edit_queue(&scope.own_client().admin().only_uid(queue.uid), &queue.name, change).await?)
}

pub(super) async fn stop_forwarding(scope: &Scope, queue: &Queue) -> Result<(), Error> {
    let admin = scope.own_client().admin().only_uid(queue.uid);
    Ok(edit_queue(&admin, &queue.name, |settings, _| settings.extra.forward_to = None).await?)
}

/// Deletes the dead-letter queue of an entity that was refused, unless something else uses it.
pub(super) async fn discard(scope: &Scope, queue: &Queue, source: &str) -> Result<(), Error> {
    let admin = scope.own_client().admin();
    let is_unused = admin.queue_info(&queue.name).await?.sent_total == 0;
    if is_unused && admin.kind_of(source).await.is_err_and(|error| error.is_queue_missing()) {
        admin.only_uid(queue.uid).delete_queue(&queue.name).await?;
    }
    Ok(())
}

async fn find_queue(scope: &Scope, name: &str) -> Result<Option<Extended<Queue>>, Error> {
    match scope.own_client().admin().extended().queue_info(name).await {
        Ok(info) => Ok(Some(info.queue()).filter(|queue| queue.state != DELETING)),
        Err(error) if error.is_queue_missing() => Ok(None),
        Err(error) => Err(error.into()),
    }
}
