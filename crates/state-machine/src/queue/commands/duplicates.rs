//! Deduplication: decides whether a message with a deduplication id duplicates an earlier one (its
//! *original*).
//!
//! By default an id counts for the queue's deduplication window. The headers `phalanx-dedup-*` change that
//! rule, for gateways and for *relays*, which carry messages from one queue to another and may retry.

use std::collections::BTreeMap;

use phalanx_levels::Feature;

use crate::command::{NewMessage, Send};
use crate::digest;
use crate::ids::{Id128, Sequence, TimestampMs};
use crate::queue::Queue;
use crate::queue::store::idempotency::{IdRetention, Original};
use crate::queue::topic::attributes::headers_of;
use crate::reply::Rejection;
use crate::rows::IdWindowItem;
use crate::wall_clock::ApplyTime;

/// The ids that the current send adds, each with its message's sequence and original wall-clock send time.
pub(super) type BatchIds = BTreeMap<Id128, (Sequence, TimestampMs)>;

/// A deduplication id with the options from the message's `phalanx-dedup-*` headers, which
/// `phalanx_client::headers` documents. The header names are stored in messages, so they must not change.
#[derive(Default)]
pub(super) struct DedupKey {
    id: Id128,
    /// A second id. It is looked up like `id`, but matches only within the same ordering group, and is not
    /// remembered.
    alias: Option<Id128>,
    /// Identifies a relay's retry, even if `id` has expired or now belongs to a later message.
    source: Option<Id128>,
    retention: IdRetention,
    /// Hash of the scope in which a recent id counts or, with an alias, of the ordering group; 0 = none.
    scope: u32,
    /// The wall-clock time at which a relayed message was first sent.
    sent_ms: Option<TimestampMs>,
    /// Whether a duplicate aborts its transaction, instead of being dropped.
    rolls_back: bool,
}

impl DedupKey {
    /// Adds this id to the batch. Returns how many entries the queue needs to remember it: one for the id,
    /// one for its source, and one for the counter of a recent id.
    pub(super) fn add_to(&self, batch: &mut BatchIds, sequence: Sequence, now: ApplyTime) -> usize {
        batch.insert(self.id, (sequence, self.sent_ms.unwrap_or(now.wall_ms())));
        1 + usize::from(self.source.is_some()) + usize::from(self.retention == IdRetention::Recent)
    }
}

impl Queue {
    pub(super) fn dedup_key(&self, id: Id128, message: &NewMessage, level: u32) -> DedupKey {
        let mut key = DedupKey { id, ..DedupKey::default() };
        if !Feature::DedupOptions.is_in(level) {
            return key;
        }
        for (name, value) in headers_of(&message.payload) {
            let text = || std::str::from_utf8(value).unwrap_or_default();
            match name.strip_prefix(b"phalanx-dedup-") {
                Some(b"while-queued") if self.topic().is_none() => key.retention = IdRetention::WhileQueued,
                Some(b"keep-recent") => {
                    key.retention = IdRetention::Recent;
                    key.scope = digest::bytes(value) as u32;
                }
                Some(b"sent-ms") => key.sent_ms = text().parse::<u64>().ok().filter(|ms| *ms != 0),
                Some(b"roll-back") => key.rolls_back = true,
                Some(b"alias") => key.alias = parse_hash(text()),
                // The source is combined with the id, so that a consumer may send the same headers on under
                // another id.
                Some(b"source") => {
                    key.source = Some(Id128 { hi: id.hi ^ digest::bytes(value), lo: !id.lo | 1 })
                }
                _ => {}
            }
        }
        if key.alias.is_some() && key.retention != IdRetention::Recent {
            key.scope = digest::bytes(&message.group) as u32;
        }
        key
    }

