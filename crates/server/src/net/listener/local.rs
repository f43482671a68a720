//! In-process calls on behalf of other principals, for the gateways of other protocols.
//!
//! Such a call states its principal instead of authenticating. Everything else is shared with the client
//! listener: access rules, quotas, the memory budget for requests, metrics and the audit log.
//!
//! Invariants: only code in this process can make such a call. A [`LocalApi`] that outlives its node keeps
//! none of the node's files open.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body::{Frame, SizeHint};
use phalanx_proto::channel::CallError;
use phalanx_proto::unbuffered::OwnRequest;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tonic::body::Body;
use tonic::{ConnectError, Status};
use tower::Service;

use super::connection::ClientConnection;
use super::{ClientRoutes, ShutdownSignals};
use crate::auth::access::stated_caller;
use crate::status;

/// Serves in-process calls of `phalanx.v1`. See [`RunningNode::local_api`](crate::RunningNode::local_api).
#[derive(Clone)]
pub struct LocalApi(Weak<LocalCalls>);

/// Tracks the in-process calls, so that a shutdown can drain them.
pub(crate) struct LocalCalls {
    routes: ClientRoutes,
    shutdown: ShutdownSignals,
    active: TaskTracker,
}

impl LocalCalls {
    /// Serves calls with `routes` until `shutdown`.
    pub(crate) fn new(routes: ClientRoutes, shutdown: ShutdownSignals) -> Arc<Self> {
        Arc::new(Self { routes, shutdown, active: TaskTracker::new() })
    }

    /// The service that gateways call.
    pub(crate) fn api(self: &Arc<Self>) -> LocalApi {
        LocalApi(Arc::downgrade(self))
    }

    /// Waits until the node accepts no new calls and the last one has completed.
    pub(crate) async fn drained(&self) {
        self.shutdown.drain.cancelled().await;
        self.active.close();
        self.active.wait().await;
    }
}

type CallResult = Result<http::Response<Body>, CallError>;

impl Service<http::Request<Body>> for LocalApi {
    type Response = http::Response<Body>;
    type Error = CallError;
    type Future = BoxFuture<'static, CallResult>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), CallError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        // Register the call before the check, so that either a drain waits for the call, or the call sees the
        // drain.
        let counted = self.0.upgrade().map(|calls| (calls.active.token(), calls));
        let Some((active, calls)) = counted.filter(|(_, calls)| !calls.shutdown.drain.is_cancelled()) else {
            // This error says that the call had no effect.
            let error = ConnectError("the node is stopping".into());
            return Box::pin(std::future::ready(Err(error.into())));
        };
        let Some((caller, address)) = stated_caller(request.headers()) else {
            let error = status::unauthenticated("authorization: `Bearer anonymous` or `Bearer name:NAME`");
            return Box::pin(std::future::ready(Ok(error.into_http())));
        };
        request.extensions_mut().insert(OwnRequest::default());
        let client = ClientConnection { stated_caller: Some(caller), address, ..ClientConnection::default() };
        request.extensions_mut().insert(client);
        let mut routes = calls.routes.clone();
        let abort = calls.shutdown.abort.clone();
        Box::pin(async move {
            let response = abort.run_until_cancelled(Service::call(&mut routes, request)).await;
            let Ok(response) = response.ok_or("the node has stopped")?;
            let abort = Box::pin(abort.cancelled_owned());
            Ok(response.map(|body| Body::new(LocalResponse { body: Some(body), abort, _active: active })))
        })
    }
}

/// A response body that ends with an error when the node is aborted.
struct LocalResponse {
    /// `None` after an abort.
    body: Option<Body>,
    abort: Pin<Box<WaitForCancellationFutureOwned>>,
    _active: TaskTrackerToken,
}

impl http_body::Body for LocalResponse {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        let Some(body) = &mut this.body else { return Poll::Ready(None) };
        let frame = Pin::new(body).poll_frame(cx);
        if frame.is_pending() && this.abort.as_mut().poll(cx).is_ready() {
            this.body = None;
            return Poll::Ready(Some(Err(Status::unavailable("the node has stopped"))));
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(http_body::Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or_else(SizeHint::default, http_body::Body::size_hint)
    }
}
