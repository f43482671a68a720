//! Modified copies of published messages, for subscriptions whose filter has `copy` clauses (ADR 0063).
//!
//! A copy is a message in the topic's log, after the batch of its original. It matches one subscription, and
//! no other can read it. That subscription also gets its unchanged messages as copies, which keeps them in
//! order. A message that is moved to one subscription is a copy without an original. So is a scheduled
//! message, which matches no subscription at all.
//!
//! Invariants: `originals` has exactly the live copies; no cursor is at or before a copy, because a cursor
//! takes every message.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_filter::{ActionLimits, Fields, MessageCopy};
use phalanx_levels::Feature;

use super::attributes::Attributes;
use super::{Routes, Topic};
use crate::command::{DeliveryOptions, NewMessage, Send};
use crate::digest;
use crate::ids::{QueueUid, Sequence};
use crate::invariants::ensure;
use crate::limits::{COPY_BYTES_MAX, COPY_STEPS_MAX, MessageLimits};
use crate::machine::LoadError;
use crate::queue::Queue;
use crate::queue::persist::rows::RowWriter;
use crate::reply::Rejection;
use crate::rows::{CopyRow, Table};
use crate::wall_clock::ApplyTime;

/// No message has this sequence.
const NO_ORIGINAL: Sequence = 0;

/// Why a subscription that makes copies cannot be moved.
pub(crate) const NO_PAST_COPIES: &str =
    "a filter with `copy` applies only while messages are published: its subscription cannot take past ones";

/// Which messages of a topic are copies.
#[derive(Debug, Default)]
pub(super) struct Copies {
    /// The subscriptions that make them.
    pub(super) subscriptions: BTreeSet<QueueUid>,
    /// The origin of each copy, by the copy's sequence. An original may be gone before its copies.
    originals: BTreeMap<Sequence, CopyRow>,
    /// The reverse index, as pairs of original and copy.
    by_original: BTreeSet<(Sequence, Sequence)>,
    /// How many of them are scheduled messages that have yet to enter the topic.
    pub(super) scheduled_count: u64,
    pub(super) hash_sum: u64,
    /// Copies that came or went since the last checkpoint, but not both.
    dirty: BTreeSet<Sequence>,
}

/// The copies that one publish will append.
#[derive(Debug, Default)]
pub(in crate::queue) struct PlannedCopies {
    pub(in crate::queue) messages: Vec<NewMessage>,
    /// Their payload bytes.
    pub(in crate::queue) bytes: u64,
    /// The origin of each message.
    origins: Vec<CopyOrigin>,
    steps: usize,
}

#[derive(Clone, Copy, Debug)]
struct CopyOrigin {
    original: Sequence,
    subscription: QueueUid,
    /// Actions have changed its time of delivery, and have asked for it to be scheduled.
    is_retimed: bool,
}

impl PlannedCopies {
    /// Adds a message that only this subscription gets.
    pub(in crate::queue) fn push_for(&mut self, subscription: QueueUid, message: NewMessage) {
        self.push(CopyOrigin { original: NO_ORIGINAL, subscription, is_retimed: false }, message);
    }

    fn push(&mut self, origin: CopyOrigin, message: NewMessage) {
        self.bytes += message.payload.len() as u64;
        self.messages.push(message);
        self.origins.push(origin);
    }
}

/// Whether an action has added a reserved header, by which it asks for scheduling. Any reserved header
/// counts, not only `phalanx-enqueue-when-due`, because the stored filters of gateways set one of their own
/// with the time.
fn has_new_reserved_header(copy: &MessageCopy, original: &Attributes) -> bool {
    copy.headers.iter().any(|(name, value)| {
        let is_type =
            name == phalanx_filter::TYPES_HEADER || name.starts_with(phalanx_filter::TYPE_HEADER_PREFIX);
        name.starts_with("phalanx-") && !is_type && original.header(name) != Some(value)
    })
}

fn copy_hash(copy: Sequence, row: CopyRow) -> u64 {
    match row.recipient {
        0 => digest::words(190, &[copy, row.original]),
        recipient => digest::words(190, &[copy, row.original, recipient]),
    }
}

impl Copies {
    pub(super) fn count(&self) -> u64 {
        self.originals.len() as u64
    }

    fn insert(&mut self, copy: Sequence, row: CopyRow) {
        self.originals.insert(copy, row);
        self.by_original.insert((row.original, copy));
        self.hash_sum = self.hash_sum.wrapping_add(copy_hash(copy, row));
    }

