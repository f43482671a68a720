//! The leader's side of the `Replicate` call: one gRPC call to a peer, which carries the append streams of
//! all Raft groups.
//!
//! Each group opens a numbered stream within the call, and queues *items*: the opening of the stream, its
//! appends, and its end. Small items of several groups are packed into one message. The peer's responses are
//! routed back by stream number, and each stream limits its unacknowledged appends with a [`Window`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _, OptionFuture};
use futures::stream::{self, BoxStream, Stream, StreamExt as _};
use parking_lot::Mutex;
use phalanx_proto::raft::v1;
use phalanx_proto::raft::v1::raft_client::RaftClient;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::{Code, Status};

use super::gather::LastStreams;
use super::{MESSAGE_ITEMS_MAX, WINDOW_APPENDS, Window, window_bytes};
use crate::runtime;

/// The target size of a message, in bytes. A larger append is sent in a message of its own.
pub(super) const MESSAGE_BYTES_TARGET: usize = 512 * 1024;
/// The maximum number of queued appends above [`MESSAGE_BYTES_TARGET`], so that groups that are catching up
/// take turns.
const LARGE_WAITING_MAX: usize = 2;

type AppendResult = Result<v1::AppendResponse, Status>;

/// An attempt to open the call, or its outcome. All streams that open meanwhile share the attempt.
type Opening = futures::future::Shared<BoxFuture<'static, Result<Call, Status>>>;

/// Opens the call to one peer when it is first needed, and reopens it after it has ended.
pub(crate) struct Multiplexer {
    client: RaftClient,
    opening: Mutex<Option<Opening>>,
}

impl Multiplexer {
    pub(crate) fn new(client: RaftClient) -> Self {
        Self { client, opening: Mutex::default() }
    }

    /// Returns the open call. If there is none, opens one, which the peer must accept within `timeout`.
    ///
    /// # Errors
    /// The errors of opening the call; `UNIMPLEMENTED` from an older node.
    pub(crate) fn call(&self, timeout: Duration) -> Opening {
        let mut current = self.opening.lock();
        let is_usable = |outcome: &Result<Call, Status>| {
            outcome.as_ref().is_ok_and(|call| !call.shared.ended.is_cancelled())
        };
        if let Some(opening) = current.as_ref().filter(|opening| opening.peek().is_none_or(is_usable)) {
            return opening.clone();
        }
        let mut client = self.client.clone();
        let opening = async move {
            let call = Call::new();
            let accepted = tokio::time::timeout(timeout, client.replicate(call.requests())).await;
            let accepted = accepted.map_err(|_| Status::deadline_exceeded("the peer is silent"))?;
            call.read(accepted?.into_inner());
            Ok(call)
        };
        current.insert(opening.boxed().shared()).clone()
    }
}

/// A handle to one call. The call ends when it fails, or when its last handle is dropped.
#[derive(Clone)]
pub(crate) struct Call {
    shared: Arc<Shared>,
    _end: Arc<DropGuard>,
}

struct Shared {
    state: Mutex<State>,
    /// Notified when an item is queued.
    ready: Notify,
    large_permits: Arc<Semaphore>,
    ended: CancellationToken,
}

#[derive(Default)]
struct State {
    /// The items of all streams that have not been sent yet.
    waiting: VecDeque<WaitingItem>,
    /// The channel for the responses of each open stream.
    streams: BTreeMap<u64, mpsc::Sender<AppendResult>>,
    next_stream: u64,
    /// Whether the last message was a large append.
    has_sent_large: bool,
}

struct WaitingItem {
    item: v1::ReplicateItem,
    bytes: usize,
    _permit: Option<OwnedSemaphorePermit>,
}

impl WaitingItem {
    fn without_append(item: v1::ReplicateItem) -> Self {
        Self { item, bytes: 0, _permit: None }
    }
}

