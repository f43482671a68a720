//! Runs the selector search of a stream, and delays the stream's drains until they can be complete.
//!
//! A drain delivers what is available, and then gives up the remaining credit. In two cases the state machine
//! cannot know what is available:
//! - The stream has a selector, which only the leader evaluates.
//! - The consumer holds an ordering group of a subscription that has not pulled everything from its topic.
//!
//! Such a drain has three steps: grant the credit, wait for the search or the pull, and only then give up the
//! rest.

use futures::future::BoxFuture;
use phalanx_state_machine::command::Credit;
use tokio::time::Instant;
use tonic::Status;

use super::AttachRequest;
use super::session::ConsumeSession;
use crate::api::messages::pull_waiting;
use crate::replica::batcher::limits::COMMAND_DEADLINE;
use crate::replica::selectors::{PendingSearch, SearchKind};

/// The background work that a stream's selector or drain needs.
pub(super) struct StreamSelection<'a> {
    session: &'a ConsumeSession,
    /// The search that keeps leasing matches to the stream. `None` without a selector.
    search: Option<PendingSearch>,
    /// The search of a drain in progress, with the credit to drain.
    drain: Option<(PendingSearch, Credit)>,
    /// The pull of a drain in progress. It resolves to the credit to drain.
    pulling: Option<BoxFuture<'a, Result<Credit, Status>>>,
}

impl<'a> StreamSelection<'a> {
    pub(super) fn begin(session: &'a ConsumeSession) -> Self {
        let AttachRequest { consumer, incarnation, .. } = session.attach_request;
        Self {
            session,
            search: search(session, SearchKind::Stream { consumer, incarnation }),
            drain: None,
            pulling: None,
        }
    }

    /// Whether a drain must go through [`Self::begin_drain`].
    pub(super) fn delays_drain(&self) -> bool {
        let ConsumeSession { local, attach_request, .. } = self.session;
        let has_unpulled = || local.replica.group.read(|machine| machine.unpulled_count(local.uid)) > 0;
        self.search.is_some() || attach_request.held_group && has_unpulled()
    }

    /// Starts the search or the pull of a drain. Call it once the state machine has applied `credit`.
    pub(super) fn begin_drain(&mut self, credit: Credit) {
        let AttachRequest { consumer, incarnation, .. } = self.session.attach_request;
        self.drain = search(self.session, SearchKind::Drain { consumer, incarnation }).zip(Some(credit));
        if self.drain.is_none() {
            let pulled = pull_waiting(&self.session.local, Instant::now() + COMMAND_DEADLINE);
            self.pulling = Some(Box::pin(async move { pulled.await.map(|()| credit) }));
        }
    }

    /// Waits until the remaining credit of a drain can be given up. It also watches the stream's own search,
    /// so poll it even without a drain. After an error the stream must end. Cancel safe.
    pub(super) async fn drained(&mut self) -> Result<Credit, Status> {
        if let Some(pulling) = &mut self.pulling {
            let result = pulling.await;
            self.pulling = None;
            return result;
        }
        let Some(search) = &mut self.search else { return std::future::pending().await };
        // The stream's own search never completes normally, so any result ends the stream.
        let ended = || Err(self.session.local.replica.not_leader());
        let Some((drain, credit)) = &mut self.drain else { return search.await.and_then(|_| ended()) };
        let result = tokio::select! {
            biased;
            result = search => result.and_then(|_| ended()),
            result = drain => result.map(|_| *credit),
        };
        self.drain = None;
        result
    }
}

fn search(session: &ConsumeSession, kind: SearchKind) -> Option<PendingSearch> {
    let selector = session.attach_request.selector.as_ref()?;
    Some(session.state.dispatcher.search(&session.local.replica, session.local.uid, selector, kind))
}
