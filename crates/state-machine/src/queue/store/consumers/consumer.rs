//! One consumer of a queue: its identity, its options, and what it has in flight.

use std::collections::BTreeSet;

use super::owners::OwnedGroups;
use super::settle_results::SettleResults;
use crate::command::GroupMode;
use crate::digest::{self, words_if_used};
use crate::ids::{Id128, Sequence, TimestampMs, Token};
use crate::limits::CONSUMER_BYTES;
use crate::queue::commands::restarts::Claim;
use crate::queue::store::messages::Rank;
use crate::rows::{CreditRow, HoldRow, WaitRow};

/// How a consumer is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) enum ConsumerPhase {
    /// The consumer has a stream at the leader.
    Attached,
    /// The consumer's stream broke. Its grace period, and with it its leases, ends at this machine time.
    Detached(TimestampMs),
    /// The consumer polls, or has closed its stream. Its leases end at their deadlines, and it is removed at
    /// this machine time at the earliest.
    Unary(TimestampMs),
}

/// The options of a consumer's latest stream. All are off below
/// [`Feature::GatewayOptions`](phalanx_levels::Feature::GatewayOptions).
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::queue) struct StreamOptions {
    /// Other consumers are rejected.
    pub(in crate::queue) exclusive: bool,
    /// Leases last until their deadlines, even if the stream breaks.
    pub(in crate::queue) keep_leases: bool,
    /// The consumer's priority also applies on a queue that is not `single_active`.
    pub(in crate::queue) prioritized: bool,
    /// Subtracted from the consumer's priority, so that it can rank below the default.
    pub(in crate::queue) negative_priority: u32,
    /// The stream gets no more messages, and only settles those in flight: see `commands::retire`.
    pub(in crate::queue) retired: bool,
    /// The stream has a selector, so the leader chooses its messages.
    pub(in crate::queue) selective: bool,
    /// Maximum number of messages in flight for each ordering group; 0 = no limit.
    pub(in crate::queue) group_window: u32,
    /// The minimum reconnect grace period, whatever the queue's `resume_ms` is.
    pub(in crate::queue) resume_min_ms: u64,
}

