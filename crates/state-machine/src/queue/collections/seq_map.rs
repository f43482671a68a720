//! A map from increasing numbers (sequences or tokens) to values, in chunks of 64.
//!
//! Entries are appended in ascending order and removed in any order. A chunk has slots only for the entries
//! that it got, and finds them by counting bits. It is compacted when half of them are gone and removed when
//! all are, so a single remaining entry costs little. `M` is the owner's metadata for each chunk, such as
//! dirty bits. `S` stores the entries of a chunk: in a `Vec`, or in a form that can be [`packed`].
//!
//! Chunks are in a deque, sorted by number. Without gaps, the position of a chunk follows from its number;
//! with gaps, a binary search finds it. A removed chunk leaves its position empty, unless it was the first or
//! the last. When more than half of the positions are empty, they are removed.
//!
//! Invariants: `live` ⊆ `present`; `slots.len()` = bits in `present`; no chunk has `live == 0`; chunk numbers
//! ascend; the first and the last position have a chunk, and at most half are empty.

mod packed;
mod runs;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::marker::PhantomData;

pub(crate) use packed::{Pack, PackedChunk, PackedMap};

/// Numbers in one chunk.
pub(crate) const CHUNK: u64 = 64;

/// The entries of a chunk, one for each bit of its `present`.
pub(crate) trait Storage<T>: Default {
    /// The entries, for changing them.
    fn unpacked(&mut self, present: u64) -> &mut Vec<T>;
    /// How many there are; `None` if they are packed.
    fn unpacked_len(&self) -> Option<usize>;
}

impl<T> Storage<T> for Vec<T> {
    #[inline]
    fn unpacked(&mut self, _: u64) -> &mut Self {
        self
    }

    fn unpacked_len(&self) -> Option<usize> {
        Some(self.len())
    }
}

#[derive(Debug)]
pub(crate) struct Chunk<T, M, S = Vec<T>> {
    present: u64,
    live: u64,
    slots: S,
    pub(crate) meta: M,
    entry: PhantomData<T>,
}

/// A chunk's number, and the chunk unless it was removed.
type NumberedChunk<T, M, S> = (u64, Option<Box<Chunk<T, M, S>>>);

#[derive(Debug, Default)]
pub(crate) struct SeqMap<T, M, S = Vec<T>> {
    chunks: VecDeque<NumberedChunk<T, M, S>>,
    /// Positions without a chunk.
    empty: usize,
    len: usize,
}

/// What [`SeqMap::remove`] took out.
pub(crate) struct Removed<T, M> {
    pub(crate) value: T,
    /// The owner's data of the chunk, if this was its last entry and the chunk is gone.
    pub(crate) emptied: Option<M>,
}

/// The chunk that holds `number`.
#[inline]
pub(crate) const fn chunk_of(number: u64) -> u64 {
    number / CHUNK
}

/// The lowest number of a chunk.
#[inline]
pub(crate) const fn first_in_chunk(chunk: u64) -> u64 {
    chunk * CHUNK
}

/// The bit of `number` in its chunk.
#[inline]
pub(crate) const fn bit_of(number: u64) -> u64 {
    1 << (number % CHUNK)
}

/// The bits of `chunk` whose numbers are at most `number`, which is in that chunk or a later one.
pub(crate) const fn bits_through(chunk: u64, number: u64) -> u64 {
    if chunk == chunk_of(number) { bit_of(number) | (bit_of(number) - 1) } else { u64::MAX }
}

/// Positions of the set bits, in ascending order.
pub(crate) fn bits(mut mask: u64) -> impl Iterator<Item = u64> {
    std::iter::from_fn(move || {
        if mask == 0 {
            return None;
        }
        let position = mask.trailing_zeros();
        mask &= mask - 1;
        Some(u64::from(position))
    })
}

/// Positions of the set bits, in descending order.
pub(crate) fn bits_down(mask: u64) -> impl Iterator<Item = u64> {
    bits(mask.reverse_bits()).map(|position| CHUNK - 1 - position)
}

impl<T: Default, M: Default, S: Storage<T>> Chunk<T, M, S> {
    #[inline]
    fn index(&self, bit: u64) -> usize {
        let before = self.present & (bit - 1);
        // Most chunks have no gaps, and counting bits is not one instruction on every processor.
        (if before == bit - 1 { bit.trailing_zeros() } else { before.count_ones() }) as usize
    }

