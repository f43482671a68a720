//! The queues of commands that wait for a group's log, and the rules for packing them into entries.
//!
//! There are two FIFO queues: one for small commands and one for sends (*bulk*). Small commands overtake
//! sends, so that acknowledgements stay fast under heavy sending. One client stream uses only one of the
//! queues (a consumer attaches, settles and detaches; a producer sends), so its commands keep their order.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use phalanx_state_machine::command::{Command, CommandKind};
use phalanx_state_machine::ids::QueueUid;
use phalanx_state_machine::reply::Reply;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::WriteError;
use super::admission::{AdmissionClass, AdmissionPermit, operation_count};
use super::limits::{
    ENTRY_BYTES_TARGET, ENTRY_BYTES_WORTHWHILE, ENTRY_COMMANDS_MAX, ENTRY_SMALL_BYTES_SHARE,
    IN_FLIGHT_BYTES_MAX, IN_FLIGHT_ENTRIES_MAX, IN_FLIGHT_SMALL_ENTRIES_MAX,
};
use super::open_receives::OpenReceive;
use super::yielding::YieldingSends;

const WAITING: u8 = 0;
const PROPOSED: u8 = 1;
const CANCELLED: u8 = 2;

/// Whether a command is waiting, proposed or cancelled. The submitter's timeout and the batcher's task race
/// for a waiting command, and the first one wins. So a command that is reported as not written is never
/// proposed.
#[derive(Default)]
pub(super) struct SubmitState(AtomicU8);

