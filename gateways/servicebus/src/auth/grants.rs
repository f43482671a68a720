//! The login and the tokens of one connection.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_gateway::{Caller, LoginOrigin};
use tokio::sync::watch;
use tokio::time::sleep;

use super::Need;
use super::grant::Grant;
use super::verify::{signing_rule, verify};
use crate::connection::LINK_COUNT_MAX;
use crate::{Condition, Error, Scope};

/// A connection needs a valid token this often. The keys of entities are read again at the same pace.
const CHECK_INTERVAL: Duration = Duration::from_secs(20);
/// Tokens outlast their links, so there may be more of them.
const TOKEN_COUNT_MAX: usize = 4 * LINK_COUNT_MAX;
const AUDIENCE_BYTES_MAX: usize = 1024;

pub(crate) struct Grants {
    /// The connection's scope, without a caller.
    pub(crate) anonymous: Scope,
    origin: LoginOrigin,
    /// The grants, keyed by the path of their audience. A SASL login has the empty path.
    by_audience: Mutex<BTreeMap<String, Arc<Grant>>>,
    /// Marked when a token has replaced those with other roles.
    role_changes: watch::Sender<()>,
}

impl Grants {
    pub(crate) fn new(anonymous: Scope, login: Option<Caller>, origin: LoginOrigin) -> Self {
        let is_open = !anonymous.state.callers.directory().is_proof_required();
        let login = login.or_else(|| is_open.then(Caller::default));
        let grant = login.map(|caller| (String::new(), Arc::new(Grant::of_namespace(caller))));
        Self {
            anonymous,
            origin,
            by_audience: Mutex::new(grant.into_iter().collect()),
            role_changes: watch::Sender::new(()),
        }
    }

    /// Adds a token, or renews the one for this audience.
    pub(crate) async fn put(&self, audience: &str, token: &str) -> Result<(), Error> {
        if !self.anonymous.state.callers.directory().is_proof_required() {
            return Ok(());
        }
        if audience.len() > AUDIENCE_BYTES_MAX {
            return Err(Error::argument(format!("An audience can have at most {AUDIENCE_BYTES_MAX} bytes.")));
        }
        let need = Need::of_audience(audience);
        let mut grant = verify(&self.anonymous, token, &need, self.origin).await?;
        let mut grants = self.by_audience.lock();
        if grants.len() >= TOKEN_COUNT_MAX && !grants.contains_key(&need.path) {
            let reason = format!("A connection can have tokens for at most {TOKEN_COUNT_MAX} audiences.");
            return Err(Error::new(Condition::ResourceLimitExceeded, reason));
        }
        if let Some(listed) = self.anonymous.listed() {
            listed.guard.set_caller(&grant.caller);
        }
        // Links stay attached. Their end would cost locks and transactions, and make senders repeat messages.
        if let Some(caller) =
            grants.values().find(|old| grant.renews(old)).and_then(|old| old.renewable.clone())
        {
            caller.renew(&grant.caller);
            grant.renewable = Some(caller);
        }
        // A signed token holds for the whole namespace, so one for another audience would keep old roles.
        let count = grants.len();
        grants.retain(|_, old| !grant.renews(old) || old.caller.name == grant.caller.name);
        if grants.len() < count {
            self.role_changes.send_replace(());
        }
        let replaced = grants.insert(need.path, Arc::new(grant));
        // Nothing would notice any more if its key is changed, so its links must move to another token.
        if let Some(replaced) = replaced.filter(|grant| grant.entity_key.is_some()) {
            replaced.caller.revoked.cancel();
        }
        Ok(())
    }

    pub(crate) fn has_any(&self) -> bool {
        self.by_audience.lock().values().any(|grant| grant.is_valid())
    }

    pub(crate) fn proves(&self, caller: &Caller) -> bool {
        self.find(None, Some(caller)).is_some()
    }

    /// The caller of a link or request. Without a `need`, any token will do.
    pub(crate) fn authorize(&self, need: Option<&Need>) -> Result<Scope, Error> {
        let refusal =
            || need.map_or_else(|| Error::unauthorized("The connection has no token."), Need::refusal);
        let grant = self.find(need, None).ok_or_else(refusal)?;
        Ok(self.anonymous.with_caller(grant.renewable.as_ref().unwrap_or(&grant.caller).clone()))
    }

    /// Resolves when no token proves this caller for the `need` any more.
    pub(crate) async fn lost(&self, need: Option<&Need>, caller: &Caller) -> Error {
        let mut role_changes = self.role_changes.subscribe();
        let mut proof = caller.current().into_owned();
        loop {
            let reason = tokio::select! {
                biased;
                _ = role_changes.changed() => None,
                reason = proof.ended() => Some(reason),
            };
            if let Some(renewed) = self.find(need, Some(caller)) {
                proof.clone_from(&renewed.caller);
            } else if let Some(reason) = reason {
                return Error::unauthorized(format!("Unauthorized access: {reason}."));
            }
        }
    }

    /// Drops the tokens that have ended. Resolves when there has been none for a whole interval.
    pub(crate) async fn watch(&self) {
        loop {
            let had_any = self.has_any();
            sleep(CHECK_INTERVAL).await;
            let grants: Vec<_> = self.by_audience.lock().values().cloned().collect();
            if !had_any && grants.is_empty() {
                return;
            }
            for grant in grants {
                if let Some(key) = &grant.entity_key
                    && let Ok(rule) = Box::pin(signing_rule(&self.anonymous, &key.owner, &key.token)).await
                    && !rule.is_some_and(|rule| key.rights.iter().all(|right| rule.rights.contains(right)))
                {
                    grant.caller.revoked.cancel();
                }
            }
            self.by_audience.lock().retain(|_, grant| grant.is_valid());
        }
    }

    /// Prefers the token that was put for the nearest audience.
    fn find(&self, need: Option<&Need>, same_as: Option<&Caller>) -> Option<Arc<Grant>> {
        // The caller's roles change under this lock.
        let grants = self.by_audience.lock();
        let same_as = same_as.map(Caller::current);
        let fits = |grant: &&Arc<Grant>| {
            need.is_none_or(|need| grant.meets(need))
                && same_as.as_ref().is_none_or(|caller| caller.name == grant.caller.name)
                && grant.is_valid()
        };
        let path = need.map(|need| need.path.as_str());
        let audiences = std::iter::successors(path, |path| path.rsplit_once('/').map(|(parent, _)| parent));
        let nearest = audiences.filter_map(|audience| grants.get(audience));
        nearest.chain(grants.values()).find(fits).cloned()
    }
}
