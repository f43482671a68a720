//! A consumer of a queue: who it is, what it asked for, and what it has in flight.

use std::collections::BTreeSet;

use super::owners::OwnedGroups;
use super::settle_results::SettleResults;
use crate::command::GroupMode;
use crate::digest::{self, words_if_used};
use crate::ids::{Id128, Sequence, TimestampMs, Token};
use crate::queue::commands::restarts::Claim;
use crate::queue::store::messages::Rank;
use crate::rows::{CreditRow, HoldRow};

/// How a consumer is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) enum ConsumerPhase {
    /// It has a stream at the leader.
    Attached,
    /// Its stream broke; its leases end at this time.
    Detached(TimestampMs),
    /// It uses no stream: its leases end at their deadlines, and it is forgotten at this time at the
    /// earliest.
    Unary(TimestampMs),
}

/// What a consumer asked for with its last stream. All off below
/// [`GATEWAY_OPTIONS_LEVEL`](crate::feature_level::GATEWAY_OPTIONS_LEVEL).
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::queue) struct StreamOptions {
    /// Other consumers are refused.
    pub(in crate::queue) exclusive: bool,
    /// Its leases last until their deadlines when its stream breaks.
    pub(in crate::queue) keep_leases: bool,
    /// Its priority also counts on a queue that is not `single_active`.
    pub(in crate::queue) prioritized: bool,
    /// It is subtracted from the consumer's priority.
    pub(in crate::queue) negative_priority: u32,
    /// The stream only settles what it has: see `commands::retire`.
    pub(in crate::queue) retired: bool,
    /// It has a selector: the leader chooses its messages.
    pub(in crate::queue) selective: bool,
    /// Most messages in flight of one ordering group; 0 = no limit.
    pub(in crate::queue) group_window: u32,
    /// The least time that it has to attach again, whatever the queue's `resume_ms` is.
    pub(in crate::queue) resume_min_ms: u64,
}

/// Only [`Consumers`](super::Consumers) changes it.
#[derive(Debug)]
pub(in crate::queue) struct Consumer {
    pub(in crate::queue) id: Id128,
    pub(in crate::queue) name: String,
    pub(in crate::queue) incarnation: u64,
    pub(in crate::queue) phase: ConsumerPhase,
    pub(in crate::queue) window_messages: u32,
    pub(in crate::queue) window_bytes: u64,
    /// 0 = the queue's.
    pub(in crate::queue) lease_ms: u64,
    /// A higher one gets messages first; on a `single_active` queue all of them.
    pub(in crate::queue) priority: u32,
    /// The order among consumers of one priority: lower first.
    pub(in crate::queue) join_order: u64,
    /// Its messages are not delivered again, unless it returns them.
    pub(in crate::queue) auto_ack: bool,
    pub(in crate::queue) options: StreamOptions,
    /// With a hold, it gets the messages of that group and no others.
    pub(in crate::queue) hold: Option<Box<HoldRow>>,
    pub(in crate::queue) credit: Option<Box<CreditRow>>,
    /// It never changes while the consumer has leases.
    pub(in crate::queue) group_mode: GroupMode,
    /// Its failed messages go behind those that wait: see `delivery::yields`.
    pub(in crate::queue) returns_last: bool,
    pub(super) owned_groups: OwnedGroups,
    /// The last token that is known to have arrived, if it expects receipts: see `delivery::receipts`.
    pub(in crate::queue) confirmed_through: Option<Token>,
    /// Token of its last delivery; 0 = none. A lower one has been idle for longer.
    pub(in crate::queue) last_token: Token,
    pub(in crate::queue) in_flight: u32,
    pub(in crate::queue) in_flight_bytes: u64,
    /// Suspects among them: see `delivery::suspects`.
    pub(in crate::queue) suspects: u32,
    /// Most messages in flight during a trial; without one: [`u32::MAX`].
    pub(super) in_flight_max: u32,
    /// When its trial ends; without one: 0.
    pub(super) trial_until_ms: TimestampMs,
    /// Leases up to this token were in flight when another one was lost.
    pub(super) lost_through: Token,
    /// Both ends of the chain of its leases; 0 = none.
    pub(in crate::queue) first_lease: Token,
    pub(in crate::queue) last_lease: Token,
    /// The next message of each group that it holds: only this consumer may get them.
    pub(in crate::queue) reserved: BTreeSet<Rank>,
    /// Results of its settled tokens.
    pub(in crate::queue) settle_results: SettleResults,
    pub(super) open_key: Option<(u64, Token)>,
    pub(super) sticky_key: Option<Rank>,
    /// The first of `reserved`, while it has no stream: it gets the message with its next receive.
    pub(super) next_for_receive: Option<Rank>,
    pub(super) stale: bool,
    /// [`Self::claim`] at the last refresh.
    pub(super) indexed_claim: Option<Claim>,
    /// [`Self::unary_leases`] at the last refresh.
    pub(super) counted_unary_leases: u32,
    /// [`Self::retired_leases`] at the last refresh.
    pub(super) counted_retired_leases: u32,
    /// [`Self::is_selecting`] at the last refresh.
    pub(super) counted_selecting: bool,
    /// Part of the digest as last counted.
    pub(super) hash: u64,
    pub(super) touched: bool,
    pub(super) dirty: bool,
    pub(super) written: bool,
}