impl Call {
    pub(super) fn new() -> Self {
        let ended = CancellationToken::new();
        let end = Arc::new(ended.clone().drop_guard());
        let large_permits = Arc::new(Semaphore::new(LARGE_WAITING_MAX));
        let shared = Shared { state: Mutex::default(), ready: Notify::new(), large_permits, ended };
        Self { shared: Arc::new(shared), _end: end }
    }

    /// The stream of request messages to the peer.
    pub(super) fn requests(&self) -> impl Stream<Item = v1::ReplicateRequest> + Send + use<> {
        let state = (Arc::clone(&self.shared), LastStreams::default());
        let requests = stream::unfold(state, async |(shared, last)| {
            last.gather(shared.first_waiting().await).await;
            let items = shared.state.lock().take_items();
            let last = LastStreams::of(items.iter().map(|item| item.stream));
            Some((v1::ReplicateRequest { items }, (shared, last)))
        });
        requests.take_until(self.shared.ended.clone().cancelled_owned())
    }

    /// Spawns the task that routes the peer's responses to their streams. When the call fails, it fails all
    /// streams.
    pub(super) fn read<R>(&self, mut responses: R)
    where
        R: Stream<Item = Result<v1::ReplicateResponse, Status>> + Send + Unpin + 'static,
    {
        let shared = Arc::clone(&self.shared);
        runtime::spawn(async move {
            let failure = shared.ended.run_until_cancelled(async {
                loop {
                    match responses.next().await {
                        Some(Ok(response)) => shared.state.lock().dispatch(response),
                        Some(Err(status)) => return status,
                        None => return Status::unavailable("the peer ended the call"),
                    }
                }
            });
            let Some(failure) = failure.await else { return };
            let mut state = shared.state.lock();
            // Cancel under the lock, so that a stream that opens concurrently cannot miss the end.
            shared.ended.cancel();
            state.waiting.clear();
            for responses in std::mem::take(&mut state.streams).into_values() {
                // If the channel is full, the stream learns of the end when the channel closes.
                let _ = responses.try_send(Err(failure.clone()));
            }
        });
    }

    /// Opens a stream that sends `appends`, and returns their responses. Appends are sent only while the
    /// responses are polled. The result ends after the response to the last append, or after an error.
    pub(crate) fn open(
        self,
        peer: v1::Peer,
        appends: impl Stream<Item = v1::Append> + Send + 'static,
    ) -> BoxStream<'static, AppendResult> {
        // Room for a full window of responses, plus the error that ends the call.
        let (sender, responses) = mpsc::channel(WINDOW_APPENDS + 1);
        let id = {
            let mut state = self.shared.state.lock();
            state.next_stream += 1;
            let id = state.next_stream;
            if !self.shared.ended.is_cancelled() {
                state.streams.insert(id, sender);
            }
            id
        };
        let opening = v1::ReplicateItem { stream: id, peer: Some(peer), ..Default::default() };
        self.shared.push(WaitingItem::without_append(opening));
        let permits = Arc::clone(&self.shared.large_permits);
        let items = appends.then(move |append| {
            let bytes = window_bytes(&append);
            let permits = (bytes > MESSAGE_BYTES_TARGET).then(|| Arc::clone(&permits));
            async move {
                let permit = match permits {
                    Some(permits) => permits.acquire_owned().await.ok(),
                    None => None,
                };
                let item = v1::ReplicateItem { stream: id, append: Some(append), ..Default::default() };
                WaitingItem { item, bytes, _permit: permit }
            }
        });
        let items = Some(items.boxed());
        let open = AppendStream { call: self, id, items, responses, window: Window::default() };
        stream::unfold(Some(open), async |open| {
            let mut open = open?;
            let response = open.next_response().await?;
            let open = response.is_ok().then_some(open);
            Some((response, open))
        })
        .boxed()
    }
}

impl Shared {
    fn push(&self, item: WaitingItem) {
        let mut state = self.state.lock();
        if !self.ended.is_cancelled() {
            state.waiting.push_back(item);
            self.ready.notify_one();
        }
    }

