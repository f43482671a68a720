//! Finds the pages whose rows may hold many settled messages.
//!
//! Sending and settling note nothing for this. A search compares each chunk with what the search before saw
//! of it, and names its pages once it has stopped changing: most pages that lose messages soon lose all.

use super::Messages;
use super::rows::page_mask;
use super::slot::Slot;
use super::table::PageMeta;
use crate::ids::Sequence;
use crate::limits::PAGE_BYTES_MAX;
use crate::queue::collections::seq_map::{PackedChunk, bits, first_in_chunk};

/// A page is sparse if settled messages take one part in this many of its row.
pub(crate) const SPARSE_DIVISOR: usize = 4;

/// What the last search saw of a chunk. Not part of the state.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SearchMark {
    /// Its live, durable messages, folded into the room that [`PageMeta`] has left.
    live: [u8; 4],
    /// Its pages were named since those last changed.
    is_named: bool,
}

/// One step of a search, which may go through several queues.
#[derive(Debug, Default)]
pub(crate) struct SearchStep {
    /// Chunks that it may still look at. Each page that it names counts, too.
    pub(crate) budget: usize,
    /// Some chunk has changed since the search before.
    pub(crate) has_seen_change: bool,
}

/// What a named page costs of [`SearchStep::budget`]: its row has to be read.
const PAGE_COST: usize = 8;

impl Messages {
    /// Goes on with a search at the chunk `from`, and calls `name` with the first sequence of each page that
    /// may be sparse. Returns the chunk at which the budget was used up.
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

/// The sizes of settled messages are only in the row, so this goes by the most that a page may have.
fn may_be_sparse(chunk: &PackedChunk<Slot, PageMeta>, start: u64, is_first_chunk: bool) -> bool {
    let page = page_mask(chunk.meta.page_starts, start) & chunk.meta.durable;
    let live = page & chunk.live();
    let settled = page & !chunk.live();
    if live == 0 || settled == 0 {
        return false;
    }
    // A slow consumer would otherwise have its page written again after every few messages.
    let is_first_page = is_first_chunk && chunk.live().trailing_zeros() == live.trailing_zeros();
    if is_first_page && settled.ilog2() < live.trailing_zeros() {
        return false;
    }
    let live_bytes: usize =
        bits(live).filter_map(|at| chunk.at(at)).map(|slot| slot.payload_bytes as usize).sum();
    live_bytes <= PAGE_BYTES_MAX - PAGE_BYTES_MAX / SPARSE_DIVISOR
}
