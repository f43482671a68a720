//! Operations on a [`Run`] of entries (several of one chunk), which look the chunk up only once.

use super::{CHUNK, Chunk, SeqMap, Storage, bit_of};
use crate::queue::collections::run::Run;

impl<T: Default, M: Default, S: Storage<T>> Chunk<T, M, S> {
    /// The entry of a number of this chunk, and the owner's data.
    #[inline]
    pub(in crate::queue) fn entry_with_meta(&mut self, number: u64) -> Option<(&mut T, &mut M)> {
        let bit = bit_of(number);
        if self.live & bit == 0 {
            return None;
        }
        let index = self.index(bit);
        Some((self.slots.unpacked(self.present).get_mut(index)?, &mut self.meta))
    }
}

impl<T: Default, M: Default, S: Storage<T>> SeqMap<T, M, S> {
    /// Appends an entry for each number of a run, as [`Self::push`] does. `None` if the run is empty.
    #[inline]
    pub(in crate::queue) fn push_run(
        &mut self,
        run: Run,
        mut value_of: impl FnMut(u64) -> T,
    ) -> Option<&mut M> {
        let mut numbers = run.iter();
        let first = numbers.next()?;
        self.push(first, value_of(first));
        let chunk = self.chunks.back_mut()?.1.as_deref_mut()?;
        if !run.is_single() {
            let count = run.len() as usize - 1;
            let slots = chunk.slots.unpacked(chunk.present);
            // As in `push`: only a chunk with few entries grows in steps.
            if slots.len() + count > 16 {
                slots.reserve_exact(CHUNK as usize - slots.len());
            }
            numbers.for_each(|number| slots.push(value_of(number)));
            chunk.present |= run.mask;
            chunk.live |= run.mask;
            self.len += count;
        }
        Some(&mut chunk.meta)
    }

    /// Removes the entries of a run. Returns the owner's data of the chunk, if that is gone with them.
    ///
    /// The values are dropped only when the chunk is compacted, so they should own nothing.
    pub(in crate::queue) fn remove_run(&mut self, run: Run) -> Option<M> {
        let chunk = self.chunk_mut(run.chunk)?;
        let removed = (chunk.live & run.mask).count_ones() as usize;
        chunk.live &= !run.mask;
        let left = chunk.live.count_ones() as usize;
        if left > 0 && left * 2 <= chunk.present.count_ones() as usize {
            chunk.compact();
        }
        self.len -= removed;
        if left == 0 { self.take_chunk(run.chunk).map(|chunk| chunk.meta) } else { None }
    }
}
