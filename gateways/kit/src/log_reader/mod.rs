//! Follows a topic from an offset, for one client. A reader has no state in the cluster.
//!
//! Invariant: a reader returns each retained message of its topic once and in order, and never one of a later
//! topic with the same name.

mod ends;
mod pages;

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use phalanx_client::{Error, FetchPage, FetchedMessage, LogBounds, Message};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::{MemoryPool, Reservation, is_transient};
pub use ends::LogEnds;
use pages::{PAGE_BYTES, ReadTopic};

/// What a message takes beyond its size, about, bytes.
const MESSAGE_OVERHEAD_BYTES: usize = 512;
/// How often a reader that waits checks that the topic is still the same.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How long a client may leave a page untouched while others wait for memory.
const STALL_MAX: Duration = Duration::from_secs(1);
/// Pause after a failure, or after a fetch that a stale end has caused.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Selects the messages that a client wants.
pub type Selector = Box<dyn Fn(&Message) -> bool + Send + Sync>;

/// Where a reader begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// At this offset. One outside the log counts as its nearer end.
    Offset(u64),
    /// At the newest message.
    Last,
    /// At the first message that was published at this time or later, in ms since the Unix epoch.
    Time(u64),
}

/// Reads in the background until it is dropped.
pub struct LogReader {
    shared: Arc<Shared>,
    _task: AbortOnDropHandle<()>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    client: AtomicWaker,
    /// The client has asked for messages.
    asked: Notify,
    /// The client has called [`LogReader::look_again`].
    doubted: Notify,
}

#[derive(Default)]
struct State {
    messages: VecDeque<FetchedMessage>,
    is_at_end: bool,
    /// The end that the reader knows is too old for its client.
    is_end_stale: bool,
    failure: Option<Error>,
}

struct Follower {
    ends: LogEnds,
    topic: ReadTopic,
    offset: u64,
    bounds: LogBounds,
    selector: Option<Selector>,
    memory: MemoryPool,
    shared: Arc<Shared>,
}

impl LogEnds {
    /// Begins to read the topic with this name and uid, in the gateway's name. A message that is published
    /// after this returns is never missed.
    ///
    /// # Errors
    /// The start could not be found.
    pub async fn read(
        &self,
        (name, uid): (&str, u64),
        start: Start,
        selector: Option<Selector>,
        memory: &MemoryPool,
    ) -> Result<LogReader, Error> {
        let log = self.own.log(name);
        let bounds = log.bounds().await?;
        let offset = match start {
            Start::Offset(0) => bounds.first_offset,
            // The first fetch finds what a client that resumes has missed.
            Start::Offset(offset) => offset.min(bounds.end_offset),
            Start::Last => {
                bounds.hidden_from.unwrap_or(bounds.end_offset).saturating_sub(1).max(bounds.first_offset)
            }
            Start::Time(time_ms) => {
                log.find_time(time_ms).await?.map_or(bounds.end_offset, |found| found.offset)
            }
        };
        let shared = Arc::new(Shared::default());
        let follower = Follower {
            ends: self.clone(),
            topic: ReadTopic { client: self.own.clone(), name: name.into(), uid },
            offset,
            bounds,
            selector,
            memory: memory.clone(),
            shared: Arc::clone(&shared),
        };
        Ok(LogReader { shared, _task: AbortOnDropHandle::new(tokio::spawn(follower.run())) })
    }
}

impl LogReader {
    /// Ready when there are messages to take. It wakes the task also when the reader reaches the end.
    ///
    /// # Errors
    /// Why no more will come: [`Error::is_queue_missing`] if the topic was deleted.
    pub fn poll_ready(&self, context: &Context<'_>) -> Poll<Result<(), Error>> {
        self.shared.client.register(context.waker());
        let state = self.shared.state.lock();
        match &state.failure {
            Some(error) => Poll::Ready(Err(error.clone())),
            None if state.messages.is_empty() => Poll::Pending,
            None => Poll::Ready(Ok(())),
        }
    }

    /// Whether the client has taken all that the log had at the last fetch.
    #[must_use]
    pub fn is_at_end(&self) -> bool {
        self.shared.state.lock().is_at_end
    }

    /// Makes [`Self::is_at_end`] false until the client has taken all that the log has now.
    pub fn look_again(&self) {
        let mut state = self.shared.state.lock();
        state.is_at_end = false;
        state.is_end_stale = true;
        self.shared.doubted.notify_one();
    }

