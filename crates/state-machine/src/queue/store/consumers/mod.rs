//! The consumers of a queue: who they are, what they have in flight, and who gets the next message.
//!
//! Clients know a consumer by its id. Inside the queue it has a smaller *number*.
//!
//! Two indexes choose the next consumer. `open` has the consumers with room in their window: the highest
//! priority first, then the least loaded, then the one idle for longest. The next message of an ordering
//! group that a consumer holds is *reserved* for that consumer, and `reserved_heads` has the first reserved
//! message of each consumer that has room for it.
//!
//! Every change to a consumer goes through `touch`, and the indexes are updated lazily. Invariant: `open` and
//! `reserved_heads` agree with each `Consumer`, except for those in `stale` until the next `refresh`.

mod check;
mod claims;
mod consumer;
mod credit;
mod holds;
mod in_flight;
mod load;
mod owners;
mod rotation;
mod rows;
mod settle_results;
mod trials;
mod waits;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;

use crate::command::Attach;
use crate::ids::{Id128, Sequence, TimestampMs, Token};
use crate::limits::{CONSUMER_NAME_BYTES_MAX, LEASE_MAX_MS, WINDOW_MESSAGES_MAX};
use crate::queue::collections::lazy::{Lazy, shared_default};
use crate::queue::commands::restarts::Claim;
use crate::queue::store::messages::Rank;

pub(in crate::queue) use consumer::{Consumer, ConsumerPhase, StreamOptions};
pub(in crate::queue) use rotation::Rotation;
use waits::WaitIndex;

shared_default!(BTreeSet<(TimestampMs, u64)>);
shared_default!(Vec<(u64, std::ops::Range<u64>)>);

/// Key in `Consumers::open`: serving order, last token, number.
type OpenKey = (u64, Token, u64);

/// Key in `Consumers::attached`: whether the consumer has retired, priority, join order, number.
type AttachedKey = (bool, Reverse<i64>, u64, u64);

fn attached_key(number: u64, consumer: &Consumer) -> AttachedKey {
    let priority = i64::from(consumer.priority) - i64::from(consumer.options.negative_priority);
    (consumer.options.retired, Reverse(priority), consumer.join_order, number)
}

#[derive(Debug)]
pub(in crate::queue) struct Consumers {
    by_number: BTreeMap<u64, Consumer>,
    by_id: BTreeMap<Id128, u64>,
    /// The number of the next consumer. Numbers are never reused.
    next_number: u64,
    /// The consumers that have room for an unreserved message, in serving order.
    open: BTreeSet<OpenKey>,
    /// The consumers that have room for their first reserved message, as (rank of the message, number).
    reserved_heads: BTreeSet<(Rank, u64)>,
    /// The attached consumers, the highest priority first and the retired ones last.
    attached: BTreeSet<AttachedKey>,
    /// The exclusive consumer. It blocks others only while it is attached or may reconnect. Numbers begin at 1,
    /// and the saved word keeps a queue within its size class of the allocator.
    exclusive: Option<NonZeroU64>,
    holds: Option<Box<holds::HoldIndex>>,
    waits: Option<Box<WaitIndex>>,
    owners: Lazy<owners::GroupOwners>,
    /// The [`Consumer::indexed_claim`] of each consumer that has one, with its id.
    claims: Lazy<BTreeSet<(Claim, Id128)>>,
    /// The consumers that are not attached, by the time at which their phase ends.
    due: Lazy<BTreeSet<(TimestampMs, u64)>>,
    /// The consumers that are trying a suspected poison message, by the end of their trial.
    trials: Lazy<BTreeSet<(TimestampMs, u64)>>,
    /// The consumers whose settle results have a mark, by the time at which it expires.
    results_expiries: Lazy<BTreeSet<(TimestampMs, u64)>>,
    /// Sum of [`Consumer::counted_bytes`].
    memory_bytes: u64,
    /// The in-flight limit for the next trial; 0 means 1. See `delivery::suspects`.
    slow_start: u32,
    /// The number of consumers with [`Consumer::counted_selecting`].
    selecting: u32,
    /// Consumers that got a reserved message in this entry, and lack the stream or the credit for it. A
    /// receive of theirs may be waiting.
    to_wake: Vec<u64>,
    /// Consumers that have changed since the last `refresh`.
    stale: Vec<u64>,
    /// Sum of [`Consumer::counted_unary_leases`].
    unary_leases: u64,
    /// Sum of [`Consumer::counted_retired_leases`].
    retired_leases: u64,
    /// Consumers that have changed since the last `update_digest`.
    touched: Vec<u64>,
    /// Sum of the hashes of all consumers and their settle results.
    hash_sum: u64,
    /// Removed consumers whose rows the next checkpoint must delete, as (number, segments of settle results).
    removed: Lazy<Vec<(u64, std::ops::Range<u64>)>>,
    /// Consumers that have changed since the last checkpoint.
    dirty: Vec<u64>,
}

