//! The batcher: group commit for one Raft group. All waiting commands go into the log as one entry.
//!
//! Each group that this node may lead has a batcher. Commands accumulate while earlier entries are being
//! written. As soon as the log has room, the next entry takes them. There is no fixed batching delay: an idle
//! log gets a command immediately, unless the command may linger (see [`Urgency`]) or the node is so busy
//! that its groups cut their entries together (see [`Pacer`]). Small commands go before sends, and sends
//! yield to starving consumers. Commands of one client stream keep their order.
//!
//! This file is the submitters' side: a command reserves memory (`admission`), waits in the inbox (`queue`),
//! and gets its reply through a [`PendingReply`]. The task in `run` builds the entries and proposes them.
//!
//! Invariants:
//! - Nothing is proposed outside the term that was passed to [`Batcher::open`].
//! - When the term ends, commands that were not proposed fail with `NotLeader`. The others get their reply
//!   from the log, or fail with [`WriteError::OutcomeUnknown`].
//! - Every command gets a reply or times out by its deadline.
//! - Memory is bounded by [`limits`]. Commands beyond the limit are rejected immediately; settles, deletes
//!   and ticks have a reserve.

pub mod limits;

mod admission;
mod error;
mod log;
mod open_receives;
mod pacer;
mod queue;
mod run;
mod starvation;
mod traffic;
mod yielding;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_state_machine::command::Command;
use phalanx_state_machine::ids::{Id128, RaftGroupId};
use phalanx_state_machine::reply::Reply;
use prost::Message as _;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::platform;
use crate::platform::clock::MachineClock;
use crate::status;
use admission::{Admission, AdmissionClass, AdmissionPermit};
use open_receives::OpenReceives;
use queue::{CommandResult, QueuedCommand, SubmitQueues, SubmitState};

pub use error::WriteError;
pub use log::{Backlog, Log, Proposal};
pub use pacer::Pacer;
pub use traffic::Traffic;

/// Whether a command may be delayed so that it shares a log entry with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// The command is proposed as soon as the log has room.
    Now,
    /// The command may wait for [`limits::LINGER`] to share an entry with other commands. Use this if the
    /// submitter gains nothing from an earlier reply: an entry costs every node a write, a sync and several
    /// messages, whatever its size.
    Linger,
}

/// Queues the commands of one group and writes them to its log.
pub struct Batcher {
    shared: Arc<Shared>,
}

/// The state that the submitters share with the batcher's task.
struct Shared {
    log: Arc<dyn Log>,
    pacer: Arc<Pacer>,
    admission: Admission,
    inbox: Mutex<Inbox>,
    /// Wakes the task when a command is queued.
    wake: Notify,
    traffic: Traffic,
    open_receives: Arc<OpenReceives>,
    /// Whether commands that add messages are rejected, because the disks are nearly full.
    rejects_messages: AtomicBool,
    /// The largest entry that the logs of all replicas accept, bytes.
    entry_bytes_max: AtomicUsize,
}

/// The waiting commands. One lock covers them and the state, so that no command is queued after a close.
struct Inbox {
    state: State,
    queues: SubmitQueues,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// This replica is not the leader. The batcher may be opened later.
    Closed,
    /// This replica is the leader of `term`, and accepts commands.
    Open { term: u64 },
    /// The task has ended. This state is final.
    Stopped,
}

impl Batcher {
    /// Creates a closed batcher in front of `log`, and spawns its task. Cancelling `stop` stops the batcher
    /// permanently.
    #[must_use]
    pub fn spawn(
        log: Arc<dyn Log>,
        clock: Arc<MachineClock>,
        pacer: Arc<Pacer>,
        stop: CancellationToken,
    ) -> Arc<Self> {
        let shared = Arc::new(Shared {
            log,
            pacer,
            admission: Admission::new(),
            inbox: Mutex::new(Inbox { state: State::Closed, queues: SubmitQueues::default() }),
            wake: Notify::new(),
            traffic: Traffic::default(),
            open_receives: Arc::default(),
            rejects_messages: AtomicBool::new(false),
            entry_bytes_max: AtomicUsize::new(usize::MAX),
        });
        platform::spawn(run::run(Arc::clone(&shared), clock, stop));
        Arc::new(Self { shared })
    }

    /// Starts accepting commands. Call it once this replica is the leader of `term` and has queued the term's
    /// first entry.
    pub fn open(&self, term: u64) {
        let mut inbox = self.shared.inbox.lock();
        if inbox.state != State::Stopped {
            inbox.state = State::Open { term };
        }
    }

