//! Finds an entity for a caller, and says who may manage it.

use std::sync::Arc;

use phalanx_client::AccessAction;
use phalanx_levels::Feature;

use super::{Entity, find, resolve};
use crate::address::{Address, EntityPath};
use crate::{Condition, Error, Scope};

/// A caller without the permission does not learn whether the entity exists.
pub(crate) async fn authorized(
    scope: &Scope,
    address: &Address,
    action: AccessAction,
    operation: &'static str,
) -> Result<Arc<Entity>, Error> {
    let found = resolve(scope, address).await;
    match &found {
        Ok(entity) => scope.require(action, &entity.name, operation)?,
        Err(error) if matches!(error.condition, Condition::NotFound | Condition::NotAllowed) => {
            scope.require(action, &address.entity.engine_name(), operation)?;
        }
        Err(_) => {}
    }
    found
}

/// The name on which the caller needs `manage` for the entity `name`. `parent` is the topic of a
/// subscription, and otherwise `name` again.
///
/// A subscription is managed through its topic. Who may only subscribe to that needs the permission on the
/// subscription itself. A denial on either name wins.
pub(crate) fn name_to_manage<'a>(scope: &Scope, parent: &'a str, name: &'a str) -> &'a str {
    let is_subscriber = scope.allows(AccessAction::Subscribe, parent)
        && !scope.allows(AccessAction::Manage, parent)
        && !scope.denies(AccessAction::Manage, parent);
    let is_own = name != parent
        && (is_subscriber || scope.denies(AccessAction::Manage, name))
        && scope.state.features.has(Feature::ObjectRules);
    if is_own { name } else { parent }
}

/// Like [`name_to_manage`], for an entity that need not exist.
pub(crate) async fn name_to_manage_at(scope: &Scope, path: &EntityPath) -> Result<String, Error> {
    if let Some(found) = find(scope, path).await? {
        return Ok(found.name_to_manage(scope).to_owned());
    }
    let Some(own) = &path.subscription else { return Ok(path.name.to_lowercase()) };
    let topic = find(scope, &EntityPath::new(&path.name)).await?;
    let topic = topic.map_or_else(|| path.name.to_lowercase(), |topic| topic.name);
    let name = format!("{topic}/{}", own.to_lowercase());
    Ok(name_to_manage(scope, &topic, &name).to_owned())
}

/// The copies that a rule's action makes count in the limits of a publish, which all subscriptions share. So
/// only who manages the topic adds one. Only a refusal is audited.
pub(crate) fn admit_action(scope: &Scope, topic: &str) -> Result<(), Error> {
    if !scope.allows(AccessAction::Manage, topic) {
        scope.require(AccessAction::Manage, topic, "servicebus.PutRule")?;
    }
    Ok(())
}

impl Entity {
    /// Applies [`name_to_manage`] to this entity.
    pub(crate) fn name_to_manage(&self, scope: &Scope) -> &str {
        name_to_manage(scope, self.managed_name(), &self.name)
    }
}
