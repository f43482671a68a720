//! Message selectors: on the leader, finds the messages that match a consumer's filter (ADR 0064).
//!
//! The state machine does not evaluate selectors. Instead, streams and calls submit *searches* to a task for
//! their queue. The task reads the messages, remembers the matches, and has them leased by sequence.
//!
//! A queue has a task only while selectors are used on it. All of the task's state is a cache: a new leader
//! reads the messages again. Invariant: nothing is proposed while no message can be delivered or pulled.

mod id_index;
mod page;
mod round;
mod scans;
mod task;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use phalanx_state_machine::command::GroupMode;
use phalanx_state_machine::ids::{Id128, QueueUid, RaftGroupId, Sequence};
use phalanx_state_machine::machine::Selector;
use tokio::sync::{mpsc, oneshot};
use tonic::Status;

use super::Replica;
use super::dispatch::{Dispatcher, REGISTRATIONS_MAX};
use crate::{platform, status};

/// Maximum number of searches on one queue: enough for all its streams, their drains, and as many unary
/// calls.
const SEARCHES_MAX: usize = 3 * REGISTRATIONS_MAX;

/// The selector tasks of this node.
#[derive(Default)]
pub(super) struct SelectorTasks {
    /// The channel to the task of each queue that has one.
    inboxes: Mutex<BTreeMap<(RaftGroupId, QueueUid), mpsc::Sender<Search>>>,
    /// Total number of entries in the id indexes of all tasks.
    indexed_ids: Arc<AtomicUsize>,
}

/// What a search is for.
#[derive(Clone, Copy)]
pub(crate) enum SearchKind {
    /// Keeps leasing matches to an attached stream. It ends only with an error.
    Stream { consumer: Id128, incarnation: u64 },
    /// Completes when the stream has no room, or no match is ready for it.
    Drain { consumer: Id128, incarnation: u64 },
    /// Finds the messages that a unary receive may lease next. With `waits`, it completes only when there is
    /// at least one.
    Receive { consumer: Id128, mode: GroupMode, count_max: usize, waits: bool },
    /// Lists matches in any state, in order of sequence.
    List { from: Sequence, count_max: usize },
}

/// The result of a search.
#[derive(Default)]
pub(crate) struct Found {
    pub(crate) sequences: Vec<Sequence>,
    /// Reserves the messages: no other search finds them while this is alive. Keep it until they are leased.
    _claim: Option<oneshot::Sender<()>>,
}

/// A search in progress. Dropping it cancels the search.
pub(crate) type PendingSearch = BoxFuture<'static, Result<Found, Status>>;

/// A search as the task holds it.
struct Search {
    selector: Arc<Selector>,
    kind: SearchKind,
    /// The end of the queue when the search began. The search is complete once all earlier messages are
    /// examined.
    goal: Option<Sequence>,
    /// The channel for the result. `None` once the result is sent.
    result_sender: Option<oneshot::Sender<Result<Found, Status>>>,
}

impl Search {
    fn is_open(&self) -> bool {
        self.result_sender.as_ref().is_some_and(|result_sender| !result_sender.is_closed())
    }

    fn finish(&mut self, result: Result<Found, Status>) {
        // The send fails if the search was cancelled.
        let _ = self.result_sender.take().map(|result_sender| result_sender.send(result));
    }
}

impl Dispatcher {
    /// Starts a search immediately, and spawns the queue's task if it has none. The search fails with
    /// `NOT_LEADER` when this node stops serving the queue.
    pub(crate) fn search(
        self: &Arc<Self>,
        replica: &Arc<Replica>,
        uid: QueueUid,
        selector: &Arc<Selector>,
        kind: SearchKind,
    ) -> PendingSearch {
        let (result_sender, result) = oneshot::channel();
        let search =
            Search { selector: Arc::clone(selector), kind, goal: None, result_sender: Some(result_sender) };
        let mut inboxes = self.selectors.inboxes.lock();
        let mut new_inbox = None;
        let inbox = inboxes.entry((replica.id(), uid)).or_insert_with(|| {
            let (sender, receiver) = mpsc::channel(SEARCHES_MAX);
            new_inbox = Some(receiver);
            sender
        });
        if let Err(send_error) = inbox.try_send(search) {
            send_error.into_inner().finish(Err(too_many()));
        }
        drop(inboxes);
        if let Some(inbox) = new_inbox {
            platform::spawn(task::run(Arc::clone(self), Arc::clone(replica), uid, inbox));
        }
        let replica = Arc::clone(replica);
        Box::pin(async move { result.await.unwrap_or_else(|_| Err(replica.not_leader())) })
    }
}

fn too_many() -> Status {
    status::overloaded("too many selectors on one queue", status::RETRY_OVERLOAD)
}

/// The error for a selector on a fair queue.
pub(crate) fn fair_queue() -> Status {
    status::invalid("selector", "is not supported on a fair queue, which delivers in turn")
}