    pub(super) fn remove(&mut self, sequence: Sequence) {
        let Some(row) = self.originals.remove(&sequence) else { return };
        self.by_original.remove(&(row.original, sequence));
        self.hash_sum = self.hash_sum.wrapping_sub(copy_hash(sequence, row));
        if !self.dirty.remove(&sequence) {
            self.dirty.insert(sequence);
        }
    }

    /// Notes the scheduled messages of a publish and the copies behind it, and routes the copies.
    pub(super) fn record(&mut self, routes: &mut Routes) {
        for &sequence in routes.scheduled.iter().take_while(|at| **at < routes.sequences.end) {
            self.insert(sequence, CopyRow { original: NO_ORIGINAL, recipient: 0 });
            self.scheduled_count += 1;
            self.dirty.insert(sequence);
        }
        for CopyOrigin { original, subscription, .. } in std::mem::take(&mut routes.copies).origins {
            let copy = routes.sequences.end;
            if routes.is_scheduled(copy) {
                self.insert(copy, CopyRow { original, recipient: subscription });
            } else {
                self.insert(copy, CopyRow { original, recipient: 0 });
                routes.matches.push((copy, subscription));
            }
            self.dirty.insert(copy);
            routes.sequences.end += 1;
        }
    }

    pub(super) fn take_rows(&mut self, rows: &mut RowWriter<'_>) {
        for copy in std::mem::take(&mut self.dirty) {
            match self.originals.get(&copy) {
                Some(row) => rows.put_numbered(Table::Copies, copy, row),
                None => rows.delete_numbered(Table::Copies, copy),
            }
        }
    }

    pub(super) fn dirty_rows(&self) -> usize {
        self.dirty.len()
    }
}

impl Topic {
    /// Whether a subscription gets copies. The catalog never combines copies with compaction, but a shard may
    /// get its changes in another order.
    pub(super) fn copies_for(&self, subscription: QueueUid) -> bool {
        self.copies.subscriptions.contains(&subscription) && self.compact.is_none()
    }

    /// Plans the copies that a subscription gets of a message. `attributes` are those of `original`.
    /// Returns whether an action has failed, so that the original becomes a dead letter in place of its copy.
    pub(super) fn plan_copies(
        &self,
        uid: QueueUid,
        original: &NewMessage,
        attributes: &Attributes,
        fields: &Fields,
        level: u32,
        planned: &mut PlannedCopies,
    ) -> Result<bool, Rejection> {
        let Some(filter) = self.index.filter(uid) else { return Ok(false) };
        let mut has_failed = false;
        let mut id_count = 0;
        let mut new_id = || {
            id_count += 1;
            let half = |half| {
                u128::from(digest::words(191, &[half, uid, fields.sequence, fields.sent_at_ms, id_count]))
            };
            (half(0) << 64) | half(1)
        };
        let MessageLimits { headers_bytes, priority, .. } = MessageLimits::at(level);
        let limits = ActionLimits { headers_bytes, priority };
        for copy in filter.copies(&attributes.for_routing(fields, level), limits, &mut new_id) {
            planned.steps += 1 + copy.action_count;
            let is_retimed = copy.fields.deliver_at_ms != fields.deliver_at_ms
                && has_new_reserved_header(&copy, attributes);
            let origin = CopyOrigin { original: fields.sequence, subscription: uid, is_retimed };
            if copy.has_failed && filter.options().dead_letters {
                has_failed = true;
            } else {
                planned.push(origin, changed_message(original, attributes, fields, copy));
            }
            if planned.steps > COPY_STEPS_MAX || planned.bytes > COPY_BYTES_MAX {
                return Err(Rejection::Invalid(format!(
                    "a publish that leads to more than {COPY_STEPS_MAX} copies and actions, or \
                     {COPY_BYTES_MAX} bytes of copies: send smaller batches"
                )));
            }
        }
        Ok(has_failed)
    }

    /// The subscriptions that must give up their cursors before the next publish.
    pub(crate) fn cursors_before_copies(&self) -> Vec<QueueUid> {
        if self.copies.subscriptions.is_empty() {
            return Vec::new();
        }
        self.subscriptions_with_cursors()
    }

    pub(crate) fn subscriptions_with_cursors(&self) -> Vec<QueueUid> {
        self.cursors.iter().map(|(_, uid)| *uid).collect()
    }
}

