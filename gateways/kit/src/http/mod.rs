//! An HTTP/1.1 listener that reads whole requests, within limits, and drains before it ends.
//!
//! Invariants: every request passes the listener's [`Guard`] first. A request for which there is no memory in
//! time is rejected. When a client disconnects before it has its response, the handler's future is dropped.

mod body;
mod connection;
mod credentials;
mod guard;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::listener::IncomingClients;
pub use crate::listener::{DRAIN_MAX, Socket};
use crate::{Accepted, MemoryPool, MemoryShare};
use body::RequestMemory;
pub use body::{BodyBuffer, ResponseBody, counted_bytes};
pub use credentials::{HttpCredentials, credentials};
pub use guard::{Guard, Login, Refusal, Surface};

/// Request line and headers of one request, bytes.
pub const HEAD_BYTES_MAX: usize = 64 * 1024;
/// Headers of one request.
pub const HEADERS_MAX: usize = 100;
/// Time for the headers of a request to arrive, and how long a connection may be idle. Longer than the idle
/// time of common load balancers, so that they close first.
pub const HEAD_TIMEOUT: Duration = Duration::from_secs(75);
/// Time for the body of a request to arrive.
pub const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// A connection ends if its client reads nothing of a response for this time.
pub const WRITE_STALL_MAX: Duration = Duration::from_secs(30);

/// Limits of one listener.
#[derive(Clone, Copy, Debug)]
pub struct HttpLimits {
    /// Open connections. Further ones are closed at once.
    pub connections: usize,
    /// Body of one request, bytes.
    pub body_bytes: usize,
    /// How many times a body is in memory while it is served: as it came, decoded, and on its way to the
    /// node.
    pub body_copies: usize,
}

/// What the connections of a listener share. A gateway that also has another protocol on its port accepts
/// connections itself and uses this, instead of [`serve`].
#[derive(Clone)]
pub struct HttpServer {
    guard: Guard,
    memory: RequestMemory,
    /// A slow reader is cut when this pool is short.
    paced_by: MemoryPool,
    refuse: fn(StatusCode) -> Response<Bytes>,
    drain: CancellationToken,
}

