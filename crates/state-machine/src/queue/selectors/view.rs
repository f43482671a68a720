//! The read-only view of a queue in which the leader chooses messages for consumers with selectors.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::MatchSet;
use crate::command::{GroupMode, HeaderChanges};
use crate::ids::{Id128, Sequence, TimestampMs, Token};
use crate::limits::PRIORITY_MAX;
use crate::queue::Queue;
use crate::queue::collections::seq_map::{bit_of, bits, chunk_of, first_in_chunk};
use crate::queue::store::consumers::Consumer;
use crate::queue::store::messages::{Rank, Slot, SlotState};

/// Maximum number of matches that one pick examines inside their groups. Behind them it finds the next of
/// each group.
const GROUPED_MATCHES_MAX: usize = 16_384;

/// A queue or subscription between two entries.
pub struct SelectorView<'a> {
    queue: &'a Queue,
    topic: Option<&'a Queue>,
    now_ms: TimestampMs,
}

/// What a stream with a selector can take. The lowest is served first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamRoom {
    /// The consumer's priority.
    pub priority: Reverse<u32>,
    in_flight: u32,
    last_token: Token,
    /// How many more messages the stream can take; at least 1.
    pub messages: usize,
    bytes: u64,
}

/// Finds the messages whose headers consumers have changed.
#[derive(Debug, Default)]
pub struct HeaderWatch {
    hash: u64,
    known: BTreeMap<Sequence, Arc<HeaderChanges>>,
}

impl HeaderWatch {
    /// Adds the messages whose headers changed since the last call to `changed`.
    pub fn poll(&mut self, view: &SelectorView<'_>, changed: &mut BTreeSet<Sequence>) {
        let (hash, all) = view.queue.messages.all_header_changes();
        if std::mem::replace(&mut self.hash, hash) == hash {
            return;
        }
        self.known.retain(|sequence, _| view.is_live(*sequence));
        for (sequence, changes) in all {
            if !self.known.get(&sequence).is_some_and(|known| Arc::ptr_eq(known, changes)) {
                self.known.insert(sequence, Arc::clone(changes));
                changed.insert(sequence);
            }
        }
    }
}

impl<'a> SelectorView<'a> {
    pub(crate) fn new(queue: &'a Queue, topic: Option<&'a Queue>, now_ms: TimestampMs) -> Self {
        Self { queue, topic, now_ms }
    }

    /// A counter of purges and seeks. While it stays the same, no message is added below [`Self::end`].
    #[must_use]
    pub fn epoch(&self) -> u32 {
        self.queue.subscription().map_or(0, |subscription| subscription.epoch)
    }

    /// The sequence after the last message that can be leased.
    #[must_use]
    pub fn end(&self) -> Sequence {
        self.queue.messages.next_sequence()
    }

    /// Like [`Self::end`], but includes the messages that a subscription has yet to pull.
    #[must_use]
    pub fn waiting_end(&self) -> Sequence {
        self.topic.filter(|_| self.queue.has_waiting()).map_or(self.end(), Queue::released_end)
    }

    /// The number of messages below [`Self::end`].
    #[must_use]
    pub fn live_count(&self) -> usize {
        self.queue.messages.len() as usize
    }

    /// A counter that increases with each lease.
    #[must_use]
    pub fn delivered_total(&self) -> u64 {
        self.queue.totals.delivered
    }

    /// Whether the queue is fair, and so delivers no message out of turn.
    #[must_use]
    pub fn is_fair(&self) -> bool {
        self.queue.is_fair()
    }

    /// Whether a message is there, in any state.
    #[must_use]
    pub fn is_live(&self, sequence: Sequence) -> bool {
        self.queue.messages.live_mask(chunk_of(sequence)) & bit_of(sequence) != 0
    }

    /// The priority of a message; `None` unless it is live.
    #[must_use]
    pub fn priority_of(&self, sequence: Sequence) -> Option<i32> {
        self.queue.messages.get(sequence).map(|slot| slot.priority())
    }

    /// An upper bound on the offered priorities. A match with it goes first, whichever later messages turn
    /// out to match.
    #[must_use]
    pub fn highest_priority(&self) -> i32 {
        // Of what a subscription has yet to pull, its topic knows only whether there is any priority.
        if self.queue.has_waiting() && self.topic.is_some_and(|topic| topic.has_priority_from(self.end())) {
            return self.queue.effective_priority(PRIORITY_MAX.cast_signed());
        }
        self.queue.messages.highest_priority()
    }

    /// Whether a stream without a selector would get a message, once selectors have had their choice.
    #[must_use]
    pub fn others_wait(&self) -> bool {
        let Queue { consumers, messages, .. } = self.queue;
        let has_taker = |first| {
            consumers.pick(messages.bytes_of(self.queue.apply_priority_burst(first).sequence())).is_some()
        };
        consumers.any_open()
            && !self.queue.settings().single_active
            && self.queue.may_lease(self.now_ms)
            && (consumers.first_reserved_head().is_some()
                || messages.peek_first_unreserved().is_some_and(has_taker))
    }

    /// What a stream can take; `None` if nothing.
    #[must_use]
    pub fn room(&self, consumer: Id128, incarnation: u64) -> Option<StreamRoom> {
        let number = self.queue.attached_stream(consumer, incarnation).ok()?;
        let stream = self.queue.consumers.get(number).filter(|stream| stream.is_selecting())?;
        Some(StreamRoom {
            priority: Reverse(stream.priority),
            in_flight: stream.in_flight,
            last_token: stream.last_token,
            messages: stream.free_messages() as usize,
            bytes: stream.window_bytes.saturating_sub(stream.in_flight_bytes),
        })
    }

