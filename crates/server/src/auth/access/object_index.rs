//! An index of the catalog's names, so that authorization does not need the catalog's lock. Lists are
//! filtered while that lock is held, and every send is authorized.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use phalanx_proto::scope;
use phalanx_state_machine::catalog::{NameDigests, QueueEntry};
use phalanx_state_machine::ids::QueueUid;
use phalanx_state_machine::recogniser::{NameForm, NameMarks};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct IndexedRow {
    pub(super) uid: QueueUid,
    pub(super) namespace: Arc<str>,
    pub(super) name: Arc<str>,
    pub(super) marks: NameMarks,
}

/// A row that clients know by another name. Without a form, only its scope differs.
#[derive(Clone, Debug)]
pub(super) struct RenamedRow {
    pub(super) form: Option<NameForm>,
    pub(super) stored: Arc<str>,
    uid: QueueUid,
}

#[derive(Debug, Default)]
pub(super) struct ObjectIndex {
    pub(super) namespaces: BTreeMap<Arc<str>, NamespaceIndex>,
    /// The digest and the rows of each of the catalog's buckets.
    buckets: BTreeMap<u64, (u64, Vec<IndexedRow>)>,
    /// The combination of all digests in `buckets`, computed like [`NameDigests::total`].
    total: u64,
}

#[derive(Debug, Default)]
pub(super) struct NamespaceIndex {
    /// The uid and marks of each row, by stored name.
    pub(super) rows: BTreeMap<Arc<str>, (QueueUid, NameMarks)>,
    /// The renamed rows, by the name that clients use. Rows without a form come first, then the oldest.
    pub(super) renamed: BTreeMap<Arc<str>, Vec<RenamedRow>>,
}

impl IndexedRow {
    pub(super) fn of(entry: &QueueEntry) -> Self {
        Self {
            uid: entry.uid,
            namespace: entry.namespace.as_str().into(),
            name: entry.name.as_str().into(),
            marks: entry.name_marks(),
        }
    }

    pub(super) fn client_name(&self) -> Option<(Option<NameForm>, String)> {
        let plain = scope::strip(&self.name);
        let parsed = NameForm::parse(plain.as_deref().unwrap_or(&self.name));
        match parsed.filter(|(form, _)| form.fits(self.marks)) {
            Some((form, name)) => Some((Some(form), name.to_owned())),
            None => plain.map(|name| (None, name)),
        }
    }
}

impl ObjectIndex {
    /// Catches up with the catalog, whose buckets `rows_in` reads. Returns the rows that were added or
    /// removed.
    pub(super) fn follow(
        &mut self,
        digests: &NameDigests,
        rows_in: impl Fn(u64) -> Vec<IndexedRow>,
    ) -> Vec<IndexedRow> {
        let mut changed = Vec::new();
        for bucket in self.stale_buckets(digests) {
            let (_, before) = self.buckets.remove(&bucket).unwrap_or_default();
            let now = rows_in(bucket);
            let (mut kept, gone): (Vec<_>, Vec<_>) = before.into_iter().partition(|row| now.contains(row));
            for row in gone {
                self.remove(&row);
                changed.push(row);
            }
            let added: Vec<_> = now.into_iter().filter(|row| !kept.contains(row)).collect();
            for mut row in added {
                if let Some((shared, _)) = self.namespaces.get_key_value(&row.namespace) {
                    row.namespace = Arc::clone(shared);
                }
                self.insert(&row);
                changed.push(row.clone());
                kept.push(row);
            }
            if let Some(digest) = digests.buckets.get(&bucket) {
                kept.shrink_to_fit();
                self.buckets.insert(bucket, (*digest, kept));
            }
        }
        self.total = digests.total;
        changed
    }

    /// Finds the buckets that differ from the catalog's. Most changes are among the newest rows, so the
    /// search begins there, and ends once the buckets found explain the whole difference of the digests.
    fn stale_buckets(&self, digests: &NameDigests) -> Vec<u64> {
        let mut own = self.buckets.iter().rev().map(|(bucket, (digest, _))| (*bucket, *digest)).peekable();
        let mut current = digests.buckets.iter().rev().map(|(bucket, digest)| (*bucket, *digest)).peekable();
        let mut unexplained = self.total ^ digests.total;
        let mut stale = Vec::new();
        while unexplained != 0 {
            let Some((bucket, _)) = own.peek().copied().max(current.peek().copied()) else { break };
            let (_, before) = own.next_if(|next| next.0 == bucket).unwrap_or_default();
            let (_, now) = current.next_if(|next| next.0 == bucket).unwrap_or_default();
            if before != now {
                unexplained ^= before ^ now;
                stale.push(bucket);
            }
        }
        stale
    }