impl Consumer {
    pub(in crate::queue) fn new(id: Id128, phase: ConsumerPhase) -> Self {
        Self {
            id,
            name: String::new(),
            incarnation: 0,
            phase,
            window_messages: 0,
            window_bytes: 0,
            lease_ms: 0,
            priority: 0,
            join_order: 0,
            auto_ack: false,
            options: StreamOptions::default(),
            hold: None,
            credit: None,
            group_mode: GroupMode::Ordered,
            returns_last: false,
            owned_groups: OwnedGroups::default(),
            confirmed_through: None,
            last_token: 0,
            in_flight: 0,
            in_flight_bytes: 0,
            suspects: 0,
            in_flight_max: u32::MAX,
            trial_until_ms: 0,
            lost_through: 0,
            first_lease: 0,
            last_lease: 0,
            reserved: BTreeSet::new(),
            settle_results: SettleResults::default(),
            open_key: None,
            sticky_key: None,
            next_for_receive: None,
            stale: false,
            indexed_claim: None,
            counted_unary_leases: 0,
            counted_retired_leases: 0,
            counted_selecting: false,
            hash: 0,
            touched: false,
            dirty: false,
            written: false,
        }
    }

    pub(in crate::queue) fn attached(&self) -> bool {
        self.phase == ConsumerPhase::Attached
    }

    /// It has a stream that takes messages.
    #[inline]
    pub(in crate::queue) fn is_consuming(&self) -> bool {
        self.attached() && !self.options.retired
    }

    pub(in crate::queue) fn is_on_trial(&self) -> bool {
        self.in_flight_max != u32::MAX
    }

    /// A trial keeps it from getting more messages.
    pub(in crate::queue) fn is_held_back(&self) -> bool {
        self.in_flight >= self.in_flight_max
    }

    /// When its phase ends by time alone.
    pub(in crate::queue) fn due_ms(&self) -> Option<TimestampMs> {
        match self.phase {
            ConsumerPhase::Attached => None,
            ConsumerPhase::Detached(due) | ConsumerPhase::Unary(due) => Some(due),
        }
    }

    /// It did not come back in time: its leases are over, whatever their deadlines say.
    pub(in crate::queue) fn has_timed_out(&self, now_ms: TimestampMs) -> bool {
        matches!(self.phase, ConsumerPhase::Detached(due) if due <= now_ms && !self.options.keep_leases)
    }

    /// The length of a lease that begins now: under a hold, what is left of that.
    #[inline]
    pub(in crate::queue) fn lease_ms_or(&self, wanted_ms: u64, now_ms: TimestampMs) -> u64 {
        self.hold.as_ref().map_or(wanted_ms, |hold| hold.deadline_ms.saturating_sub(now_ms))
    }

    /// It has a stream, or may still come back with one, and has not retired.
    pub(in crate::queue) fn is_present(&self, now_ms: TimestampMs) -> bool {
        match self.phase {
            _ if self.options.retired => false,
            ConsumerPhase::Attached => true,
            ConsumerPhase::Detached(until_ms) => until_ms > now_ms,
            ConsumerPhase::Unary(_) => false,
        }
    }

    /// The leases that it holds without a stream.
    pub(super) fn unary_leases(&self) -> u32 {
        if matches!(self.phase, ConsumerPhase::Unary(_)) { self.in_flight } else { 0 }
    }

    /// Brings its share in a sum of such leases up to date.
    pub(super) fn recount_in(&self, sum: u64) -> u64 {
        sum - u64::from(self.counted_unary_leases) + u64::from(self.unary_leases())
    }

    /// The leases of its retired stream, for as long as that may settle them.
    pub(in crate::queue) fn retired_leases(&self) -> u32 {
        if self.options.retired { self.in_flight - self.unary_leases() } else { 0 }
    }

    /// Brings its share in a sum of the leases of retired streams up to date.
    pub(super) fn recount_retired_in(&self, sum: u64) -> u64 {
        sum - u64::from(self.counted_retired_leases) + u64::from(self.retired_leases())
    }

    /// Of the consumers with room, the lowest is served first: by priority, then by messages in flight. One
    /// word, because it is compared for each delivery.
    pub(super) fn serving_order(&self) -> u64 {
        let priority = if self.options.prioritized { self.priority } else { 0 };
        // This takes 33 bits. No window needs the other 31.
        let inverse_priority = u64::from(!priority) + u64::from(self.options.negative_priority);
        inverse_priority << 31 | u64::from(self.in_flight)
    }

