//! The index of one namespace: its names, and its usage against its quota.
//!
//! Each kind has its own map, so that listing a page of topics costs the same even among a million queues.
//! Invariant: a name is in at most one map.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::QueueEntry;
use super::spellings::SpellingIndex;
use crate::command::QueueKind;
use crate::ids::QueueUid;
use crate::limits::OUTBOX_PREFIX;

/// All kinds, in the order of their numbers.
const KINDS: [QueueKind; 4] =
    [QueueKind::Queue, QueueKind::Topic, QueueKind::Subscription, QueueKind::Binding];

/// The names and the quota usage of one namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Namespace {
    uids_by_kind: [BTreeMap<String, QueueUid>; KINDS.len()],
    pub(super) spellings: SpellingIndex,
    user_usage: Usage,
    gateway_usage: Usage,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Usage {
    rows: u64,
    /// Those of `rows` that are a queue's own dead-letter queue.
    dead_letter_rows: u64,
    /// The bytes that count in the quota. Wide enough for the exact sum, so that a row can be subtracted
    /// again.
    bytes: u128,
}

impl Namespace {
    pub(super) fn uid(&self, name: &str) -> Option<QueueUid> {
        self.uids_by_kind.iter().find_map(|uids| uids.get(name)).copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.uids_by_kind.iter().all(BTreeMap::is_empty)
    }

    /// The names of one kind from `first` on, in ascending order.
    pub(super) fn of_kind<'a>(
        &'a self,
        kind: QueueKind,
        first: Bound<&str>,
    ) -> impl Iterator<Item = (&'a str, QueueUid)> + use<'a> {
        let uids = self.uids_by_kind[kind as usize].range::<str, _>((first, Bound::Unbounded));
        uids.map(|(name, uid)| (name.as_str(), *uid))
    }

    /// The names of all kinds from `first` on, in ascending order.
    pub(super) fn of_all_kinds<'a>(
        &'a self,
        first: Bound<&str>,
    ) -> impl Iterator<Item = (&'a str, QueueUid)> + use<'a> {
        let mut kinds = KINDS.map(|kind| self.of_kind(kind, first).peekable());
        std::iter::from_fn(move || {
            let heads = kinds.iter_mut().filter_map(|names| Some((*names.peek()?, names)));
            heads.min_by_key(|(head, _)| *head)?.1.next()
        })
    }

    /// The rows that count against the quota, and their bytes.
    pub(super) fn quota_usage(&self, counts_gateways: bool) -> (u64, u64) {
        let gateways = if counts_gateways { self.gateway_usage } else { Usage::default() };
        let bytes = u64::try_from(self.user_usage.bytes + gateways.bytes).unwrap_or(u64::MAX);
        (self.user_usage.rows + gateways.rows, bytes)
    }

    /// How many of these rows are a queue's own dead-letter queue.
    pub(super) fn dead_letter_rows(&self) -> u64 {
        self.user_usage.dead_letter_rows
    }

    /// Takes a row. `before` is the row that it replaces, which has the same name and kind.
    pub(super) fn put(&mut self, entry: &QueueEntry, before: Option<&QueueEntry>) {
        match before {
            Some(before) => self.subtract_bytes(before),
            None => {
                self.uids_by_kind[entry.kind() as usize].insert(entry.name.clone(), entry.uid);
                self.spellings.insert(entry);
                self.usage_mut(entry).rows += u64::from(counts_in_quota(entry));
                self.usage_mut(entry).dead_letter_rows += u64::from(entry.is_own_dead_letter_queue());
            }
        }
        self.usage_mut(entry).bytes += u128::from(quota_bytes(entry));
    }

    pub(super) fn remove(&mut self, entry: &QueueEntry) {
        self.uids_by_kind[entry.kind() as usize].remove(&entry.name);
        self.spellings.remove(entry);
        let usage = self.usage_mut(entry);
        usage.rows = usage.rows.saturating_sub(counts_in_quota(entry).into());
        usage.dead_letter_rows =
            usage.dead_letter_rows.saturating_sub(entry.is_own_dead_letter_queue().into());
        self.subtract_bytes(entry);
    }

    fn subtract_bytes(&mut self, entry: &QueueEntry) {
        let usage = self.usage_mut(entry);
        usage.bytes = usage.bytes.saturating_sub(quota_bytes(entry).into());
    }

    fn usage_mut(&mut self, entry: &QueueEntry) -> &mut Usage {
        if entry.is_internal() { &mut self.gateway_usage } else { &mut self.user_usage }
    }
}

/// Whether a queue counts in the quota. Outboxes of transactions do not: nodes create them where they are
/// needed.
pub(super) fn counts_in_quota(entry: &QueueEntry) -> bool {
    // Parts count in their partitioned queue.
    !entry.name.starts_with(OUTBOX_PREFIX) && entry.part().is_none()
}

/// The bytes of a queue that count in the quota. Messages of subscriptions count in their topics.
pub(super) fn quota_bytes(entry: &QueueEntry) -> u64 {
    match entry.kind() {
        QueueKind::Queue | QueueKind::Topic if counts_in_quota(entry) => {
            entry.settings.bytes_max.saturating_mul(entry.settings.parts.max(1).into())
        }
        _ => 0,
    }
}
