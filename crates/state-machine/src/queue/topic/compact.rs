//! Log compaction: a topic keeps the newest message of each key, regardless of retention and of what
//! subscriptions have settled.
//!
//! The topic itself holds the newest message of a key until a newer one replaces it. A message with an empty
//! body is a *tombstone*, which deletes its key. It is held only while an older message of the key exists, so
//! that no reader gets the older one without it.
//!
//! Invariant: `latest` has the last live message of every key. The exceptions are keys that have expired and
//! lone tombstones that are not kept (see `key_retention.rs`), and messages from before compaction was turned
//! on (see `late_compaction.rs`).
//!
//! Messages of open or aborted transactions, and others that are withheld, are *hidden*: they replace
//! nothing, and do not keep a tombstone from being alone.

use std::collections::BTreeMap;

use super::late_compaction::HeadSize;
use super::role::Role;
use crate::digest;
use crate::ids::Sequence;
use crate::queue::Queue;
use crate::queue::store::messages::NO_GROUP;

/// The newest messages by interned key.
#[derive(Debug, Default)]
pub(super) struct LatestByKey {
    latest: BTreeMap<u32, Sequence>,
    /// Their payload bytes.
    pub(super) bytes: u64,
    /// What the topic had before it was compacted.
    pub(super) head: HeadSize,
    /// How many live messages of each key are hidden, if any are.
    hidden: BTreeMap<u32, u64>,
}

impl Queue {
    pub(crate) fn is_compact(&self) -> bool {
        self.topic().is_some_and(|topic| topic.compact.is_some())
    }

    pub(super) fn latest_of(&self, group: u32) -> Option<Sequence> {
        self.topic()?.compact.as_ref()?.latest.get(&group).copied()
    }

    pub(super) fn set_latest(&mut self, group: u32, sequence: Option<Sequence>) -> Option<Sequence> {
        let Role::Topic(topic) = &mut self.role else { return None };
        let compact = topic.compact.as_mut()?;
        let before = match sequence {
            Some(sequence) => compact.latest.insert(group, sequence),
            None => compact.latest.remove(&group),
        };
        let bytes_of = |sequence| u64::from(self.messages.bytes_of(sequence));
        compact.bytes += sequence.map_or(0, bytes_of);
        compact.bytes -= before.map_or(0, bytes_of);
        before
    }

    /// The newest message of a key, unless that deletes it.
    pub(super) fn latest_with_key(&self, key: &[u8]) -> Option<Sequence> {
        let latest = self.latest_of(self.messages.groups().find(key, digest::bytes(key))?)?;
        let is_trimmed = latest < self.log_row().retain_from;
        (!is_trimmed && !self.messages.get(latest)?.is_tombstone()).then_some(latest)
    }

    /// Whether a message is the newest of its key, and held for that.
    pub(in crate::queue) fn is_latest(&self, sequence: Sequence) -> bool {
        let group = self.messages.get(sequence).map_or(NO_GROUP, |slot| slot.group);
        self.latest_of(group) == Some(sequence)
    }

    /// The first message that a new subscription can read.
    pub(crate) fn first_readable(&self) -> Sequence {
        let first = self.messages.iter().next().map(|(sequence, _)| sequence).filter(|_| self.is_compact());
        first.map_or(self.kept_from(), |first| first.min(self.kept_from()))
    }

    /// Whether a new subscription can read a live message, at the latest when it is released.
    pub(crate) fn is_readable(&self, sequence: Sequence) -> bool {
        self.is_in_log(sequence) && !self.is_void(sequence)
    }

    /// Whether a reader that also wants markers and aborted messages can read a live message.
    pub(super) fn is_in_log(&self, sequence: Sequence) -> bool {
        if self.messages.is_cancelled(sequence) {
            return false;
        }
        if self.is_copy(sequence) {
            return false;
        }
        sequence >= self.kept_from() || self.is_latest(sequence) || self.is_in_uncompacted_head(sequence)
    }

    /// Makes a newly appended message the newest one of its key.
    pub(in crate::queue) fn update_latest(&mut self, sequence: Sequence) {
        let Some((group, deletes)) =
            self.messages.get(sequence).map(|slot| (slot.group, slot.is_tombstone()))
        else {
            return;
        };
        if group == NO_GROUP || !self.is_compact() {
            return;
        }
        let is_held = !deletes || !self.is_alone(group) || self.keeps_tombstone(sequence);
        let before = self.set_latest(group, is_held.then_some(sequence));
        if let Some(topic) = self.topic_mut().filter(|_| is_held) {
            topic.hold(sequence);
        }
        if let Some(before) = before {
            self.release(before);
        }
    }

    /// Compacts with a message that is no longer withheld. Its key may have expired meanwhile.
    pub(super) fn compact_released(&mut self, sequence: Sequence) {
        if self.is_void(sequence) {
            return;
        }
        self.count_hidden(sequence, -1);
        if sequence >= self.log_row().keys_from.max(self.log_row().compacted_from) {
            self.update_latest(sequence);
        }
    }