/// Serves requests until `shutdown`, and then finishes those that are open. Each request has its
/// [`Peer`](crate::Peer) in its extensions.
pub async fn serve<S, F>(
    incoming: IncomingClients,
    service: S,
    guard: Guard,
    limits: HttpLimits,
    memory: MemoryShare,
    shutdown: CancellationToken,
) where
    S: Fn(Request<Bytes>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<ResponseBody>> + Send + 'static,
{
    let slots = Arc::new(Semaphore::new(limits.connections));
    let server = HttpServer::new(guard, limits, &memory, shutdown.clone());
    let serve = move |accepted| server.clone().serve(accepted, service.clone());
    crate::listener::accept(incoming, slots, &shutdown, serve).await;
}

impl HttpServer {
    /// Creates a server. Once `drain` is cancelled, each connection finishes its open request and accepts no
    /// other.
    #[must_use]
    pub fn new(guard: Guard, limits: HttpLimits, memory: &MemoryShare, drain: CancellationToken) -> Self {
        let memory = RequestMemory::new(limits, memory);
        Self { guard, paced_by: memory.responses.clone(), memory, refuse: connection::plain_refusal, drain }
    }

    /// Words the refusals of bodies in the listener's protocol, instead of plain text.
    #[must_use]
    pub fn with_refusals(self, refuse: fn(StatusCode) -> Response<Bytes>) -> Self {
        Self { refuse, ..self }
    }

    /// Tolerates slow readers, for a listener whose responses carry messages that are already gone from their
    /// queues. Disconnecting a slow reader would lose them, so only [`WRITE_STALL_MAX`] applies.
    #[must_use]
    pub fn with_slow_readers(self) -> Self {
        Self { paced_by: MemoryPool::new(usize::MAX, None), ..self }
    }

    /// Serves one connection.
    pub fn serve<S, F>(self, accepted: Accepted, service: S) -> impl Future<Output = ()>
    where
        S: Fn(Request<Bytes>) -> F + Send + Sync + 'static,
        F: Future<Output = Response<ResponseBody>> + Send + 'static,
    {
        connection::serve(accepted, service, self)
    }

    /// Counts requests from their arrival until their response.
    #[must_use]
    pub fn request_memory(&self) -> &MemoryPool {
        &self.memory.requests
    }

    /// Counts responses until their clients have read them.
    #[must_use]
    pub fn response_memory(&self) -> &MemoryPool {
        &self.memory.responses
    }

    /// Returns a buffer for a body that the gateway reads itself. It is charged together with the bodies of
    /// all other requests.
    #[must_use]
    pub fn body_buffer(&self, bytes_max: usize) -> BodyBuffer {
        self.memory.buffer(bytes_max)
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::StreamExt as _;
    use futures::channel::mpsc;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
    use tokio::task::JoinHandle;

    use super::*;
    use crate::{MemoryBudget, Peer};

    /// A request is slow if its path is `/slow`. Counts the requests in progress.
    struct Server {
        connect: mpsc::UnboundedSender<io::Result<Accepted>>,
        active: Arc<AtomicUsize>,
        shutdown: CancellationToken,
        ended: JoinHandle<()>,
    }

    struct Counted(Arc<AtomicUsize>);

    impl Drop for Counted {
        fn drop(&mut self) {
            self.0.fetch_sub(1, Ordering::SeqCst);
        }
    }

    impl Server {
        fn start() -> Self {
            Self::with(HttpLimits { connections: 2, body_bytes: 8, body_copies: 1 })
        }

        fn with(limits: HttpLimits) -> Self {
            let (connect, incoming) = mpsc::unbounded();
            let (active, shutdown) = (Arc::new(AtomicUsize::new(0)), CancellationToken::new());
            let counter = Arc::clone(&active);
            let service = move |request: Request<Bytes>| {
                counter.fetch_add(1, Ordering::SeqCst);
                let counted = Counted(Arc::clone(&counter));
                async move {
                    let _counted = counted;
                    if request.uri().path() == "/slow" {
                        tokio::time::sleep(Duration::from_secs(1)).await;
                    }
                    Response::new(ResponseBody::from(request.into_body()))
                }
            };
            let guard = Guard::new(Surface::RestApi, Login::None, |_| Response::default());
            let memory = MemoryBudget::new(2 * limits.body_bytes).share("test");
            let ended =
                tokio::spawn(serve(incoming.boxed(), service, guard, limits, memory, shutdown.clone()));
            Self { connect, active, shutdown, ended }
        }

        async fn send(&self, path: &str, body: &str) -> DuplexStream {
            self.send_part(path, body, body.len()).await
        }

        async fn send_part(&self, path: &str, body: &str, length: usize) -> DuplexStream {
            let (mut ours, theirs) = tokio::io::duplex(4_096);
            let accepted = Accepted { socket: Box::new(theirs), peer: Peer::default() };
            self.connect.unbounded_send(Ok(accepted)).expect("it listens");
            let request = format!(
                "POST {path} HTTP/1.1\r\nhost: h\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
            );
            // A refused connection may be closed before everything is written.
            let _ = ours.write_all(request.as_bytes()).await;
            ours
        }

        async fn wait_active(&self, count: usize) {
            while self.active.load(Ordering::SeqCst) != count {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
    }

    async fn read(mut socket: DuplexStream) -> String {
        let mut answer = String::new();
        let _ = socket.read_to_string(&mut answer).await;
        answer
    }

    #[tokio::test(start_paused = true)]
    async fn bodies_within_the_limit_are_read_and_others_refused() {
        let server = Server::start();
        assert!(read(server.send("/", "12345678").await).await.ends_with("\r\n\r\n12345678"));
        assert!(read(server.send("/", "123456789").await).await.starts_with("HTTP/1.1 413"));
    }

    #[tokio::test(start_paused = true)]
    async fn slow_clients_make_way_for_others_and_never_keep_small_calls_out() {
        let size = 8 * body::UNCOUNTED_BYTES;
        let server = Server::with(HttpLimits { connections: 9, body_bytes: size, body_copies: 1 });
        let (large, started) = ("x".repeat(size), tokio::time::Instant::now());
        let _announced = server.send_part("/", "x", size).await;
        assert!(read(server.send("/", &large).await).await.ends_with(&large));
        let unfinished = server.send_part("/", &large[1..], size).await;
        assert!(read(server.send("/", "small").await).await.ends_with("small"));
        assert_eq!(started.elapsed(), Duration::ZERO);
        assert!(read(server.send("/", &large).await).await.ends_with(&large));
        assert!(started.elapsed() > Duration::ZERO, "it has waited for the memory");
        assert!(read(unfinished).await.starts_with("HTTP/1.1 408"));
        assert!(started.elapsed() < BODY_TIMEOUT);
        let _unread = server.send("/", &large).await;
        assert!(read(server.send("/", &large).await).await.starts_with("HTTP/1.1 503"));
        tokio::time::sleep(WRITE_STALL_MAX / 3).await;
        assert!(read(server.send("/", &large).await).await.ends_with(&large));
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_goes_away_ends_its_request() {
        let server = Server::start();
        let socket = server.send("/slow", "").await;
        server.wait_active(1).await;
        drop(socket);
        tokio::time::timeout(Duration::from_millis(500), server.wait_active(0))
            .await
            .expect("it ends at once");
    }

    #[tokio::test(start_paused = true)]
    async fn connections_beyond_the_limit_are_closed_at_once() {
        let server = Server::start();
        let open = [server.send("/slow", "").await, server.send("/slow", "").await];
        server.wait_active(2).await;
        assert_eq!(read(server.send("/", "").await).await, "");
        for socket in open {
            assert!(read(socket).await.starts_with("HTTP/1.1 200"));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_shutdown_lets_open_requests_finish() {
        let server = Server::start();
        let socket = server.send("/slow", "kept").await;
        server.wait_active(1).await;
        server.shutdown.cancel();
        server.ended.await.expect("it does not panic");
        assert!(read(socket).await.ends_with("kept"));
    }
}
