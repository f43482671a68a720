//! In whose name a client calls.
//!
//! Clients for several callers share their connections, so a call carries its caller's credentials itself.
//! Invariants: credentials never go unencrypted to another machine, and a call whose credentials cannot be
//! sent is refused, never made without them.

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

/// Why a target gets no credentials.
pub(crate) const UNENCRYPTED: &str = "a password or token would go there in the clear: use https://";

/// What proves who calls.
#[derive(Clone, Default)]
pub(crate) enum Credentials {
    /// Nothing, or the certificate of the connection.
    #[default]
    None,
    /// An `authorization` header.
    Header(Authorization),
    /// They cannot be written into a header, for this reason.
    Invalid(Arc<str>),
}

impl Credentials {
    /// A signed token, by RFC 6750.
    pub(crate) fn token(source: impl Fn() -> String + Send + Sync + 'static) -> Self {
        Self::Header(Arc::new(move || {
            // Without the token, the node refuses the call. Without the header, it would take the caller for
            // somebody else.
            let header = sensitive_header(format!("Bearer {}", source().trim()));
            Some(header.unwrap_or_else(|_| HeaderValue::from_static("Bearer")))
        }))
    }

    /// A user name and a password, by RFC 7617.
    ///
    /// # Errors
    /// Why they cannot be sent.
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

    /// The node, to be called with these credentials.
    pub(crate) fn apply(&self, target: Target) -> Target {
        let channel = match self {
            Self::None => return target,
            Self::Invalid(reason) => refusing_channel(reason.clone()),
            Self::Header(_) if !target.takes_credentials => {
                refusing_channel(format!("address {:?}: {UNENCRYPTED}", target.address).into())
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
fn refusing_channel(reason: Arc<str>) -> Channel {
    Channel::over(tower::service_fn(move |_: http::Request<Body>| {
        let refusal = CallError::from(Status::invalid_argument(&*reason));
        async move { Err::<http::Response<Body>, _>(refusal) }
    }))
}

impl Client {
    /// The same client for another caller, who proves who it is with a signed token. `source` is called
    /// before each call, as that of [`ClientBuilder::token`](crate::ClientBuilder::token).
    ///
    /// The new client shares the connections of this one and what it knows of leaders, so a program that
    /// serves many users can make one for each request. To a node without TLS on another machine it sends
    /// nothing: such calls fail with [`Error::Invalid`](crate::Error::Invalid).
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

    /// The same client for another caller, who has a user name and a password. Otherwise as
    /// [`with_token`](Self::with_token).
    ///
    /// A user name with a colon is not valid: all calls of the new client fail with
    /// [`Error::Invalid`](crate::Error::Invalid).
    #[must_use]
    pub fn with_user(&self, name: impl Into<String>, password: impl Into<String>) -> Self {
        let credentials = Credentials::password(&name.into(), &password.into());
        self.with_credentials(credentials.unwrap_or_else(Credentials::Invalid))
    }

    /// The same client, with or without the guards that a tool for operators should have. With them, nodes
    /// refuse to delete, purge, trim or send to what gateways keep for themselves, and to delete a part of
    /// one of their objects, such as a partition. Such a call fails with
    /// [`Error::Invalid`](crate::Error::Invalid). They are off by default, and older nodes have none.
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