/// Builds the message for a copy. The options of a transferred message say what is left of its times, so only
/// an action replaces them.
fn changed_message(
    original: &NewMessage,
    attributes: &Attributes,
    before: &Fields,
    copy: MessageCopy,
) -> NewMessage {
    let after = &copy.fields;
    let mut options = original.options.clone().unwrap_or_default();
    if after.ttl_ms != before.ttl_ms {
        options.ttl_ms = after.ttl_ms;
        options.expires_ms = 0;
    }
    if after.deliver_at_ms != before.deliver_at_ms {
        options.deliver_at_ms = after.deliver_at_ms;
        options.delay_ms = None;
    }
    if after.priority != before.priority {
        options.priority = after.priority;
    }
    NewMessage {
        group: if after.group == before.group { original.group.clone() } else { after.group.clone() },
        dedup_hash: None,
        options: (*options != DeliveryOptions::default()).then_some(options),
        payload: attributes.payload_of_copy(&original.payload, copy),
    }
}

impl Queue {
    /// Appends messages that only this subscription gets. No subscription may have a cursor.
    pub(super) fn append_for(&mut self, subscription: QueueUid, messages: Vec<NewMessage>, now: ApplyTime) {
        let next = self.messages.next_sequence();
        let mut routes = Routes { sequences: next..next, ..Routes::default() };
        messages.into_iter().for_each(|message| routes.copies.push_for(subscription, message));
        self.append_routed(&Send::default(), routes, now);
    }

    /// Leaves out the copies of scheduled messages, which are made when those enter. With `keep_scheduled`, a
    /// copy that an action has delayed can be scheduled itself.
    pub(super) fn schedule_copies(&self, routes: &mut Routes, now: ApplyTime) {
        let PlannedCopies { messages, origins, .. } = std::mem::take(&mut routes.copies);
        let may_schedule = self.settings().keep_scheduled && Feature::EnqueueDue.is_in(now.level);
        for (message, origin) in messages.into_iter().zip(origins) {
            if routes.is_scheduled(origin.original) {
                continue;
            }
            if may_schedule
                && origin.is_retimed
                && self.waits_until(message.options.as_deref(), now).is_some()
            {
                routes.scheduled.push(routes.sequences.end + routes.copies.messages.len() as u64);
            }
            routes.copies.push(origin, message);
        }
    }

    /// The subscription that a scheduled copy is for. It may have been deleted.
    pub(in crate::queue) fn recipient_of(&self, copy: Sequence) -> Option<QueueUid> {
        Some(self.topic()?.copies.originals.get(&copy)?.recipient).filter(|uid| *uid != 0)
    }

    pub(in crate::queue) fn has_subscription(&self, uid: QueueUid) -> bool {
        self.topic().is_some_and(|topic| topic.subscriptions.contains_key(&uid))
    }

    pub(crate) fn is_copy(&self, sequence: Sequence) -> bool {
        self.topic().is_some_and(|topic| topic.copies.originals.contains_key(&sequence))
    }

    /// The live copies of a message of this topic, in ascending order.
    pub(crate) fn copies_of(&self, original: Sequence) -> Vec<Sequence> {
        let Some(topic) = self.topic() else { return Vec::new() };
        let pairs = topic.copies.by_original.range((original, 0)..=(original, Sequence::MAX));
        pairs.map(|(_, copy)| *copy).collect()
    }

    pub(super) fn has_copy_from(&self, sequence: Sequence) -> bool {
        self.topic().is_some_and(|topic| topic.copies.originals.range(sequence..).next().is_some())
    }

    pub(in crate::queue) fn load_copy(&mut self, copy: Sequence, row: CopyRow) -> Result<(), LoadError> {
        ensure(row.original < copy, "a copy before its original")?;
        self.topic_mut().ok_or("a copy outside of a topic")?.copies.insert(copy, row);
        Ok(())
    }

    /// Checks the copies, after a load and for [`crate::invariants::check`].
    pub(in crate::queue) fn check_copies(&self) -> Result<(), String> {
        let Some(topic) = self.topic() else { return Ok(()) };
        let is_live = |copy: &Sequence| self.messages.get(*copy).is_some();
        ensure(topic.copies.originals.keys().all(is_live), "a copy that the topic does not have")?;
        let cursor = topic.cursors.first();
        ensure(cursor.is_none_or(|(at, _)| !self.has_copy_from(*at)), "a cursor before a copy")
    }
}
