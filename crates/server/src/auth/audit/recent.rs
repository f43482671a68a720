//! The newest entries of the audit log, which are kept in memory for `ReadAudit`.
//!
//! Invariants: a node keeps at most [`ENTRIES_MAX`] entries of at most [`ENTRY_TEXT_BYTES_MAX`]. Denials,
//! logins and routine calls each have a limited share, so that a flood of them cannot evict the changes.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;

/// Maximum number of entries that a node keeps.
pub const ENTRIES_MAX: usize = 10_000;
/// Maximum number of entries of each kind other than changes.
pub const SHARE_ENTRIES_MAX: usize = 1_000;
/// Longest name in an entry, bytes. Valid names fit.
const TEXT_BYTES_MAX: usize = 256;
const _: () = assert!(crate::convert::NAME_BYTES_MAX <= TEXT_BYTES_MAX);
/// Longest detail of an entry, bytes.
const DETAIL_BYTES_MAX: usize = 1024;
/// Maximum total size of the strings in an entry that a caller controls, in bytes.
pub const ENTRY_TEXT_BYTES_MAX: usize = 4 * TEXT_BYTES_MAX + DETAIL_BYTES_MAX;
/// A repeated call is looked for among this many of the newest entries of its kind.
const REPEAT_ENTRIES_MAX: usize = 64;
/// A call repeats an entry that is at most this old, µs.
const REPEAT_AGE_US_MAX: u64 = 60_000_000;
/// A wall clock that goes back by more than this is followed, µs. Below that, times rise strictly.
const CLOCK_STEP_US_MIN: u64 = 1_000_000;

/// The kind of an entry, which determines the share of memory that it competes for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EntryKind {
    /// An allowed call that changes something.
    #[default]
    Change,
    /// An allowed call that reads messages, or that programs and gateways make as part of their work.
    Routine,
    /// A call that the access rules denied, or a failed login.
    Refusal,
    /// A successful login, or a logout.
    Login,
}

/// One call, or several equal ones. See `AuditEntry` of the API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditEntry {
    /// When the call ended, µs since the Unix epoch.
    pub at_us: u64,
    /// The kind of entry.
    pub kind: EntryKind,
    /// Who called; empty without access control.
    pub subject: String,
    /// The caller's address, if the call came over a network.
    pub address: Option<SocketAddr>,
    /// The name of the call, such as `UpdateQueue`.
    pub call: &'static str,
    /// The namespace of the target. Empty if the target is the cluster.
    pub namespace: String,
    /// The name of the target.
    pub name: String,
    /// Whether `name` is that of a queue, topic, subscription or binding, whose managers may read the entry.
    pub is_about_queue: bool,
    /// The topic of a subscription or binding, whose managers may also read the entry. Otherwise empty. It
    /// cannot be derived from `name`, because a queue's name may contain a slash.
    pub topic: String,
    /// The details of the request.
    pub detail: String,
    /// `ok`, or the reason of the error.
    pub outcome: &'static str,
    /// Whether equal calls are merged into this entry, as the pages of a job are.
    pub is_repeatable: bool,
    /// The number of calls that the entry stands for.
    pub count: u64,
}

impl AuditEntry {
    fn repeats(&self, earlier: &Self) -> bool {
        // A client that connects again has another port.
        let host = |entry: &Self| entry.address.map(|address| address.ip());
        (self.call, self.outcome, host(self)) == (earlier.call, earlier.outcome, host(earlier))
            && (&self.subject, &self.namespace) == (&earlier.subject, &earlier.namespace)
            && (&self.name, &self.detail) == (&earlier.name, &earlier.detail)
            && self.at_us.saturating_sub(earlier.at_us) <= REPEAT_AGE_US_MAX
    }
}

/// The entries of each [`EntryKind`], oldest first.
#[derive(Debug, Default)]
pub(super) struct RecentEntries {
    by_kind: [VecDeque<Arc<AuditEntry>>; 4],
    last_at_us: u64,
}

