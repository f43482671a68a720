//! The leader's side: one call to a peer, and the append streams within it.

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

/// A message takes no further item beyond this size, bytes. An append that is larger goes alone.
pub(super) const MESSAGE_BYTES_TARGET: usize = 512 * 1024;
/// Most appends larger than that which wait to be sent. Groups that catch up take turns.
const LARGE_WAITING_MAX: usize = 2;

type Answer = Result<v1::AppendResponse, Status>;

/// A call that is being made, or its outcome. All streams that open meanwhile share it.
type Opening = futures::future::Shared<BoxFuture<'static, Result<Call, Status>>>;

/// Makes the call to one peer when it is first needed, and again after it has ended.
pub(crate) struct Multiplexer {
    client: RaftClient,
    opening: Mutex<Option<Opening>>,
}

impl Multiplexer {
    pub(crate) fn new(client: RaftClient) -> Self {
        Self { client, opening: Mutex::default() }
    }

    /// The open call. If there is none, the peer has `timeout` to accept one.
    ///
    /// # Errors
    /// Those of making the call; `UNIMPLEMENTED` from a node that does not know it.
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

/// One call. It ends when it fails, or with its last clone.
#[derive(Clone)]
pub(crate) struct Call {
    shared: Arc<Shared>,
    _end: Arc<DropGuard>,
}

struct Shared {
    state: Mutex<State>,
    /// Notified when an item waits.
    ready: Notify,
    large_permits: Arc<Semaphore>,
    ended: CancellationToken,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<WaitingItem>,
    /// Where the answers of each open stream go.
    streams: BTreeMap<u64, mpsc::Sender<Answer>>,
    next_stream: u64,
    /// The last message was a large append.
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

    /// The messages to the peer.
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

    /// Starts the task that passes the peer's answers to their streams.
    pub(super) fn read<R>(&self, mut responses: R)
    where
        R: Stream<Item = Result<v1::ReplicateResponse, Status>> + Send + Unpin + 'static,
    {
        let shared = Arc::clone(&self.shared);
        runtime::spawn(async move {
            let failure = shared.ended.run_until_cancelled(async {
                loop {
                    match responses.next().await {
                        Some(Ok(response)) => shared.state.lock().pass_on(response),
                        Some(Err(status)) => return status,
                        None => return Status::unavailable("the peer ended the call"),
                    }
                }
            });
            let Some(failure) = failure.await else { return };
            let mut state = shared.state.lock();
            // Under the lock, so that no stream opens unnoticed afterwards.
            shared.ended.cancel();
            state.waiting.clear();
            for answers in std::mem::take(&mut state.streams).into_values() {
                // A stream without room for this learns of the end by its closed channel.
                let _ = answers.try_send(Err(failure.clone()));
            }
        });
    }

    /// Opens a stream that sends `appends`, and returns their answers. Appends are sent only while the
    /// answers are polled. The answers end with the one to the last append, or with an error.
    pub(crate) fn open(
        self,
        peer: v1::Peer,
        appends: impl Stream<Item = v1::Append> + Send + 'static,
    ) -> BoxStream<'static, Answer> {
        let (sender, answers) = mpsc::channel(WINDOW_APPENDS + 1);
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
        let open = AppendStream { call: self, id, items, answers, window: Window::default() };
        stream::unfold(Some(open), async |open| {
            let mut open = open?;
            let answer = open.next_answer().await?;
            let open = answer.is_ok().then_some(open);
            Some((answer, open))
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
    /// The items of the next message: a large append, or the small items that are next in their streams. The
    /// two take turns, so a small append waits for at most one large one of another group.
    fn take_items(&mut self) -> Vec<v1::ReplicateItem> {
        let is_large_next = self.waiting.front().is_some_and(|next| next.bytes > MESSAGE_BYTES_TARGET);
        let mut items = if is_large_next && !self.has_sent_large { Vec::new() } else { self.take_small() };
        self.has_sent_large = items.is_empty();
        if self.has_sent_large {
            items.extend(self.waiting.pop_front().map(|large| large.item));
        }
        items
    }

    fn take_small(&mut self) -> Vec<v1::ReplicateItem> {
        let (mut items, mut bytes, mut passed_over) = (Vec::new(), 0, BTreeSet::new());
        self.waiting.retain_mut(|next| {
            let fits = bytes + next.bytes <= MESSAGE_BYTES_TARGET && items.len() < MESSAGE_ITEMS_MAX;
            if !fits || passed_over.contains(&next.item.stream) {
                passed_over.insert(next.item.stream);
                return true;
            }
            bytes += next.bytes;
            items.push(std::mem::take(&mut next.item));
            false
        });
        items
    }

    fn pass_on(&mut self, response: v1::ReplicateResponse) {
        for v1::ReplicateAnswer { stream, answer, code, why } in response.answers {
            // A stream that was dropped needs no answer.
            let Some(answers) = self.streams.get(&stream) else { continue };
            let answer = answer.ok_or_else(|| Status::new(Code::from_i32(code), why));
            if answers.try_send(answer).is_err() {
                // There are more answers than appends. The stream must not go on after one that it missed.
                self.streams.remove(&stream);
            }
        }
    }
}

/// One group's stream within a call.
struct AppendStream {
    call: Call,
    id: u64,
    /// `None` after the last append.
    items: Option<BoxStream<'static, WaitingItem>>,
    answers: mpsc::Receiver<Answer>,
    window: Window,
}

impl AppendStream {
    /// Sends appends until an answer comes. `None`: all appends were sent and answered.
    async fn next_answer(&mut self) -> Option<Answer> {
        while self.items.is_some() || !self.window.is_empty() {
            let items = self.items.as_mut().filter(|_| self.window.has_room());
            let next_item = OptionFuture::from(items.map(|items| items.next()));
            tokio::select! {
                biased;
                answer = self.answers.recv() => {
                    self.window.release();
                    return Some(answer.unwrap_or_else(|| Err(Status::unavailable("the call has ended"))));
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
    /// Takes back what was not sent yet, so that streams which are opened again and again while the peer
    /// reads nothing leave nothing behind.
    fn drop(&mut self) {
        let mut is_known_there = true;
        {
            let mut state = self.call.shared.state.lock();
            state.streams.remove(&self.id);
            state.waiting.retain(|waiting| {
                let is_own = waiting.item.stream == self.id;
                is_known_there &= !(is_own && waiting.item.peer.is_some());
                !is_own
            });
        }
        if is_known_there {
            let end = v1::ReplicateItem { stream: self.id, end: true, ..Default::default() };
            self.call.shared.push(WaitingItem::without_append(end));
        }
    }
}
