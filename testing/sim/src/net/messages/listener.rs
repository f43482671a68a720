//! The called end: a listener that hands arriving calls to the service of its node.

use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;
use phalanx_server::net::listener::ShutdownSignals;
use phalanx_server::net::transport::{CallService, CallTransport};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::{Status, TimeoutExpired};
use tower::ServiceExt as _;

use super::connection::{CallId, ConnectionId, Frames, LISTENER, Packet};
use super::frames::{ArrivingBody, CallEnd, CancelOnDrop, deadline, pump};
use super::links::{HostId, Links};

/// A call that has arrived.
pub(super) struct Arrival {
    pub request: http::request::Parts,
    pub frames: Frames,
    /// The credit for what the caller sends.
    pub credit: Arc<Semaphore>,
    /// Where the response goes. The response to a request that arrives a second time goes nowhere.
    pub answer: Option<ResponseRoute>,
}

/// The direction of the response.
pub(super) struct ResponseRoute {
    pub connection: ConnectionId,
    pub call: CallId,
    /// The credit for what this end sends.
    pub credit: Arc<Semaphore>,
    pub over: CancellationToken,
}

/// Serves the calls to one port. The clients of a run limit their number.
pub(super) struct Listener {
    wires: Arc<Links>,
    host: HostId,
    port: u16,
    arrivals: mpsc::UnboundedReceiver<Arrival>,
}

impl Listener {
    pub(super) fn new(wires: Arc<Links>, host: HostId, port: u16) -> io::Result<Self> {
        let (sender, arrivals) = mpsc::unbounded_channel();
        if !wires.listen(host, port, sender) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        Ok(Self { wires, host, port, arrivals })
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.wires.close(self.host, self.port);
    }
}

impl CallTransport for Listener {
    fn serve(mut self: Box<Self>, service: CallService, ending: ShutdownSignals) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut running = JoinSet::new();
            let mut closing = false;
            loop {
                tokio::select! {
                    biased;
                    () = ending.abort.cancelled() => return,
                    () = ending.drain.cancelled(), if !closing => closing = true,
                    arrival = self.arrivals.recv(), if !closing => match arrival {
                        Some(arrival) => {
                            running.spawn(serve(Arc::clone(&self.wires), service.clone(), arrival));
                        }
                        None => closing = true,
                    },
                    Some(_) = running.join_next() => {}
                    else => return,
                }
            }
        })
    }
}

async fn serve(wires: Arc<Links>, service: CallService, arrival: Arrival) {
    let Arrival { request, frames, credit, answer } = arrival;
    let limit = deadline(&request.headers);
    let request = http::Request::from_parts(request, ArrivingBody::body(frames, credit, None));
    let called = async {
        let called = service.oneshot(request);
        match limit {
            None => called.await,
            Some(limit) => match tokio::time::timeout(limit, called).await {
                Ok(response) => response,
                Err(_) => Ok(Status::from_error(TimeoutExpired(()).into()).into_http()),
            },
        }
    };
    let Some(ResponseRoute { connection, call, credit, over }) = answer else {
        let Ok(_) = called.await;
        return;
    };
    let place = CallEnd { wires, connection, end: LISTENER, call };
    let _hold = CancelOnDrop(place.clone());
    let response = tokio::select! {
        biased;
        () = over.cancelled() => return,
        response = called => response,
    };
    let Ok(response) = response;
    let (response, body) = response.into_parts();
    place.send(Packet::Head { call, response });
    pump(place, body, credit, over).await;
}
