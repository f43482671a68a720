//! Logins, and access checks for what a gateway does in its own name.

use phalanx_client::{AccessAction, Client};
use tokio::time::Instant;

use crate::Callers;

/// What a client shows to log in.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub enum Credentials<'a> {
    /// A user with a password, the id of an access key with its secret, or any user with a signed token.
    Password {
        /// The user, without `user:`.
        user: &'a str,
        /// The password, secret or token.
        password: &'a str,
    },
    /// A certificate that TLS has verified, as access rules name it: `cert:URI`.
    Certificate(&'a str),
}

/// A client that has logged in.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Caller {
    /// The caller as access rules name it, such as `user:ann`. `None`: the cluster has no access rules.
    pub name: Option<String>,
    /// The caller as other systems name it, such as `ann`.
    pub user: String,
    /// When the caller's token expires.
    pub expires_at: Option<Instant>,
}

/// Why a client is not logged in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginError {
    /// The credentials are wrong.
    Refused(String),
    /// The credentials cannot be checked at the moment.
    Unavailable(String),
}

/// What an access rule is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    /// The cluster.
    Cluster,
    /// A whole namespace. Whoever may do anything in it may observe it.
    Namespace(&'a str),
    /// A queue, or an object of a gateway that rules name like one.
    Name {
        /// Its namespace.
        namespace: &'a str,
        /// Its name.
        name: &'a str,
    },
}

impl Caller {
    /// The caller who has proven that access rules call it `name`.
    #[must_use]
    pub fn proven(name: &str, expires_at: Option<Instant>) -> Self {
        // Other prefixes stay, so that the subject of a token cannot pass for the user of that name.
        let user = name.strip_prefix("user:").unwrap_or(name).to_owned();
        Self { name: Some(name.to_owned()), user, expires_at }
    }
}

impl Callers {
    /// Finds out who calls. Without access rules, any credentials are accepted.
    ///
    /// # Errors
    /// See [`LoginError`].
    pub async fn log_in(&self, credentials: Credentials<'_>) -> Result<Caller, LoginError> {
        match credentials {
            Credentials::Password { user, .. } | Credentials::Certificate(user)
                if !self.directory().is_proof_required() =>
            {
                Ok(Caller { user: user.to_owned(), ..Caller::default() })
            }
            _ if !self.directory().is_current() => Err(LoginError::Unavailable(
                "the node has just started and does not know all access rules yet".to_owned(),
            )),
            Credentials::Password { user, password } => self.directory().log_in(user, password).await,
            Credentials::Certificate(name) => Ok(Caller::proven(name, None)),
        }
    }

    /// A client that acts for a caller.
    #[must_use]
    pub fn client_of(&self, caller: &Caller) -> Client {
        caller.name.as_ref().map_or_else(|| self.anonymous(), |name| self.named(name))
    }

    /// Whether the caller may do this. With an `operation`, the audit log records it like a call.
    #[must_use]
    pub fn allows(
        &self,
        caller: &Caller,
        action: AccessAction,
        resource: Resource<'_>,
        operation: Option<&'static str>,
    ) -> bool {
        match &caller.name {
            Some(name) => self.directory().allows(name, action, resource, operation),
            None => !self.directory().is_proof_required(),
        }
    }
}
