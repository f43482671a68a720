//! One queue, topic, subscription or binding of a shard.
//!
//! A [`Queue`] consists of parts. Each part owns its data, and other code changes that data only through
//! methods that keep the part's invariants. Operations that span parts are methods of `Queue`, grouped in
//! folders by role: `commands` has a file for each command, `delivery` decides which message goes to which
//! consumer, `timers` has what happens as time passes, and `topic` has topics and subscriptions.
//!
//! Where the API's contract allows several behaviours, this implementation chooses as follows:
//!
//! - One consumer may hold several messages of an ordering group, in order; two consumers never do. The
//!   holder may settle its messages in any order. When one of them is returned, the later leases of its group
//!   end too. A consumer can ask for other rules: see `delivery::group_modes` and `delivery::ordered_acks`.
//! - A settle by ranges processes tokens in ascending order. If one nack has several tokens of a group, the
//!   first returns its message and ends the other leases, which then get `LeaseOver`.
//! - A token range covers the caller's live leases and remembered results. `up_to` covers only live leases.
//! - A receive does not end the reconnect grace period of a consumer that lost its stream. After a clean
//!   detach, a consumer may still receive.
//! - Purged leases end with the reason `Unspecified`.
//! - `strict` is fixed when the queue is created.
//! - A shorter deduplication window also applies to the ids that are already remembered, counted from the
//!   change. A longer window applies only to new ids.

use phalanx_levels::Traits;

use crate::command::{PutQueue, QueueKind, QueueSettings};
use crate::effects::Effects;
use crate::ids::{QueueUid, Sequence, TimestampMs};
use crate::limits;
use crate::parts::Part;
use crate::reply::Reply;
use crate::wall_clock::{ApplyTime, WallClock};

mod books;
mod draining;
mod forwarding;
mod history_gap;
mod part;
mod producers;
mod promotion;
mod room;
mod stranded;
mod topic;

pub mod collections;
pub mod commands;
pub mod delivery;
pub mod inspect;
pub mod outbox;
pub mod persist;
pub mod selectors;
pub mod store;
pub mod timers;

pub(crate) use commands::purge::DeferredFree;
pub(crate) use commands::schedules::fired_before_clock_reset;
pub(crate) use commands::send::SendPlan;
pub(crate) use persist::load::QueueLoader;
pub(crate) use room::MemoryQuota;
pub(crate) use store::bookkeeping::Counts;
pub(crate) use store::group_state::GroupStateUpdates;
pub use store::messages::BodyCheck;
pub(crate) use store::messages::{IndexSpan, SPARSE_DIVISOR, SearchStep, body_bytes};
pub(crate) use topic::binding::{check_transfer, into_resident_transfer};
pub(crate) use topic::copies::NO_PAST_COPIES;
pub use topic::log_view::{Isolation, LogProducer, LogView, MessageTransaction, OffsetMessage};
pub(crate) use topic::{Routes, parse_conditions};

use books::BooksState;
use collections::lazy::Lazy;
use commands::schedules::Schedules;
use store::bookkeeping::Bookkeeping;
use store::consumers::Consumers;
use store::definition::Definition;
use store::group_state::GroupStates;
use store::idempotency::Idempotency;
use store::inboxes::Inboxes;
use store::messages::Messages;
use timers::idle_expiry::IdleExpiry;
use timers::revisions::Revisions;
use topic::Topic;
use topic::role::Role;
use topic::subscription::Subscription;

/// What a command needs in addition to its queue: the entry's time and feature level, and where to put
/// effects.
pub(crate) struct ApplyContext<'a> {
    pub(crate) now_ms: TimestampMs,
    /// The highest feature level that any entry carried; 0 while the cluster is below level 3.
    pub(crate) level: u32,
    /// Converts between machine time and wall-clock time.
    pub(crate) wall: WallClock,
    /// The entry's memory limit: see [`Batch::memory_bytes_max`](crate::command::Batch::memory_bytes_max).
    pub(crate) memory_bytes_max: u64,
    pub(crate) effects: &'a mut Effects,
    /// The topic that stores the payloads. `None` unless the queue is a subscription or binding.
    pub(crate) topic: Option<&'a mut Queue>,
}