    /// Stops accepting commands at the end of a term. Waiting commands fail with `NotLeader`.
    pub fn close(&self) {
        self.shared.close(State::Closed);
    }

    /// Sets whether commands that add messages are rejected for lack of disk space. Other commands are not
    /// affected.
    pub fn refuse_messages(&self, rejects: bool) {
        self.shared.rejects_messages.store(rejects, Ordering::Relaxed);
    }

    /// Sets the maximum size of an entry. Larger commands are rejected, because some replica could not store
    /// them.
    pub fn limit_entries(&self, bytes_max: usize) {
        self.shared.entry_bytes_max.store(bytes_max, Ordering::Relaxed);
    }

    /// Total size of the waiting commands, bytes.
    #[must_use]
    pub fn waiting_bytes(&self) -> usize {
        self.shared.inbox.lock().queues.bytes()
    }

    /// Whether a receive with this request id is queued, or is in the log and not yet applied.
    #[must_use]
    pub fn has_open_receive(&self, request: Id128) -> bool {
        self.shared.open_receives.contains(request)
    }

    /// The batcher's message counters and commit latencies.
    #[must_use]
    pub fn traffic(&self) -> &Traffic {
        &self.shared.traffic
    }

    /// The deadline of a command that may take `timeout` on a fast cluster.
    #[must_use]
    pub fn deadline_after(&self, timeout: Duration) -> Instant {
        Instant::now() + self.shared.log.pace().allow(timeout)
    }

    /// Submits a command and waits for its reply, for [`limits::COMMAND_DEADLINE`] on a fast cluster.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn submit(&self, command: Command) -> Result<Reply, WriteError> {
        self.enqueue(command, self.deadline_after(limits::COMMAND_DEADLINE))?.await
    }

    /// Submits a command and waits for its reply, with the given timeout.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn submit_within(&self, command: Command, timeout: Duration) -> Result<Reply, WriteError> {
        self.enqueue(command, Instant::now() + timeout)?.await
    }

    /// Queues a command, or rejects it immediately if too many are waiting. Sends and other commands have
    /// separate queues, so the commands of one caller keep their order only if all of them are sends, or none
    /// is.
    ///
    /// # Errors
    /// `NotLeader`, `Overloaded`, `NoSpace`, `TooLarge`, `Stopped`: nothing was written.
    pub fn enqueue(&self, command: Command, deadline: Instant) -> Result<PendingReply, WriteError> {
        self.shared.check_open()?;
        let reservation = self.try_reserve(&command).ok_or_else(|| self.shared.overloaded())?;
        self.shared.push(command, Urgency::Now, reservation, deadline)
    }

    /// Reserves space for `command` without waiting. Returns `None` if the budget is exhausted.
    #[must_use]
    pub fn try_reserve(&self, command: &Command) -> Option<Reservation> {
        let class = AdmissionClass::of(command);
        let bytes = admission::cost(command);
        let permit = self.shared.admission.try_acquire(class, bytes)?;
        Some(Reservation { class, bytes, permit })
    }

    /// Like [`Batcher::try_reserve`], but waits for space until `deadline`, first come, first served. Streams
    /// use this for back-pressure: a stream is not read meanwhile, so its client is slowed down instead of
    /// rejected.
    ///
    /// # Errors
    /// `Overloaded` if no space became free before the deadline.
    pub fn reserve(
        &self,
        command: &Command,
        deadline: Instant,
    ) -> impl Future<Output = Result<Reservation, WriteError>> + Send + use<> {
        let class = AdmissionClass::of(command);
        let bytes = admission::cost(command);
        let shared = Arc::clone(&self.shared);
        async move {
            let permit = tokio::time::timeout_at(deadline, shared.admission.acquire(class, bytes)).await;
            let permit = permit.map_err(|_| shared.overloaded())?;
            Ok(Reservation { class, bytes, permit })
        }
    }

    /// Like [`Batcher::enqueue`], with space that was reserved for this command.
    ///
    /// # Errors
    /// `NotLeader`, `NoSpace`, `TooLarge`, `Stopped`: nothing was written.
    pub fn enqueue_reserved(
        &self,
        reservation: Reservation,
        command: Command,
        urgency: Urgency,
        deadline: Instant,
    ) -> Result<PendingReply, WriteError> {
        self.shared.push(command, urgency, reservation, deadline)
    }
}

/// Space for one command in the batcher's memory budget. Dropping it frees the space.
pub struct Reservation {
    class: AdmissionClass,
    bytes: usize,
    permit: AdmissionPermit,
}

impl Shared {
    fn group(&self) -> RaftGroupId {
        self.log.group()
    }