    /// The sequence of the message that this one duplicates: an earlier one in the queue or in the same
    /// batch.
    pub(super) fn original_of(&self, key: &DedupKey, batch: &BatchIds, now: ApplyTime) -> Option<Sequence> {
        if let Some((copy, _)) = key.source.and_then(|source| self.remembered(source, now)) {
            return Some(copy.sequence);
        }
        let is_while_queued = key.retention == IdRetention::WhileQueued;
        // Relayed messages can arrive long after they were sent, so the window is measured between their send
        // times.
        let is_near = |other_ms: TimestampMs| {
            other_ms.abs_diff(key.sent_ms.unwrap_or(now.wall_ms())) < self.settings().dedup_window_ms.max(1)
        };
        let stored = |id: Id128| {
            let (original, sent_ms) = self.remembered(id, now)?;
            let is_relayed = key.sent_ms.is_some() || original.sent_ms != 0;
            let counts = if is_while_queued {
                original.is_queued(&self.messages)
            } else {
                !is_relayed || is_near(sent_ms)
            };
            // A match by alias counts only within one ordering group.
            let is_other_group = id != key.id && original.scope != 0 && original.scope != key.scope;
            (counts && !is_other_group).then_some(original.sequence)
        };
        stored(key.id).or_else(|| stored(key.alias?)).or_else(|| {
            let (sequence, sent_ms) = *batch.get(&key.id)?;
            (is_while_queued || is_near(sent_ms)).then_some(sequence)
        })
    }

    /// Rejects a transaction if one of these duplicates asks for a rollback. The error text is stored in
    /// remembered replies, so it must not change.
    pub(super) fn check_rollback_on_duplicate(
        &self,
        send: &Send,
        duplicates: &[(u32, Sequence)],
        now: ApplyTime,
    ) -> Result<(), Rejection> {
        for (position, _) in duplicates {
            let message = &send.messages[*position as usize];
            let Some(id) = message.dedup_hash else { continue };
            let key = self.dedup_key(id, message, now.level);
            // A relay that finds its own earlier copy has already succeeded, so that is no reason to roll
            // back.
            let is_retry = key.source.is_some() && self.new_source(&key, now).is_none();
            if key.rolls_back && !is_retry {
                // The text starts like that of Artemis, whose AMQP clients can recognise the error only by
                // its text.
                let text = "Duplicate message detected: nothing was committed (phalanx-dedup-roll-back)";
                return Err(Rejection::Invalid(text.into()));
            }
        }
        Ok(())
    }

    /// The source id of a relayed message, unless the queue already remembers it.
    pub(super) fn new_source(&self, key: &DedupKey, now: ApplyTime) -> Option<Id128> {
        key.source.filter(|source| self.remembered(*source, now).is_none())
    }

    /// Remembers the source id of a dropped duplicate. By the time its relay retries, the deduplication id
    /// may have expired, or belong to a later message.
    #[cold]
    pub(super) fn remember_duplicate(&mut self, message: &NewMessage, original: Sequence, now: ApplyTime) {
        let Some(id) = message.dedup_hash else { return };
        let Some(source) = self.new_source(&self.dedup_key(id, message, now.level), now) else { return };
        let window_ms = self.settings().dedup_window_ms;
        let original = Original::plain(original);
        self.idempotency.remember_original(source, original, window_ms, &self.messages, now.ms);
    }

    /// Remembers the deduplication id and source id of the message that is appended next.
    pub(super) fn remember_id(&mut self, id: Id128, message: &NewMessage, now: ApplyTime) {
        let DedupKey { source, retention, scope, sent_ms, .. } = self.dedup_key(id, message, now.level);
        let sequence = self.messages.next_sequence();
        let window_ms = self.settings().dedup_window_ms;
        if let Some(source) = source {
            self.idempotency.remember_original(
                source,
                Original::plain(sequence),
                window_ms,
                &self.messages,
                now.ms,
            );
        }
        // An old message from a relay's backlog must not take over the id from a message that was sent after
        // it.
        if sent_ms
            .is_some_and(|own_ms| self.remembered(id, now).is_some_and(|(_, other_ms)| other_ms > own_ms))
        {
            return;
        }
        let original =
            Original { retention, scope, sent_ms: sent_ms.unwrap_or(0), ..Original::plain(sequence) };
        self.idempotency.remember_original(id, original, window_ms, &self.messages, now.ms);
    }

    /// The original message with this id, and the wall-clock time at which it was first sent.
    fn remembered(&self, id: Id128, now: ApplyTime) -> Option<(Original, TimestampMs)> {
        let (original, until_ms) = self.idempotency.original_of(id, &self.messages, now.ms)?;
        let arrived_ms = now.wall.wall_ms(until_ms.saturating_sub(self.settings().dedup_window_ms));
        Some((original, if original.sent_ms == 0 { arrived_ms } else { original.sent_ms }))
    }
}

fn parse_hash(hex: &str) -> Option<Id128> {
    let hash = Id128::from_bytes(u128::from_str_radix(hex, 16).ok()?.to_be_bytes());
    // That id is reserved for an internal entry of the window.
    (hash != IdWindowItem::CUTOFF_ID).then_some(hash)
}
