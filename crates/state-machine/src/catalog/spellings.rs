//! Which names are spellings of one path, and the index that finds them.
//!
//! An object that ignores case is stored in lower case, without the segment that precedes the name of a
//! subscription. Only the topic of such a subscription keeps its own name, whatever that is.

use std::collections::BTreeSet;

use super::QueueEntry;
use crate::command::QueueKind;
use crate::digest;
use crate::ids::QueueUid;
use crate::recogniser::{OWN_DEAD_LETTER_SUFFIX, without_subscriptions_segment};

/// The rows of a namespace whose names are not [folded], by the hash of the folded name. A row takes 16 bytes
/// here, and one with a name in lower case none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SpellingIndex(BTreeSet<(u64, QueueUid)>);

impl SpellingIndex {
    pub(super) fn insert(&mut self, entry: &QueueEntry) {
        self.0.extend(key_of(entry));
    }

    pub(super) fn remove(&mut self, entry: &QueueEntry) {
        if let Some(key) = key_of(entry) {
            self.0.remove(&key);
        }
    }

    /// The rows that may have another spelling of this name, the oldest first.
    pub(super) fn like(&self, name: &str) -> impl Iterator<Item = QueueUid> + use<'_> {
        let hash = digest::bytes(folded(name).as_bytes());
        self.0.range((hash, 0)..=(hash, QueueUid::MAX)).map(|(_, uid)| *uid)
    }
}

fn key_of(entry: &QueueEntry) -> Option<(u64, QueueUid)> {
    let folded = folded(&entry.name);
    (!is_name_of(&entry.name, &folded)).then(|| (digest::bytes(folded.as_bytes()), entry.uid))
}

/// What all spellings of a path, and of that of its dead-letter queue, have in common.
fn folded(name: &str) -> String {
    lower_case(&without_subscriptions_segment(source_of(name)))
}

/// The name without the suffix of a dead-letter queue, in whatever case.
pub(super) fn source_of(name: &str) -> &str {
    let split = name.split_at_checked(name.len().saturating_sub(OWN_DEAD_LETTER_SUFFIX.len()));
    split
        .filter(|(_, end)| end.eq_ignore_ascii_case(OWN_DEAD_LETTER_SUFFIX))
        .map_or(name, |(source, _)| source)
}

/// The names of the rows that `name` may be a spelling of: any row, and a subscription of the topic that has
/// exactly the given name.
pub(super) fn names_meant_by(name: &str) -> [String; 2] {
    let path = without_subscriptions_segment(source_of(name));
    let (topic, own) = path.split_at(path.rfind('/').unwrap_or(0));
    [lower_case(&path), format!("{topic}{}", lower_case(own))]
}

/// Whether `name` differs from that of `owner` and of its dead-letter queue, and means one of them to a client
/// that ignores case.
pub(super) fn is_spelling_of(name: &str, owner: &QueueEntry) -> bool {
    let is_meant = match owner.kind() {
        QueueKind::Subscription => names_meant_by(name).contains(&owner.name),
        QueueKind::Queue | QueueKind::Topic => lower_case(source_of(name)) == owner.name,
        QueueKind::Binding => false,
    };
    is_meant && !is_name_of(name, &owner.name)
}

/// Whether the row has a name that other spellings can reach.
pub(super) fn is_in_lower_case(entry: &QueueEntry) -> bool {
    let own = entry.name.rsplit_once('/').filter(|_| entry.kind() == QueueKind::Subscription);
    let own = own.map_or(entry.name.as_str(), |(_, own)| own);
    lower_case(own) == own
}

/// Whether `name` is exactly `source`, or the name of its dead-letter queue.
fn is_name_of(name: &str, source: &str) -> bool {
    matches!(name.strip_prefix(source), Some("" | OWN_DEAD_LETTER_SUFFIX))
}

/// Leaves out the blocks to which Unicode still adds letters, because replicas on different builds must
/// agree.
fn lower_case(name: &str) -> String {
    let is_settled = |c: char| matches!(c, ..'\u{1C80}' | '\u{1C90}'..'\u{2C00}' | '\u{FF21}'..='\u{FF3A}');
    // Only the whole text tells whether a sigma ends a word.
    if name.chars().all(is_settled) {
        return name.to_lowercase();
    }
    name.chars().map(|c| c.to_lowercase().next().filter(|_| is_settled(c)).unwrap_or(c)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A toolchain with other mappings would make replicas disagree: exclude its new letters.
    #[test]
    fn each_build_folds_the_same_letters() {
        let changed = ('\0'..=char::MAX).filter(|c| !lower_case(&c.to_string()).starts_with(*c));
        assert_eq!(changed.count(), 934);
    }
}
