//! Checks the header changes that a settle can attach to a message that it returns, defers or rejects.
//!
//! Payloads are immutable, so the changes are kept separately, in memory. They are limited for each message
//! and for the whole queue.

use crate::command::{Settle, SettleAction};
use crate::limits::{HEADER_CHANGES_BYTES_ALLOWANCE, MessageLimits};
use crate::queue::{MemoryQuota, Queue};
use crate::reply::Rejection;

impl Queue {
    /// Rejects the whole settle if its header changes are malformed or exceed a limit. The parts of a
    /// transaction are checked one by one, so together they may exceed the queue's limit once.
    pub(crate) fn check_header_changes(
        &self,
        settle: &Settle,
        room: MemoryQuota,
        level: u32,
    ) -> Result<(), Rejection> {
        use SettleAction::{Defer, Nack, Reject, Release};
        let bytes_max = MessageLimits::at(level).header_changes_bytes;
        let mut added_bytes = 0;
        for item in &settle.items {
            let Some(changes) = &item.header_changes else { continue };
            let may_change = matches!(item.action(), Nack | Release | Defer | Reject)
                && item.up_to == 0
                && item.late.is_none();
            let token = match item.tokens.as_slice() {
                [only] if may_change && only.first == only.last => only.first,
                _ => {
                    let text = "headers change with a nack, release, defer or reject of one live delivery";
                    return Err(Rejection::Invalid(text.into()));
                }
            };
            // A lease that has ended gets `LeaseOver` later, and its changes are not stored.
            let Some(lease) = self.messages.leases().get(token) else { continue };
            let before = self.messages.header_changes(lease.sequence);
            let bytes = changes.after(before.as_deref()).bytes();
            if bytes > bytes_max {
                let text = format!("{bytes} bytes of changed headers, at most {bytes_max}");
                return Err(Rejection::Invalid(text));
            }
            added_bytes += bytes.saturating_sub(before.map_or(0, |before| before.bytes()));
        }
        if added_bytes == 0 {
            return Ok(());
        }
        let excess_bytes = self.excess_header_bytes(added_bytes);
        let total_bytes = self.messages.header_changes_bytes() + added_bytes;
        let shortage = if excess_bytes == 0 { None } else { room.shortage(excess_bytes, false) };
        let Some(shortage) = shortage.or_else(|| room.memory_shortage(total_bytes, level)) else {
            return Ok(());
        };
        Err(Rejection::QueueFull(shortage.describe(
            "changed headers",
            format_args!("it keeps at most {HEADER_CHANGES_BYTES_ALLOWANCE} bytes of changed headers"),
        )))
    }

    /// By how many bytes the queue's changed headers would exceed the fixed allowance after adding
    /// `added_bytes`.
    pub(in crate::queue) fn excess_header_bytes(&self, added_bytes: u64) -> u64 {
        (self.messages.header_changes_bytes() + added_bytes).saturating_sub(HEADER_CHANGES_BYTES_ALLOWANCE)
    }
}