/// The state of one consumer. Only [`Consumers`](super::Consumers) changes it.
#[derive(Debug)]
pub(in crate::queue) struct Consumer {
    pub(in crate::queue) id: Id128,
    pub(in crate::queue) name: String,
    /// Increases with each attach, so that commands of an older stream can be recognised.
    pub(in crate::queue) incarnation: u64,
    pub(in crate::queue) phase: ConsumerPhase,
    pub(in crate::queue) window_messages: u32,
    pub(in crate::queue) window_bytes: u64,
    /// The lease length that the consumer asked for; 0 = the queue's setting.
    pub(in crate::queue) lease_ms: u64,
    /// A consumer with a higher priority gets messages first, and all of them on a `single_active` queue.
    pub(in crate::queue) priority: u32,
    /// Breaks ties between consumers of the same priority. The lower value goes first.
    pub(in crate::queue) join_order: u64,
    /// Whether messages are delivered at most once, unless the consumer returns them.
    pub(in crate::queue) auto_ack: bool,
    pub(in crate::queue) options: StreamOptions,
    /// An exclusive lock on one ordering group. With it, the consumer gets only that group's messages.
    pub(in crate::queue) hold: Option<Box<HoldRow>>,
    pub(in crate::queue) credit: Option<Box<CreditRow>>,
    /// Set while the queue waits for the consumer: see `delivery::presence`.
    pub(super) wait: Option<Box<WaitRow>>,
    /// How strictly ordering groups constrain the consumer. It never changes while the consumer has leases.
    pub(in crate::queue) group_mode: GroupMode,
    /// Whether the consumer's failed messages go behind those that wait: see `delivery::yields`.
    pub(in crate::queue) returns_last: bool,
    pub(super) owned_groups: OwnedGroups,
    /// The last token that is known to have reached the client; `None` unless receipts are expected. See
    /// `delivery::receipts`.
    pub(in crate::queue) confirmed_through: Option<Token>,
    /// The token of the last delivery; 0 = none. A consumer with a lower one has been idle for longer.
    pub(in crate::queue) last_token: Token,
    pub(in crate::queue) in_flight: u32,
    pub(in crate::queue) in_flight_bytes: u64,
    /// How many of the messages in flight are suspected poison messages: see `delivery::suspects`.
    pub(in crate::queue) suspects: u32,
    /// The in-flight limit during the trial of a suspect; [`u32::MAX`] without a trial.
    pub(super) in_flight_max: u32,
    /// When the trial ends; 0 without a trial.
    pub(super) trial_until_ms: TimestampMs,
    /// Leases up to this token were in flight when another lease was lost, so none of them counts as lost
    /// alone.
    pub(super) lost_through: Token,
    /// The ends of the linked list of the consumer's leases; 0 = none.
    pub(in crate::queue) first_lease: Token,
    pub(in crate::queue) last_lease: Token,
    /// The next message of each group that the consumer holds. Only this consumer may get them.
    pub(in crate::queue) reserved: BTreeSet<Rank>,
    /// The results of recently settled tokens, for retries.
    pub(in crate::queue) settle_results: SettleResults,
    /// The key under which the consumer is in `Consumers::open`, so that it can be removed.
    pub(super) open_key: Option<(u64, Token)>,
    /// The key under which the consumer is in `Consumers::reserved_heads`.
    pub(super) reserved_head_key: Option<Rank>,
    /// The first of `reserved` while the consumer has no stream. Its next receive gets that message.
    pub(super) next_for_receive: Option<Rank>,
    /// Whether the consumer has changed since the last refresh of the indexes.
    pub(super) stale: bool,
    /// The value of [`Self::claim`] at the last refresh.
    pub(super) indexed_claim: Option<Claim>,
    /// The value of [`Self::unary_leases`] at the last refresh.
    pub(super) counted_unary_leases: u32,
    /// The value of [`Self::retired_leases`] at the last refresh.
    pub(super) counted_retired_leases: u32,
    /// The value of [`Self::memory_bytes`] at the last refresh.
    pub(super) counted_bytes: u32,
    /// The value of [`Self::is_selecting`] at the last refresh.
    pub(super) counted_selecting: bool,
    /// The consumer's last contribution to the digest.
    pub(super) hash: u64,
    /// Whether `hash` is out of date.
    pub(super) touched: bool,
    /// Whether the consumer has changed since the last checkpoint.
    pub(super) dirty: bool,
    /// Whether the checkpoint has a row for the consumer.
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
            wait: None,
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
            reserved_head_key: None,
            next_for_receive: None,
            stale: false,
            indexed_claim: None,
            counted_unary_leases: 0,
            counted_retired_leases: 0,
            counted_bytes: 0,
            counted_selecting: false,
            hash: 0,
            touched: false,
            dirty: false,
            written: false,
        }
    }

    /// The memory that it counts against the node, bytes.
    pub(super) fn memory_bytes(&self) -> u32 {
        (CONSUMER_BYTES + self.name.len() as u64 + self.settle_results.counted_bytes()) as u32
    }

    pub(in crate::queue) fn attached(&self) -> bool {
        self.phase == ConsumerPhase::Attached
    }

    /// Whether the consumer has a stream that accepts messages.
    #[inline]
    pub(in crate::queue) fn is_consuming(&self) -> bool {
        self.attached() && !self.options.retired
    }

    pub(in crate::queue) fn is_on_trial(&self) -> bool {
        self.in_flight_max != u32::MAX
    }

    /// Whether the consumer has reached the in-flight limit of its trial.
    pub(in crate::queue) fn is_held_back(&self) -> bool {
        self.in_flight >= self.in_flight_max
    }

    /// When the consumer's phase times out; `None` while it is attached.
    pub(in crate::queue) fn due_ms(&self) -> Option<TimestampMs> {
        match self.phase {
            ConsumerPhase::Attached => None,
            ConsumerPhase::Detached(due) | ConsumerPhase::Unary(due) => Some(due),
        }
    }

    /// Whether the consumer did not reconnect in time. Its leases are then over, whatever their deadlines
    /// are.
    pub(in crate::queue) fn has_timed_out(&self, now_ms: TimestampMs) -> bool {
        matches!(self.phase, ConsumerPhase::Detached(due) if due <= now_ms && !self.options.keep_leases)
    }

    /// The length of a lease that starts now: `wanted_ms`, or the remaining time of the consumer's hold.
    #[inline]
    pub(in crate::queue) fn lease_ms_or(&self, wanted_ms: u64, now_ms: TimestampMs) -> u64 {
        self.hold.as_ref().map_or(wanted_ms, |hold| hold.deadline_ms.saturating_sub(now_ms))
    }

    /// Whether the consumer has a stream or may still reconnect, and has not retired.
    pub(in crate::queue) fn is_present(&self, now_ms: TimestampMs) -> bool {
        match self.phase {
            _ if self.options.retired => false,
            ConsumerPhase::Attached => true,
            ConsumerPhase::Detached(until_ms) => until_ms > now_ms,
            ConsumerPhase::Unary(_) => false,
        }
    }

    /// The number of its leases if the consumer is in the phase `Unary`, or else 0.
    pub(super) fn unary_leases(&self) -> u32 {
        if matches!(self.phase, ConsumerPhase::Unary(_)) { self.in_flight } else { 0 }
    }

    /// Updates this consumer's share in a total of [`Self::unary_leases`].
    pub(super) fn recount_in(&self, sum: u64) -> u64 {
        sum - u64::from(self.counted_unary_leases) + u64::from(self.unary_leases())
    }

    /// The number of its leases if the consumer has retired and its stream can still settle them, or else 0.
    pub(in crate::queue) fn retired_leases(&self) -> u32 {
        if self.options.retired { self.in_flight - self.unary_leases() } else { 0 }
    }

    /// Updates this consumer's share in a total of [`Self::retired_leases`].
    pub(super) fn recount_retired_in(&self, sum: u64) -> u64 {
        sum - u64::from(self.counted_retired_leases) + u64::from(self.retired_leases())
    }

    /// The sort key among consumers with room: the highest priority first, then the fewest messages in
    /// flight. It is packed into one word, because it is compared for each delivery.
    pub(super) fn serving_order(&self) -> u64 {
        let priority = if self.options.prioritized { self.priority } else { 0 };
        // The inverted priority takes 33 bits. The count in flight always fits into the other 31.
        let inverse_priority = u64::from(!priority) + u64::from(self.options.negative_priority);
        inverse_priority << 31 | u64::from(self.in_flight)
    }

    /// Whether the machine may assign a message of this size to the consumer. With a selector, only the
    /// leader can.
    #[inline]
    pub(in crate::queue) fn has_room(&self, payload_bytes: u32) -> bool {
        self.fits(payload_bytes) && !self.options.selective
    }

    /// Whether `leased` messages of one group fill the consumer's `group_window`. A window of 0 is never
    /// full.
    pub(in crate::queue) fn is_group_full(&self, leased: u32) -> bool {
        (1..=leased).contains(&self.options.group_window)
    }

    /// The first of `reserved`. The consumer cannot process such a message until it has finished the earlier
    /// ones of the group. So with a `group_window`, reserved messages leave the last quarter of the window to
    /// other groups.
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

    /// Whether the consumer has room, and waits for the leader to find messages that match its selector.
    #[inline]
    pub(in crate::queue) fn is_selecting(&self) -> bool {
        self.options.selective && self.fits(0)
    }

    /// How many more messages the consumer's window and credit allow.
    pub(in crate::queue) fn free_messages(&self) -> u64 {
        let window = u64::from(self.window_messages.min(self.in_flight_max).saturating_sub(self.in_flight));
        let left = |CreditRow { limit, used }: &CreditRow| limit.messages.saturating_sub(used.messages);
        window.min(self.credit.as_deref().map_or(u64::MAX, left))
    }

    /// Whether the window and credit allow a message of this size. With nothing in flight, any size fits.
    #[inline]
    pub(in crate::queue) fn fits(&self, payload_bytes: u32) -> bool {
        self.is_consuming()
            && self.in_flight < self.window_messages.min(self.in_flight_max)
            && (self.in_flight == 0
                || self.in_flight_bytes.saturating_add(u64::from(payload_bytes)) <= self.window_bytes)
            && self.has_credit()
    }

    /// Whether the consumer competes for unreserved messages: it has room, and neither a hold nor a selector.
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

    /// The consumer's contribution to the digest. Fields added in later versions count only if they are set,
    /// so that older checkpoints keep their digest.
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
        let mark = [self.settle_results.expiring_below, self.settle_results.expires_ms];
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
        let wait = self.wait.as_deref().map_or(0, |wait| {
            digest::words(
                990,
                &[number, wait.since_ms, wait.until_ms, u64::from(wait.is_back), wait.limit_ms],
            )
        });
        (head
            ^ wait
            ^ hold
            ^ credit
            ^ selector
            ^ standing
            ^ groups
            ^ words_if_used(71, &trial)
            ^ words_if_used(91, &options))
        .wrapping_add(self.settle_results.hash_sum)
        .wrapping_add(words_if_used(860, &mark))
        .wrapping_add(self.owned_groups.hash_sum)
        .wrapping_add(words_if_used(821, &[self.group_mode as u64, u64::from(self.returns_last)]))
    }
}
