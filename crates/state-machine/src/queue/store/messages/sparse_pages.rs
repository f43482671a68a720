//! Finds *sparse* pages: checkpoint rows in which settled messages may waste much space.
//!
//! Sends and settles do no extra work for this. Instead, a background search compares each chunk of 64
//! messages with what the previous search saw. It reports a chunk's pages only once the chunk has stopped
//! changing, because most pages that lose some messages soon lose all, and are then deleted anyway.

use super::Messages;
use super::rows::page_mask;
use super::slot::Slot;
use super::table::PageMeta;
use crate::ids::Sequence;
use crate::limits::PAGE_BYTES_MAX;
use crate::queue::collections::seq_map::{PackedChunk, bits, first_in_chunk};

/// A page is sparse if settled messages take at least `1 / SPARSE_DIVISOR` of its row.
pub(crate) const SPARSE_DIVISOR: usize = 4;

/// What the previous search saw of a chunk. Local to the replica.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SearchMark {
    /// The bit mask of live, durable messages, folded to 32 bits to fit the spare space in [`PageMeta`].
    live: [u8; 4],
    /// Whether the chunk's pages were reported since `live` last changed.
    is_named: bool,
}

/// The state of one step of a search, which may span several queues.
#[derive(Debug, Default)]
pub(crate) struct SearchStep {
    /// How many more chunks the step may examine. Each reported page costs extra.
    pub(crate) budget: usize,
    /// Whether some chunk has changed since the previous search.
    pub(crate) has_seen_change: bool,
}

/// What a reported page costs of [`SearchStep::budget`], because its row has to be read.
const PAGE_COST: usize = 8;

impl Messages {
    /// Continues a search at the chunk `from`, and calls `name` with the first sequence of each page that may
    /// be sparse. Returns the chunk at which the budget ran out, or `None` at the end of the queue.
    pub(in crate::queue) fn search_sparse_pages(
        &mut self,
        from: u64,
        step: &mut SearchStep,
        mut name: impl FnMut(Sequence),
    ) -> Option<u64> {
        let first_chunk = self.table.slots.chunks_from(0).next().map(|(number, _)| number);
        for (number, chunk) in self.table.slots.chunks_from_mut(from) {
            if step.budget == 0 {
                return Some(number);
            }
            step.budget -= 1;
            let live = chunk.live() & chunk.meta.durable;
            if live == chunk.meta.durable {
                continue;
            }
            let folded = ((live ^ live >> 32) as u32).to_le_bytes();
            let mark = &mut chunk.meta.search_mark;
            if mark.live != folded {
                *mark = SearchMark { live: folded, is_named: false };
                step.has_seen_change = true;
            } else if !std::mem::replace(&mut mark.is_named, true) {
                let starts = bits(chunk.meta.page_starts);
                for start in starts.filter(|start| may_be_sparse(chunk, *start, first_chunk == Some(number)))
                {
                    step.budget = step.budget.saturating_sub(PAGE_COST);
                    name(first_in_chunk(number) + start);
                }
            }
        }
        None
    }
}

/// Whether a page could be sparse. The sizes of settled messages are only in its row, so this assumes that
/// the page was full.
fn may_be_sparse(chunk: &PackedChunk<Slot, PageMeta>, start: u64, is_first_chunk: bool) -> bool {
    let page = page_mask(chunk.meta.page_starts, start) & chunk.meta.durable;
    let live = page & chunk.live();
    let settled = page & !chunk.live();
    if live == 0 || settled == 0 {
        return false;
    }
    // Skip the page that is being consumed in order. With a slow consumer it would be rewritten every few
    // messages.
    let is_first_page = is_first_chunk && chunk.live().trailing_zeros() == live.trailing_zeros();
    if is_first_page && settled.ilog2() < live.trailing_zeros() {
        return false;
    }
    let live_bytes: usize =
        bits(live).filter_map(|at| chunk.at(at)).map(|slot| slot.payload_bytes as usize).sum();
    live_bytes <= PAGE_BYTES_MAX - PAGE_BYTES_MAX / SPARSE_DIVISOR
}