    /// Waits for an item, and returns its stream.
    async fn first_waiting(&self) -> u64 {
        loop {
            if let Some(first) = self.state.lock().waiting.front() {
                return first.item.stream;
            }
            self.ready.notified().await;
        }
    }
}

impl State {
    /// Takes the items of the next message: one large append, or the small items that are next in their
    /// streams. The two kinds alternate, so a small append waits for at most one large append of another
    /// group.
    fn take_items(&mut self) -> Vec<v1::ReplicateItem> {
        let is_large_next = self.waiting.front().is_some_and(|next| next.bytes > MESSAGE_BYTES_TARGET);
        let mut items = if is_large_next && !self.has_sent_large { Vec::new() } else { self.take_small() };
        self.has_sent_large = items.is_empty();
        if self.has_sent_large {
            items.extend(self.waiting.pop_front().map(|large| large.item));
        }
        items
    }

    /// Takes all queued items that fit into one message. Once an item is skipped, so are the later items of
    /// its stream, to keep them in order.
    fn take_small(&mut self) -> Vec<v1::ReplicateItem> {
        let mut items = Vec::new();
        let mut bytes = 0;
        let mut skipped_streams = BTreeSet::new();
        self.waiting.retain_mut(|next| {
            let fits = bytes + next.bytes <= MESSAGE_BYTES_TARGET && items.len() < MESSAGE_ITEMS_MAX;
            if !fits || skipped_streams.contains(&next.item.stream) {
                skipped_streams.insert(next.item.stream);
                return true;
            }
            bytes += next.bytes;
            items.push(std::mem::take(&mut next.item));
            false
        });
        items
    }

    /// Routes each response in a message to its stream.
    fn dispatch(&mut self, message: v1::ReplicateResponse) {
        for v1::ReplicateAnswer { stream, answer, code, why } in message.answers {
            // A stream that was dropped needs no response.
            let Some(responses) = self.streams.get(&stream) else { continue };
            let answer = answer.ok_or_else(|| Status::new(Code::from_i32(code), why));
            if responses.try_send(answer).is_err() {
                // The peer sent more responses than there were appends. Close the stream, which must not
                // continue after a missed response.
                self.streams.remove(&stream);
            }
        }
    }
}

/// One group's stream within a call.
struct AppendStream {
    call: Call,
    id: u64,
    /// The appends still to be sent, or `None` after the last one.
    items: Option<BoxStream<'static, WaitingItem>>,
    responses: mpsc::Receiver<AppendResult>,
    window: Window,
}

impl AppendStream {
    /// Queues appends while the window has room, until a response arrives. Returns `None` once all appends
    /// have been sent and acknowledged.
    async fn next_response(&mut self) -> Option<AppendResult> {
        while self.items.is_some() || !self.window.is_empty() {
            let items = self.items.as_mut().filter(|_| self.window.has_room());
            let next_item = OptionFuture::from(items.map(|items| items.next()));
            tokio::select! {
                biased;
                response = self.responses.recv() => {
                    self.window.release();
                    return Some(response.unwrap_or_else(|| Err(Status::unavailable("the call has ended"))));
                }
                Some(item) = next_item => match item {
                    Some(item) => {
                        self.window.add(item.bytes);
                        self.call.shared.push(item);
                    }
                    None => self.items = None,
                },
            }
        }
        None
    }
}

impl Drop for AppendStream {
    /// Removes the stream's unsent items, so that nothing accumulates if streams are reopened repeatedly
    /// while the peer reads nothing. Tells the peer of the end only if the stream's opening was sent.
    fn drop(&mut self) {
        let mut was_opened_on_peer = true;
        {
            let mut state = self.call.shared.state.lock();
            state.streams.remove(&self.id);
            state.waiting.retain(|waiting| {
                let is_own = waiting.item.stream == self.id;
                was_opened_on_peer &= !(is_own && waiting.item.peer.is_some());
                !is_own
            });
        }
        if was_opened_on_peer {
            let end = v1::ReplicateItem { stream: self.id, end: true, ..Default::default() };
            self.call.shared.push(WaitingItem::without_append(end));
        }
    }
}