    #[inline]
    fn get_mut(&mut self, bit: u64) -> Option<&mut T> {
        if self.live & bit == 0 {
            return None;
        }
        let index = self.index(bit);
        self.slots.unpacked(self.present).get_mut(index)
    }

    /// Which entries are here.
    pub(crate) fn live(&self) -> u64 {
        self.live
    }

    /// The entry at a position of `live`, for changing it.
    pub(crate) fn at_mut(&mut self, position: u64) -> Option<&mut T> {
        self.get_mut(1 << position)
    }

    fn compact(&mut self) {
        let mut left = self.present;
        let live = self.live;
        let slots = self.slots.unpacked(self.present);
        slots.retain(|_| {
            let bit = left.isolate_lowest_one();
            left &= left.wrapping_sub(1);
            live & bit != 0
        });
        self.present = self.live;
        if slots.capacity() > 4 * slots.len() {
            slots.shrink_to_fit();
        }
    }
}

impl<T: Default, M: Default, S: Storage<T>> SeqMap<T, M, S> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The position of a chunk, or of one that was removed and left it empty.
    #[inline]
    fn position_of(&self, chunk: u64) -> Option<usize> {
        let ahead = usize::try_from(chunk.checked_sub(self.chunks.front()?.0)?).ok()?;
        if self.chunks.get(ahead).is_some_and(|(number, _)| *number == chunk) {
            return Some(ahead);
        }
        self.chunks.binary_search_by_key(&chunk, |(number, _)| *number).ok()
    }

    /// The first position of that number or a higher one.
    fn position_from(&self, chunk: u64) -> usize {
        self.position_of(chunk).unwrap_or_else(|| self.chunks.partition_point(|(number, _)| *number < chunk))
    }

    #[inline]
    pub(crate) fn chunk(&self, chunk: u64) -> Option<&Chunk<T, M, S>> {
        self.chunks[self.position_of(chunk)?].1.as_deref()
    }

    #[inline]
    pub(crate) fn chunk_mut(&mut self, chunk: u64) -> Option<&mut Chunk<T, M, S>> {
        let position = self.position_of(chunk)?;
        self.chunks[position].1.as_deref_mut()
    }

    /// Removes a chunk, and empty positions if there are many.
    fn take_chunk(&mut self, chunk: u64) -> Option<Box<Chunk<T, M, S>>> {
        let position = self.position_of(chunk)?;
        let taken = self.chunks[position].1.take()?;
        self.empty += 1;
        while self.chunks.front().is_some_and(|(_, chunk)| chunk.is_none()) {
            self.chunks.pop_front();
            self.empty -= 1;
        }
        while self.chunks.back().is_some_and(|(_, chunk)| chunk.is_none()) {
            self.chunks.pop_back();
            self.empty -= 1;
        }
        if self.empty * 2 > self.chunks.len() {
            self.chunks.retain(|(_, chunk)| chunk.is_some());
            self.empty = 0;
        }
        if self.chunks.capacity() > 4 * self.chunks.len().max(CHUNK as usize) {
            self.chunks.shrink_to(2 * self.chunks.len());
        }
        Some(taken)
    }

    /// Appends an entry. `number` must be higher than all before it. Returns the owner's data of the chunk.
    #[inline]
    pub(crate) fn push(&mut self, number: u64, value: T) -> &mut M {
        let last = self.chunks.back().map(|(last, _)| *last);
        assert!(last.is_none_or(|last| last <= chunk_of(number)), "numbers only rise");
        if last != Some(chunk_of(number)) {
            let chunk =
                Chunk { present: 0, live: 0, slots: S::default(), meta: M::default(), entry: PhantomData };
            self.chunks.push_back((chunk_of(number), Some(Box::new(chunk))));
        }
        let last = self.chunks.back_mut().and_then(|(_, chunk)| chunk.as_deref_mut());
        let chunk = last.expect("the last position has a chunk");
        let bit = bit_of(number);
        assert!(chunk.present < bit, "numbers only rise");
        let slots = chunk.slots.unpacked(chunk.present);
        if slots.len() == slots.capacity() && slots.len() >= 16 {
            slots.reserve_exact(CHUNK as usize - slots.len());
        }
        chunk.present |= bit;
        chunk.live |= bit;
        slots.push(value);
        self.len += 1;
        &mut chunk.meta
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, number: u64) -> Option<&mut T> {
        self.chunk_mut(chunk_of(number))?.get_mut(bit_of(number))
    }

    /// An entry, and the owner's data of its chunk.
    #[inline]
    pub(crate) fn get_with_meta(&mut self, number: u64) -> Option<(&mut T, &mut M)> {
        let chunk = self.chunk_mut(chunk_of(number))?;
        let bit = bit_of(number);
        if chunk.live & bit == 0 {
            return None;
        }
        let index = chunk.index(bit);
        chunk.slots.unpacked(chunk.present).get_mut(index).map(|slot| (slot, &mut chunk.meta))
    }

    /// Removes an entry. `update_meta` may change the owner's data of its chunk first.
    pub(crate) fn remove(&mut self, number: u64, update_meta: impl FnOnce(&mut M)) -> Option<Removed<T, M>> {
        let chunk = self.chunk_mut(chunk_of(number))?;
        let bit = bit_of(number);
        let value = std::mem::take(chunk.get_mut(bit)?);
        chunk.live &= !bit;
        update_meta(&mut chunk.meta);
        let is_empty = chunk.live == 0;
        if !is_empty && chunk.live.count_ones() as usize * 2 <= chunk.slots.unpacked(chunk.present).len() {
            chunk.compact();
        }
        self.len -= 1;
        let emptied = is_empty.then(|| self.take_chunk(chunk_of(number))).flatten();
        Some(Removed { value, emptied: emptied.map(|chunk| chunk.meta) })
    }

    /// All chunks from `chunk` on.
    pub(crate) fn chunks_from(&self, chunk: u64) -> impl Iterator<Item = (u64, &Chunk<T, M, S>)> {
        let chunks = self.chunks.range(self.position_from(chunk)..);
        chunks.filter_map(|(number, chunk)| Some((*number, chunk.as_deref()?)))
    }

    /// All chunks from `chunk` on.
    pub(crate) fn chunks_from_mut(&mut self, chunk: u64) -> impl Iterator<Item = (u64, &mut Chunk<T, M, S>)> {
        let chunks = self.chunks.range_mut(self.position_from(chunk)..);
        chunks.filter_map(|(number, chunk)| Some((*number, chunk.as_deref_mut()?)))
    }

    /// Frees the first chunk whatever it holds; `false` if there was none.
    pub(crate) fn drop_first_chunk(&mut self) -> bool {
        let Some((number, _)) = self.chunks.front() else { return false };
        let chunk = self.take_chunk(*number).expect("the first position has a chunk");
        self.len -= chunk.live.count_ones() as usize;
        true
    }

    /// Checks the invariant of the module.
    pub(crate) fn check(&self) -> Result<(), String> {
        let mut len = 0;
        for (number, chunk) in self.chunks_from(0) {
            if chunk.live == 0
                || chunk.live & !chunk.present != 0
                || chunk.slots.unpacked_len().is_some_and(|len| len != chunk.present.count_ones() as usize)
            {
                return Err(format!("chunk {number} is malformed"));
            }
            len += chunk.live.count_ones() as usize;
        }
        let empty = self.chunks.iter().filter(|(_, chunk)| chunk.is_none()).count();
        let is_taken =
            |entry: Option<&NumberedChunk<T, M, S>>| entry.is_none_or(|(_, chunk)| chunk.is_some());
        let ends = is_taken(self.chunks.front()) && is_taken(self.chunks.back());
        let rises = self.chunks.iter().is_sorted_by(|(before, _), (after, _)| before < after);
        if empty != self.empty || empty * 2 > self.chunks.len() || !ends || !rises {
            return Err("the positions of chunks are in disorder".to_owned());
        }
        if len == self.len { Ok(()) } else { Err(format!("{len} entries, counted {}", self.len)) }
    }
}

impl<T: Default, M: Default> Chunk<T, M> {
    #[inline]
    fn get(&self, bit: u64) -> Option<&T> {
        if self.live & bit == 0 { None } else { self.slots.get(self.index(bit)) }
    }

    /// The entry at a position of `live`.
    pub(crate) fn at(&self, position: u64) -> Option<&T> {
        self.get(1 << position)
    }
}

impl<T: Default, M: Default> SeqMap<T, M> {
    #[inline]
    pub(crate) fn get(&self, number: u64) -> Option<&T> {
        self.chunk(chunk_of(number))?.get(bit_of(number))
    }

    /// All entries, in ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, &T)> {
        self.chunks_from(0).flat_map(|(number, chunk)| {
            bits(chunk.live)
                .filter_map(move |position| chunk.at(position).map(|slot| (number * CHUNK + position, slot)))
        })
    }
}
