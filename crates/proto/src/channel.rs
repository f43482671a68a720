//! A channel to one address, through which the generated clients make their calls.
//!
//! In production it is tonic's own channel. Anything else that can transport whole calls, such as a simulated
//! network without sockets, can be used instead.

use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::{BoxFuture, Either, FutureExt as _, Map};
use http::HeaderValue;
use http::header::AUTHORIZATION;
use hyper_util::client::legacy::connect::HttpConnector;
use tonic::body::Body;
use tonic::transport;
use tower::Service;
use tower::util::BoxCloneSyncService;

use crate::framing::split_at_prefixes;

/// A transport error: the call got no response.
pub type CallError = Box<dyn std::error::Error + Send + Sync>;
type Request = http::Request<Body>;
type Response = http::Response<Body>;
type TonicFuture = Map<
    transport::channel::ResponseFuture,
    fn(Result<Response, transport::Error>) -> Result<Response, CallError>,
>;

/// A channel to one address, over tonic's transport or a custom one. Clones share the underlying channel.
#[derive(Clone)]
pub struct Channel {
    transport: Transport,
    authorization: Option<Authorization>,
    is_guarded: bool,
}

/// Called before each call; returns its `authorization` header.
pub type Authorization = Arc<dyn Fn() -> Option<HeaderValue> + Send + Sync>;

#[derive(Clone)]
enum Transport {
    Tonic(transport::Channel),
    Other(BoxCloneSyncService<Request, Response, CallError>),
}

impl Channel {
    /// A channel over any service that handles whole calls. A call that did not reach a server must fail with
    /// [`tonic::ConnectError`], because only then is it certain that it had no effect.
    pub fn over<S>(service: S) -> Self
    where
        S: Service<Request, Response = Response, Error = CallError> + Clone + Send + Sync + 'static,
        S::Future: Send + 'static,
    {
        Self {
            transport: Transport::Other(BoxCloneSyncService::new(service)),
            authorization: None,
            is_guarded: false,
        }
    }

    /// The same channel, with an `authorization` header on every call.
    #[must_use]
    pub fn authorized(self, authorization: Authorization) -> Self {
        Self { authorization: Some(authorization), ..self }
    }

    /// The same channel, with or without [`GUARDED_HEADER`](crate::GUARDED_HEADER) on every call.
    #[must_use]
    pub fn guarded(self, is_guarded: bool) -> Self {
        Self { is_guarded, ..self }
    }
}

/// A TCP channel that connects lazily, and reconnects after a failure. The endpoint's connect timeout
/// includes the DNS lookup, which tonic's own connector does not count.
#[must_use]
pub fn tcp(endpoint: &transport::Endpoint) -> Channel {
    let mut connector = HttpConnector::new();
    connector.enforce_http(false);
    connector.set_nodelay(endpoint.get_tcp_nodelay());
    connector.set_keepalive(endpoint.get_tcp_keepalive());
    connector.set_keepalive_interval(endpoint.get_tcp_keepalive_interval());
    connector.set_keepalive_retries(endpoint.get_tcp_keepalive_retries());
    // This limit also applies to each address, if a name has several.
    connector.set_connect_timeout(endpoint.get_connect_timeout());
    endpoint.connect_with_connector_lazy(connector).into()
}

impl From<transport::Channel> for Channel {
    fn from(channel: transport::Channel) -> Self {
        Self { transport: Transport::Tonic(channel), authorization: None, is_guarded: false }
    }
}

impl fmt::Debug for Channel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Channel").finish_non_exhaustive()
    }
}

impl Service<Request> for Channel {
    type Response = Response;
    type Error = CallError;
    type Future = Either<TonicFuture, BoxFuture<'static, Result<Response, CallError>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), CallError>> {
        match &mut self.transport {
            Transport::Tonic(channel) => channel.poll_ready(cx).map_err(CallError::from),
            Transport::Other(service) => service.poll_ready(cx),
        }
    }

    fn call(&mut self, mut request: Request) -> Self::Future {
        if let Some(header) = self.authorization.as_ref().and_then(|authorization| authorization()) {
            request.headers_mut().insert(AUTHORIZATION, header);
        }
        if self.is_guarded {
            request.headers_mut().insert(crate::GUARDED_HEADER, HeaderValue::from_static("1"));
        }
        match &mut self.transport {
            Transport::Tonic(channel) => {
                Either::Left(channel.call(request).map(|response| Ok(response?.map(split_at_prefixes))))
            }
            Transport::Other(service) => Either::Right(service.call(request)),
        }
    }
}
