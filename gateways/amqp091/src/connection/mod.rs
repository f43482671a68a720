//! One connection: the handshake, frames in both directions, and the close.
//!
//! The connection's task reads and writes the socket. Each channel has its own task, so a channel that waits
//! for the cluster does not block the others. However a connection ends, its channels first apply the
//! publishes and acks that were read, and then requeue their deliveries.

mod content;
mod dispatch;
mod handshake;
mod input;
mod login;
mod memory;
mod output;
mod protocol_header;

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::FutureExt as _;
use futures::future::FusedFuture as _;
use phalanx_gateway::metrics::GaugeGuard;
use phalanx_gateway::publish::Sender;
use phalanx_gateway::{Accepted, Caller, ConnectionGuard, LogLimit};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::codec::method::{
    ConnectionBlocked, ConnectionClose, ConnectionCloseOk, ConnectionOpenOk, ConnectionUnblocked,
};
use crate::codec::{self, FieldTable, Method, MethodId};
use crate::error::{ReplyCode, ReplyError};
use crate::gateway::GatewayState;
use crate::limits::{CLEANUP_TIMEOUT, CLOSE_TIMEOUT};
use crate::registry::ConnectionEntry;
use crate::statistics::Event;
use crate::topology::Session;
use dispatch::Dispatcher;
use input::Input;
pub(crate) use memory::{Account, Charge};
use output::Output;

/// What the channels of a connection share.
pub(crate) struct Connection {
    pub(crate) gateway: Arc<GatewayState>,
    pub(crate) session: Session,
    pub(crate) entry: Arc<ConnectionEntry>,
    pub(crate) listing: ConnectionGuard,
    pub(crate) sender: Arc<Sender>,
    pub(crate) output: Output,
    /// Changes when the client renews its secret.
    caller: watch::Sender<Caller>,
}

/// Why a connection ends.
enum ConnectionEnd {
    /// The client has sent `connection.close`.
    Closed,
    /// The gateway sends `connection.close`.
    Failed(ReplyError, MethodId),
    /// Nothing more can be said to the client.
    Lost(String),
}

/// Reports a connection as blocked until all of these are dropped.
pub(crate) struct BlockedGuard(Arc<Connection>);

pub(crate) async fn serve(gateway: Arc<GatewayState>, mut accepted: Accepted) {
    let negotiated = gateway.shutdown.run_until_cancelled(protocol_header::negotiate(&mut accepted)).await;
    let Some(Ok(true)) = negotiated else { return };
    let (reader, mut socket) = tokio::io::split(accepted.socket);
    let mut input = Input::new(reader);
    let opening = Box::pin(handshake::open(Arc::clone(&gateway), &accepted.peer, &mut input, &mut socket));
    let (end, last) = match gateway.shutdown.run_until_cancelled(opening).await {
        None => return,
        Some(Ok((connection, _listed))) => (connection.run(&mut input, &mut socket).await, None),
        Some(Err(end)) => {
            let last = end.last_method();
            (end, last)
        }
    };
    let peer = accepted.peer.address;
    match &end {
        ConnectionEnd::Closed => {}
        ConnectionEnd::Lost(reason) => tracing::debug!(?peer, reason, "an AMQP connection was lost"),
        ConnectionEnd::Failed(_, _) if gateway.shutdown.is_cancelled() => {}
        ConnectionEnd::Failed(error, _) => {
            gateway.metrics.count_error(error);
            static LOG_LIMIT: LogLimit = LogLimit::new();
            if let Some(silent) = LOG_LIMIT.admit() {
                tracing::info!(?peer, error = error.to_string(), silent, "an AMQP connection was closed");
            }
        }
    }
    let close = async {
        if let Some(last) = last {
            write_now(&mut socket, last).await?;
        }
        if matches!(end, ConnectionEnd::Failed(..)) && input.skip_to_close().await {
            write_now(&mut socket, ConnectionCloseOk {}).await?;
        }
        socket.shutdown().await?;
        input.skip_to_end().await;
        io::Result::Ok(())
    };
    let _ = timeout(CLOSE_TIMEOUT, close).await;
}

impl Connection {
    /// Whether the client understands an extension of the protocol.
    pub(crate) fn has_capability(&self, name: &str) -> bool {
        has_capability(&self.entry.client_properties, name)
    }

    fn count_bytes(&self, event: Event, bytes: usize) {
        self.entry.tally.add(event, bytes);
        self.session.tallies().add(event, bytes);
    }

    pub(crate) fn block(self: &Arc<Self>) -> BlockedGuard {
        let mut count = self.entry.blocked_count.lock();
        *count += 1;
        if *count == 1 {
            self.gateway.metrics.blocked_connections.inc();
            self.listing.set_fact("blocked", true.into());
            let reason = "the cluster is low on memory or disk, overloaded, or cannot be reached".to_owned();
            self.announce_blocking(ConnectionBlocked { reason });
        }
        BlockedGuard(Arc::clone(self))
    }

    fn announce_blocking(&self, method: impl Into<Method>) {
        if self.has_capability("connection.blocked") {
            self.output.send(0, method);
        }
    }

    fn heartbeat(&self) -> Option<Duration> {
        (self.entry.heartbeat_secs > 0).then(|| Duration::from_secs(self.entry.heartbeat_secs.into()))
    }

