//! The pool of connections to one node, which grows with the number of concurrent calls.
//!
//! A node accepts a limited number of concurrent calls on one connection. Additional calls wait inside
//! HTTP/2, without an error, until others end, but the streams of consumers and producers never end. The
//! client therefore spreads its calls over several connections.
//!
//! Invariant: only idle connections are closed, and the first connection is never closed.

use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use futures::future::{BoxFuture, poll_fn};
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use phalanx_proto::channel::{CallError, Channel};
use tonic::Status;
use tonic::body::Body;
use tower::Service;

use crate::limits;
use crate::replaced_clusters::ReplacedClusters;

type Request = http::Request<Body>;
type Response = http::Response<Body>;

/// A connection pool for one node. Clones share the connections.
#[derive(Clone)]
pub(crate) struct Connections(Arc<Pool>);

struct Pool {
    open_channel: Box<dyn Fn() -> Channel + Send + Sync>,
    /// Maximum number of concurrent calls on one connection.
    calls_max: usize,
    /// Never empty.
    connections: Mutex<Vec<Connection>>,
    replaced_clusters: Arc<ReplacedClusters>,
}

struct Connection {
    channel: Channel,
    /// Each call on the connection holds a clone, so that the reference count is the number of calls.
    calls: Arc<ActiveCall>,
    /// Whether a call began since the last check for idle connections.
    was_used: bool,
}

struct ActiveCall;

impl Connection {
    fn new(channel: Channel) -> Self {
        Self { channel, calls: Arc::new(ActiveCall), was_used: true }
    }

    fn calls(&self) -> usize {
        Arc::strong_count(&self.calls) - 1
    }
}

impl Connections {
    /// `open_channel` creates a connection, which may connect lazily.
    pub(crate) fn new(
        open_channel: impl Fn() -> Channel + Send + Sync + 'static,
        calls_max: usize,
        replaced_clusters: Arc<ReplacedClusters>,
    ) -> Self {
        let connections = Mutex::new(vec![Connection::new(open_channel())]);
        Self(Arc::new(Pool {
            open_channel: Box::new(open_channel),
            calls_max: calls_max.max(1),
            connections,
            replaced_clusters,
        }))
    }

    /// A connection with capacity for one more call. The call counts until the returned guard is dropped.
    fn acquire(&self) -> Result<(Channel, Arc<ActiveCall>), Status> {
        let mut connections = self.0.connections.lock();
        // Prefer the first connection with capacity, so that later ones become idle when the load drops.
        let with_room = connections.iter().position(|connection| connection.calls() < self.0.calls_max);
        let index = match with_room {
            Some(index) => index,
            None if connections.len() >= limits::CONNECTIONS_PER_NODE_MAX => {
                let count = connections.len();
                let most = self.0.calls_max;
                let text = format!("all {count} connections to the node are full, with {most} calls each");
                return Err(Status::resource_exhausted(text));
            }
            None => {
                connections.push(Connection::new((self.0.open_channel)()));
                if connections.len() == 2 {
                    tokio::spawn(close_idle(Arc::downgrade(&self.0)));
                }
                connections.len() - 1
            }
        };
        let connection = &mut connections[index];
        connection.was_used = true;
        Ok((connection.channel.clone(), Arc::clone(&connection.calls)))
    }
}

/// Closes additional connections that have been idle for a while. Returns when only the first is left.
async fn close_idle(pool: Weak<Pool>) {
    loop {
        tokio::time::sleep(limits::CONNECTION_IDLE).await;
        let Some(pool) = pool.upgrade() else { return };
        let mut connections = pool.connections.lock();
        let mut is_first = true;
        connections.retain_mut(|connection| {
            let is_idle = connection.calls() == 0 && !std::mem::take(&mut connection.was_used);
            std::mem::take(&mut is_first) || !is_idle
        });
        if connections.len() == 1 {
            return;
        }
    }
}

impl Service<Request> for Connections {
    type Response = Response;
    type Error = CallError;
    type Future = BoxFuture<'static, Result<Response, CallError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), CallError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request) -> Self::Future {
        let acquired = self.acquire();
        let replaced_clusters = Arc::clone(&self.0.replaced_clusters);
        replaced_clusters.name_in(request.headers_mut());
        Box::pin(async move {
            let (mut channel, call) = acquired?;
            poll_fn(|cx| channel.poll_ready(cx)).await?;
            let answer = channel.call(request).await?;
            replaced_clusters.learn_from(answer.headers());
            // The call counts until its response was read or dropped.
            Ok(answer.map(|body| {
                Body::new(body.map_frame(move |frame| {
                    let _on_connection = &call;
                    frame
                }))
            }))
        })
    }
}