    /// Notes that a live message begins or ceases to be hidden.
    pub(super) fn count_hidden(&mut self, sequence: Sequence, change: i64) {
        if !self.is_compact() || sequence < self.log_row().compacted_from {
            return;
        }
        let group = self.messages.get(sequence).map_or(NO_GROUP, |slot| slot.group);
        let count = self.hidden_count(group).saturating_add_signed(change);
        let Some(compact) = self.topic_mut().and_then(|topic| topic.compact.as_mut()) else { return };
        if count == 0 || group == NO_GROUP {
            compact.hidden.remove(&group);
        } else {
            compact.hidden.insert(group, count);
        }
    }

    fn hidden_count(&self, group: u32) -> u64 {
        let compact = self.topic().and_then(|topic| topic.compact.as_ref());
        compact.and_then(|compact| compact.hidden.get(&group)).copied().unwrap_or(0)
    }

    pub(super) fn is_hidden(&self, sequence: Sequence) -> bool {
        sequence >= self.released_end() || self.is_void(sequence)
    }

    /// Whether a key has exactly one live message that is not hidden.
    pub(super) fn is_alone(&self, group: u32) -> bool {
        self.messages.groups().message_count(group) == self.hidden_count(group) + 1
    }

    /// Whether the newest message of a key may be among the withheld ones.
    pub(super) fn may_be_withheld(&self, key: &[u8]) -> bool {
        let group = self.messages.groups().find(key, digest::bytes(key));
        self.is_withholding() && group.is_some_and(|group| self.hidden_count(group) > 0)
    }

    fn find_hidden(&self) -> BTreeMap<u32, u64> {
        let mut hidden = BTreeMap::new();
        if self.log_row().transactional_end != 0 {
            for (sequence, slot) in self.messages.iter_from(self.log_row().compacted_from) {
                if slot.group != NO_GROUP && self.is_hidden(sequence) {
                    *hidden.entry(slot.group).or_default() += 1;
                }
            }
        }
        hidden
    }

    /// After a message of a key was removed, releases the key's tombstone if that is all that is left.
    pub(in crate::queue) fn release_lone_tombstone(&mut self, group: u32) {
        let Some(latest) = self.latest_of(group) else { return };
        let deletes = self.messages.get(latest).is_some_and(|slot| slot.is_tombstone());
        if deletes && self.is_alone(group) && !self.keeps_tombstone(latest) {
            self.set_latest(group, None);
            self.release(latest);
        }
    }

    fn find_latest(&self) -> BTreeMap<u32, Sequence> {
        let mut latest = BTreeMap::new();
        let row = self.log_row();
        let unexpired = self.messages.iter_from(row.keys_from.max(row.compacted_from));
        for (sequence, slot) in unexpired.filter(|(at, slot)| slot.group != NO_GROUP && !self.is_hidden(*at))
        {
            latest.insert(slot.group, sequence);
        }
        latest.retain(|group, sequence| {
            let deletes = self.messages.get(*sequence).is_some_and(|slot| slot.is_tombstone());
            !deletes || !self.is_alone(*group) || self.keeps_tombstone(*sequence)
        });
        latest
    }

    fn bytes_of_all(&self, latest: &BTreeMap<u32, Sequence>) -> u64 {
        latest.values().map(|sequence| u64::from(self.bytes_of(*sequence))).sum()
    }

    /// After a load: finds the newest messages.
    pub(in crate::queue) fn load_latest(&mut self) {
        if !self.is_compact() {
            return;
        }
        let hidden = self.find_hidden();
        if let Some(topic) = self.topic_mut() {
            topic.compact = Some(LatestByKey { hidden, ..LatestByKey::default() });
        }
        let latest = self.find_latest();
        let bytes = self.bytes_of_all(&latest);
        let head = self.measure_head();
        let Some(topic) = self.topic_mut() else { return };
        latest.values().for_each(|sequence| topic.hold(*sequence));
        topic.compact = topic.compact.take().map(|compact| LatestByKey { latest, bytes, head, ..compact });
    }

    /// See [`crate::invariants::check`]: counts what compaction holds.
    pub(in crate::queue) fn check_latest(&self, holds: &mut BTreeMap<Sequence, u32>) -> Result<(), String> {
        let Some(compact) = self.topic().and_then(|topic| topic.compact.as_ref()) else { return Ok(()) };
        if compact.hidden != self.find_hidden() {
            return Err(format!("the hidden messages of each key are not {:?}", compact.hidden));
        }
        if compact.latest != self.find_latest() || compact.bytes != self.bytes_of_all(&compact.latest) {
            return Err(format!("the newest of each key are not {:?}", compact.latest));
        }
        compact.latest.values().for_each(|sequence| *holds.entry(*sequence).or_default() += 1);
        Ok(())
    }
}