impl Default for Consumers {
    fn default() -> Self {
        Self::starting_at(1)
    }
}

impl Consumers {
    /// Creates an empty set whose first consumer gets the number `next_number`.
    fn starting_at(next_number: u64) -> Self {
        Self {
            by_number: BTreeMap::new(),
            by_id: BTreeMap::new(),
            next_number,
            open: BTreeSet::new(),
            reserved_heads: BTreeSet::new(),
            attached: BTreeSet::new(),
            exclusive: None,
            holds: None,
            waits: None,
            owners: Lazy::default(),
            claims: Lazy::default(),
            due: Lazy::default(),
            trials: Lazy::default(),
            results_expiries: Lazy::default(),
            memory_bytes: 0,
            slow_start: 0,
            selecting: 0,
            to_wake: Vec::new(),
            stale: Vec::new(),
            unary_leases: 0,
            retired_leases: 0,
            touched: Vec::new(),
            hash_sum: 0,
            removed: Lazy::default(),
            dirty: Vec::new(),
        }
    }

    pub(in crate::queue) fn number_of(&self, id: Id128) -> Option<u64> {
        self.by_id.get(&id).copied()
    }

    #[inline]
    pub(in crate::queue) fn get(&self, number: u64) -> Option<&Consumer> {
        self.by_number.get(&number)
    }

    pub(in crate::queue) fn len(&self) -> usize {
        self.by_number.len()
    }

