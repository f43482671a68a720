//! Pipelines the commands of one client stream: many are in flight at a time, and their replies come back in
//! order.
//!
//! A command is first *staged*, until the batcher has capacity for it, and then *in flight*, until its reply
//! is taken. While a command is staged or too many are in flight, [`Pipeline::takes_more`] is false and the
//! stream is not read. That is the back-pressure on the client.
//!
//! Invariant: the batcher gets the commands in the order of the stream. Once it has rejected one, it gets no
//! further command, so that none overtakes the rejected one.

use std::collections::VecDeque;
use std::future::{Future as _, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use phalanx_state_machine::command::Command;
use phalanx_state_machine::reply::Reply;

use super::limits::{STREAM_CAPACITY_DEADLINE, STREAM_COMMANDS_MAX, STREAM_WRITE_DEADLINE};
use crate::replica::batcher::{Batcher, PendingReply, Reservation, Urgency, WriteError};

/// The outstanding commands of one stream. Each has a tag of type `T`, which is returned with its reply.
pub struct Pipeline<T> {
    batcher: Arc<Batcher>,
    /// Commands that have not been submitted to the batcher yet.
    staged: VecDeque<(T, Urgency, Command)>,
    /// The wait for capacity for the first staged command.
    reserving: Option<BoxFuture<'static, Result<Reservation, WriteError>>>,
    /// Submitted commands whose replies have not been taken, oldest first.
    in_flight: VecDeque<(T, SubmitOutcome)>,
    /// Whether the batcher has rejected a command. Later commands are dropped.
    is_closed: bool,
}

/// The result of a submit. A rejection waits in line too, so that it is reported after the earlier replies.
enum SubmitOutcome {
    Queued(PendingReply),
    Rejected(WriteError),
}

impl<T> Pipeline<T> {
    /// Creates an empty pipeline in front of `batcher`.
    pub fn new(batcher: Arc<Batcher>) -> Self {
        Self {
            batcher,
            staged: VecDeque::new(),
            reserving: None,
            in_flight: VecDeque::new(),
            is_closed: false,
        }
    }

    /// Whether no command waits for its reply.
    pub fn is_empty(&self) -> bool {
        self.staged.is_empty() && self.in_flight.is_empty()
    }

    /// Whether the stream's next frame may be read: all commands so far were submitted, and there is room for
    /// another in flight.
    pub fn takes_more(&self) -> bool {
        self.staged.is_empty() && self.in_flight.len() < STREAM_COMMANDS_MAX
    }

    /// Adds a command. If the batcher has capacity, it is submitted immediately, so that the stream's next
    /// frame may be read. Otherwise [`Pipeline::next`] submits it later.
    pub fn push(&mut self, tag: T, urgency: Urgency, command: Command) {
        if self.is_closed {
            return;
        }
        self.staged.push_back((tag, urgency, command));
        while self.reserving.is_none()
            && self.in_flight.len() < STREAM_COMMANDS_MAX
            && let Some((_, _, command)) = self.staged.front()
            && let Some(reservation) = self.batcher.try_reserve(command)
        {
            self.submit_next(Ok(reservation));
        }
    }

    /// Waits for the next reply, in the order of the commands, and submits staged commands meanwhile. Waits
    /// forever if the pipeline is empty. Cancel safe.
    pub async fn next(&mut self) -> (T, Result<Reply, WriteError>) {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    /// Takes the next reply without waiting, if it has arrived.
    pub fn try_next(&mut self) -> Option<(T, Result<Reply, WriteError>)> {
        let result = match &mut self.in_flight.front_mut()?.1 {
            SubmitOutcome::Queued(pending_reply) => pending_reply.try_take()?,
            SubmitOutcome::Rejected(error) => Err(error.clone()),
        };
        self.in_flight.pop_front().map(|(tag, _)| (tag, result))
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<(T, Result<Reply, WriteError>)> {
        self.submit_staged(cx);
        let Some((_, submitted)) = self.in_flight.front_mut() else { return Poll::Pending };
        let result = match submitted {
            SubmitOutcome::Queued(pending_reply) => match Pin::new(pending_reply).poll(cx) {
                Poll::Ready(result) => result,
                Poll::Pending => return Poll::Pending,
            },
            SubmitOutcome::Rejected(error) => Err(error.clone()),
        };
        let (tag, _) = self.in_flight.pop_front().expect("the front was just looked at");
        Poll::Ready((tag, result))
    }

    /// Submits staged commands while the batcher has capacity.
    fn submit_staged(&mut self, cx: &mut Context<'_>) {
        while self.in_flight.len() < STREAM_COMMANDS_MAX
            && let Some((_, _, command)) = self.staged.front()
        {
            let reservation = match &mut self.reserving {
                Some(reserving) => match reserving.as_mut().poll(cx) {
                    Poll::Ready(reservation) => reservation,
                    Poll::Pending => return,
                },
                None => match self.batcher.try_reserve(command) {
                    Some(reservation) => Ok(reservation),
                    None => {
                        let deadline = self.batcher.deadline_after(STREAM_CAPACITY_DEADLINE);
                        // The next iteration polls the new future, which registers the waker.
                        self.reserving = Some(Box::pin(self.batcher.reserve(command, deadline)));
                        continue;
                    }
                },
            };
            self.reserving = None;
            self.submit_next(reservation);
        }
    }

    /// Submits the first staged command with the capacity that was reserved for it.
    fn submit_next(&mut self, reservation: Result<Reservation, WriteError>) {
        let (tag, urgency, command) = self.staged.pop_front().expect("the caller looked at the front");
        let deadline = self.batcher.deadline_after(STREAM_WRITE_DEADLINE);
        match reservation
            .and_then(|reservation| self.batcher.enqueue_reserved(reservation, command, urgency, deadline))
        {
            Ok(pending_reply) => self.in_flight.push_back((tag, SubmitOutcome::Queued(pending_reply))),
            Err(error) => {
                self.in_flight.push_back((tag, SubmitOutcome::Rejected(error)));
                self.staged.clear();
                self.is_closed = true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt as _;
    use phalanx_state_machine::command::{Batch, CommandKind, Tick};
    use phalanx_state_machine::ids::{NodeId, RaftGroupId};
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::platform::clock::{MachineClock, SystemClock};
    use crate::replica::batcher::{Backlog, Log, Proposal};

    /// A log that accepts every entry and never completes it.
    struct UnresponsiveLog;

    impl Log for UnresponsiveLog {
        fn pace(&self) -> phalanx_raft::Pace {
            phalanx_raft::Pace::default()
        }

        fn group(&self) -> RaftGroupId {
            1
        }

        fn leader(&self) -> Option<NodeId> {
            None
        }

        fn backlog(&self, _: u64) -> Option<Backlog> {
            None
        }

        fn wait_after(&self, _: usize) -> Duration {
            Duration::ZERO
        }

        fn propose(&self, _: Batch, _: u64) -> BoxFuture<'_, Result<Proposal, WriteError>> {
            let never: Proposal = futures::future::pending().boxed();
            futures::future::ready(Ok(never)).boxed()
        }
    }

    #[tokio::test]
    async fn next_frame_may_be_read_while_the_last_one_is_being_written() {
        let clock =
            Arc::new(MachineClock::new(Arc::new(SystemClock::default()), Arc::default(), Arc::default()));
        let batcher =
            Batcher::spawn(Arc::new(UnresponsiveLog), clock, Arc::default(), CancellationToken::new());
        batcher.open(1);
        let mut pipeline = Pipeline::new(batcher);
        for number in 0..STREAM_COMMANDS_MAX {
            assert!(pipeline.takes_more(), "after {number} commands");
            pipeline.push(number, Urgency::Now, Command::from(CommandKind::Tick(Tick {})));
        }
        assert!(!pipeline.takes_more(), "a stream has a bounded number of commands on their way");
    }
}
