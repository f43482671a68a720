//! A *run*: a set of numbers (sequences or tokens) from one chunk of 64, stored as a bit mask and processed
//! together.
//!
//! A run may have gaps. Consumers take turns, so each of four consumers holds every fourth token, and a
//! contiguous range would rarely have more than one.

use std::ops::Range;

use super::seq_map::{bit_of, bits, chunk_of, first_in_chunk};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) struct Run {
    pub(in crate::queue) chunk: u64,
    /// A bit for each number.
    pub(in crate::queue) mask: u64,
}

impl Run {
    /// A run of a single number.
    pub(in crate::queue) fn of(number: u64) -> Self {
        Self { chunk: chunk_of(number), mask: bit_of(number) }
    }

    /// The numbers of a range, in a run for each chunk.
    pub(in crate::queue) fn covering(Range { mut start, end }: Range<u64>) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            (start < end).then(|| {
                let run = Self { chunk: chunk_of(start), mask: !(bit_of(start) - 1) };
                start = first_in_chunk(run.chunk + 1);
                run.below(end)
            })
        })
    }

    pub(in crate::queue) fn is_single(self) -> bool {
        self.mask.is_power_of_two()
    }

    pub(in crate::queue) fn len(self) -> u32 {
        self.mask.count_ones()
    }

    /// Its numbers, in ascending order.
    pub(in crate::queue) fn iter(self) -> impl Iterator<Item = u64> {
        bits(self.mask).map(move |position| first_in_chunk(self.chunk) + position)
    }

    /// The run with one more number at its end; `None` if that is not higher, or of another chunk.
    pub(in crate::queue) fn followed_by(self, number: u64) -> Option<Self> {
        let follows = chunk_of(number) == self.chunk && bit_of(number) > self.mask;
        follows.then_some(Self { mask: self.mask | bit_of(number), ..self })
    }

    /// Those of its numbers that are lower than `end`.
    pub(in crate::queue) fn below(self, end: u64) -> Self {
        let kept = match chunk_of(end).cmp(&self.chunk) {
            std::cmp::Ordering::Less => 0,
            std::cmp::Ordering::Equal => bit_of(end) - 1,
            std::cmp::Ordering::Greater => u64::MAX,
        };
        Self { mask: self.mask & kept, ..self }
    }

    /// Its first `count` numbers.
    pub(in crate::queue) fn take(self, count: u64) -> Self {
        if count >= u64::from(self.len()) {
            return self;
        }
        self.iter().nth(count as usize).map_or(self, |end| self.below(end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_rises_within_one_chunk_and_is_cut_by_number_or_count() {
        let run = [68, 127].into_iter().try_fold(Run::of(64), Run::followed_by).unwrap();
        let numbers = |run: Run| run.iter().collect::<Vec<_>>();
        assert_eq!(numbers(run), [64, 68, 127]);
        assert!([63, 100, 127, 128].into_iter().all(|number| run.followed_by(number).is_none()));
        assert_eq!([63, 64, 68, 69, 127, 128].map(|end| run.below(end).len()), [0, 0, 1, 2, 2, 3]);
        assert_eq!([0, 3, u64::MAX].map(|count| run.take(count).len()), [0, 3, 3]);
        assert_eq!(numbers(run.take(2)), [64, 68]);
    }

    #[test]
    fn runs_cover_a_range_exactly() {
        for range in [5..5, 5..6, 0..64, 63..65, 60..200, 64..128] {
            assert!(Run::covering(range.clone()).flat_map(Run::iter).eq(range));
        }
    }
}
