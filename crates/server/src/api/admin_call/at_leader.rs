//! Serves an administrative call on the right node: the catalog's leader, or the leader of a queue's shard. A
//! call that was forwarded to this node is never forwarded again.

use std::future::Future;
use std::sync::Arc;

use phalanx_proto::any_message::UnaryMessage;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{CommandKind, QueueKind};
use phalanx_state_machine::ids::{QueueUid, RaftGroupId};
use phalanx_state_machine::reply::Reply;
use tokio::time::Instant;
use tonic::{Response, Status};

use super::{AdminCall, submit};
use crate::api::messages::{QueueCall, serve_at_leader};
use crate::api::retry::{AttemptError, retry, time_left};
use crate::auth::authorize::Rule;
use crate::auth::caller::Caller;
use crate::net::any_call::{self, AnyAnswer, AnyRequest, LocalAnswer, Responding};
use crate::net::forward::{self, CallKind};
use crate::replica::{CATALOG, Replica};
use crate::routing::catalog_reader;
use crate::routing::node_state::NodeState;
use crate::routing::router::{self, Leader, LocalQueue};
use crate::status::{self, Reason};

/// Which queue a call expects under its name, since a name can be reused after a deletion.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::api) enum ExpectedQueue {
    /// Whichever queue has the name now.
    Any,
    /// The queue with this uid, or any for 0. This keeps a delayed duplicate of a call from reaching a later
    /// queue with the same name.
    Uid(QueueUid),
    /// Any queue of this kind.
    Kind(QueueKind),
}

impl ExpectedQueue {
    fn check(self, entry: QueueEntry) -> Result<QueueEntry, Status> {
        let is_expected = match self {
            ExpectedQueue::Any | ExpectedQueue::Uid(0) => true,
            ExpectedQueue::Uid(uid) => entry.uid == uid,
            ExpectedQueue::Kind(kind) => entry.kind() == kind,
        };
        match self {
            _ if is_expected => Ok(entry),
            ExpectedQueue::Kind(QueueKind::Topic) => {
                Err(status::topic_not_found(&entry.namespace, &entry.name))
            }
            _ => Err(status::queue_not_found(&entry.namespace, &entry.name)),
        }
    }
}

impl<Q: UnaryMessage> AdminCall<'_, Q> {
    /// Serves the call with a linearizable read on the catalog's leader.
    pub(in crate::api) async fn read_catalog<A: UnaryMessage>(
        &self,
        read: impl Fn(Arc<Replica>) -> Result<A, Status> + Sync,
    ) -> Result<Response<A>, Status> {
        let read = &read;
        let serve = |replica: Arc<Replica>| async move {
            catalog_reader::linearize(&replica, time_left(self.deadline)).await?;
            read(replica)
        };
        self.at_catalog(CallKind::Read, serve).await
    }

    /// Serves the call with a linearizable read on the leader of a queue's shard.
    pub(in crate::api) async fn read_queue<A, F>(
        &self,
        name: &str,
        expected: ExpectedQueue,
        read: impl Fn(Arc<Replica>, QueueEntry) -> F + Sync,
    ) -> Result<Response<A>, Status>
    where
        A: UnaryMessage,
        F: Future<Output = Result<A, Status>> + Send,
    {
        let read = &read;
        let serve = |replica: Arc<Replica>, entry| async move {
            catalog_reader::linearize(&replica, time_left(self.deadline)).await?;
            read(replica, entry).await
        };
        self.at_queue(name, expected, CallKind::Read, serve).await
    }

    /// Applies a command on a queue's shard. `answer` converts the reply to the response, and returns an
    /// unexpected reply as its error.
    pub(in crate::api) async fn change_queue<A: UnaryMessage>(
        &self,
        name: &str,
        expected: ExpectedQueue,
        command: impl Fn(QueueUid) -> Result<CommandKind, Status> + Sync,
        answer: fn(Reply) -> Result<A, Reply>,
    ) -> Result<Response<A>, Status> {
        let serve = |replica: Arc<Replica>, entry: QueueEntry| {
            let command = command(entry.uid);
            async move {
                let reply = submit(&replica, self.deadline, command?).await?;
                answer(reply).map_err(status::unexpected_reply)
            }
        };
        self.at_queue(name, expected, CallKind::Write, serve).await
    }

    /// Calls `serve` if this node leads the catalog, or forwards the call. `kind` says whether the call
    /// writes.
    pub(in crate::api) fn at_catalog<'a, A, F>(
        &'a self,
        kind: CallKind,
        serve: impl Fn(Arc<Replica>) -> F + Send + Sync + 'a,
    ) -> Responding<'a, A>
    where
        A: UnaryMessage,
        F: Future<Output = Result<A, Status>> + Send + 'a,
    {
        Box::pin(async move {
            let serve = |replica| any_call::erase(serve(replica));
            Ok(any_call::restore(self.to_any::<A>(kind).at_catalog(&serve).await?))
        })
    }

    /// Like [`Self::at_catalog`], for the shard of a queue. Each attempt looks the queue up at the catalog's
    /// leader.
    pub(in crate::api) fn at_queue<'a, A, F>(
        &'a self,
        name: &'a str,
        expected: ExpectedQueue,
        kind: CallKind,
        serve: impl Fn(Arc<Replica>, QueueEntry) -> F + Send + Sync + 'a,
    ) -> Responding<'a, A>
    where
        A: UnaryMessage,
        F: Future<Output = Result<A, Status>> + Send + 'a,
    {
        Box::pin(async move {
            let serve = |replica, entry| any_call::erase(serve(replica, entry));
            Ok(any_call::restore(self.to_any::<A>(kind).at_queue(name, expected, &serve).await?))
        })
    }

    /// Like [`Self::at_queue`], but finds the queue in this node's copy of the catalog, as a send does.
    pub(in crate::api) fn at_known_queue<'a, A, F>(
        &'a self,
        queue: &'a str,
        kind: CallKind,
        serve: impl Fn(LocalQueue) -> F + Send + Sync + 'a,
    ) -> Responding<'a, A>
    where
        A: UnaryMessage,
        F: Future<Output = Result<A, Status>> + Send + 'a,
    {
        let Self { state, ref caller, ref namespace, deadline, rule, ref request } = *self;
        serve_at_leader(QueueCall { state, caller, rule, namespace, queue, deadline, kind }, request, serve)
    }

    fn to_any<A: UnaryMessage>(&self, kind: CallKind) -> AnyCall<'_> {
        let Self { state, ref caller, ref namespace, deadline, rule, ref request } = *self;
        AnyCall { state, caller, rule, namespace, deadline, kind, request: AnyRequest::new::<A>(request) }
    }
}