    fn check_open(&self) -> Result<(), WriteError> {
        let state = self.inbox.lock().state;
        match state {
            State::Open { .. } => Ok(()),
            State::Closed | State::Stopped => Err(self.closed_error(state)),
        }
    }

    fn push(
        &self,
        command: Command,
        urgency: Urgency,
        reservation: Reservation,
        deadline: Instant,
    ) -> Result<PendingReply, WriteError> {
        if self.rejects_messages.load(Ordering::Relaxed) && admission::adds_messages(&command) {
            return Err(WriteError::NoSpace { group: self.group() });
        }
        let Reservation { class, bytes, permit } = reservation;
        let bytes_max =
            self.entry_bytes_max.load(Ordering::Relaxed).saturating_sub(limits::ENTRY_FRAME_BYTES);
        // The cost of a settle is higher than its size, so the encoded length decides.
        if bytes > bytes_max && command.encoded_len() > bytes_max {
            return Err(WriteError::TooLarge { group: self.group(), bytes, bytes_max });
        }
        let (reply_sender, reply_receiver) = oneshot::channel();
        let submit_state = Arc::new(SubmitState::default());
        let queued_at = Instant::now();
        let linger_until = (urgency == Urgency::Linger).then(|| queued_at + limits::LINGER);
        let item = QueuedCommand {
            open_receive: self.open_receives.open(&command),
            command,
            class,
            bytes,
            queued_at,
            linger_until,
            reply_sender,
            submit_state: Arc::clone(&submit_state),
            _permit: permit,
        };
        {
            let mut inbox = self.inbox.lock();
            match inbox.state {
                State::Open { .. } => inbox.queues.push(item),
                state @ (State::Closed | State::Stopped) => {
                    drop(inbox);
                    return Err(self.closed_error(state));
                }
            }
        }
        self.wake.notify_one();
        Ok(PendingReply { group: self.group(), reply_receiver, submit_state, deadline, timer: None })
    }

    /// Moves to `Closed` or `Stopped`, and fails all waiting commands.
    fn close(&self, state: State) {
        let waiting = {
            let mut inbox = self.inbox.lock();
            if inbox.state != State::Stopped {
                inbox.state = state;
            }
            inbox.queues.drain()
        };
        let error = self.closed_error(state);
        for item in waiting {
            // Sending fails if the submitter no longer waits.
            let _ = item.reply_sender.send(Err(error.clone()));
        }
    }

    /// The error for a command that arrives or still waits when the batcher is not open.
    fn closed_error(&self, state: State) -> WriteError {
        match state {
            State::Stopped => WriteError::Stopped { group: self.group() },
            State::Closed | State::Open { .. } => {
                WriteError::NotLeader { group: self.group(), leader: self.log.leader() }
            }
        }
    }

    fn overloaded(&self) -> WriteError {
        WriteError::Overloaded { group: self.group(), retry_after: status::RETRY_OVERLOAD }
    }
}

/// The future reply to a submitted command. It resolves by the command's deadline. Dropping it does not
/// cancel the command.
pub struct PendingReply {
    group: RaftGroupId,
    reply_receiver: oneshot::Receiver<CommandResult>,
    submit_state: Arc<SubmitState>,
    deadline: Instant,
    /// The deadline's timer. It is created lazily, because most replies of a stream are ready at their first
    /// poll.
    timer: Option<Pin<Box<tokio::time::Sleep>>>,
}

impl PendingReply {
    /// Returns the result without waiting, if it has arrived.
    pub fn try_take(&mut self) -> Option<CommandResult> {
        match self.reply_receiver.try_recv() {
            Ok(result) => Some(result),
            Err(oneshot::error::TryRecvError::Empty) => None,
            Err(oneshot::error::TryRecvError::Closed) => Some(Err(self.no_reply_error())),
        }
    }

    /// Cancels the command if it is still queued, and returns the error for a missing reply: the deadline has
    /// passed, or the batcher has stopped. A command that was already proposed may still commit.
    fn no_reply_error(&self) -> WriteError {
        if self.submit_state.cancel() {
            WriteError::NotInTime { group: self.group }
        } else {
            WriteError::OutcomeUnknown { group: self.group }
        }
    }
}

impl Future for PendingReply {
    type Output = CommandResult;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<CommandResult> {
        if let Poll::Ready(result) = Pin::new(&mut self.reply_receiver).poll(cx) {
            return Poll::Ready(result.unwrap_or_else(|_| Err(self.no_reply_error())));
        }
        let deadline = self.deadline;
        let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(deadline)));
        if timer.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(self.no_reply_error()));
        }
        Poll::Pending
    }
}
