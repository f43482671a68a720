//! Logins and access checks for gateways, whose protocols have objects that no RPC names, such as exchanges.

use std::sync::Arc;

use tokio::time::Instant;
use tonic::{Code, Status};

use super::AccessControl;
use crate::auth::authorize::{Action, Principal, Rule, Target};
use crate::auth::caller::Caller;

/// The name in which gateways do work of their own. It has none of the prefixes that a login gives a name.
pub(crate) const GATEWAY: &str = "gateway";

/// A caller who proved a name.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Login {
    /// The caller, as access rules name it.
    pub name: String,
    /// When the caller's token expires.
    pub expires_at: Option<Instant>,
}

/// The passwords and access rules of the cluster, as this node knows them.
#[derive(Clone)]
pub struct GatewayAccess(pub(crate) Arc<AccessControl>);

impl GatewayAccess {
    /// Finds out who calls. `secret` is the password of `user`, the secret of the access key with the id
    /// `user`, or a signed token. `None`: it is none of these.
    ///
    /// # Errors
    /// Why the node cannot tell at the moment.
    pub async fn log_in(&self, user: &str, secret: &str) -> Result<Option<Login>, String> {
        match self.identify(user, secret).await {
            Ok(login) => Ok(Some(login)),
            Err(status) if status.code() == Code::Unauthenticated => Ok(None),
            Err(status) => Err(status.message().to_owned()),
        }
    }

    async fn identify(&self, user: &str, secret: &str) -> Result<Login, Status> {
        let access = &self.0;
        let key_owner = access.table.read().key_owner(user).map(str::to_owned);
        if let (Some(name), Some(cluster_secret)) = (key_owner, &access.cluster_secret)
            && cluster_secret.is_key_secret(user, secret)
        {
            return Ok(Login { name, expires_at: None });
        }
        if let Some(tokens) = &access.tokens
            && let Ok(proven) = tokens.check(secret).await
        {
            let expires_at = Instant::now().checked_add(proven.time_left);
            return Ok(Login { name: format!("token:{}", proven.subject), expires_at });
        }
        let name = access.check_password(user, secret.to_owned(), None).await?;
        Ok(Login { name, expires_at: None })
    }

    /// Whether the caller `name` may do this. With an `operation`, the audit log records it as it would an
    /// RPC of that name.
    #[must_use]
    pub fn allows(
        &self,
        name: &str,
        action: Action,
        target: &Target<'_>,
        operation: Option<&'static str>,
    ) -> bool {
        let is_allowed = !self.0.is_enabled || self.0.table.read().allows(name, action, target);
        if let Some(path) = operation {
            let principal = Principal::Named(name.to_owned());
            let caller = Caller { principal, ..Caller::default() };
            let rule = Rule { path, action, target: target.kind() };
            self.0.audit.record_operation(&caller, &rule, target, is_allowed);
        }
        is_allowed
    }
}
