//! The two directions of a `StreamingPull`.

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use http::request::Parts;
use phalanx_client::EncodedDelivery;
use phalanx_gateway::metrics::GaugeGuard;
use phalanx_gateway::{MemoryPool, Reservation};
use prost::Message as _;
use tonic::{Code, Status};

use super::framing::{MessageReader, encode};
use crate::dispatch::Dispatcher;
use crate::http2::{ResponseMemory, ResponseWriter};
use crate::methods::{Method, decode};
use crate::shape::{CheckedRequest, Shape};
use crate::{Call, api, login, streaming_pull};

pub(crate) struct Requests {
    messages: MessageReader,
    shape: &'static Shape,
    /// Why the gateway ends the stream.
    interruption: Shared<BoxFuture<'static, Status>>,
    /// Counts a request until the handler asks for the next.
    memory: Reservation,
}

pub(crate) struct Responses {
    writer: ResponseWriter,
    memory: ResponseMemory,
}

pub(super) async fn serve(
    dispatcher: &Dispatcher,
    method: &'static Method,
    head: Parts,
    messages: MessageReader,
    mut writer: ResponseWriter,
) -> Code {
    let admission = async move {
        let slots = (dispatcher.call_slot()?, dispatcher.waiting_slot()?);
        let mut call = dispatcher.admit(method, &head).await?;
        call.deadline = super::deadline(&head.headers);
        Ok::<_, Status>((call, slots))
    };
    let (call, _slots) = match admission.await {
        Ok(admitted) => admitted,
        Err(status) => {
            let code = status.code();
            super::refuse(writer, status).await;
            return code;
        }
    };
    let _open = GaugeGuard::new(&dispatcher.metrics.streams);
    writer.send_head(super::response(()));
    let interruption = interruption(call.clone()).boxed().shared();
    let mut requests = Requests {
        messages,
        shape: &method.shape,
        interruption,
        memory: dispatcher.decoded_memory.empty_reservation(),
    };
    let mut responses = Responses { writer, memory: dispatcher.response_memory.clone() };
    let outcome = streaming_pull::streaming_pull(&call, &mut requests, &mut responses).await;
    let status = outcome.err().unwrap_or_else(|| Status::ok(""));
    tracing::debug!(%status, "a stream ended");
    let code = status.code();
    responses.writer.finish(Some(super::trailers(status)));
    code
}

async fn interruption(call: Call) -> Status {
    tokio::select! {
        status = login::ended(&call.caller) => status,
        () = call.state.shutdown.cancelled() => Status::unavailable("The node stops. Connect again."),
    }
}

impl Requests {
    /// `None`: the client sends no more. It also fails when the login ends or the node stops. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Result<Option<api::StreamingPullRequest>, Status> {
        self.memory.shrink_to(0);
        let message = tokio::select! {
            biased;
            status = self.interruption.clone() => return Err(status),
            message = self.messages.next() => message?,
        };
        let Some(message) = message else { return Ok(None) };
        let CheckedRequest { bytes, memory } = self.shape.check(message, self.memory.pool())?;
        self.memory = memory;
        decode(bytes).map(Some)
    }
}

impl Responses {
    /// Waits until the client has made room. If this fails or is dropped, the client does not get the
    /// response, and the stream must end.
    ///
    /// `deliveries` are those of the response. They have reserved room for it in `pool`.
    pub(crate) async fn send(
        &mut self,
        response: api::StreamingPullResponse,
        deliveries: Vec<EncodedDelivery>,
        pool: &MemoryPool,
    ) -> Result<(), Status> {
        let mut memory = if deliveries.is_empty() {
            self.memory.reserve(response.encoded_len()).await
        } else {
            pool.empty_reservation()
        };
        let encoded = encode(&response);
        memory.grow(encoded.len().saturating_sub(memory.bytes()));
        drop((response, deliveries));
        self.writer.pace_by(memory.pool());
        self.writer.write(memory.attach_to(encoded)).await
    }
}
