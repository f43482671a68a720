//! The commands that wait for a log, and how entries are made from them.
//!
//! There are two queues, each first in, first out: small commands, and sends. Small commands overtake sends.
//! One client stream uses only one of the queues (a consumer attaches, settles and detaches; a producer
//! sends), so its commands keep their order.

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
const GIVEN_UP: u8 = 2;

/// Whether a command was proposed or given up. Its deadline and its entry may race for it; the first one
/// decides.
#[derive(Default)]
pub(super) struct SubmitState(AtomicU8);

impl SubmitState {
    /// Marks the command as proposed; `false`: its submitter has given it up.
    fn propose(&self) -> bool {
        self.0.compare_exchange(WAITING, PROPOSED, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// Gives the command up; `false`: it was proposed already.
    pub(super) fn give_up(&self) -> bool {
        self.0.compare_exchange(WAITING, GIVEN_UP, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }
}

pub(super) type CommandResult = Result<Reply, WriteError>;

/// A command that waits to be proposed.
pub(super) struct QueuedCommand {
    pub(super) command: Command,
    pub(super) class: AdmissionClass,
    pub(super) bytes: usize,
    pub(super) queued_at: Instant,
    /// Until when it waits for others to share an entry with; `None`: it does not wait.
    pub(super) linger_until: Option<Instant>,
    pub(super) answer: oneshot::Sender<CommandResult>,
    pub(super) submit_state: Arc<SubmitState>,
    pub(super) open_receive: Option<OpenReceive>,
    pub(super) _permit: AdmissionPermit,
}

/// A settle among the commands of an entry.
pub(super) struct ProposedSettle {
    pub(super) position: usize,
    pub(super) uid: QueueUid,
    pub(super) queued_at: Instant,
}

/// The content of one entry.
#[derive(Default)]
pub(super) struct EntryBatch {
    pub(super) commands: Vec<Command>,
    pub(super) answers: Vec<oneshot::Sender<CommandResult>>,
    pub(super) open_receives: Vec<OpenReceive>,
    pub(super) settles: Vec<ProposedSettle>,
    pub(super) bytes: usize,
    /// The part of `bytes` in commands that append messages.
    pub(super) bulk_bytes: usize,
}

impl EntryBatch {
    /// The operations whose replacements the pacer waits for. Those of a large entry will not wait for a
    /// round either.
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

/// Commands of one kind, first in, first out.
#[derive(Default)]
struct SubmitQueue {
    items: VecDeque<QueuedCommand>,
    bytes: usize,
    /// Number of commands that do not wait for others.
    urgent_count: usize,
}

#[derive(Default)]
pub(super) struct SubmitQueues {
    small: SubmitQueue,
    bulk: SubmitQueue,
    pub(super) yielding: YieldingSends,
    /// Commands that append messages are held back for now.
    pub(super) is_bulk_held: bool,
    /// When the first lingering command has waited long enough. Too early if that one has left already.
    linger_until: Option<Instant>,
    /// Operations that the pacer has not been told of.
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

    /// Lets the sends that have yielded enough join the others.
    pub(super) fn release_yielding(&mut self, now: Instant) {
        self.yielding.release(now, |item| {
            self.new_operations += operation_count(&item.command);
            self.bulk.push(item);
        });
    }

    /// Bytes of all commands that wait.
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

    fn is_worthwhile(&self) -> bool {
        self.available().map(|queue| queue.bytes).sum::<usize>() >= ENTRY_BYTES_WORTHWHILE
    }

    /// Whether the next entry belongs into a round of the pacer. A large one does not.
    pub(super) fn is_paced(&self) -> bool {
        !self.is_empty() && !self.is_worthwhile()
    }

    /// Whether commands wait only because they are held back.
    pub(super) fn has_held_commands(&self) -> bool {
        self.is_bulk_held && !self.bulk.items.is_empty()
    }

    /// Takes out all commands, to answer them without the log.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = QueuedCommand> + use<> {
        let Self { small, bulk, yielding, .. } = std::mem::take(self);
        small.items.into_iter().chain(bulk.items).chain(yielding.into_commands())
    }

    /// If all available commands may linger: until when they do.
    pub(super) fn linger_until(&self) -> Option<Instant> {
        let may_all_linger = self.available().all(|queue| queue.urgent_count == 0) && !self.is_worthwhile();
        self.linger_until.filter(|_| may_all_linger)
    }

    /// Whether the log has room for an entry of what waits, and not all commands may linger.
    fn is_due(&self, in_flight: InFlight, now: Instant) -> bool {
        !self.is_empty()
            && self.has_log_room(in_flight)
            && self.linger_until().is_none_or(|until| until <= now)
    }

    /// Takes the next entry, if one is due.
    pub(super) fn take_entry(&mut self, in_flight: InFlight, now: Instant) -> Option<EntryBatch> {
        while self.is_due(in_flight, now) {
            let left = IN_FLIGHT_BYTES_MAX.saturating_sub(in_flight.bytes);
            let entry_bytes_max = if in_flight.entries == 0 { usize::MAX } else { left };
            let entry = self.fill(entry_bytes_max);
            if !entry.commands.is_empty() {
                return Some(entry);
            }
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

    /// Fills one entry of at most `bytes_max`. It is empty if the next command does not fit, or if all were
    /// given up.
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

    /// Moves commands from the front until the entry holds `target` bytes.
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
                entry.answers.push(item.answer);
                entry.open_receives.extend(item.open_receive);
            }
        }
    }
}