impl<'a> ApplyContext<'a> {
    pub(crate) fn new(now: ApplyTime, effects: &'a mut Effects, topic: Option<&'a mut Queue>) -> Self {
        let ApplyTime { ms: now_ms, wall, level, memory_bytes_max } = now;
        Self { now_ms, level, wall, memory_bytes_max, effects, topic }
    }

    pub(crate) fn now(&self) -> ApplyTime {
        ApplyTime {
            ms: self.now_ms,
            wall: self.wall,
            level: self.level,
            memory_bytes_max: self.memory_bytes_max,
        }
    }
}

/// Counters since the queue was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    pub(crate) sent: u64,
    pub(crate) acked: u64,
    pub(crate) rejected: u64,
    pub(crate) delivered: u64,
    pub(crate) redelivered: u64,
    pub(crate) expired: u64,
    /// Messages that were sent to the dead-letter target.
    pub(crate) dead: u64,
    pub(crate) dropped: u64,
}

/// A queue, topic, subscription or binding.
#[derive(Debug)]
pub(crate) struct Queue {
    /// The uid, name and settings.
    definition: Definition,
    /// The kind of queue, with the state that only this kind has.
    role: Role,
    /// The messages, their states and their leases.
    messages: Messages,
    /// The consumers, and what each has in flight.
    consumers: Consumers,
    /// Deduplication ids, and the remembered replies for retried sends and receives.
    idempotency: Lazy<Idempotency>,
    /// The last message that was accepted from each binding or queue that transfers messages here.
    inboxes: Lazy<Inboxes>,
    schedules: Lazy<Schedules>,
    group_states: Lazy<GroupStates>,
    idle_expiry: IdleExpiry,
    revisions: Lazy<Revisions>,
    /// With `priority_burst`: how many messages have left by priority since the oldest one had its turn.
    priority_turn: u64,
    totals: Totals,
    books: BooksState,
    /// This queue's last contribution to the machine's totals, and its checkpoint status.
    bookkeeping: Bookkeeping,
}

impl Queue {
    pub(crate) fn new(put: &PutQueue) -> Self {
        Self::with_row_uid(put, put.uid)
    }

    /// Creates a queue whose row keys use `row_uid`. That differs from its uid after a migration.
    fn with_row_uid(put: &PutQueue, row_uid: QueueUid) -> Self {
        let role = Role::new(put);
        // Each part of a partitioned queue has its own ranges, so a sequence or token identifies the part.
        let (first_sequence, first_token) = match Part::of(&put.name, &put.settings) {
            Some(part) => (part.first_sequence(), part.first_token(put.uid)),
            None => (1, put.first_token.clamp(1, limits::FIRST_TOKEN_MAX)),
        };
        Self {
            definition: Definition::new(put, role.kind(), row_uid),
            messages: Messages::new(role.order(&put.settings), first_sequence, first_token),
            role,
            totals: Totals::default(),
            books: BooksState::default(),
            idle_expiry: IdleExpiry::default(),
            revisions: Lazy::default(),
            priority_turn: 0,
            consumers: Consumers::default(),
            idempotency: Lazy::default(),
            inboxes: Lazy::default(),
            schedules: Lazy::default(),
            group_states: Lazy::default(),
            bookkeeping: Bookkeeping::new(),
        }
    }

    /// Applies the settings of `put`, unless the queue already has that version or a newer one.
    pub(crate) fn update_settings(&mut self, now_ms: TimestampMs, level: u32, put: &PutQueue) -> Reply {
        let before = self.settings().clone();
        if self.definition.update(put, self.role.kind()) {
            self.begin_revision(&before, now_ms, level);
            self.record_use(now_ms);
            // The new settings may allow other messages to be evicted.
            self.messages.reset_evictable();
            let until_ms = now_ms.saturating_add(self.settings().dedup_window_ms);
            self.idempotency.shorten_dedup_window(until_ms, level);
        }
        Reply::Done
    }

    pub(crate) fn kind(&self) -> QueueKind {
        self.role.kind()
    }

    pub(crate) fn topic(&self) -> Option<&Topic> {
        if let Role::Topic(topic) = &self.role { Some(topic) } else { None }
    }

