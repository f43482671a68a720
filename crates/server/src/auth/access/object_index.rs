//! A copy of the catalog's names, so that a decision needs no lock of the catalog. Lists are filtered while
//! that lock is held, and every send is checked.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use phalanx_proto::scope;
use phalanx_state_machine::catalog::client_names::{NameForm, NameMarks};
use phalanx_state_machine::catalog::{Catalog, QueueEntry};
use phalanx_state_machine::ids::QueueUid;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct IndexedRow {
    pub(super) uid: QueueUid,
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) marks: NameMarks,
}

/// A row that clients know by another name. Without a form, only its scope differs.
#[derive(Clone, Debug)]
pub(super) struct RenamedRow {
    pub(super) form: Option<NameForm>,
    pub(super) stored: String,
}

#[derive(Debug, Default)]
pub(super) struct ObjectIndex {
    pub(super) namespaces: BTreeMap<String, NamespaceIndex>,
    /// The digest and the rows of each of the catalog's buckets.
    buckets: BTreeMap<u64, (u64, Vec<IndexedRow>)>,
}

#[derive(Debug, Default)]
pub(super) struct NamespaceIndex {
    /// By stored name.
    pub(super) rows: BTreeMap<String, NameMarks>,
    /// By the name that clients use. Rows without a form come first, then the oldest.
    pub(super) renamed: BTreeMap<String, BTreeMap<(bool, QueueUid), RenamedRow>>,
}

impl IndexedRow {
    fn of(entry: &QueueEntry) -> Self {
        Self {
            uid: entry.uid,
            namespace: entry.namespace.clone(),
            name: entry.name.clone(),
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
    /// Catches up with the catalog. Returns the rows that came or went.
    pub(super) fn follow(&mut self, catalog: &Catalog) -> Vec<IndexedRow> {
        let digests = &catalog.name_digests().buckets;
        let is_stale =
            |bucket: &u64| digests.get(bucket) != self.buckets.get(bucket).map(|(digest, _)| digest);
        let stale: BTreeSet<u64> =
            digests.keys().chain(self.buckets.keys()).copied().filter(is_stale).collect();
        let mut removed: Vec<IndexedRow> = Vec::new();
        let mut added: Vec<IndexedRow> = Vec::new();
        for bucket in stale {
            let (_, before) = self.buckets.remove(&bucket).unwrap_or_default();
            let now: Vec<IndexedRow> = catalog.queues_in_bucket(bucket).map(IndexedRow::of).collect();
            added.extend(now.iter().filter(|row| !before.contains(row)).cloned());
            removed.extend(before.into_iter().filter(|row| !now.contains(row)));
            if let Some(digest) = digests.get(&bucket) {
                self.buckets.insert(bucket, (*digest, now));
            }
        }
        // Removals come first, because a new row may have the name of a deleted one.
        removed.iter().for_each(|row| self.remove(row));
        added.iter().for_each(|row| self.insert(row));
        removed.append(&mut added);
        removed
    }

    pub(super) fn insert(&mut self, row: &IndexedRow) {
        let index = self.namespaces.entry(row.namespace.clone()).or_default();
        index.rows.insert(row.name.clone(), row.marks);
        if let Some((form, name)) = row.client_name() {
            let renamed = RenamedRow { form, stored: row.name.clone() };
            index.renamed.entry(name).or_default().insert((form.is_some(), row.uid), renamed);
        }
    }

    fn remove(&mut self, row: &IndexedRow) {
        let Some(index) = self.namespaces.get_mut(&row.namespace) else { return };
        index.rows.remove(&row.name);
        if let Some((form, name)) = row.client_name()
            && let Some(rows) = index.renamed.get_mut(&name)
        {
            rows.remove(&(form.is_some(), row.uid));
            if rows.is_empty() {
                index.renamed.remove(&name);
            }
        }
        if index.rows.is_empty() {
            self.namespaces.remove(&row.namespace);
        }
    }

    pub(super) fn marks(&self, namespace: &str, stored: &str) -> Option<NameMarks> {
        self.namespaces.get(namespace)?.rows.get(stored).copied()
    }

    /// The rows that clients call `name`, and that are stored under another name.
    pub(super) fn renamed(&self, namespace: &str, name: &str) -> impl Iterator<Item = &RenamedRow> {
        let rows = self.namespaces.get(namespace).and_then(|index| index.renamed.get(name));
        rows.into_iter().flat_map(BTreeMap::values)
    }

    /// Whether `name` stands for an object of another form: the one that is stored under it, else the oldest.
    pub(super) fn is_taken(&self, namespace: &str, name: &str, form: NameForm) -> bool {
        self.marks(namespace, name).is_some()
            || self.renamed(namespace, name).next().is_some_and(|first| first.form != Some(form))
    }
}

/// The entries whose keys begin with `prefix`.
pub(super) fn beginning_with<'a, T>(
    map: &'a BTreeMap<String, T>,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a String, &'a T)> {
    let from = map.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
    from.take_while(move |(key, _)| key.starts_with(prefix))
}