    /// The memory that the consumers and their settle results count against the node, bytes.
    pub(in crate::queue) fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }

    pub(in crate::queue) fn attached_count(&self) -> usize {
        self.attached.len()
    }

    /// The number of consumers to show in statistics: the attached and the absent ones, and polling ones that
    /// hold messages or recently did. Only the most recently active of the polling ones are examined.
    pub(in crate::queue) fn active_count(&self) -> usize {
        const SCANNED_MAX: usize = 256;
        let others = self.due.iter().rev().take(SCANNED_MAX).filter_map(|(_, number)| self.get(*number));
        // A consumer with a window had a stream and has closed it, so it counts only while it has leases.
        let polls = |one: &&Consumer| {
            matches!(one.phase, ConsumerPhase::Unary(_)) && (one.in_flight > 0 || one.window_messages == 0)
        };
        let retired_count = self.attached.iter().rev().take_while(|(is_retired, ..)| *is_retired).count();
        let absent_count = self.absent().filter(|(_, one)| !one.attached()).count();
        self.attached.len() - retired_count + absent_count + others.filter(polls).count()
    }

    /// All consumers, in the order of their numbers.
    pub(in crate::queue) fn iter(&self) -> impl Iterator<Item = (u64, &Consumer)> {
        self.by_number.iter().map(|(number, consumer)| (*number, consumer))
    }

    /// The number that the next consumer gets.
    pub(in crate::queue) fn next_number(&self) -> u64 {
        self.next_number
    }

    /// The earliest timeout of a consumer that is not attached, and its number.
    pub(in crate::queue) fn first_due(&self) -> Option<(TimestampMs, u64)> {
        self.due.if_allocated()?.first().copied()
    }

    /// Adds a consumer whose id is not known yet, and returns its number.
    pub(in crate::queue) fn add(&mut self, consumer: Consumer) -> u64 {
        let number = self.next_number;
        self.next_number += 1;
        self.put(number, consumer);
        self.touch(number);
        number
    }

    /// Inserts a consumer under the given number, and adds it to the indexes.
    fn put(&mut self, number: u64, mut consumer: Consumer) {
        if let Some(due) = consumer.due_ms() {
            self.due.insert((due, number));
        } else {
            self.attached.insert(attached_key(number, &consumer));
        }
        if consumer.is_on_trial() {
            self.trials.insert((consumer.trial_until_ms, number));
        }
        if consumer.settle_results.expires_ms != 0 {
            self.results_expiries.insert((consumer.settle_results.expires_ms, number));
        }
        if consumer.options.exclusive {
            self.exclusive = NonZeroU64::new(number);
        }
        self.index_hold(number, consumer.hold.as_deref());
        WaitIndex::add(&mut self.waits, number, &consumer);
        consumer.hash = consumer.item_hash(number);
        self.hash_sum = self.hash_sum.wrapping_add(consumer.hash);
        self.by_id.insert(consumer.id, number);
        self.by_number.insert(number, consumer);
    }

    /// Borrows a consumer to change it, and marks it so that its indexes, hash and row are updated later.
    #[inline]
    fn touch(&mut self, number: u64) -> Option<&mut Consumer> {
        let consumer = self.by_number.get_mut(&number)?;
        if !consumer.stale {
            consumer.stale = true;
            self.stale.push(number);
        }
        if !consumer.touched {
            consumer.touched = true;
            self.touched.push(number);
        }
        if !consumer.dirty {
            consumer.dirty = true;
            self.dirty.push(number);
        }
        Some(consumer)
    }

    pub(in crate::queue) fn set_phase(&mut self, number: u64, phase: ConsumerPhase) {
        let Some(consumer) = self.touch(number) else { return };
        let before = consumer.due_ms();
        consumer.phase = phase;
        let after = consumer.due_ms();
        let key = attached_key(number, consumer);
        match before {
            Some(due) => _ = self.due.remove(&(due, number)),
            None => _ = self.attached.remove(&key),
        }
        match after {
            Some(due) => _ = self.due.insert((due, number)),
            None => _ = self.attached.insert(key),
        }
    }

    /// A new join order, which puts a consumer after all others of its priority. It shares the counter of
    /// consumer numbers.
    pub(in crate::queue) fn next_join_order(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number - 1
    }

    /// Marks a consumer as attached, with the parameters of its new stream.
    pub(in crate::queue) fn attach(&mut self, number: u64, attach: &Attach, join_order: u64) {
        self.set_phase(number, ConsumerPhase::Attached);
        self.change_rank(number, |consumer| {
            consumer.priority = attach.priority;
            consumer.join_order = join_order;
        });
        self.set_window(number, attach.window_messages, attach.window_bytes);
        let Some(consumer) = self.touch(number) else { return };
        consumer.incarnation = attach.incarnation;
        consumer.lease_ms = attach.lease_ms.min(LEASE_MAX_MS);
        consumer.auto_ack = attach.auto_ack;
        self.set_name(number, &attach.name);
    }

    pub(in crate::queue) fn set_name(&mut self, number: u64, name: &str) {
        if let Some(consumer) = self.touch(number) {
            truncate_name(name).clone_into(&mut consumer.name);
        }
    }

    /// Sets the options of a consumer. If it becomes exclusive, the previous exclusive consumer loses that
    /// option.
    pub(in crate::queue) fn set_options(&mut self, number: u64, options: StreamOptions) {
        let before = self.exclusive.take_if(|before| options.exclusive || before.get() == number);
        if let Some(consumer) = before.and_then(|before| self.touch(before.get())) {
            consumer.options.exclusive = false;
        }
        self.change_rank(number, |consumer| consumer.options = options);
        if options.exclusive {
            self.exclusive = NonZeroU64::new(number);
        }
    }

    /// Changes what orders a consumer among the attached and the absent ones.
    fn change_rank(&mut self, number: u64, change: impl FnOnce(&mut Consumer)) {
        let Some(old_key) = self.get(number).map(|consumer| attached_key(number, consumer)) else { return };
        self.change_awaited(number, change);
        if self.attached.remove(&old_key) {
            self.attached.extend(self.by_number.get(&number).map(|consumer| attached_key(number, consumer)));
        }
    }

    pub(in crate::queue) fn set_confirmed(&mut self, number: u64, through: Option<Token>) {
        if let Some(consumer) = self.touch(number) {
            consumer.confirmed_through = through;
        }
    }

    pub(in crate::queue) fn exclusive(&self) -> Option<&Consumer> {
        self.get(self.exclusive?.get())
    }

    pub(in crate::queue) fn set_window(&mut self, number: u64, window_messages: u32, window_bytes: u64) {
        if let Some(consumer) = self.touch(number) {
            consumer.window_messages = window_messages.min(WINDOW_MESSAGES_MAX);
            consumer.window_bytes = window_bytes;
        }
    }

    /// Reserves the next message of a group for the consumer that holds the group.
    pub(in crate::queue::store) fn reserve(&mut self, holder: u64, rank: Rank) {
        if let Some(consumer) = self.touch(holder) {
            consumer.reserved.insert(rank);
        }
    }

    /// Cancels the reservation of a message.
    pub(in crate::queue::store) fn unreserve(&mut self, holder: u64, rank: Rank) {
        if let Some(consumer) = self.touch(holder) {
            consumer.reserved.remove(&rank);
        }
    }

    /// The attached consumer with the highest priority, and on a tie the one that attached first. Never a
    /// retired one.
    pub(in crate::queue) fn best_attached(&self) -> Option<u64> {
        self.attached.first().filter(|(is_retired, ..)| !is_retired).map(|(.., number)| *number)
    }

    /// Removes a consumer without leases, and its settle results.
    pub(in crate::queue) fn remove(&mut self, number: u64) {
        let Some(consumer) = self.by_number.remove(&number) else { return };
        assert!(consumer.in_flight == 0 && consumer.reserved.is_empty(), "a removed consumer has no leases");
        self.by_id.remove(&consumer.id);
        WaitIndex::remove(&mut self.waits, number, &consumer);
        self.index_claim(consumer.id, consumer.indexed_claim, None);
        self.unary_leases -= u64::from(consumer.counted_unary_leases);
        self.retired_leases -= u64::from(consumer.counted_retired_leases);
        self.selecting -= u32::from(consumer.counted_selecting);
        self.memory_bytes -= u64::from(consumer.counted_bytes);
        if consumer.settle_results.expires_ms != 0 {
            self.results_expiries.remove(&(consumer.settle_results.expires_ms, number));
        }
        self.exclusive.take_if(|exclusive| exclusive.get() == number);
        self.hash_sum = self.hash_sum.wrapping_sub(consumer.hash);
        match consumer.due_ms() {
            Some(due) => _ = self.due.remove(&(due, number)),
            None => _ = self.attached.remove(&attached_key(number, &consumer)),
        }
        self.unregister(number, consumer.open_key, consumer.reserved_head_key);
        if consumer.written {
            self.removed.push((number, consumer.settle_results.rows));
        }
    }

    fn unregister(&mut self, number: u64, open: Option<(u64, Token)>, reserved_head: Option<Rank>) {
        if let Some((order, last)) = open {
            self.open.remove(&(order, last, number));
        }
        if let Some(rank) = reserved_head {
            self.reserved_heads.remove(&(rank, number));
        }
    }

    /// Updates the indexes and cached totals for all consumers that have changed. `bytes_of` gives a
    /// message's payload size.
    pub(in crate::queue) fn refresh(&mut self, bytes_of: impl Fn(Sequence) -> u32) {
        while let Some(number) = self.stale.pop() {
            let Some(consumer) = self.by_number.get_mut(&number) else { continue };
            consumer.stale = false;
            self.memory_bytes -= u64::from(consumer.counted_bytes);
            consumer.counted_bytes = consumer.memory_bytes();
            self.memory_bytes += u64::from(consumer.counted_bytes);
            self.unary_leases = consumer.recount_in(self.unary_leases);
            consumer.counted_unary_leases = consumer.unary_leases();
            self.retired_leases = consumer.recount_retired_in(self.retired_leases);
            consumer.counted_retired_leases = consumer.retired_leases();
            self.selecting -= u32::from(consumer.counted_selecting);
            consumer.counted_selecting = consumer.is_selecting();
            self.selecting += u32::from(consumer.counted_selecting);
            let old_open = consumer.open_key;
            let old_reserved = consumer.reserved_head_key;
            consumer.open_key = consumer.is_open().then(|| (consumer.serving_order(), consumer.last_token));
            let first = consumer.next_reserved(&bytes_of);
            consumer.reserved_head_key = first.filter(|rank| consumer.has_room(bytes_of(rank.sequence())));
            let next_for_receive = first.filter(|_| !consumer.attached() && !consumer.is_held_back());
            let lacks_credit = consumer.credit.is_some()
                && first.is_some()
                && consumer.reserved_head_key.is_none()
                && consumer.attached();
            if lacks_credit || (next_for_receive.is_some() && next_for_receive != consumer.next_for_receive) {
                self.to_wake.push(number);
            }
            consumer.next_for_receive = next_for_receive;
            let new_open = consumer.open_key;
            let new_reserved = consumer.reserved_head_key;
            let id = consumer.id;
            let new_claim = consumer.claim();
            let old_claim = std::mem::replace(&mut consumer.indexed_claim, new_claim);
            self.index_claim(id, old_claim, new_claim);
            if old_open != new_open {
                self.unregister(number, old_open, None);
                self.open.extend(new_open.map(|(order, last)| (order, last, number)));
            }
            if old_reserved != new_reserved {
                self.unregister(number, None, old_reserved);
                self.reserved_heads.extend(new_reserved.map(|rank| (rank, number)));
            }
        }
    }

    /// The consumer that should get an unreserved message of this size. `None` also while an absent consumer
    /// has a higher priority.
    pub(in crate::queue) fn pick(&self, payload_bytes: u32) -> Option<u64> {
        let has_room = |number: &u64| {
            self.by_number.get(number).is_some_and(|consumer| consumer.has_room(payload_bytes))
        };
        self.open
            .iter()
            .map(|(_, _, number)| *number)
            .find(has_room)
            .filter(|number| !self.is_outranked(*number))
    }

    /// Whether any consumer could get a message. Consumers with a hold are never in `open`, so both indexes
    /// count.
    #[inline]
    pub(in crate::queue) fn any_open(&self) -> bool {
        !self.open.is_empty() || !self.reserved_heads.is_empty()
    }

    /// Whether a stream with a selector has room.
    #[inline]
    pub(in crate::queue) fn any_selecting(&self) -> bool {
        self.selecting != 0
    }

    /// The first reserved message whose holder has room for it, and the holder.
    pub(in crate::queue) fn first_reserved_head(&self) -> Option<(Rank, u64)> {
        self.reserved_heads.first().copied()
    }

    /// Takes the consumers without a stream for which a reserved message became ready in this entry.
    /// `with_streams` adds the streams that lack the credit for theirs.
    pub(in crate::queue) fn take_consumers_to_wake(&mut self, with_streams: bool) -> Vec<Id128> {
        let mut numbers = std::mem::take(&mut self.to_wake);
        numbers.sort_unstable();
        numbers.dedup();
        let still = |number: u64| {
            self.by_number
                .get(&number)
                .filter(|consumer| {
                    consumer.next_for_receive.is_some() || (with_streams && !consumer.reserved.is_empty())
                })
                .map(|consumer| consumer.id)
        };
        numbers.into_iter().filter_map(still).collect()
    }

    /// Rehashes the consumers that have changed. Returns the hash sum of all consumers.
    pub(in crate::queue) fn update_digest(&mut self) -> u64 {
        while let Some(number) = self.touched.pop() {
            let Some(consumer) = self.by_number.get_mut(&number) else { continue };
            consumer.touched = false;
            self.hash_sum = self.hash_sum.wrapping_sub(consumer.hash);
            consumer.hash = consumer.item_hash(number);
            self.hash_sum = self.hash_sum.wrapping_add(consumer.hash);
        }
        self.hash_sum
    }
}

/// Truncates a name to at most [`CONSUMER_NAME_BYTES_MAX`] bytes, at a character boundary.
fn truncate_name(name: &str) -> &str {
    let mut end = name.len().min(CONSUMER_NAME_BYTES_MAX);
    while !name.is_char_boundary(end) {
        end -= 1;
    }
    &name[..end]
}
