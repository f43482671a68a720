//! Multiplexes small forwarded calls over a long-lived stream to each peer, so that concurrent calls share
//! one frame, and then one log entry (docs/adr/0077).
//!
//! Invariant: a call joins a stream only while the stream is open and has room. Any other call is sent as a
//! separate RPC, so it still learns that the peer is unreachable, or too old for such streams, without having
//! written anything.

mod stream;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_proto::any_message::AnyMessage;
use phalanx_proto::channel::Channel;
use phalanx_proto::raft::v1::forwarding_client::ForwardingClient;
use phalanx_proto::raft::v1::{ForwardedCall, ForwardedMethod};
use stream::CallStream;
pub use stream::PendingCall;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::auth::authorize::{APPEND, RECEIVE, Rule, SEND, SEND_EACH, SETTLE};
use crate::auth::caller::Caller;
use crate::config::GRPC_MESSAGE_BYTES_MAX;

/// Maximum number of calls on one stream that wait for their responses.
pub const CALLS_MAX: usize = 4_096;
/// Maximum size of a multiplexed request, in bytes. A larger one would gain nothing, and would delay the
/// others.
const REQUEST_BYTES_MAX: usize = 128 * 1024;
/// Timeout for a peer to accept a stream.
const OPEN_DEADLINE: Duration = Duration::from_secs(2);
/// Delay between the end of a stream and the next attempt to open one.
const REOPEN_PAUSE: Duration = Duration::from_secs(1);

const METHODS: [(&str, ForwardedMethod); 5] = [
    (SEND.path, ForwardedMethod::Send),
    (SEND_EACH.path, ForwardedMethod::SendEach),
    (RECEIVE.path, ForwardedMethod::Receive),
    (SETTLE.path, ForwardedMethod::Settle),
    (APPEND.path, ForwardedMethod::Append),
];

/// The streams to one peer. Each is opened when it is first needed.
pub struct SharedCalls {
    channel: Channel,
    /// Receives have their own stream, because their responses can be large and would delay confirmations.
    receives: Mutex<Option<Running>>,
    writes: Mutex<Option<Running>>,
}

struct Running {
    stream: Arc<CallStream>,
    task: AbortOnDropHandle<()>,
}

impl SharedCalls {
    /// Prepares for calls to the peer behind `channel`. No stream is opened yet.
    #[must_use]
    pub fn new(channel: Channel) -> Self {
        Self { channel, receives: Mutex::default(), writes: Mutex::default() }
    }

    /// Queues a call on its stream. Returns `None` if nothing was sent, and the call must go as a separate
    /// RPC.
    pub fn begin(
        &self,
        caller: &Caller,
        rule: &Rule,
        request: &AnyMessage,
        timeout: Duration,
    ) -> Option<PendingCall> {
        let (_, method) = METHODS.into_iter().find(|(path, _)| *path == rule.path)?;
        let request = request.encode_up_to(REQUEST_BYTES_MAX)?;
        self.stream_for(method).push(ForwardedCall {
            id: 0,
            method: method.into(),
            principal: caller.principal.to_header(),
            timeout_ms: timeout.as_millis() as u64,
            request,
        })
    }

    fn stream_for(&self, method: ForwardedMethod) -> Arc<CallStream> {
        let mut slot = if method == ForwardedMethod::Receive { &self.receives } else { &self.writes }.lock();
        slot.take_if(|running| running.task.is_finished());
        let running = slot.get_or_insert_with(|| {
            let stream = Arc::<CallStream>::default();
            let task = tokio::spawn(run(self.channel.clone(), Arc::clone(&stream)));
            Running { stream, task: AbortOnDropHandle::new(task) }
        });
        Arc::clone(&running.stream)
    }
}

async fn run(channel: Channel, stream: Arc<CallStream>) {
    let mut client = ForwardingClient::new(channel).max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX);
    // The connection owns the request stream, and would keep it alive after this task has ended.
    let ended = CancellationToken::new();
    let end = ended.clone().drop_guard();
    let opened = tokio::time::timeout(OPEN_DEADLINE, client.forward(stream.requests(ended))).await;
    if let Ok(Ok(responses)) = opened {
        stream.serve(responses.into_inner()).await;
    }
    drop(end);
    tokio::time::sleep(REOPEN_PAUSE).await;
}
