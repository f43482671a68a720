//! A [`SeqMap`] whose chunks can be *packed* (compressed) into [`Columns`] while nothing changes them.
//!
//! Packing affects only memory use: replicas pack at different times, and still hold the same entries. Reads
//! return entries by value and leave a chunk packed. Any change unpacks its chunk, until the owner packs it
//! again.

use std::marker::PhantomData;

use super::{CHUNK, Chunk, SeqMap, Storage, bit_of, bits, bits_down, chunk_of, first_in_chunk};
use crate::queue::collections::columns::{COLUMNS, Columns, Row};

/// An entry that can be packed. `from_row` must give back exactly what `to_row` got.
pub(crate) trait Pack: Copy + Default {
    fn to_row(&self) -> Row;
    fn from_row(row: Row) -> Self;
}

pub(crate) type PackedMap<T, M> = SeqMap<T, M, Packable<T>>;
pub(crate) type PackedChunk<T, M> = Chunk<T, M, Packable<T>>;

/// The entries of a chunk of a [`PackedMap`].
#[derive(Debug)]
pub(crate) enum Packable<T> {
    Unpacked(Vec<T>),
    Packed(Columns),
}

impl<T> Default for Packable<T> {
    fn default() -> Self {
        Self::Unpacked(Vec::new())
    }
}

impl Pack for u64 {
    fn to_row(&self) -> Row {
        [*self, 0, 0, 0, 0, 0, 0, 0]
    }

    fn from_row([value, ..]: Row) -> Self {
        value
    }
}

impl Pack for u32 {
    fn to_row(&self) -> Row {
        u64::from(*self).to_row()
    }

    fn from_row([value, ..]: Row) -> Self {
        value as Self
    }
}

impl<T: Pack> Packable<T> {
    #[cold]
    #[inline(never)]
    fn unpack(&mut self, present: u64) -> &mut Vec<T> {
        if let Self::Packed(columns) = self {
            let count = present.count_ones() as usize;
            *self = Self::Unpacked((0..count).map(|index| T::from_row(columns.row(index, count))).collect());
        }
        self.unpacked(present)
    }
}

impl<T: Pack> Storage<T> for Packable<T> {
    #[inline]
    fn unpacked(&mut self, present: u64) -> &mut Vec<T> {
        match self {
            Self::Unpacked(entries) => entries,
            Self::Packed(_) => self.unpack(present),
        }
    }

    fn unpacked_len(&self) -> Option<usize> {
        if let Self::Unpacked(entries) = self { Some(entries.len()) } else { None }
    }
}

impl<T: Pack, M: Default> PackedChunk<T, M> {
    #[inline]
    pub(crate) fn is_packed(&self) -> bool {
        matches!(self.slots, Packable::Packed(_))
    }

    /// Its entries, if they are packed.
    pub(crate) fn columns(&self) -> Option<&Columns> {
        if let Packable::Packed(columns) = &self.slots { Some(columns) } else { None }
    }

    /// Calls `visit` with each entry and its position. For all of them, this is faster than [`Self::at`].
    pub(crate) fn for_each(&self, mut visit: impl FnMut(u64, T)) {
        let Some(columns) = self.columns() else {
            return bits(self.live)
                .filter_map(|at| Some((at, self.at(at)?)))
                .for_each(|(at, entry)| visit(at, entry));
        };
        let rows = &mut [[0; COLUMNS]; CHUNK as usize][..self.present.count_ones() as usize];
        columns.read_all(rows);
        let live = bits(self.present).zip(rows).filter(|(at, _)| self.live & (1 << at) != 0);
        live.for_each(|(at, row)| visit(at, T::from_row(*row)));
    }

    /// The entry at a position of `live`.
    #[inline]
    pub(crate) fn at(&self, position: u64) -> Option<T> {
        self.read(1 << position, |entry| *entry)
    }

    #[inline]
    fn read<R>(&self, bit: u64, read: impl FnOnce(&T) -> R) -> Option<R> {
        if self.live & bit == 0 {
            return None;
        }
        let index = self.index(bit);
        match &self.slots {
            Packable::Unpacked(entries) => entries.get(index).map(read),
            Packable::Packed(columns) => Some(read(&self.decode(columns, index))),
        }
    }

