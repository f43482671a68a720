//! The shared access keys of one queue or topic.
//!
//! Whoever may observe an entity can read its annotations, and whoever manages it can write them. So the
//! rules are encrypted, and bound to the entity's name.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use phalanx_client::{AccessAction, Annotations, subject};
use phalanx_gateway::Resource;
use phalanx_gateway::secret::{SecretError, SecretRecord};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};

use super::Entity;
use crate::{Condition, Error, Scope};

/// Base64 of a nonce and the encrypted JSON of the rules. Stored: see `tests/stored/`.
pub(super) const ANNOTATION: &str = "servicebus.authorization-rules";
const SEALING_KEY: SecretRecord = SecretRecord::new("~gateway.secret.servicebus", "authorization-rules");

#[derive(Clone, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct AuthorizationRule {
    pub(crate) key_name: String,
    pub(crate) primary_key: String,
    pub(crate) secondary_key: String,
    pub(crate) rights: Vec<Right>,
    /// The caller who set the rule, and in whose name its keys act. `None`: there were no access rules.
    pub(crate) grantor: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) enum Right {
    Send,
    Listen,
    Manage,
}

impl AuthorizationRule {
    /// Why the keys must not work on the entity `name`, if they would rest on the roles of a token. Nobody
    /// tells the cluster when a group is taken away. The grantor keeps its roles, because they can deny.
    pub(crate) fn missing_own_right(&self, scope: &Scope, name: &str) -> Option<String> {
        let grantor = self.grantor.as_deref().filter(|grantor| subject::roles(grantor).next().is_some())?;
        let grantor = subject::name(grantor);
        let directory = scope.state.callers.directory();
        let resource = Resource::Name { namespace: &scope.namespace, name };
        let mut actions = self.rights.iter().map(|right| match right {
            Right::Send => AccessAction::Send,
            Right::Listen => AccessAction::Receive,
            Right::Manage => AccessAction::Manage,
        });
        let action = actions.find(|action| !directory.allows(grantor, *action, resource, None))?;
        Some(format!(
            "keys outlast the roles of a token, so {grantor} itself needs the right {action:?} on '{name}'"
        ))
    }
}

/// Rules that were copied from another entity or cluster count as none.
pub(crate) async fn authorization_rules(
    scope: &Scope,
    entity: &Entity,
) -> Result<Vec<AuthorizationRule>, Error> {
    load(scope, &entity.name, &entity.annotations).await
}

/// Replaces the rules. One that has not changed keeps its grantor.
pub(super) async fn store(
    scope: &Scope,
    name: &str,
    mut rules: Vec<AuthorizationRule>,
    annotations: &mut Annotations,
) -> Result<(), Error> {
    if rules.is_empty() {
        annotations.remove(ANNOTATION);
        return Ok(());
    }
    let before = load(scope, name, annotations).await?;
    for rule in &mut rules {
        let earlier = before.iter().find(|earlier| earlier.key_name == rule.key_name);
        rule.grantor = earlier.and_then(|earlier| earlier.grantor.clone());
        if rule.grantor.is_none() || earlier != Some(rule) {
            rule.grantor.clone_from(&scope.caller.name);
            if let Some(why) = rule.missing_own_right(scope, name) {
                return Err(Error::unauthorized(format!("Unauthorized access: {why}.")));
            }
        }
    }
    if rules != before {
        let key = sealing_key(scope).await?;
        let sealed = seal(&key, rand::random(), &scope.namespace, name, &rules);
        annotations.insert(ANNOTATION.to_owned(), sealed.into());
    }
    Ok(())
}

async fn load(scope: &Scope, name: &str, annotations: &Annotations) -> Result<Vec<AuthorizationRule>, Error> {
    let Some(sealed) = annotations.get(ANNOTATION) else { return Ok(Vec::new()) };
    let key = sealing_key(scope).await?;
    Ok(open(&key, &scope.namespace, name, sealed).unwrap_or_default())
}

pub(super) fn seal(
    key: &LessSafeKey,
    nonce: [u8; NONCE_LEN],
    namespace: &str,
    name: &str,
    rules: &[AuthorizationRule],
) -> String {
    let mut sealed = serde_json::to_vec(rules).expect("rules are JSON");
    key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), bound_to(namespace, name), &mut sealed)
        .expect("only gigabytes are too long");
    BASE64_STANDARD.encode([nonce.as_slice(), &sealed].concat())
}

pub(super) fn open(
    key: &LessSafeKey,
    namespace: &str,
    name: &str,
    sealed: &[u8],
) -> Option<Vec<AuthorizationRule>> {
    let mut bytes = BASE64_STANDARD.decode(sealed).ok()?;
    let (nonce, sealed) = bytes.split_first_chunk_mut()?;
    let nonce = Nonce::assume_unique_for_key(*nonce);
    serde_json::from_slice(key.open_in_place(nonce, bound_to(namespace, name), sealed).ok()?).ok()
}

/// The record has the key in base64.
pub(super) fn decode_key(stored: &str) -> Option<LessSafeKey> {
    Some(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &BASE64_STANDARD.decode(stored).ok()?).ok()?))
}

fn bound_to(namespace: &str, name: &str) -> Aad<String> {
    Aad::from(format!("{namespace}\n{name}"))
}

async fn sealing_key(scope: &Scope) -> Result<Arc<LessSafeKey>, Error> {
    let read = || async {
        let generate = || std::future::ready(Ok(BASE64_STANDARD.encode(rand::random::<[u8; 32]>())));
        let stored = SEALING_KEY.find_or_create(&scope.state.callers.own(), generate).await?;
        decode_key(&stored).map(Arc::new).ok_or_else(|| SEALING_KEY.failure("it is no key of 32 bytes"))
    };
    scope.state.entities.sealing_key.get(&(), read).await.map_err(|error| match error {
        SecretError::Cluster(error) => error.into(),
        other => Error::new(Condition::InternalError, other.to_string()),
    })
}
