//! Admission control for a batcher: bounds the memory of waiting commands.
//!
//! All commands share one budget of bytes. Commands that free memory, and other small commands, each have a
//! reserve in addition, so that a flood of sends cannot block acknowledgements or attaches.
//!
//! Invariant: a command holds its [`AdmissionPermit`] until it leaves the batcher's queue.

use std::sync::Arc;

use phalanx_state_machine::command::{Command, CommandKind, HoldAction, SettleItem};
use phalanx_state_machine::limits::WINDOW_MESSAGES_MAX;
use prost::Message as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::limits::{COMMAND_BYTES_MIN, TOKENS_PER_BYTE, WAITING_BYTES_MAX, WAITING_BYTES_RESERVED};

/// Which budget a command may use, and in which order it is proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AdmissionClass {
    /// Frees resources, or is needed to do so. Has a reserve, and goes before sends.
    Reclaiming,
    /// Small, but causes more work. Has a reserve of its own, and goes before sends.
    Small,
    /// Appends messages. Uses only the common budget.
    Bulk,
}

impl AdmissionClass {
    pub(super) fn of(command: &Command) -> Self {
        match &command.kind {
            Some(
                CommandKind::Send(_)
                | CommandKind::Append(_)
                | CommandKind::Transfer(_)
                | CommandKind::EnqueueDue(_)
                | CommandKind::Transaction(_)
                | CommandKind::CatchUp(_)
                | CommandKind::Restore(_),
            ) => AdmissionClass::Bulk,
            Some(
                CommandKind::Tick(_)
                | CommandKind::TermStart(_)
                | CommandKind::DropQueue(_)
                | CommandKind::EndIf(_)
                | CommandKind::Purge(_)
                | CommandKind::TrimTopic(_)
                | CommandKind::Forget(_)
                | CommandKind::Seek(_)
                | CommandKind::Detach(_)
                | CommandKind::SetWindow(_)
                | CommandKind::SetCredit(_)
                | CommandKind::Settle(_)
                | CommandKind::CheckDigest(_)
                | CommandKind::Transferred(_)
                | CommandKind::DependOn(_)
                | CommandKind::ParkUndeliverable(_)
                | CommandKind::OpenInbox(_)
                | CommandKind::CloseInbox(_)
                | CommandKind::ForgetSources(_)
                | CommandKind::DeleteQueue(_)
                | CommandKind::ConfirmDraining(_)
                | CommandKind::ConfirmQueue(_)
                | CommandKind::JoinNode(_)
                | CommandKind::SetNode(_)
                | CommandKind::PlaceGroup(_)
                | CommandKind::ConfirmGroup(_)
                | CommandKind::AddShards(_)
                | CommandKind::OpenShard(_)
                | CommandKind::Balance(_),
            ) => AdmissionClass::Reclaiming,
            // Treated like a lease extension: a consumer must not lose its hold because others send too much.
            Some(CommandKind::Hold(hold)) if hold.action() != HoldAction::Acquire => {
                AdmissionClass::Reclaiming
            }
            Some(_) | None => AdmissionClass::Small,
        }
    }
}

/// Largest append of transaction markers, or of batches that ignore limits, that is still accepted on a
/// nearly full disk, bytes.
const FULL_DISK_APPEND_BYTES_MAX: usize = 256 * 1024;

/// Whether a command increases the stored messages, and must be rejected on a nearly full disk. Messages that
/// move within a shard, or that a schedule creates, are not covered.
pub(super) fn adds_messages(command: &Command) -> bool {
    match &command.kind {
        Some(CommandKind::Send(_) | CommandKind::Transfer(_)) => true,
        // An open transaction blocks consumers, so its decision and markers must get through for them to
        // drain a full disk.
        Some(CommandKind::Append(append)) => {
            append.batches.iter().any(|batch| batch.marker == 0 && !batch.ignores_limits)
                || append.encoded_len() > FULL_DISK_APPEND_BYTES_MAX
        }
        Some(CommandKind::Transaction(transaction)) => !transaction.sends.is_empty(),
        // A command without rows only finishes or cancels the restore.
        Some(CommandKind::Restore(restore)) => !restore.rows.is_empty(),
        Some(CommandKind::CatchUp(step)) => !step.entries.is_empty(),
        _ => false,
    }
}

/// The bytes that a command is charged: its encoded size, plus for a settle a surcharge for the tokens that
/// applying it may touch.
pub(super) fn cost(command: &Command) -> usize {
    let token_count = match &command.kind {
        Some(CommandKind::Settle(settle)) => settle.items.iter().map(tokens_max).sum(),
        _ => 0,
    };
    command.encoded_len().saturating_add(token_count / TOKENS_PER_BYTE).max(COMMAND_BYTES_MIN)
}

