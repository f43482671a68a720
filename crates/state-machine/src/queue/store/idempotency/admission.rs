//! Admission control for remembered ids: applies the queue's [`MemoryQuota`] to each kind of id.
//!
//! An id is never evicted before it expires, because that would let a duplicate through. If there is no room,
//! the new call is rejected instead.

use super::id_window::IdWindow;
use super::values::WindowValue;
use crate::command::Send;
use crate::ids::TimestampMs;
use crate::limits::{DEDUP_IDS_ALLOWANCE, REQUESTS_ALLOWANCE};
use crate::queue::room::{MemoryQuota, Shortage};
use crate::reply::Rejection;

pub(super) const DEDUP_IDS: Allowance =
    Allowance { count: DEDUP_IDS_ALLOWANCE, kind: "deduplication ids", unit: "deduplication ids" };
pub(super) const REQUESTS: Allowance =
    Allowance { count: REQUESTS_ALLOWANCE, kind: "request ids", unit: "requests" };

/// How many ids of one kind a queue may remember, whatever its size.
#[derive(Clone, Copy)]
pub(super) struct Allowance {
    count: usize,
    /// What a rejection calls these ids.
    kind: &'static str,
    /// What a rejection calls them when the allowance is a fixed limit, as it is at older feature levels.
    unit: &'static str,
}

/// How many request ids a send adds: 1 if it has one and no producer, or else 0.
pub(super) fn request_count(send: &Send) -> usize {
    usize::from(send.producer.is_none() && send.request.is_some())
}

impl<V: WindowValue> IdWindow<V> {
    /// Why the window cannot take `count` more ids; `None` if it can.
    #[inline]
    pub(super) fn shortage(&self, count: usize, allowance: Allowance, room: MemoryQuota) -> Option<Shortage> {
        if count == 0 {
            return None;
        }
        room.shortage(self.bytes + count as u64 * V::ENTRY_BYTES, self.len() + count <= allowance.count)
    }

    /// Evicts expired ids if there is no room for `count` more. Evicts at most `budget`, and decrements it
    /// for each.
    ///
    /// # Errors
    /// `DedupFull` if there is still no room.
    pub(super) fn make_room(
        &mut self,
        count: usize,
        allowance: Allowance,
        room: MemoryQuota,
        now_ms: TimestampMs,
        budget: &mut usize,
    ) -> Result<(), Rejection> {
        if self.shortage(count, allowance, room).is_some() {
            self.forget(now_ms, budget);
        }
        self.check_room(count, allowance, room)
    }

    pub(super) fn check_room(
        &self,
        count: usize,
        allowance: Allowance,
        room: MemoryQuota,
    ) -> Result<(), Rejection> {
        let Some(shortage) = self.shortage(count, allowance, room) else { return Ok(()) };
        let Allowance { count, kind, unit } = allowance;
        Err(Rejection::DedupFull(shortage.describe(kind, format_args!("{count} {unit}"))))
    }
}
