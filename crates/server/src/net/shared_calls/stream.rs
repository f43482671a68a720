//! The calls on one multiplexed stream: those that wait for the next frame, and those that wait for their
//! responses.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, BoxStream, Stream, StreamExt as _};
use parking_lot::Mutex;
use phalanx_proto::raft::v1::{ForwardRequest, ForwardResponse, ForwardedAnswer, ForwardedCall};
use tokio::sync::{Notify, oneshot};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

use super::CALLS_MAX;

/// The next frame accepts no more calls once it exceeds this size, in bytes.
const FRAME_BYTES_MAX: usize = 1024 * 1024;

#[derive(Default)]
pub(super) struct CallStream {
    state: Mutex<State>,
    /// Notified when the next frame gets something.
    changed: Notify,
}

#[derive(Default)]
struct State {
    is_open: bool,
    last_id: u64,
    next_frame: ForwardRequest,
    next_frame_bytes: usize,
    unanswered: BTreeMap<u64, oneshot::Sender<ForwardedAnswer>>,
}

/// A call on a stream. Dropping it cancels the call.
pub struct PendingCall {
    stream: Arc<CallStream>,
    id: u64,
    answer: oneshot::Receiver<ForwardedAnswer>,
}

impl CallStream {
    /// Gives the call an id, and a place in the next frame.
    pub(super) fn push(self: Arc<Self>, call: ForwardedCall) -> Option<PendingCall> {
        let mut state = self.state.lock();
        if !state.is_open || state.unanswered.len() >= CALLS_MAX || state.next_frame_bytes > FRAME_BYTES_MAX {
            return None;
        }
        state.last_id += 1;
        let id = state.last_id;
        let (sender, answer) = oneshot::channel();
        state.unanswered.insert(id, sender);
        state.next_frame_bytes += bytes_of(&call);
        state.next_frame.calls.push(ForwardedCall { id, ..call });
        drop(state);
        self.changed.notify_one();
        Some(PendingCall { stream: self, id, answer })
    }

    /// The frames for the peer, until `ended`.
    pub(super) fn requests(self: &Arc<Self>, ended: CancellationToken) -> BoxStream<'static, ForwardRequest> {
        let frames = stream::unfold(Arc::clone(self), async |this| Some((this.next_frame().await, this)));
        frames.take_until(ended.cancelled_owned()).boxed()
    }

    async fn next_frame(&self) -> ForwardRequest {
        while self.state.lock().next_frame == ForwardRequest::default() {
            self.changed.notified().await;
        }
        // Let runnable tasks add their calls first. This batches calls without delaying a lone one.
        tokio::task::yield_now().await;
        let mut state = self.state.lock();
        state.next_frame_bytes = 0;
        std::mem::take(&mut state.next_frame)
    }

    /// Accepts calls and dispatches their responses, until the peer's stream ends.
    pub(super) async fn serve(
        &self,
        mut responses: impl Stream<Item = Result<ForwardResponse, Status>> + Unpin,
    ) {
        self.state.lock().is_open = true;
        while let Some(Ok(response)) = responses.next().await {
            for answer in response.answers {
                let waiting = self.state.lock().unanswered.remove(&answer.id);
                if let Some(waiting) = waiting {
                    // The caller may be cancelling the call at this moment.
                    let _ = waiting.send(answer);
                }
            }
        }
        *self.state.lock() = State::default();
    }
}

impl PendingCall {
    /// The encoded response.
    ///
    /// # Errors
    /// The peer's status. If the stream broke, a status without a reason, like that of a broken connection.
    pub async fn answer(mut self) -> Result<Bytes, Status> {
        let answer = (&mut self.answer).await.map_err(|_| Status::unavailable("the connection broke"))?;
        match Code::from_i32(answer.code) {
            Code::Ok => Ok(answer.body),
            code => Err(Status::with_details(code, answer.message, answer.body)),
        }
    }
}

impl Drop for PendingCall {
    fn drop(&mut self) {
        let mut state = self.stream.state.lock();
        if state.unanswered.remove(&self.id).is_none() {
            return;
        }
        match state.next_frame.calls.binary_search_by_key(&self.id, |call| call.id) {
            Ok(position) => state.next_frame_bytes -= bytes_of(&state.next_frame.calls.remove(position)),
            // The call was sent, so cancel it on the peer. Otherwise a receive would keep waiting there, and
            // lease a message to nobody.
            Err(_) => {
                state.next_frame.cancelled.push(self.id);
                self.stream.changed.notify_one();
            }
        }
    }
}

/// The size of a call. The principal counts, because with a token's roles it can be far longer than the
/// request.
fn bytes_of(call: &ForwardedCall) -> usize {
    call.request.len() + call.principal.len()
}
