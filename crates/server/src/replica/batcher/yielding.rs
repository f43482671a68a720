//! Sends to a [starved](super::starvation) queue wait in a line of their own, and enter the log as fast as
//! its consumers acknowledge. Other queues of the shard pass them.
//!
//! Invariant: the sends of a queue leave in the order in which they came.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use phalanx_state_machine::command::CommandKind;
use phalanx_state_machine::ids::QueueUid;
use tokio::time::Instant;

use super::admission::operation_count;
use super::limits::{YIELD_TIME_MAX, YIELDING_BYTES_MAX};
use super::queue::QueuedCommand;

#[derive(Default)]
pub(super) struct YieldingSends {
    lines: BTreeMap<QueueUid, Line>,
    pub(super) bytes: usize,
}

#[derive(Default)]
struct Line {
    sends: VecDeque<QueuedCommand>,
    /// Messages that may go. It is negative after a batch that had more, since batches are not split.
    credit: i64,
    /// The consumers' windows together, so that a pause of the producers does not buy them a flood. `None`:
    /// the queue starves no longer.
    credit_max: Option<i64>,
}

impl YieldingSends {
    pub(super) fn starved(&self) -> BTreeSet<QueueUid> {
        self.lines.keys().copied().collect()
    }

    /// Replaces the starved queues. Each comes with the number of its leases.
    pub(super) fn set_starved(&mut self, starved: BTreeMap<QueueUid, u64>) {
        self.lines.values_mut().for_each(|line| line.credit_max = None);
        for (uid, leased) in starved {
            self.lines.entry(uid).or_default().credit_max = Some(leased as i64);
        }
    }

    /// Keeps a send to a starved queue, and returns any other command.
    pub(super) fn intercept(&mut self, item: QueuedCommand) -> Option<QueuedCommand> {
        let Some(CommandKind::Send(send)) = &item.command.kind else { return Some(item) };
        let Some(line) = self.lines.get_mut(&send.uid) else { return Some(item) };
        self.bytes += item.bytes;
        line.sends.push_back(item);
        None
    }

    pub(super) fn credit(&mut self, uid: QueueUid, acked: usize) {
        if let Some(line) = self.lines.get_mut(&uid) {
            line.credit = (line.credit + acked as i64).min(line.credit_max.unwrap_or_default());
        }
    }

    /// Hands the sends that may go now to `pass`.
    pub(super) fn release(&mut self, now: Instant, mut pass: impl FnMut(QueuedCommand)) {
        self.lines.retain(|_, line| {
            while let Some(item) = line.sends.pop_front_if(|next| {
                let is_overdue = self.bytes > YIELDING_BYTES_MAX || now >= next.queued_at + YIELD_TIME_MAX;
                line.credit > 0 || line.credit_max.is_none() || is_overdue
            }) {
                if line.credit > 0 {
                    line.credit -= operation_count(&item.command) as i64;
                }
                self.bytes -= item.bytes;
                pass(item);
            }
            line.credit_max.is_some()
        });
    }

    pub(super) fn into_commands(self) -> impl Iterator<Item = QueuedCommand> {
        self.lines.into_values().flat_map(|line| line.sends)
    }
}