    pub(crate) fn topic_mut(&mut self) -> Option<&mut Topic> {
        if let Role::Topic(topic) = &mut self.role { Some(topic) } else { None }
    }

    fn subscription(&self) -> Option<&Subscription> {
        if let Role::Subscription(subscription) = &self.role { Some(subscription) } else { None }
    }

    fn subscription_mut(&mut self) -> Option<&mut Subscription> {
        if let Role::Subscription(subscription) = &mut self.role { Some(subscription) } else { None }
    }

    /// Takes the routing result of the last publish: which subscriptions get which messages.
    pub(crate) fn take_routes(&mut self) -> Routes {
        self.topic_mut().map(Topic::take_routes).unwrap_or_default()
    }

    /// Payload bytes of a message; 0 if it is gone.
    pub(crate) fn bytes_of(&self, sequence: Sequence) -> u32 {
        self.messages.bytes_of(sequence)
    }

    pub(crate) fn uid(&self) -> QueueUid {
        self.definition.uid()
    }

    /// The uid in the keys of the queue's checkpoint rows.
    pub(crate) fn row_uid(&self) -> QueueUid {
        self.definition.row_uid()
    }

    /// Changes the row uid. The queue must not have any rows yet.
    pub(crate) fn set_row_uid(&mut self, row_uid: QueueUid) {
        self.definition.set_row_uid(row_uid);
    }

    /// The namespace and the name.
    pub(crate) fn full_name(&self) -> (&str, &str) {
        self.definition.full_name()
    }

    /// The settings, with all defaults filled in.
    pub(crate) fn settings(&self) -> &QueueSettings {
        self.definition.settings()
    }

    /// What follows from the kind, the name and the settings.
    pub(crate) fn traits(&self) -> Traits {
        self.definition.traits()
    }

    /// The version of the settings.
    pub(crate) fn version(&self) -> u64 {
        self.definition.version()
    }

    pub(crate) fn resident_bytes(&self) -> u64 {
        self.messages.resident_bytes()
    }

    pub(crate) fn spill(&mut self, through: Sequence) -> u64 {
        self.messages.spill(through)
    }

    /// Records that the rows last taken are durable, so that their payloads can be dropped from memory.
    /// `will_spill` says that the caller is about to do so.
    pub(crate) fn checkpoint_done(&mut self, will_spill: bool) {
        self.messages.checkpoint_done(will_spill);
        self.shrink();
    }

    pub(crate) fn packed_count(&self) -> u64 {
        self.messages.packed_count()
    }

    /// The machine time of the queue's next timer. 0 if work is left over that the next sweep must continue.
    pub(crate) fn due_ms(&self) -> Option<TimestampMs> {
        let lease = self.messages.leases().first_deadline().map(|(due, _)| due);
        let delay = self.messages.delayed().first().map(|(due, _)| due);
        let expiry = self.next_expiry().map(|(due, _)| due);
        let consumer = self.consumers.first_due().map(|(due, _)| due);
        let trial = self.consumers.first_trial_end_ms();
        let results = self.consumers.first_results_expiry_ms();
        let at_once = self.is_untrimmed()
            || self.has_releasable()
            || self.is_overfull()
            || self.has_ready_surplus()
            || self.needs_pull()
            || self.is_revising()
            || self.must_forward()
            || self.has_leftovers()
            || self.lacks_expiry_timer();
        let own =
            [self.forget_due_ms(0), self.retain_due_ms(), self.idle_expiry_due_ms(), at_once.then_some(0)];
        let first = [lease, delay, expiry, consumer, trial, results].into_iter().chain(own).flatten().min();
        if !self.consumers.has_holds() && !self.consumers.has_waits() {
            return first;
        }
        let rare = self.consumers.first_hold_deadline().into_iter().chain(self.consumers.waits().next());
        rare.map(|(due, _)| due).chain(first).min()
    }

    /// The wall-clock time of the queue's next wall-clock timer.
    pub(crate) fn wall_due_ms(&self) -> Option<TimestampMs> {
        [self.messages.delayed().first_by_wall().map(|(due, _)| due), self.schedules.due_ms()]
            .into_iter()
            .flatten()
            .min()
    }
}