    pub(super) fn insert(&mut self, row: &IndexedRow) {
        let index = self.namespaces.entry(Arc::clone(&row.namespace)).or_default();
        index.rows.insert(Arc::clone(&row.name), (row.uid, row.marks));
        if let Some((form, name)) = row.client_name() {
            let rows = index.renamed.entry(name.into()).or_insert_with(|| Vec::with_capacity(1));
            let place =
                rows.partition_point(|other| (other.form.is_some(), other.uid) < (form.is_some(), row.uid));
            rows.insert(place, RenamedRow { form, stored: Arc::clone(&row.name), uid: row.uid });
        }
    }

    fn remove(&mut self, row: &IndexedRow) {
        let Some(index) = self.namespaces.get_mut(&row.namespace) else { return };
        // A newer row may have taken the name.
        if index.rows.get(&row.name).is_some_and(|(uid, _)| *uid == row.uid) {
            index.rows.remove(&row.name);
        }
        if let Some((_, name)) = row.client_name()
            && let Some(rows) = index.renamed.get_mut(name.as_str())
        {
            rows.retain(|other| other.uid != row.uid);
            if rows.is_empty() {
                index.renamed.remove(name.as_str());
            }
        }
        if index.rows.is_empty() {
            self.namespaces.remove(&row.namespace);
        }
    }

    pub(super) fn marks(&self, namespace: &str, stored: &str) -> Option<NameMarks> {
        self.namespaces.get(namespace)?.rows.get(stored).map(|(_, marks)| *marks)
    }

    pub(super) fn uid(&self, namespace: &str, stored: &str) -> Option<QueueUid> {
        self.namespaces.get(namespace)?.rows.get(stored).map(|(uid, _)| *uid)
    }

    /// Whether the row `stored` exists, and came before the row `other`, which need not exist yet.
    pub(super) fn is_older(&self, namespace: &str, stored: &str, other: &str) -> bool {
        let uid = |name: &str| self.uid(namespace, name);
        uid(stored).is_some_and(|own| uid(other).is_none_or(|later| own < later))
    }

    /// The rows that clients call `name`, and that are stored under another name.
    pub(super) fn renamed(&self, namespace: &str, name: &str) -> impl Iterator<Item = &RenamedRow> {
        let rows = self.namespaces.get(namespace).and_then(|index| index.renamed.get(name));
        rows.into_iter().flatten()
    }

    /// Whether `name` stands for an object of another form: the one that is stored under it, else the oldest.
    pub(super) fn is_taken(&self, namespace: &str, name: &str, form: NameForm) -> bool {
        self.marks(namespace, name).is_some()
            || self.renamed(namespace, name).next().is_some_and(|first| first.form != Some(form))
    }
}

/// The entries whose keys begin with `prefix`.
pub(super) fn beginning_with<'a, T>(
    map: &'a BTreeMap<Arc<str>, T>,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a str, &'a T)> {
    let from = map.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
    from.map(|(key, value)| (&**key, value)).take_while(move |(key, _)| key.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use phalanx_state_machine::command::QueueKind;

    use super::*;

    /// Follows a catalog with these subscriptions, two uids to a bucket. Returns how many buckets it read.
    fn follow(index: &mut ObjectIndex, rows: &[(QueueUid, &str)]) -> u32 {
        let mut digests = NameDigests::default();
        for &(uid, _) in rows {
            digests.total ^= 1_u64 << uid;
            *digests.buckets.entry(uid / 2).or_default() ^= 1_u64 << uid;
        }
        let marks = QueueEntry { kind: QueueKind::Subscription.into(), ..QueueEntry::default() }.name_marks();
        let reads = Cell::new(0);
        index.follow(&digests, |bucket| {
            reads.set(reads.get() + 1);
            let inside = rows.iter().filter(|row| row.0 / 2 == bucket);
            inside
                .map(|&(uid, name)| IndexedRow { uid, namespace: "n".into(), name: name.into(), marks })
                .collect()
        });
        reads.get()
    }

    #[test]
    fn the_copy_reads_only_what_has_changed_and_keeps_a_name_that_is_used_again() {
        let mut index = ObjectIndex::default();
        assert_eq!(follow(&mut index, &[(1, "/a"), (2, "/b"), (4, "/c")]), 3);
        assert_eq!(follow(&mut index, &[(1, "/a"), (2, "/b"), (4, "/c")]), 0);
        assert_eq!(follow(&mut index, &[(2, "/b"), (4, "/c"), (5, "/a")]), 2);
        assert!(index.marks("n", "/a").is_some() && index.is_older("n", "/c", "/a"));
        assert_eq!(index.renamed("n", "a").count(), 1);
        follow(&mut index, &[]);
        assert!(index.namespaces.is_empty() && index.buckets.is_empty());
    }
}