    /// Takes the next message. Call it whenever the client has room, even if there is none: a reader that has
    /// given up its memory waits for that.
    #[must_use]
    pub fn take(&self) -> Option<FetchedMessage> {
        let mut state = self.shared.state.lock();
        let message = state.messages.pop_front();
        if state.messages.is_empty() {
            self.shared.asked.notify_one();
        }
        message
    }
}

impl Follower {
    async fn run(mut self) {
        loop {
            let is_expected = self.wait_for_messages().await;
            let offset_before = self.offset;
            let was_stale = std::mem::take(&mut self.shared.state.lock().is_end_stale);
            match self.pass_page(was_stale).await {
                Ok(()) if is_expected && self.offset == offset_before => sleep(RETRY_PAUSE).await,
                Ok(()) => {}
                Err(error) if is_transient(&error) => {
                    self.shared.state.lock().is_end_stale |= was_stale;
                    sleep(RETRY_PAUSE).await;
                }
                Err(error) => return self.change(|state| state.failure = Some(error)),
            }
        }
    }

    /// Also returns if the topic may be gone. `false`: only the time for a check has come.
    async fn wait_for_messages(&self) -> bool {
        if self.offset < self.bounds.end_offset {
            return true;
        }
        self.change(|state| state.is_at_end = !state.is_end_stale);
        if self.shared.state.lock().is_end_stale {
            return false;
        }
        let mut bounds = self.ends.follow(&self.topic.name, self.bounds);
        let grown = timeout(IDLE_CHECK_INTERVAL, bounds.wait_for(|now| now.end_offset > self.offset));
        tokio::select! {
            grown = grown => grown.is_ok(),
            () = self.shared.doubted.notified() => false,
        }
    }

    /// Fetches a page, and waits until the client has taken it.
    async fn pass_page(&mut self, needs_present_end: bool) -> Result<(), Error> {
        let log = self.ends.own.log(&self.topic.name);
        if needs_present_end {
            // Unlike a fetch, this read is linearizable.
            self.bounds = log.bounds().await?;
        }
        let (FetchPage { mut messages, next_offset, bounds, .. }, memory) = self.fetch().await?;
        if bounds.first_offset > self.offset {
            // Retention has overtaken the client. The books only lack the figure if this fails.
            let _ = log.report_unread(self.offset, bounds.first_offset).await;
        }
        // A shared fetch may have begun long ago, and a deposed leader may have answered it.
        if bounds.end_offset >= self.bounds.end_offset {
            self.bounds = bounds;
        }
        if next_offset <= self.offset {
            return Ok(());
        }
        self.offset = next_offset;
        messages.retain(|one| self.selector.as_ref().is_none_or(|selects| selects(&one.message)));
        self.change(|state| {
            state.messages = messages.into();
            state.is_at_end = false;
        });
        tokio::select! {
            unread = self.wait_until_taken(memory) => self.offset = unread.unwrap_or(self.offset),
            error = self.wait_for_deletion() => return Err(error),
        }
        Ok(())
    }

    async fn wait_for_deletion(&self) -> Error {
        loop {
            sleep(RETRY_PAUSE).await;
            let mut bounds = self.ends.follow(&self.topic.name, self.bounds);
            if let Err(error) = Box::pin(self.topic.check()).await
                && error.is_queue_missing()
            {
                return error;
            }
            // The channel closes when the log cannot be read.
            let _ = timeout(IDLE_CHECK_INTERVAL, bounds.wait_for(|_| false)).await;
        }
    }

    async fn fetch(&self) -> Result<(FetchPage, Reservation), Error> {
        let mut memory = self.memory.reserve(PAGE_BYTES).await;
        let page = self.ends.fetches.join(&self.topic, self.offset).await?;
        memory.resize(page.messages.iter().map(|one| one.message.size() + MESSAGE_OVERHEAD_BYTES).sum());
        Ok((page, memory))
    }

    /// Gives the rest of the page up if the client stalls while others wait for memory, and then returns
    /// its offset.
    async fn wait_until_taken(&self, memory: Reservation) -> Option<u64> {
        let mut last_offset = None;
        loop {
            let offset = self.shared.state.lock().messages.front()?.offset;
            if last_offset == Some(offset) && self.memory.is_contended() {
                let unread = std::mem::take(&mut self.shared.state.lock().messages).front()?.offset;
                drop(memory);
                self.shared.asked.notified().await;
                return Some(unread);
            }
            last_offset = timeout(STALL_MAX, self.shared.asked.notified()).await.err().map(|_| offset);
        }
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.shared.state.lock());
        self.shared.client.wake();
    }
}