    /// How many of these messages fit, from the first on.
    #[must_use]
    pub fn fitting_count(&self, room: StreamRoom, sequences: &[Sequence]) -> usize {
        let mut bytes = 0;
        let fits = |(index, sequence): &(usize, &Sequence)| {
            bytes += u64::from(self.queue.bytes_of(**sequence));
            bytes <= room.bytes || (*index == 0 && room.in_flight == 0)
        };
        sequences.iter().take(room.messages).enumerate().take_while(fits).count()
    }

    /// Up to `count_max` live matches from `from` on, by sequence.
    #[must_use]
    pub fn list(&self, matches: &MatchSet, from: Sequence, count_max: usize) -> Vec<Sequence> {
        matches.lowest(from, count_max, &|sequence| self.is_live(sequence))
    }

    /// Forgets the matches that are gone, if they are most of the set.
    pub fn prune(&self, matches: &mut MatchSet) {
        if matches.masks.len() > 2 * self.live_count() {
            matches.masks.retain(|(_, chunk), mask| *mask & self.queue.messages.live_mask(*chunk) != 0);
        }
    }

    /// The next matches that a consumer may get, in order, without the `excluded` ones. Forgets gone ones on
    /// the way. Matches that are leased, delayed or held back cost one step for 64. `mode` is what a receive
    /// asks for; a stream has its own.
    pub fn pick(
        &self,
        matches: &mut MatchSet,
        consumer: Id128,
        mode: GroupMode,
        count_max: usize,
        priority_min: i32,
        excluded: &BTreeSet<Sequence>,
    ) -> Vec<Sequence> {
        let number = self.queue.consumers.number_of(consumer);
        let known = number.and_then(|number| self.queue.consumers.get(number));
        if !self.queue.may_receive(number, self.now_ms) || known.is_some_and(Consumer::is_held_back) {
            return Vec::new();
        }
        let is_outranked = number.is_some_and(|number| self.queue.consumers.is_selector_outranked(number));
        let mut next = match is_outranked || known.is_some_and(|known| known.hold.is_some()) {
            true => BTreeSet::new(),
            false => self.first_unreserved(matches, count_max, excluded),
        };
        let mode = self.queue.receiver_mode(number, mode);
        if mode.lets_pass() && !is_outranked && self.queue.messages.groups().count() > 0 {
            next.extend(self.inside_groups(matches, number, mode, count_max, excluded));
        }
        let is_wanted = |rank: &Rank| matches.contains(*rank) && !excluded.contains(&rank.sequence());
        let reserved = known.into_iter().flat_map(|known| &known.reserved).copied();
        next.extend(reserved.filter(is_wanted).take(count_max));
        let mut picked = Vec::new();
        while picked.len() < count_max
            && let Some(rank) = next.pop_first().filter(|rank| rank.priority() >= priority_min)
            && let Some(slot) = self.queue.messages.get(rank.sequence())
        {
            picked.push(rank.sequence());
            if slot.losses.suspicion() > 0 {
                break; // its trial decides how many may follow
            }
            if !mode.lets_pass() {
                next.extend(self.next_in_group(&slot).filter(is_wanted));
            }
        }
        picked
    }

    fn first_unreserved(
        &self,
        matches: &mut MatchSet,
        count_max: usize,
        excluded: &BTreeSet<Sequence>,
    ) -> BTreeSet<Rank> {
        let messages = &self.queue.messages;
        let mut found = BTreeSet::new();
        let mut gone = Vec::new();
        for (&(Reverse(priority), chunk), mask) in &matches.masks {
            if found.len() == count_max {
                break;
            }
            if mask & messages.live_mask(chunk) == 0 {
                gone.push((Reverse(priority), chunk));
                continue;
            }
            let offered = bits(mask & messages.unreserved_mask(priority, chunk));
            let free = offered.map(|at| first_in_chunk(chunk) + at).filter(|at| !excluded.contains(at));
            found.extend(free.take(count_max - found.len()).map(|at| Rank::new(priority, 0, at)));
        }
        gone.iter().for_each(|key| _ = matches.masks.remove(key));
        found
    }

    /// The first matches that a consumer may get, wherever in their groups they are.
    fn inside_groups(
        &self,
        matches: &MatchSet,
        number: Option<u64>,
        mode: GroupMode,
        count_max: usize,
        excluded: &BTreeSet<Sequence>,
    ) -> Vec<Rank> {
        let messages = &self.queue.messages;
        let live = matches.masks.iter().flat_map(|(&(_, chunk), mask)| {
            bits(mask & messages.live_mask(chunk)).map(move |at| first_in_chunk(chunk) + at)
        });
        // Another consumer is about to get these groups.
        let mut taken_chains: BTreeSet<u32> = BTreeSet::new();
        let rank_if_free = |sequence: Sequence| {
            let slot = messages.get(sequence).filter(|slot| slot.state == SlotState::Ready)?;
            if excluded.contains(&sequence) {
                taken_chains.extend(messages.chain_of(slot.group).filter(|_| mode == GroupMode::Sticky));
                return None;
            }
            let is_free = !taken_chains.contains(&slot.group)
                && self.queue.may_receive_named(sequence, number, true, mode);
            is_free.then(|| Rank::new(slot.priority(), 0, sequence))
        };
        live.take(GROUPED_MATCHES_MAX).filter_map(rank_if_free).take(count_max).collect()
    }

    /// The message that will be reserved for whoever leases this one.
    fn next_in_group(&self, slot: &Slot) -> Option<Rank> {
        self.queue.messages.chain_of(slot.group).filter(|_| !slot.is_overtaken())?;
        let next = self.queue.messages.get(slot.next).filter(|next| next.state == SlotState::Ready)?;
        Some(Rank::new(next.priority(), 0, slot.next))
    }
}