/// How much of its client's window a command takes: one operation for each message that it sends or settles.
/// Any other command is one operation, and so is a cumulative settle, whose messages are not known yet.
pub(super) fn operation_count(command: &Command) -> usize {
    let of_item = |item: &SettleItem| if item.up_to > 0 { 1 } else { tokens_max(item) };
    match &command.kind {
        Some(CommandKind::Send(send)) => send.messages.len(),
        Some(CommandKind::Settle(settle)) => settle.items.iter().map(of_item).sum(),
        _ => 1,
    }
}

/// Upper bound on the number of tokens that an item of a settle refers to.
fn tokens_max(item: &SettleItem) -> usize {
    if item.up_to > 0 {
        return WINDOW_MESSAGES_MAX as usize;
    }
    let spans = item.tokens.iter().map(|range| range.last.saturating_sub(range.first).saturating_add(1));
    let all = spans.fold(0_u64, u64::saturating_add).min(u64::from(WINDOW_MESSAGES_MAX));
    usize::try_from(all).unwrap_or(usize::MAX)
}

/// A command's share of the budget. Dropping it frees the share.
pub(super) struct AdmissionPermit {
    _permit: OwnedSemaphorePermit,
}

/// The budgets of one batcher. Each permit of a semaphore stands for one byte.
pub(super) struct Admission {
    common: Arc<Semaphore>,
    /// The reserve of [`AdmissionClass::Reclaiming`].
    reclaiming: Arc<Semaphore>,
    /// The reserve of [`AdmissionClass::Small`].
    small: Arc<Semaphore>,
}

impl Admission {
    pub(super) fn new() -> Self {
        let budget = |bytes| Arc::new(Semaphore::new(bytes));
        let reclaiming = budget(WAITING_BYTES_RESERVED);
        let small = budget(WAITING_BYTES_RESERVED);
        Self { common: budget(WAITING_BYTES_MAX), reclaiming, small }
    }

    fn reserve_of(&self, class: AdmissionClass) -> Option<&Arc<Semaphore>> {
        match class {
            AdmissionClass::Reclaiming => Some(&self.reclaiming),
            AdmissionClass::Small => Some(&self.small),
            AdmissionClass::Bulk => None,
        }
    }

    /// Takes a permit without waiting: from the class's reserve if possible, otherwise from the common
    /// budget.
    pub(super) fn try_acquire(&self, class: AdmissionClass, bytes: usize) -> Option<AdmissionPermit> {
        let reserved =
            self.reserve_of(class).and_then(|reserve| try_take(reserve, bytes, WAITING_BYTES_RESERVED));
        reserved.or_else(|| try_take(&self.common, bytes, WAITING_BYTES_MAX))
    }

    /// Waits for a permit, first come, first served.
    pub(super) async fn acquire(&self, class: AdmissionClass, bytes: usize) -> AdmissionPermit {
        if let Some(permit) = self.try_acquire(class, bytes) {
            return permit;
        }
        let (budget, total) = match self.reserve_of(class) {
            Some(reserve) => (reserve, WAITING_BYTES_RESERVED),
            None => (&self.common, WAITING_BYTES_MAX),
        };
        let permit = Arc::clone(budget).acquire_many_owned(bytes.min(total) as u32).await;
        AdmissionPermit { _permit: permit.expect("this semaphore is never closed") }
    }
}

/// Tries to take `bytes` from a budget of size `total`. A command that exceeds `total` takes the whole
/// budget, so it is admitted only when no other command holds a part of it.
fn try_take(budget: &Arc<Semaphore>, bytes: usize, total: usize) -> Option<AdmissionPermit> {
    let permits = bytes.min(total) as u32;
    let permit = Arc::clone(budget).try_acquire_many_owned(permits).ok()?;
    Some(AdmissionPermit { _permit: permit })
}

#[cfg(test)]
mod tests {
    use phalanx_state_machine::command::{Settle, TokenRange};

    use super::*;

    fn settle(items: Vec<SettleItem>) -> usize {
        cost(&Command::from(CommandKind::Settle(Settle { items, ..Settle::default() })))
    }

    #[test]
    fn settle_counts_for_what_it_may_concern() {
        let one =
            |first, last| SettleItem { tokens: vec![TokenRange { first, last }], ..SettleItem::default() };
        assert_eq!(settle(vec![one(1, 1)]), COMMAND_BYTES_MIN);
        let all = SettleItem { up_to: 9, ..SettleItem::default() };
        assert!(settle(vec![all.clone()]) >= WINDOW_MESSAGES_MAX as usize / TOKENS_PER_BYTE);
        assert!(settle(vec![one(0, u64::MAX)]) >= WINDOW_MESSAGES_MAX as usize / TOKENS_PER_BYTE);
        assert_eq!(settle(vec![one(5, 1)]), COMMAND_BYTES_MIN, "malformed: it concerns nothing");
        assert!(settle(vec![all; 100]) > WINDOW_MESSAGES_MAX as usize);
    }
}
