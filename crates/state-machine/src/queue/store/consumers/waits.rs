//! The index of the consumers that the queue waits for. `delivery::presence` has the rules.

use std::collections::BTreeSet;

use super::{AttachedKey, Consumer, ConsumerPhase, Consumers, attached_key};
use crate::ids::TimestampMs;
use crate::rows::WaitRow;

/// The numbers of the consumers with a wait. Allocated only while there is one.
#[derive(Debug, Default, PartialEq)]
pub(super) struct WaitIndex {
    by_start: BTreeSet<(TimestampMs, u64)>,
    by_end: BTreeSet<(TimestampMs, u64)>,
    /// The *absent* consumers, which are not back yet, in the order of `Consumers::attached`.
    absent: BTreeSet<AttachedKey>,
}

impl WaitIndex {
    pub(super) fn add(index: &mut Option<Box<Self>>, number: u64, consumer: &Consumer) {
        let Some(wait) = consumer.wait.as_deref() else { return };
        let index = index.get_or_insert_default();
        index.by_start.insert((wait.since_ms, number));
        index.by_end.insert((wait.until_ms, number));
        if !wait.is_back && !consumer.options.retired {
            index.absent.insert(attached_key(number, consumer));
        }
    }

    pub(super) fn remove(index: &mut Option<Box<Self>>, number: u64, consumer: &Consumer) {
        let (Some(waits), Some(wait)) = (index.as_deref_mut(), consumer.wait.as_deref()) else { return };
        waits.by_start.remove(&(wait.since_ms, number));
        waits.by_end.remove(&(wait.until_ms, number));
        waits.absent.remove(&attached_key(number, consumer));
        index.take_if(|waits| waits.by_end.is_empty());
    }
}

impl Consumers {
    #[inline]
    pub(in crate::queue) fn has_waits(&self) -> bool {
        self.waits.is_some()
    }

    #[inline]
    pub(in crate::queue) fn wait_of(&self, number: u64) -> Option<WaitRow> {
        self.waits.as_ref()?;
        self.get(number)?.wait.as_deref().copied()
    }

    /// The start of the oldest wait.
    #[inline]
    pub(in crate::queue) fn waits_since_ms(&self) -> Option<TimestampMs> {
        self.waits.as_ref()?.by_start.first().map(|(since_ms, _)| *since_ms)
    }

    /// The end of each wait and the number of its consumer, earliest first.
    pub(in crate::queue) fn waits(&self) -> impl Iterator<Item = (TimestampMs, u64)> {
        self.waits.iter().flat_map(|waits| waits.by_end.iter().copied())
    }

    /// Starts, changes or ends the wait for a consumer.
    pub(in crate::queue) fn set_wait(&mut self, number: u64, wait: Option<WaitRow>) {
        self.change_awaited(number, |consumer| consumer.wait = wait.map(Box::new));
    }

    /// Changes a consumer in a way that may move it in the index of waits.
    pub(super) fn change_awaited(&mut self, number: u64, change: impl FnOnce(&mut Consumer)) {
        self.touch(number);
        let Some(consumer) = self.by_number.get_mut(&number) else { return };
        WaitIndex::remove(&mut self.waits, number, consumer);
        change(consumer);
        WaitIndex::add(&mut self.waits, number, consumer);
    }

    /// Like [`Self::best_attached`], but absent consumers keep their places.
    pub(in crate::queue) fn best_present(&self) -> Option<u64> {
        let attached = self.attached.first().filter(|(is_retired, ..)| !is_retired);
        attached.into_iter().chain(self.first_absent()).min().map(|(.., number)| *number)
    }

    /// Whether an absent consumer has a higher priority than this one.
    #[inline]
    pub(super) fn is_outranked(&self, number: u64) -> bool {
        let Some((_, highest, ..)) = self.first_absent() else { return false };
        self.get(number).is_some_and(|consumer| *highest < attached_key(number, consumer).1)
    }

    /// Whether this is a stream with a selector, and an absent one with a selector has a higher priority.
    /// Other absent consumers do not count: a selector gets the first choice, whatever their priorities.
    pub(in crate::queue) fn is_selector_outranked(&self, number: u64) -> bool {
        let Some(own) = self.get(number).filter(|one| one.attached() && one.options.selective) else {
            return false;
        };
        let own_order = attached_key(number, own).1;
        let is_higher = |(other, one): &(u64, &Consumer)| attached_key(*other, one).1 < own_order;
        self.absent().take_while(is_higher).any(|(_, other)| other.options.selective)
    }

    /// How many more messages the first `consumers_max` absent consumers had room for.
    pub(in crate::queue) fn absent_room(&self, consumers_max: usize) -> u64 {
        let room = |(_, one): (u64, &Consumer)| match one.phase {
            ConsumerPhase::Detached(_) if one.credit.is_some() => one.free_messages(),
            // A new stream has not named its credit yet.
            _ => one.window_messages.saturating_sub(one.in_flight).into(),
        };
        self.absent().take(consumers_max).map(room).sum()
    }

    /// The absent consumers and their numbers, the highest priority first.
    pub(in crate::queue) fn absent(&self) -> impl Iterator<Item = (u64, &Consumer)> {
        let keys = self.waits.iter().flat_map(|waits| &waits.absent);
        keys.filter_map(|(.., number)| Some((*number, self.get(*number)?)))
    }

    #[inline]
    pub(in crate::queue) fn has_absent(&self) -> bool {
        self.first_absent().is_some()
    }

    #[inline]
    fn first_absent(&self) -> Option<&AttachedKey> {
        self.waits.as_ref()?.absent.first()
    }
}