impl RecentEntries {
    /// Adds a call that ends at `wall_ms`, and drops the entry that has to make room for it.
    pub(super) fn push(&mut self, mut entry: AuditEntry, wall_ms: u64) {
        // Readers paginate by time, so the timestamps of a node's entries must be unique.
        let now_us = wall_ms.saturating_mul(1000);
        let has_stepped_back = self.last_at_us.saturating_sub(now_us) > CLOCK_STEP_US_MIN;
        self.last_at_us = if has_stepped_back { now_us } else { now_us.max(self.last_at_us + 1) };
        entry.at_us = self.last_at_us;
        entry.count = 1;
        let AuditEntry { subject, namespace, name, topic, detail, .. } = &mut entry;
        for text in [subject, namespace, name, topic] {
            shorten(text, TEXT_BYTES_MAX);
        }
        shorten(detail, DETAIL_BYTES_MAX);
        let kind = entry.kind;
        let entries = &mut self.by_kind[kind as usize];
        if entry.is_repeatable {
            let mut newest = entries.iter().enumerate().rev().take(REPEAT_ENTRIES_MAX);
            let repeated = newest.find(|(_, earlier)| entry.repeats(earlier)).map(|(at, _)| at);
            entry.count += repeated.and_then(|at| entries.remove(at)).map_or(0, |earlier| earlier.count);
        }
        entries.push_back(Arc::new(entry));
        if kind != EntryKind::Change && entries.len() > SHARE_ENTRIES_MAX {
            entries.pop_front();
        } else if self.by_kind.iter().map(VecDeque::len).sum::<usize>() > ENTRIES_MAX {
            self.by_kind[EntryKind::Change as usize].pop_front();
        }
    }

    /// All entries, in no particular order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<AuditEntry>> {
        self.by_kind.iter().flatten()
    }
}

/// Truncates an untrusted string for a log line.
pub(super) fn truncate(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

/// Truncates a string to `bytes_max` with an ellipsis, and frees the spare capacity.
fn shorten(text: &mut String, bytes_max: usize) {
    const ELLIPSIS: char = '…';
    if text.len() > bytes_max {
        text.truncate(text.floor_char_boundary(bytes_max - ELLIPSIS.len_utf8()));
        text.push(ELLIPSIS);
    }
    text.shrink_to_fit();
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(kind: EntryKind, name: impl ToString) -> AuditEntry {
        let is_repeatable = kind != EntryKind::Change;
        AuditEntry { kind, name: name.to_string(), is_repeatable, ..AuditEntry::default() }
    }

    #[test]
    fn floods_of_refusals_and_reads_take_only_their_share_from_the_changes() {
        let mut recent = RecentEntries::default();
        for kind in [EntryKind::Change, EntryKind::Refusal, EntryKind::Routine, EntryKind::Login] {
            (0..2 * ENTRIES_MAX).for_each(|number| recent.push(entry(kind, number), 1));
            assert_eq!(recent.iter().count(), ENTRIES_MAX);
        }
        let changes = ENTRIES_MAX - 3 * SHARE_ENTRIES_MAX;
        assert_eq!(
            recent.by_kind.each_ref().map(VecDeque::len),
            [changes, SHARE_ENTRIES_MAX, SHARE_ENTRIES_MAX, SHARE_ENTRIES_MAX]
        );
        assert_eq!(recent.by_kind[0][0].name, (2 * ENTRIES_MAX - changes).to_string(), "the newest stay");
    }

    #[test]
    fn an_entry_keeps_a_bounded_part_of_long_texts() {
        let (mut recent, long) = (RecentEntries::default(), || "é".repeat(100_000));
        let (subject, namespace, detail) = (long(), long(), long());
        recent.push(AuditEntry { subject, namespace, detail, ..entry(EntryKind::Refusal, long()) }, 1);
        let kept = recent.iter().next().unwrap();
        let texts = [&kept.subject, &kept.namespace, &kept.name, &kept.detail];
        assert!(texts.iter().map(|text| text.capacity()).sum::<usize>() <= ENTRY_TEXT_BYTES_MAX);
        assert!(texts.iter().all(|text| text.ends_with("é…")));
    }

    #[test]
    fn equal_calls_share_an_entry_until_a_minute_lies_between_them() {
        let mut recent = RecentEntries::default();
        for (name, wall_ms) in [("a", 1_000), ("b", 2_000), ("a", 61_000), ("b", 62_001)] {
            recent.push(entry(EntryKind::Routine, name), wall_ms);
        }
        let kept: Vec<_> = recent.iter().map(|entry| (entry.name.as_str(), entry.count)).collect();
        assert_eq!(kept, [("b", 1), ("a", 2), ("b", 1)]);
    }

    #[test]
    fn times_rise_within_a_millisecond_and_follow_a_clock_that_is_set_back() {
        let mut recent = RecentEntries::default();
        for wall_ms in [9_000, 9_000, 8_990, 5_000] {
            recent.push(entry(EntryKind::Change, ""), wall_ms);
        }
        let times: Vec<_> = recent.iter().map(|entry| entry.at_us).collect();
        assert_eq!(times, [9_000_000, 9_000_001, 9_000_002, 5_000_000]);
    }
}