    /// Whether any message of that size may be assigned to it.
    #[inline]
    pub(in crate::queue) fn has_room(&self, payload_bytes: u32) -> bool {
        self.fits(payload_bytes) && !self.options.selective
    }

    /// Whether it may get no more of a group of which it has so many messages in flight.
    pub(in crate::queue) fn is_group_full(&self, leased: u32) -> bool {
        (1..=leased).contains(&self.options.group_window)
    }

    /// The first of `reserved`. Such a message cannot be worked on yet, so with a window for groups it leaves
    /// the last quarter of the window to those that can.
    #[inline]
    pub(in crate::queue) fn next_reserved(&self, bytes_of: impl Fn(Sequence) -> u32) -> Option<Rank> {
        let first = *self.reserved.first()?;
        if self.options.group_window == 0 || self.hold.is_some() || !self.attached() {
            return Some(first);
        }
        let bytes = self.in_flight_bytes.saturating_add(bytes_of(first.sequence()).into());
        let leaves_room = self.in_flight < self.window_messages - self.window_messages.div_ceil(4)
            && bytes <= self.window_bytes / 4 * 3;
        (leaves_room || self.in_flight == 0).then_some(first)
    }

    /// It waits for the leader to find messages that match its selector.
    #[inline]
    pub(in crate::queue) fn is_selecting(&self) -> bool {
        self.options.selective && self.fits(0)
    }

    /// How many more messages its window and credit allow.
    pub(in crate::queue) fn free_messages(&self) -> u64 {
        let window = u64::from(self.window_messages.min(self.in_flight_max).saturating_sub(self.in_flight));
        let left = |CreditRow { limit, used }: &CreditRow| limit.messages.saturating_sub(used.messages);
        window.min(self.credit.as_deref().map_or(u64::MAX, left))
    }

    /// Whether its window has room for a message of that size. One message is always allowed.
    #[inline]
    pub(in crate::queue) fn fits(&self, payload_bytes: u32) -> bool {
        self.is_consuming()
            && self.in_flight < self.window_messages.min(self.in_flight_max)
            && (self.in_flight == 0
                || self.in_flight_bytes.saturating_add(u64::from(payload_bytes)) <= self.window_bytes)
            && self.has_credit()
    }

    pub(super) fn is_open(&self) -> bool {
        self.is_consuming()
            && self.in_flight < self.window_messages.min(self.in_flight_max)
            && (self.in_flight == 0 || self.in_flight_bytes <= self.window_bytes)
            && self.has_credit()
            && self.hold.is_none()
            && !self.options.selective
    }

    #[inline]
    fn has_credit(&self) -> bool {
        self.credit.as_deref().is_none_or(CreditRow::is_left)
    }

    pub(super) fn item_hash(&self, number: u64) -> u64 {
        let (phase, due) = match self.phase {
            ConsumerPhase::Attached => (1, 0),
            ConsumerPhase::Detached(due) => (2, due),
            ConsumerPhase::Unary(due) => (3, due),
        };
        let window = u64::from(self.window_messages);
        let who = [number, self.id.hi, self.id.lo, digest::bytes(self.name.as_bytes()), self.incarnation];
        let how = [phase, due, window, self.window_bytes, self.lease_ms, self.last_token];
        let later = [u64::from(self.priority), self.join_order, u64::from(self.auto_ack)];
        let head = digest::words(6, &who) ^ digest::words(7, &how) ^ words_if_used(45, &later);
        let trial = [u64::from(self.in_flight_max.wrapping_add(1)), self.trial_until_ms, self.lost_through];
        let StreamOptions {
            exclusive,
            negative_priority,
            retired,
            keep_leases,
            prioritized,
            selective,
            group_window,
            resume_min_ms,
        } = self.options;
        let receipts = self.confirmed_through.map_or(0, |token| token.wrapping_add(1));
        let groups = words_if_used(177, &[u64::from(group_window), receipts, resume_min_ms]);
        let standing = words_if_used(240, &[u64::from(retired), u64::from(negative_priority)]);
        let selector = words_if_used(170, &[u64::from(selective)]);
        let options = [exclusive, keep_leases, prioritized].map(u64::from);
        let hold = self.hold.as_deref().map_or(0, |hold| {
            digest::words(160, &[number, digest::bytes(&hold.group), hold.deadline_ms, hold.lease_ms])
        });
        let credit = self.credit.as_deref().map_or(0, |CreditRow { limit, used }| {
            digest::words(161, &[number, limit.messages, limit.bytes, used.messages, used.bytes])
        });
        (head
            ^ hold
            ^ credit
            ^ selector
            ^ standing
            ^ groups
            ^ words_if_used(71, &trial)
            ^ words_if_used(91, &options))
        .wrapping_add(self.settle_results.hash_sum)
        .wrapping_add(self.owned_groups.hash_sum)
        .wrapping_add(words_if_used(821, &[self.group_mode as u64, u64::from(self.returns_last)]))
    }
}
