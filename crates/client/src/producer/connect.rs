//! Opens one `SendStream` call for a producer.

use phalanx_proto::v1;
use tokio::sync::mpsc;
use tonic::Streaming;

use crate::client::{Shared, messages_client};
use crate::id::Id;
use crate::router::{QueueKey, Target};
use crate::status::Failure;
use crate::stream::frames_from;

/// An open `SendStream` call: the node, and the request and response halves.
pub(super) struct OpenStream {
    pub(super) target: Target,
    pub(super) frames: mpsc::Sender<v1::SendStreamRequest>,
    pub(super) responses: Streaming<v1::SendStreamResponse>,
}

/// Makes one attempt to open a stream, on the queue's leader or on a node that forwards to it.
pub(super) async fn connect(
    shared: &Shared,
    queue: &QueueKey,
    producer_id: Id,
) -> Result<OpenStream, Failure> {
    let producer = v1::ProducerOpen {
        namespace: queue.namespace.to_string(),
        queue: queue.name.to_string(),
        producer_id: producer_id.to_bytes(),
    };
    shared.open_stream(queue, |target| open(target, producer)).await
}

async fn open(target: Target, producer: v1::ProducerOpen) -> Result<OpenStream, Failure> {
    let (frames, outgoing) = frames_from(v1::SendStreamRequest { open: Some(producer), batches: Vec::new() });
    let response = messages_client(&target).send_stream(outgoing).await;
    let responses = response.map_err(|status| Failure::from_status(&status))?.into_inner();
    Ok(OpenStream { target, frames, responses })
}