    #[cold]
    #[inline(never)]
    fn decode(&self, columns: &Columns, index: usize) -> T {
        T::from_row(columns.row(index, self.present.count_ones() as usize))
    }

    pub(crate) fn pack(&mut self) {
        self.pack_if(|_, _| true);
    }

    /// Packs it, if `is_cold` holds for all entries, each with its position.
    pub(crate) fn pack_if(&mut self, is_cold: impl Fn(u64, &T) -> bool) {
        let Packable::Unpacked(entries) = &self.slots else { return };
        let mut rows = [[0; COLUMNS]; CHUNK as usize];
        let mut count = 0;
        for (position, entry) in bits(self.present).zip(entries) {
            if self.live & (1 << position) == 0 {
                continue;
            }
            if !is_cold(position, entry) {
                return;
            }
            rows[count] = entry.to_row();
            count += 1;
        }
        self.present = self.live;
        self.slots = Packable::Packed(Columns::new(&rows[..count]));
    }
}

impl<T: Pack, M: Default> PackedMap<T, M> {
    #[inline]
    pub(crate) fn get(&self, number: u64) -> Option<T> {
        self.read(number, |entry| *entry)
    }

    /// A part of an entry. Cheaper than [`Self::get`] if entries are large.
    #[inline]
    pub(crate) fn read<R>(&self, number: u64, read: impl FnOnce(&T) -> R) -> Option<R> {
        self.chunk(chunk_of(number))?.read(bit_of(number), read)
    }

    /// Appends a whole chunk after all others. `columns` has a row for each bit of `live`, which is not 0.
    pub(crate) fn push_packed(&mut self, chunk: u64, live: u64, columns: Columns, meta: M) {
        assert!(self.chunks.back().is_none_or(|(last, _)| *last < chunk), "numbers only rise");
        let packed =
            Chunk { present: live, live, slots: Packable::Packed(columns), meta, entry: PhantomData };
        self.chunks.push_back((chunk, Some(Box::new(packed))));
        self.len += live.count_ones() as usize;
    }

    /// Packs a chunk, if it is there.
    pub(crate) fn pack(&mut self, chunk: u64) {
        if let Some(chunk) = self.chunk_mut(chunk) {
            chunk.pack();
        }
    }

    /// All entries, in ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, T)> {
        self.iter_from(0)
    }

    /// All entries from `number` on, in ascending order.
    pub(crate) fn iter_from(&self, number: u64) -> impl Iterator<Item = (u64, T)> {
        self.chunks_from(chunk_of(number)).flat_map(move |(index, chunk)| {
            let wanted = if index == chunk_of(number) { !(bit_of(number) - 1) } else { u64::MAX };
            bits(chunk.live & wanted).filter_map(move |at| Some((first_in_chunk(index) + at, chunk.at(at)?)))
        })
    }

    /// All entries up to `number`, in descending order.
    pub(crate) fn iter_down_from(&self, number: u64) -> impl Iterator<Item = (u64, T)> {
        let chunks = self.chunks.range(..self.position_from(chunk_of(number) + 1)).rev();
        chunks.filter_map(|(index, chunk)| Some((*index, chunk.as_deref()?))).flat_map(
            move |(index, chunk)| {
                let wanted = chunk.live & super::bits_through(index, number);
                bits_down(wanted).filter_map(move |at| Some((first_in_chunk(index) + at, chunk.at(at)?)))
            },
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_leave_a_chunk_packed_and_each_kind_of_change_unpacks_it() {
        let changes: [fn(&mut PackedMap<u64, ()>); 4] = [
            |map| _ = map.push(11, 0),
            |map| _ = map.get_mut(3),
            |map| _ = map.get_with_meta(3),
            |map| _ = map.remove(3, |()| ()),
        ];
        for change in changes {
            let mut map = PackedMap::default();
            (1..=10).for_each(|number| _ = map.push(number, number * 10));
            map.pack(0);
            assert_eq!((map.get(3), map.iter().count(), map.iter_down_from(4).count()), (Some(30), 10, 4));
            assert!(map.get_mut(11).is_none() && map.remove(11, |()| ()).is_none());
            assert!(map.chunk(0).unwrap().is_packed());
            change(&mut map);
            assert!(!map.chunk(0).unwrap().is_packed());
            assert_eq!(map.get(10), Some(100));
        }
    }
}
