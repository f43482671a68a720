//! Credentials, and clients that make calls on behalf of other users.
//!
//! Clients for different users share their connections, so each call carries its own credentials.
//!
//! Invariants: credentials are never sent unencrypted to another machine. A call whose credentials cannot be
//! sent fails; it is never made anonymously.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderValue;
use phalanx_proto::channel::{Authorization, CallError, Channel};
use tonic::Status;
use tonic::body::Body;

use crate::client::{Client, Shared};
use crate::request::SharedRequester;
use crate::router::Target;

/// The error message for a node to which credentials must not be sent.
pub(crate) const UNENCRYPTED: &str = "a password or token would be sent in the clear: use https://";

/// The credentials with which a caller authenticates.
#[derive(Clone, Default)]
pub(crate) enum Credentials {
    /// No credentials, or only the connection's client certificate.
    #[default]
    None,
    /// An `authorization` header.
    Header(Authorization),
    /// Credentials that cannot be encoded as a header, with the reason.
    Invalid(Arc<str>),
}

impl Credentials {
    /// A bearer token (RFC 6750).
    pub(crate) fn token(source: impl Fn() -> String + Send + Sync + 'static) -> Self {
        Self::Header(Arc::new(move || {
            // Send an empty token rather than no header. The node rejects an empty token, but without the
            // header it would treat the caller as a different identity.
            let header = sensitive_header(format!("Bearer {}", source().trim()));
            Some(header.unwrap_or_else(|_| HeaderValue::from_static("Bearer")))
        }))
    }

    /// A user name and password (RFC 7617).
    ///
    /// # Errors
    /// Returns the reason if they cannot be encoded as a header.
    pub(crate) fn password(name: &str, password: &str) -> Result<Self, Arc<str>> {
        if name.contains(':') {
            return Err(format!("user name {name:?}: it must not contain a colon").into());
        }
        let header = sensitive_header(format!("Basic {}", STANDARD.encode(format!("{name}:{password}"))))?;
        Ok(Self::Header(Arc::new(move || Some(header.clone()))))
    }

    pub(crate) fn is_none(&self) -> bool {
        matches!(self, Self::None)
    }

    /// Returns a target whose calls carry these credentials.
    pub(crate) fn apply(&self, target: Target) -> Target {
        let channel = match self {
            Self::None => return target,
            Self::Invalid(reason) => failing_channel(reason.clone()),
            Self::Header(_) if !target.takes_credentials => {
                failing_channel(format!("address {:?}: {UNENCRYPTED}", target.address).into())
            }
            Self::Header(authorization) => target.channel.authorized(Arc::clone(authorization)),
        };
        Target { channel, ..target }
    }
}

fn sensitive_header(text: String) -> Result<HeaderValue, Arc<str>> {
    let mut header = HeaderValue::try_from(text).map_err(|error| Arc::from(error.to_string()))?;
    header.set_sensitive(true);
    Ok(header)
}

/// A channel on which every call fails with [`Error::Invalid`](crate::Error::Invalid).
fn failing_channel(reason: Arc<str>) -> Channel {
    Channel::over(tower::service_fn(move |_: http::Request<Body>| {
        let refusal = CallError::from(Status::invalid_argument(&*reason));
        async move { Err::<http::Response<Body>, _>(refusal) }
    }))
}

impl Client {
    /// Returns a client that makes calls on behalf of another user, who authenticates with a signed token. As
    /// with [`ClientBuilder::token`](crate::ClientBuilder::token), `source` is called before each call.
    ///
    /// The new client shares this client's connections and leader cache, so a server can cheaply create one
    /// for each request. It never sends the token to another machine without TLS: such calls fail with
    /// [`Error::Invalid`](crate::Error::Invalid).
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// let token = String::from("eyJhbGciOi...");
    /// let client = client.with_token(move || token.clone());
    /// client.send("orders", ["in the name of the token's subject"]).await?;
    /// # Ok(())
    /// # });
    /// ```
    #[must_use]
    pub fn with_token(&self, source: impl Fn() -> String + Send + Sync + 'static) -> Self {
        self.with_credentials(Credentials::token(source))
    }

    /// Returns a client that makes calls on behalf of another user, who authenticates with a user name and
    /// password. It otherwise behaves like [`with_token`](Self::with_token).
    ///
    /// The user name must not contain a colon. If it does, all calls of the new client fail with
    /// [`Error::Invalid`](crate::Error::Invalid).
    #[must_use]
    pub fn with_user(&self, name: impl Into<String>, password: impl Into<String>) -> Self {
        let credentials = Credentials::password(&name.into(), &password.into());
        self.with_credentials(credentials.unwrap_or_else(Credentials::Invalid))
    }

    /// Returns a client with guards turned on or off. Guards keep an operator's tool from damaging the
    /// internal state of gateways.
    ///
    /// With guards on, nodes reject calls that delete, purge, trim or send to a gateway's internal resources,
    /// and calls that delete one piece of a gateway's object, such as a partition. These calls fail with
    /// [`Error::Invalid`](crate::Error::Invalid). Guards are off by default, and older nodes ignore them.
    #[must_use]
    pub fn with_guards(&self, is_guarded: bool) -> Self {
        let shared = Shared::clone(&self.shared);
        let router = shared.router.with_guards(is_guarded);
        Self {
            shared: Arc::new(Shared { router, ..shared }),
            namespace: self.namespace.clone(),
            requester: SharedRequester::default(),
        }
    }

    fn with_credentials(&self, credentials: Credentials) -> Self {
        let shared = Shared::clone(&self.shared);
        let router = shared.router.with_credentials(credentials);
        Self {
            shared: Arc::new(Shared { router, ..shared }),
            namespace: self.namespace.clone(),
            // A reply queue belongs to the caller who created it.
            requester: SharedRequester::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use phalanx_proto::v1;

    use super::*;
    use crate::client::messages_client;

    #[tokio::test]
    async fn credentials_never_go_to_a_node_that_takes_none() {
        let reached = tower::service_fn(async |_: http::Request<Body>| -> Result<http::Response<Body>, _> {
            Err(CallError::from(Status::internal("it was called")))
        });
        let target = Target {
            address: "http://n1".into(),
            channel: Channel::over(reached),
            decode_bytes_max: 1_000,
            takes_credentials: false,
        };
        let call = async |credentials: Credentials| {
            let target = credentials.apply(target.clone());
            messages_client(&target).send(v1::SendRequest::default()).await.unwrap_err()
        };
        assert_eq!(call(Credentials::None).await.message(), "it was called");
        for credentials in [Credentials::token(String::new), Credentials::password("ann", "secret").unwrap()]
        {
            assert!(call(credentials).await.message().contains("in the clear"));
        }
    }
}
