//! The index of *holds*: which consumer has an exclusive lock on which ordering group, and until when.
//! `commands::hold` has the rules.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::Consumers;
use crate::ids::TimestampMs;
use crate::rows::HoldRow;

/// The numbers of the consumers with holds, by group and by deadline. Allocated only while there is a hold.
#[derive(Debug, Default, PartialEq)]
pub(super) struct HoldIndex {
    by_group: BTreeMap<Bytes, u64>,
    by_deadline: BTreeSet<(TimestampMs, u64)>,
}

impl Consumers {
    #[inline]
    pub(in crate::queue) fn has_holds(&self) -> bool {
        self.holds.is_some()
    }

    /// The consumer that has a hold on a group, even if the hold is past its deadline.
    #[inline]
    pub(in crate::queue) fn holder_of(&self, group: &[u8]) -> Option<u64> {
        self.holds.as_ref()?.by_group.get(group).copied()
    }

    pub(in crate::queue) fn hold_of(&self, number: u64) -> Option<&HoldRow> {
        self.get(number)?.hold.as_deref()
    }

    /// The earliest deadline of a hold, and the number of its consumer.
    #[inline]
    pub(in crate::queue) fn first_hold_deadline(&self) -> Option<(TimestampMs, u64)> {
        self.holds.as_ref()?.by_deadline.first().copied()
    }

    /// Starts, changes or ends a consumer's hold. Returns the previous one.
    pub(in crate::queue::store) fn replace_hold(
        &mut self,
        number: u64,
        hold: Option<HoldRow>,
    ) -> Option<HoldRow> {
        let before = std::mem::replace(&mut self.touch(number)?.hold, hold.clone().map(Box::new));
        if let (Some(before), Some(index)) = (&before, &mut self.holds) {
            index.by_group.remove(&before.group);
            index.by_deadline.remove(&(before.deadline_ms, number));
        }
        self.index_hold(number, hold.as_ref());
        self.holds.take_if(|index| index.by_group.is_empty());
        before.map(|before| *before)
    }

    pub(super) fn index_hold(&mut self, number: u64, hold: Option<&HoldRow>) {
        let Some(hold) = hold else { return };
        let index = self.holds.get_or_insert_default();
        index.by_group.insert(hold.group.clone(), number);
        index.by_deadline.insert((hold.deadline_ms, number));
    }
}
