//! The commands of one stream: queued in order, answered in order, a bounded number at a time.
//!
//! Invariant: the batcher gets the commands in the order of the stream. After one that it refused, it gets
//! none.

use std::collections::VecDeque;
use std::future::{Future as _, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use phalanx_state_machine::command::Command;
use phalanx_state_machine::reply::Reply;
use tokio::time::Instant;

use super::limits::{STREAM_CAPACITY_DEADLINE, STREAM_COMMANDS_MAX, STREAM_WRITE_DEADLINE};
use crate::replica::batcher::{Batcher, PendingReply, Reservation, Urgency, WriteError};

/// The commands of one stream. A tag of type `T` comes back with each reply.
pub struct Pipeline<T> {
    batcher: Arc<Batcher>,
    staged: VecDeque<(T, Urgency, Command)>,
    reserving: Option<BoxFuture<'static, Result<Reservation, WriteError>>>,
    in_flight: VecDeque<(T, SubmitOutcome)>,
    is_closed: bool,
}

enum SubmitOutcome {
    Queued(PendingReply),
    Refused(WriteError),
}

impl<T> Pipeline<T> {
    /// A pipeline without commands.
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

    /// Whether another frame may be read: all commands of the last one were submitted.
    pub fn takes_more(&self) -> bool {
        self.staged.is_empty() && self.in_flight.len() < STREAM_COMMANDS_MAX
    }

    /// Adds a command. It is submitted at once if the batcher has capacity, so that the stream's next frame
    /// may be read; otherwise by [`Pipeline::next`].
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

    /// The next reply, in the order of the commands. Submits staged commands meanwhile. Waits forever if no
    /// command waits for its reply. Cancel safe.
    pub async fn next(&mut self) -> (T, Result<Reply, WriteError>) {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    /// The next reply, if it is there.
    pub fn try_next(&mut self) -> Option<(T, Result<Reply, WriteError>)> {
        let answer = match &mut self.in_flight.front_mut()?.1 {
            SubmitOutcome::Queued(pending_reply) => pending_reply.try_take()?,
            SubmitOutcome::Refused(error) => Err(error.clone()),
        };
        self.in_flight.pop_front().map(|(tag, _)| (tag, answer))
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<(T, Result<Reply, WriteError>)> {
        self.submit_staged(cx);
        let Some((_, submitted)) = self.in_flight.front_mut() else { return Poll::Pending };
        let answer = match submitted {
            SubmitOutcome::Queued(pending_reply) => match Pin::new(pending_reply).poll(cx) {
                Poll::Ready(answer) => answer,
                Poll::Pending => return Poll::Pending,
            },
            SubmitOutcome::Refused(error) => Err(error.clone()),
        };
        let (tag, _) = self.in_flight.pop_front().expect("the front was just looked at");
        Poll::Ready((tag, answer))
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
                        let deadline = Instant::now() + STREAM_CAPACITY_DEADLINE;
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
        let deadline = Instant::now() + STREAM_WRITE_DEADLINE;
        match reservation
            .and_then(|reservation| self.batcher.enqueue_reserved(reservation, command, urgency, deadline))
        {
            Ok(pending_reply) => self.in_flight.push_back((tag, SubmitOutcome::Queued(pending_reply))),
            Err(error) => {
                self.in_flight.push_back((tag, SubmitOutcome::Refused(error)));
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

    /// Takes every entry and never answers.
    struct UnresponsiveLog;

    impl Log for UnresponsiveLog {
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
