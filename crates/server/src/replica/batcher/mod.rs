//! Batching: all commands that wait go into the log as one entry.
//!
//! Each group that this node may lead has a batcher. Commands gather while earlier entries are being written.
//! As soon as the log has room, the next entry takes them, without any delay of its own: an idle log gets a
//! command at once, unless the command may linger (see [`Urgency`]) or the node is so busy that its
//! groups cut small entries together (see [`Pacer`]). Small commands go before sends, and sends yield to
//! consumers that starve. Commands of one client stream keep their order.
//!
//! Invariants:
//! - Nothing is proposed outside the term that [`Batcher::open`] named.
//! - When the term ends, commands that were not proposed are answered `NotLeader`. The log answers the
//!   others, or they get [`WriteError::OutcomeUnknown`].
//! - Every command is answered or given up by its deadline.
//! - Memory is bounded by [`limits`]. Commands beyond it are refused at once; settles, deletes and ticks have
//!   a reserve.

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

/// Whether a command may wait for others that share its entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// It is proposed as soon as the log has room.
    Now,
    /// It may wait for [`limits::LINGER`] to share an entry with other commands. For commands whose submitter
    /// gains nothing from an earlier answer: an entry costs every node a write, a sync and several messages,
    /// whatever its size.
    Linger,
}

/// Queues the commands of one group and writes them to its log.
pub struct Batcher {
    shared: Arc<Shared>,
}

struct Shared {
    log: Arc<dyn Log>,
    pacer: Arc<Pacer>,
    admission: Admission,
    inbox: Mutex<Inbox>,
    wake: Notify,
    traffic: Traffic,
    open_receives: Arc<OpenReceives>,
    /// The disks have no space for more messages.
    refuses_messages: AtomicBool,
    /// The largest entry that the logs of all replicas take, bytes.
    entry_bytes_max: AtomicUsize,
}

struct Inbox {
    state: State,
    queues: SubmitQueues,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Closed,
    Open { term: u64 },
    Stopped,
}

