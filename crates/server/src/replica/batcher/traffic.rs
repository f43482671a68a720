//! Metrics of the writes that this node made as a group's leader. They are updated once for each entry.

use std::sync::atomic::{AtomicU64, Ordering};

use phalanx_state_machine::command::{Command, CommandKind};
use phalanx_state_machine::reply::{Reply, SettleResult};

use crate::platform::histogram::Histogram;

/// Totals since the node started. A retry that the state machine recognises does not count as confirmed or
/// delivered a second time.
#[derive(Debug, Default)]
pub struct Traffic {
    /// Messages that were proposed.
    pub received: AtomicU64,
    /// Messages whose senders got a confirmation.
    pub confirmed: AtomicU64,
    /// Messages that unary `Receive` calls returned. The dispatcher counts the deliveries to streams.
    pub delivered: AtomicU64,
    /// The part of `delivered` that had been delivered before.
    pub redelivered: AtomicU64,
    /// Messages that were acknowledged.
    pub acknowledged: AtomicU64,
    /// Time from the proposal of an entry until it was applied.
    pub commit_times: Histogram,
}

impl Traffic {
    /// Counts the commands of an entry that is being proposed.
    pub(super) fn proposed(&self, commands: &[Command]) {
        let messages = commands.iter().map(|command| match &command.kind {
            Some(CommandKind::Send(send)) => send.messages.len(),
            Some(CommandKind::Append(all)) => all.batches.iter().map(|batch| batch.send.messages.len()).sum(),
            Some(CommandKind::Transaction(all)) => all.sends.iter().map(|send| send.messages.len()).sum(),
            _ => 0,
        });
        add(&self.received, messages.sum());
    }

    /// Counts the replies of an entry that was applied.
    pub(super) fn applied(&self, replies: &[Reply]) {
        let mut confirmed = 0;
        let mut delivered = 0;
        let mut redelivered = 0;
        let mut acknowledged = 0;
        for reply in replies {
            match reply {
                Reply::Sent(sent) if !sent.repeated => confirmed += sent.count as usize,
                Reply::Appended(all) => {
                    confirmed += all.iter().flatten().map(|batch| batch.new_messages as usize).sum::<usize>();
                }
                Reply::Transacted { sent, repeated: false } => {
                    confirmed += sent.iter().map(|sent| sent.count as usize).sum::<usize>();
                }
                Reply::Received { deliveries, repeated: false } => {
                    delivered += deliveries.len();
                    redelivered += deliveries.iter().filter(|delivery| delivery.attempt > 1).count();
                }
                Reply::Settled { outcomes } => {
                    let acked = outcomes.iter().filter(|outcome| outcome.result == SettleResult::Acked);
                    acknowledged += acked.count();
                }
                _ => {}
            }
        }
        add(&self.confirmed, confirmed);
        add(&self.delivered, delivered);
        add(&self.redelivered, redelivered);
        add(&self.acknowledged, acknowledged);
    }
}

fn add(total: &AtomicU64, count: usize) {
    if count > 0 {
        total.fetch_add(count as u64, Ordering::Relaxed);
    }
}