impl SubmitState {
    /// Marks the command as proposed. Returns `false` if its submitter has cancelled it.
    fn propose(&self) -> bool {
        self.0.compare_exchange(WAITING, PROPOSED, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// Cancels the command. Returns `false` if it is not waiting any more.
    pub(super) fn cancel(&self) -> bool {
        self.0.compare_exchange(WAITING, CANCELLED, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }
}

pub(super) type CommandResult = Result<Reply, WriteError>;

/// A command that waits to be proposed.
pub(super) struct QueuedCommand {
    pub(super) command: Command,
    pub(super) class: AdmissionClass,
    /// The command's cost: see `admission::cost`.
    pub(super) bytes: usize,
    pub(super) queued_at: Instant,
    /// Until when the command may wait to share an entry with others. `None` for an urgent command.
    pub(super) linger_until: Option<Instant>,
    pub(super) reply_sender: oneshot::Sender<CommandResult>,
    pub(super) submit_state: Arc<SubmitState>,
    pub(super) open_receive: Option<OpenReceive>,
    pub(super) _permit: AdmissionPermit,
}

/// A settle in a proposed entry. It is kept to measure how long acknowledgements wait for the log.
pub(super) struct ProposedSettle {
    /// Index of the command in its entry.
    pub(super) position: usize,
    pub(super) uid: QueueUid,
    pub(super) queued_at: Instant,
}

/// The commands of one entry, and what the batcher needs to complete them.
#[derive(Default)]
pub(super) struct EntryBatch {
    pub(super) commands: Vec<Command>,
    /// One sender for each command, in the same order.
    pub(super) reply_senders: Vec<oneshot::Sender<CommandResult>>,
    pub(super) open_receives: Vec<OpenReceive>,
    pub(super) settles: Vec<ProposedSettle>,
    pub(super) bytes: usize,
    /// The part of `bytes` in commands that append messages.
    pub(super) bulk_bytes: usize,
}

impl EntryBatch {
    /// The number of operations that the pacer expects clients to replace once this entry is applied. It is 0
    /// for a large entry, because its replacements will be large too, and will not wait for a round.
    pub(super) fn paced_operations(&self) -> usize {
        if self.bytes < ENTRY_BYTES_WORTHWHILE { self.commands.iter().map(operation_count).sum() } else { 0 }
    }
}

/// Entries that were proposed and are not applied yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct InFlight {
    pub(super) entries: usize,
    pub(super) bytes: usize,
}

/// A FIFO queue of commands of one class.
#[derive(Default)]
struct SubmitQueue {
    items: VecDeque<QueuedCommand>,
    bytes: usize,
    /// Number of commands that must not linger.
    urgent_count: usize,
}

/// All commands that wait for one group's log.
#[derive(Default)]
pub(super) struct SubmitQueues {
    small: SubmitQueue,
    bulk: SubmitQueue,
    /// Sends that are held back in favour of starving consumers.
    pub(super) yielding: YieldingSends,
    /// Whether the bulk queue is paused, so that checkpoints can keep up.
    pub(super) is_bulk_held: bool,
    /// The earliest linger deadline. It may be too early if its command has already left the queue.
    linger_until: Option<Instant>,
    /// Operations that were queued since the last call to the pacer.
    pub(super) new_operations: usize,
}

impl SubmitQueues {
    pub(super) fn push(&mut self, item: QueuedCommand) {
        let Some(item) = self.yielding.intercept(item) else { return };
        self.new_operations += operation_count(&item.command);
        if let Some(until) = item.linger_until {
            self.linger_until = Some(self.linger_until.map_or(until, |first| first.min(until)));
        }
        match item.class {
            AdmissionClass::Reclaiming | AdmissionClass::Small => self.small.push(item),
            AdmissionClass::Bulk => self.bulk.push(item),
        }
    }

    /// Moves the sends that have yielded long enough to the bulk queue.
    pub(super) fn release_yielding(&mut self, now: Instant) {
        self.yielding.release(now, |item| {
            self.new_operations += operation_count(&item.command);
            self.bulk.push(item);
        });
    }

    /// Total size of all waiting commands, bytes.
    pub(super) fn bytes(&self) -> usize {
        self.small.bytes + self.bulk.bytes + self.yielding.bytes
    }

    /// The queues whose commands may be proposed now.
    fn available(&self) -> impl Iterator<Item = &SubmitQueue> {
        std::iter::once(&self.small).chain((!self.is_bulk_held).then_some(&self.bulk))
    }

    fn is_empty(&self) -> bool {
        self.available().all(|queue| queue.items.is_empty())
    }

    /// Whether enough is waiting to justify an entry even on a busy log.
    fn is_worthwhile(&self) -> bool {
        self.available().map(|queue| queue.bytes).sum::<usize>() >= ENTRY_BYTES_WORTHWHILE
    }

    /// Whether the next entry must wait for a round of the pacer. A large entry does not.
    pub(super) fn is_paced(&self) -> bool {
        !self.is_empty() && !self.is_worthwhile()
    }

    /// Whether the bulk queue is paused and not empty.
    pub(super) fn has_held_commands(&self) -> bool {
        self.is_bulk_held && !self.bulk.items.is_empty()
    }

    /// Removes all commands, so that they can be failed without going through the log.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = QueuedCommand> + use<> {
        let Self { small, bulk, yielding, .. } = std::mem::take(self);
        small.items.into_iter().chain(bulk.items).chain(yielding.into_commands())
    }

    /// The time until which the next entry may linger. `None` if a command is urgent or enough is waiting.
    pub(super) fn linger_until(&self) -> Option<Instant> {
        let may_all_linger = self.available().all(|queue| queue.urgent_count == 0) && !self.is_worthwhile();
        self.linger_until.filter(|_| may_all_linger)
    }

    /// Whether an entry should be cut now: commands are waiting, the log has room, and the linger time is
    /// over.
    fn is_due(&self, in_flight: InFlight, now: Instant) -> bool {
        !self.is_empty()
            && self.has_log_room(in_flight)
            && self.linger_until().is_none_or(|until| until <= now)
    }

    /// Takes the next entry, if one is due.
    pub(super) fn take_entry(&mut self, in_flight: InFlight, now: Instant) -> Option<EntryBatch> {
        while self.is_due(in_flight, now) {
            let left = IN_FLIGHT_BYTES_MAX.saturating_sub(in_flight.bytes);
            // With nothing in flight any size is allowed, or an oversized command could never be proposed.
            let entry_bytes_max = if in_flight.entries == 0 { usize::MAX } else { left };
            let entry = self.fill(entry_bytes_max);
            if !entry.commands.is_empty() {
                return Some(entry);
            }
            // The entry is empty. Stop if the next command does not fit; if only cancelled commands were
            // removed, try again.
            if self.next_command_bytes().is_none_or(|head| head > entry_bytes_max) {
                return None;
            }
        }
        None
    }

    fn has_log_room(&self, in_flight: InFlight) -> bool {
        in_flight.entries < IN_FLIGHT_SMALL_ENTRIES_MAX
            || (in_flight.entries < IN_FLIGHT_ENTRIES_MAX
                && in_flight.bytes < IN_FLIGHT_BYTES_MAX
                && self.is_worthwhile())
    }

    fn next_command_bytes(&self) -> Option<usize> {
        self.available().find_map(|queue| queue.items.front()).map(|item| item.bytes)
    }

    /// Fills one entry of at most `bytes_max`. The entry is empty if the next command does not fit, or if all
    /// commands were cancelled.
    fn fill(&mut self, bytes_max: usize) -> EntryBatch {
        let mut entry = EntryBatch::default();
        let takes_bulk = !self.is_bulk_held && !self.bulk.items.is_empty();
        self.small.fill(
            &mut entry,
            if takes_bulk { ENTRY_SMALL_BYTES_SHARE } else { ENTRY_BYTES_TARGET },
            bytes_max,
        );
        if takes_bulk {
            let small_bytes = entry.bytes;
            self.bulk.fill(&mut entry, ENTRY_BYTES_TARGET, bytes_max);
            entry.bulk_bytes = entry.bytes - small_bytes;
        }
        if self.is_empty() {
            self.linger_until = None;
        }
        entry
    }
}

impl SubmitQueue {
    fn push(&mut self, item: QueuedCommand) {
        self.bytes += item.bytes;
        self.urgent_count += usize::from(item.linger_until.is_none());
        self.items.push_back(item);
    }

    /// Moves commands from the front of the queue into `entry` until it holds `target` bytes. Cancelled
    /// commands are dropped.
    fn fill(&mut self, entry: &mut EntryBatch, target: usize, bytes_max: usize) {
        let target = target.min(bytes_max);
        while let Some(front) = self.items.front() {
            // A command larger than the target gets an entry of its own.
            let fits = entry.bytes + front.bytes <= target
                || (entry.commands.is_empty() && front.bytes <= bytes_max);
            if !fits || entry.commands.len() >= ENTRY_COMMANDS_MAX {
                break;
            }
            let item = self.items.pop_front().expect("the front was just looked at");
            self.bytes -= item.bytes;
            self.urgent_count -= usize::from(item.linger_until.is_none());
            if item.submit_state.propose() {
                if let Some(CommandKind::Settle(settle)) = &item.command.kind {
                    let position = entry.commands.len();
                    entry.settles.push(ProposedSettle {
                        position,
                        uid: settle.uid,
                        queued_at: item.queued_at,
                    });
                }
                entry.bytes += item.bytes;
                entry.commands.push(item.command);
                entry.reply_senders.push(item.reply_sender);
                entry.open_receives.extend(item.open_receive);
            }
        }
    }
}
