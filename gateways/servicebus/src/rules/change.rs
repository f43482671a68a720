//! Adds, replaces and removes rules, safely against concurrent changes on other nodes.
//!
//! Callers check the permissions first: the update is made in the gateway's name.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use super::{Rule, stored};
use crate::address::EntityPath;
use crate::entity::{self, EngineSettings};
use crate::{Condition, Error, Scope};

/// How long a change waits for others. The SDKs wait a minute for the response.
const CONTENTION_TIME_MAX: Duration = Duration::from_secs(45);

/// Lets one node's changes of a subscription take turns. Frameworks add all their rules at once, and each
/// update would make all others start again.
#[derive(Default)]
pub(crate) struct RuleLocks {
    hasher: RandomState,
    locks: [Mutex<()>; 32],
}

#[derive(Clone, Copy)]
pub(super) enum RuleChange<'a> {
    Add(&'a Rule),
    Update(&'a Rule),
    Remove(&'a str),
}

pub(crate) async fn add(scope: &Scope, path: &EntityPath, rule: &Rule) -> Result<(), Error> {
    RuleChange::Add(rule).commit(scope, path).await
}

pub(crate) async fn update(scope: &Scope, path: &EntityPath, rule: &Rule) -> Result<(), Error> {
    RuleChange::Update(rule).commit(scope, path).await
}

pub(crate) async fn remove(scope: &Scope, path: &EntityPath, name: &str) -> Result<(), Error> {
    RuleChange::Remove(name).commit(scope, path).await
}

impl RuleChange<'_> {
    pub(super) async fn commit(self, scope: &Scope, path: &EntityPath) -> Result<(), Error> {
        entity::require_level(scope)?;
        let busy =
            || Error::new(Condition::ServerBusy, format!("Too many rules of '{path}' change at once."));
        let deadline = Instant::now() + CONTENTION_TIME_MAX;
        let RuleLocks { hasher, locks } = &scope.state.rule_locks;
        let lock = &locks[hasher.hash_one((&scope.namespace, path.engine_name())) as usize % locks.len()];
        let _guard = timeout_at(deadline, lock.lock()).await.map_err(|_| busy())?;
        let mut is_retry = false;
        while !Box::pin(self.attempt(scope, path, is_retry)).await? {
            if Instant::now() >= deadline {
                return Err(busy());
            }
            is_retry = true;
        }
        entity::forget(scope, path);
        Ok(())
    }

    /// `false`: the subscription has changed meanwhile.
    async fn attempt(self, scope: &Scope, path: &EntityPath, is_retry: bool) -> Result<bool, Error> {
        let mut entity = entity::read(scope, path).await?;
        let mut rules = stored::list(&entity)?;
        let name = match self {
            Self::Add(rule) | Self::Update(rule) => &rule.name,
            Self::Remove(name) => name,
        };
        match (self, rules.iter().position(|rule| rule.is_named(name))) {
            // The last attempt may have been applied, and then repeated because its answer was lost.
            (Self::Add(rule), Some(at)) if is_retry && rules[at] == *rule => {}
            (Self::Remove(_), None) if is_retry => {}
            (Self::Add(rule), _) => rules.push(rule.clone()),
            (Self::Update(rule), Some(at)) => {
                rules[at] = Rule { created_ms: rules[at].created_ms, ..rule.clone() }
            }
            (Self::Remove(_), Some(at)) => drop(rules.remove(at)),
            (_, None) => return Err(Error::not_found(format!("{path}/Rules/{name}"))),
        }
        let mut settings = stored::settings_of(&entity)?.clone();
        settings.base.filter = stored::store(&rules, &mut entity.annotations)?;
        stored::set_options(scope, &mut settings.base.filter, &entity.annotations, &entity.properties);
        entity.settings = EngineSettings::Subscription(settings);
        Ok(entity::save(scope, entity).await?.is_some())
    }
}
