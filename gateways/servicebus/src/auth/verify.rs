//! Verifies a token: a SAS signed with an access key or an entity's key, or a signed token of the cluster.

use std::time::Duration;

use phalanx_gateway::{Caller, Credentials, LoginError, LoginOrigin};
use tokio::time::Instant;

use super::grant::{EntityKey, Grant};
use super::{Need, SasToken, sas};
use crate::address::{EntityPath, path_of};
use crate::entity::{self, AuthorizationRule};
use crate::{Condition, Error, Scope};

const TOKEN_BYTES_MAX: usize = 16 * 1024;
/// A token that lasts longer does not expire while a process runs, and its end might overflow a timer.
const LIFETIME_MAX: Duration = Duration::from_secs(20 * 365 * 24 * 3600);

/// Verifies a token. Only the namespace of `scope` matters. The SDKs announce a signature as a JWT or as
/// `Bearer` if a program has made it, so the token itself says what it is.
pub(super) async fn verify(
    scope: &Scope,
    token: &str,
    need: &Need,
    origin: LoginOrigin,
) -> Result<Grant, Error> {
    let callers = &scope.state.callers;
    let malformed = || {
        callers.record_failed_login(None, origin);
        Error::unauthorized("MalformedToken: the token is too long, or lacks sr, sig, se or skn.")
    };
    let token = strip_scheme(token, "Bearer").unwrap_or(token);
    if token.len() > TOKEN_BYTES_MAX {
        return Err(malformed());
    }
    let Some(fields) = strip_scheme(token, sas::SCHEME) else {
        return match callers.log_in(Credentials::Token(token), origin).await {
            Ok(caller) => Ok(Grant::of_namespace(caller)),
            Err(LoginError::Refused(why)) => Err(Error::unauthorized(format!("InvalidToken: {why}."))),
            Err(LoginError::Unavailable(why)) => Err(Error::new(Condition::ServerBusy, why)),
        };
    };
    if !callers.directory().is_current() {
        return Err(Error::new(Condition::ServerBusy, "The node does not know all access keys yet."));
    }
    let token = SasToken::parse(fields).ok_or_else(malformed)?;
    let key_name = token.key_name.clone();
    let mut grant = verify_signature(scope, token, need).await.inspect_err(|error| {
        if error.condition == Condition::UnauthorizedAccess {
            callers.record_failed_login(Some(&key_name), origin);
        }
    })?;
    grant.caller = callers.accept(grant.caller, origin);
    Ok(grant)
}

/// The path that a signature names, in lower case. Nothing is verified.
pub(crate) fn claimed_path(token: &str) -> Option<String> {
    let token = strip_scheme(token, "Bearer").unwrap_or(token);
    let token = SasToken::parse(strip_scheme(token, sas::SCHEME)?)?;
    Some(path_of(&token.resource).to_lowercase())
}

/// The rule of the queue or topic `owner` that has signed the token.
pub(super) async fn signing_rule(
    scope: &Scope,
    owner: &str,
    token: &SasToken,
) -> Result<Option<AuthorizationRule>, Error> {
    let entity = match entity::resolve(scope, &EntityPath::new(owner).into()).await {
        Ok(entity) => entity,
        Err(error) if matches!(error.condition, Condition::ServerBusy | Condition::Timeout) => {
            return Err(error);
        }
        // A stranger must not learn which entities exist.
        Err(_) => return Ok(None),
    };
    Ok(entity::authorization_rules(scope, &entity).await?.into_iter().find(|rule| {
        rule.key_name == token.key_name
            && (token.is_signed_with(&rule.primary_key) || token.is_signed_with(&rule.secondary_key))
            && rule.missing_own_right(scope, &entity.name).is_none()
    }))
}

async fn verify_signature(scope: &Scope, token: SasToken, need: &Need) -> Result<Grant, Error> {
    let time_left =
        token.time_left().ok_or_else(|| Error::unauthorized("ExpiredToken: the token has expired."))?;
    let path = path_of(&token.resource).to_lowercase();
    if scope.state.settings.namespace_of(&token.resource) != &*scope.namespace || !need.is_within(&path) {
        return Err(Error::unauthorized(format!(
            "InvalidAudience: the token is only for {}.",
            token.resource
        )));
    }
    let invalid = || Error::unauthorized("InvalidSignature: the key is wrong, unknown or revoked.");
    let directory = scope.state.callers.directory();
    let mut grant = match directory.access_key(&token.key_name) {
        Some(key) if token.is_signed_with(&key.secret) => {
            Grant { caller: Caller::with_key(&key), path, entity_key: None, renewable: None }
        }
        Some(_) => return Err(invalid()),
        None => {
            let owner = need.owner.clone().ok_or_else(invalid)?;
            let rule = signing_rule(scope, &owner, &token).await?.ok_or_else(invalid)?;
            // The key can do no more than who has made it, and ends with that caller.
            let mut caller = directory.log_in_by_certificate(&rule.grantor.ok_or_else(invalid)?);
            caller.revoked = caller.revoked.child_token();
            let entity_key = Some(EntityKey { owner, rights: rule.rights, token });
            Grant { caller, path, entity_key, renewable: None }
        }
    };
    grant.caller.expires_at = (time_left < LIFETIME_MAX).then(|| Instant::now() + time_left);
    if grant.meets(need) { Ok(grant) } else { Err(need.refusal()) }
}

fn strip_scheme<'a>(text: &'a str, scheme: &str) -> Option<&'a str> {
    let (first, rest) = text.trim().split_once(' ')?;
    first.eq_ignore_ascii_case(scheme).then(|| rest.trim())
}
