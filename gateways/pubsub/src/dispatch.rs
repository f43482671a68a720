//! The checks that precede every handler, for both gRPC and REST: limits, authentication and feature level.

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use phalanx_gateway::http::{Guard, HttpLimits, HttpServer, Login, Surface};
use phalanx_gateway::metrics::Metrics;
use phalanx_gateway::{MemoryPool, Reservation};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use crate::call::Undo;
use crate::http2::ResponseMemory;
use crate::methods::Method;
use crate::metrics::CallMetrics;
use crate::shape::CheckedRequest;
use crate::{Call, State, body, login, rest};

pub(crate) const CONNECTIONS_MAX: usize = 8192;
/// Open calls of all clients.
pub(crate) const CALLS_MAX: usize = 14_000;
/// The streams and pulls among them. The rest is left for the publishes and acks that these wait for.
const WAITING_CALLS_MAX: usize = 10_000;
/// Threads that parse large JSON bodies. Each holds a few copies of its body.
const JSON_THREADS_MAX: usize = 2;

pub(crate) struct Dispatcher {
    pub(crate) state: Arc<State>,
    pub(crate) metrics: CallMetrics,
    pub(crate) guard: Guard,
    /// Serves HTTP/1.1, and has the memory for the requests of both versions.
    pub(crate) http: HttpServer,
    /// Calls of HTTP/2 that wait for their requests.
    pub(crate) arriving_memory: MemoryPool,
    /// Apart from the bodies, so that a largest request does not compete with its own.
    pub(crate) decoded_memory: MemoryPool,
    pub(crate) response_memory: ResponseMemory,
    pub(crate) json_threads: Arc<Semaphore>,
    calls: Arc<Semaphore>,
    waiting_calls: Arc<Semaphore>,
}

/// The response of a handler.
pub(crate) struct Reply {
    pub(crate) bytes: Bytes,
    /// The guard that undoes the call's effects. Disarm it once the bytes are sent.
    pub(crate) undo: Undo,
}

impl Dispatcher {
    pub(crate) fn new(state: Arc<State>, metrics: &Metrics) -> Self {
        let guard = Guard::new(Surface::RestApi, Login::of(&state.callers), |refusal| {
            rest::error_response(Status::permission_denied(refusal.reason()))
        });
        let limits = HttpLimits {
            connections: CONNECTIONS_MAX,
            body_bytes: body::JSON_BYTES_MAX,
            // The decoded request is counted when its shape is checked.
            body_copies: 1,
        };
        let http = HttpServer::new(guard, limits, &state.node.memory, state.shutdown.clone())
            .with_refusals(|status| rest::error_response(body::refusal(status)));
        Self {
            metrics: CallMetrics::new(metrics),
            guard,
            arriving_memory: state.node.memory.pool("arriving", None),
            decoded_memory: state.node.memory.pool("decoded", None),
            response_memory: ResponseMemory::new(&state.node.memory, http.response_memory()),
            http,
            json_threads: Arc::new(Semaphore::new(JSON_THREADS_MAX)),
            calls: Arc::new(Semaphore::new(CALLS_MAX)),
            waiting_calls: Arc::new(Semaphore::new(WAITING_CALLS_MAX)),
            state,
        }
    }

    pub(crate) fn call_slot(&self) -> Result<OwnedSemaphorePermit, Status> {
        let slot = Arc::clone(&self.calls).try_acquire_owned();
        slot.map_err(|_| Status::unavailable(format!("This node has {CALLS_MAX} open calls. Try again.")))
    }

    pub(crate) fn waiting_slot(&self) -> Result<(OwnedSemaphorePermit, Reservation), Status> {
        let slot = Arc::clone(&self.waiting_calls).try_acquire_owned().map_err(|_| {
            Status::unavailable(format!("This node has {WAITING_CALLS_MAX} streams and pulls. Try again."))
        })?;
        let no_memory =
            || Status::unavailable("This node has no memory for more streams and pulls. Try again.");
        Ok((slot, self.state.node.memory.admit_stream().ok_or_else(no_memory)?))
    }

    pub(crate) async fn admit(&self, method: &Method, head: &Parts) -> Result<Call, Status> {
        let caller = login::authenticate(&self.state.callers, head).await?;
        self.state.require_level()?;
        Ok(Call::new(Arc::clone(&self.state), caller, method.name))
    }

    /// Runs a unary call. The reply has the prefix of gRPC. This future is dropped when the client goes.
    pub(crate) async fn run(
        &self,
        method: &'static Method,
        call: Call,
        CheckedRequest { bytes, memory }: CheckedRequest,
        slot: OwnedSemaphorePermit,
    ) -> Result<Reply, Status> {
        let handler = method.handler.expect("a stream has no route, and gRPC serves it elsewhere");
        let caller = call.caller.clone();
        let handled = async move {
            let _memory = memory;
            let _slot = slot;
            Ok(Reply { bytes: handler(&call, bytes).await?, undo: call.take_undo() })
        };
        match method.name {
            "Publish" => handled.await,
            "Pull" => {
                let _waiting = self.waiting_slot()?;
                tokio::select! {
                    biased;
                    status = login::ended(&caller) => Err(status),
                    outcome = handled => outcome,
                }
            }
            // These may take several steps, and must not stop between two of them.
            _ => {
                self.state.tasks.spawn(handled).await.map_err(|error| Status::internal(error.to_string()))?
            }
        }
    }
}
