//! Back-pressure on the producers of a [starved](super::starvation) queue.
//!
//! Sends to such a queue *yield*: they wait in a separate FIFO queue, and enter the log at the rate at which
//! its consumers acknowledge. Each ack is credit for one message. Sends to other queues of the shard overtake
//! them. A send yields for at most [`YIELD_TIME_MAX`], and only while the total stays within
//! [`YIELDING_BYTES_MAX`].
//!
//! Invariant: the sends to one queue leave in the order in which they arrived.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use phalanx_state_machine::command::CommandKind;
use phalanx_state_machine::ids::QueueUid;
use tokio::time::Instant;

use super::admission::operation_count;
use super::limits::{YIELD_TIME_MAX, YIELDING_BYTES_MAX};
use super::queue::QueuedCommand;

/// The sends that are held back, for each starved queue.
#[derive(Default)]
pub(super) struct YieldingSends {
    by_queue: BTreeMap<QueueUid, HeldSends>,
    /// Total size of the held sends.
    pub(super) bytes: usize,
}

/// The held sends of one starved queue.
#[derive(Default)]
struct HeldSends {
    sends: VecDeque<QueuedCommand>,
    /// Number of messages that may be released. It is negative after a larger batch, since batches are not
    /// split.
    credit: i64,
    /// Cap on the credit: the consumers' combined windows, so that producers cannot save up for a flood by
    /// pausing. `None` once the queue has stopped starving.
    credit_max: Option<i64>,
}

impl YieldingSends {
    pub(super) fn starved(&self) -> BTreeSet<QueueUid> {
        self.by_queue.keys().copied().collect()
    }

    /// Replaces the set of starved queues. The values are their numbers of leases.
    pub(super) fn set_starved(&mut self, starved: BTreeMap<QueueUid, u64>) {
        self.by_queue.values_mut().for_each(|held| held.credit_max = None);
        for (uid, leased) in starved {
            self.by_queue.entry(uid).or_default().credit_max = Some(leased as i64);
        }
    }

    /// Holds back a send to a starved queue. Returns any other command to the caller.
    pub(super) fn intercept(&mut self, item: QueuedCommand) -> Option<QueuedCommand> {
        let Some(CommandKind::Send(send)) = &item.command.kind else { return Some(item) };
        let Some(held) = self.by_queue.get_mut(&send.uid) else { return Some(item) };
        self.bytes += item.bytes;
        held.sends.push_back(item);
        None
    }

    /// Adds credit for `acked` acknowledged messages of a queue.
    pub(super) fn credit(&mut self, uid: QueueUid, acked: usize) {
        if let Some(held) = self.by_queue.get_mut(&uid) {
            held.credit = (held.credit + acked as i64).min(held.credit_max.unwrap_or_default());
        }
    }

    /// Passes each send that may proceed to `pass`, and forgets the queues that have stopped starving.
    pub(super) fn release(&mut self, now: Instant, mut pass: impl FnMut(QueuedCommand)) {
        self.by_queue.retain(|_, held| {
            while let Some(item) = held.sends.pop_front_if(|next| {
                let is_overdue = self.bytes > YIELDING_BYTES_MAX || now >= next.queued_at + YIELD_TIME_MAX;
                held.credit > 0 || held.credit_max.is_none() || is_overdue
            }) {
                // An overdue send that leaves without credit adds no debt.
                if held.credit > 0 {
                    held.credit -= operation_count(&item.command) as i64;
                }
                self.bytes -= item.bytes;
                pass(item);
            }
            held.credit_max.is_some()
        });
    }

    pub(super) fn into_commands(self) -> impl Iterator<Item = QueuedCommand> {
        self.by_queue.into_values().flat_map(|held| held.sends)
    }
}
