//! A channel's unacknowledged deliveries. Delivery tags increase, and most clients settle them in that order.

use std::collections::VecDeque;

use super::settle::Unacked;

/// Room that an empty list keeps, entries.
const IDLE_CAPACITY: usize = 16;

pub(super) struct UnackedList<T = Unacked> {
    /// The deliveries, sorted by tag. One that is settled out of order leaves a gap. The first entry is never
    /// a gap, and at most half of the entries are.
    entries: VecDeque<(u64, Option<T>)>,
    count: usize,
}

impl<T> Default for UnackedList<T> {
    fn default() -> Self {
        Self { entries: VecDeque::new(), count: 0 }
    }
}

impl<T> UnackedList<T> {
    pub(super) fn len(&self) -> usize {
        self.count
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The oldest first.
    pub(super) fn values(&self) -> impl Iterator<Item = &T> {
        self.entries.iter().flat_map(|(_, unacked)| unacked)
    }

    pub(super) fn contains(&self, tag: u64) -> bool {
        self.position(tag).is_some_and(|position| self.entries[position].1.is_some())
    }

    /// `tag` must be higher than all before.
    pub(super) fn push(&mut self, tag: u64, unacked: T) {
        self.entries.push_back((tag, Some(unacked)));
        self.count += 1;
    }

    /// Adds deliveries again, in any order.
    pub(super) fn restore(&mut self, removed: impl Iterator<Item = (u64, T)>) {
        self.close_gaps();
        removed.for_each(|(tag, unacked)| self.push(tag, unacked));
        self.entries.make_contiguous().sort_by_key(|(tag, _)| *tag);
    }

    pub(super) fn remove(&mut self, tag: u64) -> Option<T> {
        let position = self.position(tag)?;
        let unacked = self.entries[position].1.take()?;
        self.count -= 1;
        while self.entries.pop_front_if(|(_, first)| first.is_none()).is_some() {}
        if self.entries.len() > 2 * self.count {
            self.close_gaps();
        }
        Some(unacked)
    }

    /// Removes the oldest, unless its tag is higher.
    pub(super) fn pop_up_to(&mut self, tag_max: u64) -> Option<(u64, T)> {
        let tag = self.entries.front().map(|(tag, _)| *tag).filter(|tag| *tag <= tag_max)?;
        Some((tag, self.remove(tag)?))
    }

    pub(super) fn shrink(&mut self) {
        self.entries.shrink_to(IDLE_CAPACITY + 4 * self.count);
    }

    fn position(&self, tag: u64) -> Option<usize> {
        if self.entries.front()?.0 == tag {
            return Some(0);
        }
        self.entries.binary_search_by_key(&tag, |(tag, _)| *tag).ok()
    }

    fn close_gaps(&mut self) {
        self.entries.retain(|(_, unacked)| unacked.is_some());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_delivery_keeps_no_gaps_behind_it_and_restored_ones_get_their_places() {
        let mut list = UnackedList::default();
        (1..=100).for_each(|tag| list.push(tag, tag));
        for tag in 2..100 {
            assert_eq!([list.remove(tag), list.remove(tag)], [Some(tag), None]);
            assert!(!list.contains(tag) && list.entries.len() <= 2 * list.len());
        }
        list.restore([(99, 99), (7, 7)].into_iter());
        assert!(std::iter::from_fn(|| list.pop_up_to(99)).eq([(1, 1), (7, 7), (99, 99)]));
        assert!(list.values().eq([&100]));
    }
}