impl Batcher {
    /// Starts a closed batcher in front of `log`, with its task. `stop` ends both.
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
            refuses_messages: AtomicBool::new(false),
            entry_bytes_max: AtomicUsize::new(usize::MAX),
        });
        platform::spawn(run::run(Arc::clone(&shared), clock, stop));
        Arc::new(Self { shared })
    }

    /// Accepts commands. Call it when this replica leads `term` and has queued the term's first entry.
    pub fn open(&self, term: u64) {
        let mut inbox = self.shared.inbox.lock();
        if inbox.state != State::Stopped {
            inbox.state = State::Open { term };
        }
    }

    /// Ends the term: commands that wait are answered `NotLeader`.
    pub fn close(&self) {
        self.shared.close(State::Closed);
    }

    /// Sets whether commands that add messages are refused for lack of disk space. All others go on.
    pub fn refuse_messages(&self, refuses: bool) {
        self.shared.refuses_messages.store(refuses, Ordering::Relaxed);
    }

    /// Refuses commands that an entry of this size does not hold: some replica could not store them.
    pub fn limit_entries(&self, bytes_max: usize) {
        self.shared.entry_bytes_max.store(bytes_max, Ordering::Relaxed);
    }

    /// Bytes of the commands that wait.
    #[must_use]
    pub fn waiting_bytes(&self) -> usize {
        self.shared.inbox.lock().queues.bytes()
    }

    /// Whether a receive with this request id waits, or is in the log and not yet applied.
    #[must_use]
    pub fn has_open_receive(&self, request: Id128) -> bool {
        self.shared.open_receives.contains(request)
    }

    /// Counts of what went through the batcher.
    #[must_use]
    pub fn traffic(&self) -> &Traffic {
        &self.shared.traffic
    }

    /// Submits a command and waits for its reply, at most [`limits::COMMAND_DEADLINE`].
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn submit(&self, command: Command) -> Result<Reply, WriteError> {
        self.submit_within(command, limits::COMMAND_DEADLINE).await
    }

    /// Submits a command and waits for its reply, at most `timeout`.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub async fn submit_within(&self, command: Command, timeout: Duration) -> Result<Reply, WriteError> {
        self.enqueue(command, Instant::now() + timeout)?.await
    }

    /// Queues a command, or refuses it at once when too much waits. Commands of one caller keep the order of
    /// the calls if all of them are sends, or none is.
    ///
    /// # Errors
    /// `NotLeader`, `Overloaded`, `NoSpace`, `TooLarge`, `Stopped`: nothing was written.
    pub fn enqueue(&self, command: Command, deadline: Instant) -> Result<PendingReply, WriteError> {
        self.shared.check_open()?;
        let reservation = self.try_reserve(&command).ok_or_else(|| self.shared.overloaded())?;
        self.shared.push(command, Urgency::Now, reservation, deadline)
    }

    /// Reserves space for `command`, if there is any now.
    #[must_use]
    pub fn try_reserve(&self, command: &Command) -> Option<Reservation> {
        let (class, bytes) = (AdmissionClass::of(command), admission::cost(command));
        let permit = self.shared.admission.try_acquire(class, bytes)?;
        Some(Reservation { class, bytes, permit })
    }

    /// Like [`Batcher::try_reserve`], but waits for space until `deadline`, first come, first served. For
    /// streams: a stream does not read on meanwhile, so its client is slowed down instead of refused.
    ///
    /// # Errors
    /// `Overloaded`.
    pub fn reserve(
        &self,
        command: &Command,
        deadline: Instant,
    ) -> impl Future<Output = Result<Reservation, WriteError>> + Send + use<> {
        let (class, bytes) = (AdmissionClass::of(command), admission::cost(command));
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

/// Space for one command among those that wait. Dropping it frees the space.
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
            State::Closed | State::Stopped => Err(self.refusal(state)),
        }
    }

    fn push(
        &self,
        command: Command,
        urgency: Urgency,
        reservation: Reservation,
        deadline: Instant,
    ) -> Result<PendingReply, WriteError> {
        if self.refuses_messages.load(Ordering::Relaxed) && admission::adds_messages(&command) {
            return Err(WriteError::NoSpace { group: self.group() });
        }
        let Reservation { class, bytes, permit } = reservation;
        let bytes_max =
            self.entry_bytes_max.load(Ordering::Relaxed).saturating_sub(limits::ENTRY_FRAME_BYTES);
        // A settle counts for more than its size.
        if bytes > bytes_max && command.encoded_len() > bytes_max {
            return Err(WriteError::TooLarge { group: self.group(), bytes, bytes_max });
        }
        let (answer, receiver) = oneshot::channel();
        let submit_state = Arc::new(SubmitState::default());
        let queued_at = Instant::now();
        let linger_until = (urgency == Urgency::Linger).then(|| queued_at + limits::LINGER);
        let fate_here = Arc::clone(&submit_state);
        let item = QueuedCommand {
            open_receive: self.open_receives.open(&command),
            command,
            class,
            bytes,
            queued_at,
            linger_until,
            answer,
            submit_state: fate_here,
            _permit: permit,
        };
        {
            let mut inbox = self.inbox.lock();
            match inbox.state {
                State::Open { .. } => inbox.queues.push(item),
                state @ (State::Closed | State::Stopped) => {
                    drop(inbox);
                    return Err(self.refusal(state));
                }
            }
        }
        self.wake.notify_one();
        Ok(PendingReply { group: self.group(), answer: receiver, submit_state, deadline, timer: None })
    }

    /// Ends the term, or the batcher, and answers the commands that wait.
    fn close(&self, state: State) {
        let waiting = {
            let mut inbox = self.inbox.lock();
            if inbox.state != State::Stopped {
                inbox.state = state;
            }
            inbox.queues.drain()
        };
        let refusal = self.refusal(state);
        for item in waiting {
            // Sending fails if the submitter no longer waits.
            let _ = item.answer.send(Err(refusal.clone()));
        }
    }

    fn refusal(&self, state: State) -> WriteError {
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

/// A submitted command. Resolves with its answer, at the latest at its deadline. Dropping it does not take
/// the command back.
pub struct PendingReply {
    group: RaftGroupId,
    answer: oneshot::Receiver<CommandResult>,
    submit_state: Arc<SubmitState>,
    deadline: Instant,
    /// Created when the reply is first polled in vain. Most replies of a stream are there before that.
    timer: Option<Pin<Box<tokio::time::Sleep>>>,
}

impl PendingReply {
    /// The answer, if it has come already.
    pub fn try_take(&mut self) -> Option<CommandResult> {
        match self.answer.try_recv() {
            Ok(answer) => Some(answer),
            Err(oneshot::error::TryRecvError::Empty) => None,
            Err(oneshot::error::TryRecvError::Closed) => Some(Err(self.unanswered_error())),
        }
    }

    /// The error when the deadline has passed, or the batcher went away without an answer.
    fn unanswered_error(&self) -> WriteError {
        if self.submit_state.give_up() {
            WriteError::NotInTime { group: self.group }
        } else {
            WriteError::OutcomeUnknown { group: self.group }
        }
    }
}

impl Future for PendingReply {
    type Output = CommandResult;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<CommandResult> {
        if let Poll::Ready(answer) = Pin::new(&mut self.answer).poll(cx) {
            return Poll::Ready(answer.unwrap_or_else(|_| Err(self.unanswered_error())));
        }
        let deadline = self.deadline;
        let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(deadline)));
        if timer.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(self.unanswered_error()));
        }
        Poll::Pending
    }
}