    /// Serves an open connection up to and including the gateway's last method.
    async fn run(
        self: Arc<Self>,
        input: &mut Input,
        socket: &mut (impl AsyncWrite + Unpin),
    ) -> ConnectionEnd {
        let _counted = GaugeGuard::new(&self.gateway.metrics.connections);
        self.output.send(0, ConnectionOpenOk::default());
        let mut dispatcher = Dispatcher::new(Arc::clone(&self));
        let serve = async {
            let end = tokio::select! {
                // Nothing more is read of a client whose login has ended.
                biased;
                reason = self.login_ended() => ReplyError::new(ReplyCode::ConnectionForced, reason).into(),
                end = self.interruption() => end,
                Err(end) = dispatcher.read(input) => end,
            };
            Box::pin(self.finish(dispatcher, &end)).await;
            end
        };
        let write = async {
            let count = |bytes| self.count_bytes(Event::ByteWritten, bytes);
            tokio::select! {
                _ = self.output.write_to(socket, self.heartbeat(), count) => self.output.close(None),
                () = self.output.closed().then(|()| tokio::time::sleep(CLOSE_TIMEOUT)) => {}
            }
        };
        tokio::join!(serve, write).0
    }

    /// Waits for a reason to end that does not come with a frame.
    async fn interruption(&self) -> ConnectionEnd {
        let forced = |text: &str| ReplyError::new(ReplyCode::ConnectionForced, text).into();
        tokio::select! {
            biased;
            () = self.gateway.shutdown.cancelled() => {
                forced("broker forced connection closure with reason 'shutdown'")
            }
            (error, method) = self.entry.failure.wait() => ConnectionEnd::Failed(error.clone(), *method),
            reason = self.listing.closed() => forced(&reason),
            _ = self.session.lost() => forced("the vhost was deleted, or the exclusive queues were lost"),
            // A client that has closed its socket may have left publishes in it, which are still read.
            () = self.output.closed().then(|()| tokio::time::sleep(CLOSE_TIMEOUT)) => {
                ConnectionEnd::Lost("the socket cannot be written to".to_owned())
            }
        }
    }

    /// Resolves, with the reason, when the client could no longer open this connection.
    async fn login_ended(&self) -> &'static str {
        let mut caller = self.caller.subscribe();
        loop {
            let ended = caller.borrow_and_update().ended();
            tokio::select! {
                biased;
                _ = caller.changed() => {}
                reason = ended => return reason,
                () = self.session.locked_out(|| self.entry.consumed_queues()) => {
                    return "access to the vhost was withdrawn";
                }
            }
        }
    }

    /// Ends the channels and deletes exclusive queues, if possible before the client hears of the end: it may
    /// connect again at once.
    async fn finish(&self, dispatcher: Dispatcher, end: &ConnectionEnd) {
        self.output.stop_deliveries();
        let mut cleanup = pin!(
            async {
                let is_complete = timeout(CLEANUP_TIMEOUT, dispatcher.finish()).await.unwrap_or(false);
                self.session.close().await;
                is_complete
            }
            .fuse()
        );
        match end {
            ConnectionEnd::Closed => {
                // Without confirms, `close-ok` is a publisher's only sign that its messages are stored.
                let is_complete = cleanup.as_mut().await;
                let failure = self.entry.failure.get().map(|(error, method)| close_method(error, *method));
                self.output.close(failure.or_else(|| end.last_method().filter(|_| is_complete)));
            }
            ConnectionEnd::Failed(..) => {
                let _ = timeout(CLOSE_TIMEOUT, cleanup.as_mut()).await;
                self.output.close(end.last_method());
            }
            ConnectionEnd::Lost(_) => self.output.close(None),
        }
        if !cleanup.is_terminated() {
            cleanup.await;
        }
    }
}

impl Drop for BlockedGuard {
    fn drop(&mut self) {
        let mut count = self.0.entry.blocked_count.lock();
        *count -= 1;
        if *count == 0 {
            self.0.gateway.metrics.blocked_connections.dec();
            self.0.listing.set_fact("blocked", false.into());
            self.0.announce_blocking(ConnectionUnblocked {});
        }
    }
}

impl ConnectionEnd {
    fn last_method(&self) -> Option<Method> {
        match self {
            Self::Closed => Some(ConnectionCloseOk {}.into()),
            Self::Failed(error, method) => Some(close_method(error, *method)),
            Self::Lost(_) => None,
        }
    }
}

impl From<ReplyError> for ConnectionEnd {
    fn from(error: ReplyError) -> Self {
        Self::Failed(error, MethodId::default())
    }
}

impl From<io::Error> for ConnectionEnd {
    fn from(error: io::Error) -> Self {
        Self::Lost(error.to_string())
    }
}

fn close_method(error: &ReplyError, cause: MethodId) -> Method {
    let reply_code = error.code as u16;
    let reply_text = error.to_string();
    ConnectionClose { reply_code, reply_text, class_id: cause.class, method_id: cause.method }.into()
}

fn has_capability(client_properties: &FieldTable, name: &str) -> bool {
    client_properties.get("capabilities").and_then(|all| all.as_table()?.get(name)?.as_bool()) == Some(true)
}

/// Writes a method while no [`Output`] writes to the socket.
async fn write_now(socket: &mut (impl AsyncWrite + Unpin), method: impl Into<Method>) -> io::Result<()> {
    let mut frame = BytesMut::new();
    codec::write_method(&mut frame, 0, &method.into());
    socket.write_all(&frame).await?;
    socket.flush().await
}
