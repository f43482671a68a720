//! The permissions that one token grants, and those that a link or a request needs.

use phalanx_gateway::Caller;
use tokio::time::Instant;

use super::SasToken;
use crate::Error;
use crate::address::{Address, path_of};
use crate::entity::Right;

pub(super) struct Grant {
    pub(super) caller: Caller,
    /// The grant covers this path and all below it. In lower case; empty for the whole namespace.
    pub(super) path: String,
    pub(super) entity_key: Option<EntityKey>,
    /// The caller in whose name links act, if the token is a signed one. It follows the connection's newest
    /// token.
    pub(super) renewable: Option<Caller>,
}

/// The further limits of a token that is signed with the key of an entity's authorization rule.
pub(super) struct EntityKey {
    pub(super) owner: String,
    pub(super) rights: Vec<Right>,
    pub(super) token: SasToken,
}

pub(crate) struct Need {
    /// The path that the token must cover, in lower case.
    pub(super) path: String,
    /// The queue or topic that the path belongs to.
    pub(super) owner: Option<String>,
    pub(super) right: Option<Right>,
}

impl Need {
    pub(crate) fn new(address: &Address, right: Option<Right>) -> Self {
        Self { path: address.to_string().to_lowercase(), owner: Some(address.entity.name.clone()), right }
    }

    /// Returns the same need on the same entity, for a token that names this path below it.
    pub(crate) fn at_path(self, path: &str) -> Self {
        Self { path: path.to_lowercase(), ..self }
    }

    pub(super) fn of_audience(audience: &str) -> Self {
        let owner = Address::parse(audience).map(|address| address.entity.name);
        Self { path: path_of(audience).to_lowercase(), owner, right: None }
    }

    pub(super) fn is_within(&self, path: &str) -> bool {
        path.is_empty()
            || self.path.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    pub(super) fn refusal(&self) -> Error {
        let claim =
            self.right.as_ref().map(|right| format!(" with the claim '{right:?}'")).unwrap_or_default();
        Error::unauthorized(format!("Unauthorized access: '/{}' needs a valid token{claim}.", self.path))
    }
}

impl Grant {
    pub(super) fn of_namespace(caller: Caller) -> Self {
        let has_roles = caller.identity().is_some_and(|name| name.starts_with("token:"));
        let renewable = has_roles.then(|| caller.clone().renewable());
        Self { caller, path: String::new(), entity_key: None, renewable }
    }

    pub(super) fn is_valid(&self) -> bool {
        !self.caller.revoked.is_cancelled() && self.caller.expires_at.is_none_or(|time| Instant::now() < time)
    }

    /// Whether both are signed tokens of one caller.
    pub(super) fn renews(&self, older: &Self) -> bool {
        self.renewable.is_some()
            && older.renewable.is_some()
            && self.caller.identity() == older.caller.identity()
    }

    pub(super) fn meets(&self, need: &Need) -> bool {
        need.is_within(&self.path) && self.entity_key.as_ref().is_none_or(|key| key.meets(need))
    }
}

impl EntityKey {
    fn meets(&self, need: &Need) -> bool {
        // The queue `a/b` lies below the path of the queue `a`, but has keys of its own.
        // So may a queue `A` that another protocol has made.
        need.owner.as_ref() == Some(&self.owner)
            && need.right.as_ref().is_none_or(|right| self.rights.contains(right))
    }
}