/// An [`AdminCall`] whose message types are erased, so that its routing is compiled only once.
struct AnyCall<'a> {
    state: &'a NodeState,
    caller: &'a Caller,
    rule: &'a Rule,
    namespace: &'a str,
    deadline: Instant,
    kind: CallKind,
    request: AnyRequest<'a>,
}

impl AnyCall<'_> {
    async fn at_catalog<'a>(
        &self,
        serve: &(dyn Fn(Arc<Replica>) -> LocalAnswer<'a> + Sync),
    ) -> Result<Response<AnyAnswer>, Status> {
        let attempt = || async { self.serve_or_forward(CATALOG, serve).await.map_err(AttemptError::from) };
        retry(self.state, self.caller, self.deadline, attempt).await
    }

    async fn at_queue<'a>(
        &self,
        name: &str,
        expected: ExpectedQueue,
        serve: &(dyn Fn(Arc<Replica>, QueueEntry) -> LocalAnswer<'a> + Sync),
    ) -> Result<Response<AnyAnswer>, Status> {
        let is_new = self.state.is_allowed_without_row(self.caller, self.rule, self.namespace, name);
        let attempt = || async {
            let entry = if is_new {
                let entry = router::find_new_queue(self.state, self.namespace, name).await?;
                self.state.admit_again(self.caller, self.rule, self.namespace, name)?;
                entry
            } else {
                router::find_queue_at_leader(self.state, self.namespace, name).await?
            };
            let entry = if entry.is_partitioned() { expected.check(entry)? } else { entry };
            router::check_has_one_shard(&entry)?;
            let group = entry.group;
            let uid = entry.uid;
            let serve_expected = |replica: Arc<Replica>| async move {
                let answer = serve(Arc::clone(&replica), expected.check(entry)?).await;
                // The queue was moved to another shard after it was looked up.
                let has_moved = |error: &Status| {
                    status::has_reason(error, Reason::QueueGone)
                        && replica.group.read(|machine| machine.is_closed_or_moved(uid))
                };
                answer
                    .map_err(|error| if has_moved(&error) { status::not_leader(group, None) } else { error })
            };
            self.serve_or_forward(group, serve_expected).await.map_err(AttemptError::from)
        };
        retry(self.state, self.caller, self.deadline, attempt).await
    }

    async fn serve_or_forward<F: Future<Output = Result<AnyAnswer, Status>>>(
        &self,
        group: RaftGroupId,
        serve: impl FnOnce(Arc<Replica>) -> F,
    ) -> Result<Response<AnyAnswer>, Status> {
        match router::find_leader(self.state, self.caller, group).await? {
            Leader::Local(replica) => serve(replica).await.map(Response::new),
            Leader::Remote(remote) => {
                let limit = time_left(self.deadline);
                forward::any_unary(self.caller, &remote, self.rule, self.request, self.kind, limit).await
            }
        }
    }
}
