//! The rows of records, with their indexes and totals.

use std::collections::{BTreeMap, BTreeSet};

use super::RecordRow;
use crate::limits::{
    RECORD_BYTES_MAX, RECORD_BYTES_PER_NAMESPACE_MAX, RECORD_BYTES_RESERVE, RECORD_DELETIONS_MAX,
    RECORDS_MAX, RECORDS_PER_NAMESPACE_MAX, RECORDS_RESERVE,
};
use crate::reply::Rejection;

/// The room that new records may fill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::catalog) enum RecordRoom {
    Limits,
    /// Restores and promotions add records of their own, on which gateways rely to fence what clients hold.
    WithReserve,
}

/// Number and size of some records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct RecordUsage {
    count: u64,
    bytes: u64,
}

impl RecordUsage {
    /// The usage of one record. A deleted record counts as nothing.
    fn of(row: &RecordRow) -> Self {
        if row.is_deleted {
            return Self::default();
        }
        Self { count: 1, bytes: (row.kind.len() + row.key.len() + row.value.len()) as u64 }
    }

    fn add(&mut self, other: Self) {
        self.count += other.count;
        self.bytes += other.bytes;
    }

    fn subtract(&mut self, other: Self) {
        self.count -= other.count;
        self.bytes -= other.bytes;
    }

    /// Rejects more than `count_max` records or `bytes_max` bytes.
    fn check(self, whose: &str, count_max: u64, bytes_max: u64) -> Result<(), Rejection> {
        let why = if self.count > count_max {
            format!("{whose} has {count_max} records, as many as it may: delete some first")
        } else if self.bytes > bytes_max {
            format!(
                "the records of {whose} may have {bytes_max} bytes together, and would have {}",
                self.bytes
            )
        } else {
            return Ok(());
        };
        Err(Rejection::Invalid(why))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct NamespaceRecords {
    /// The version of each row, by kind and key.
    pub(super) versions: BTreeMap<(String, String), u64>,
    usage: RecordUsage,
}

/// All records, and what follows from them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::catalog) struct RecordStore {
    /// The rows, by version.
    pub(in crate::catalog) rows: BTreeMap<u64, RecordRow>,
    pub(super) namespaces: BTreeMap<String, NamespaceRecords>,
    /// Versions of the rows of deleted records.
    pub(super) deletions: BTreeSet<u64>,
    usage: RecordUsage,
    /// Deletions up to this version have no rows any more.
    pub(super) forgotten: u64,
}

impl RecordStore {
    pub(in crate::catalog) fn row(&self, version: u64) -> Option<&RecordRow> {
        self.rows.get(&version)
    }

    /// The versions of all rows.
    pub(in crate::catalog) fn versions(&self) -> impl Iterator<Item = u64> {
        self.rows.keys().copied()
    }

    pub(in crate::catalog) fn forgotten(&self) -> u64 {
        self.forgotten
    }

    pub(in crate::catalog) fn set_forgotten(&mut self, version: u64) {
        self.forgotten = version;
    }

    /// Adds a row. Its record must not have another one.
    pub(in crate::catalog) fn insert(&mut self, version: u64, row: RecordRow) {
        let usage = RecordUsage::of(&row);
        if row.is_deleted {
            self.deletions.insert(version);
        }
        self.usage.add(usage);
        let own = self.namespaces.entry(row.namespace.clone()).or_default();
        own.usage.add(usage);
        own.versions.insert((row.kind.clone(), row.key.clone()), version);
        self.rows.insert(version, row);
    }

    pub(in crate::catalog) fn remove(&mut self, version: u64) {
        let Some(row) = self.rows.remove(&version) else { return };
        let usage = RecordUsage::of(&row);
        self.deletions.remove(&version);
        self.usage.subtract(usage);
        if let Some(own) = self.namespaces.get_mut(&row.namespace) {
            own.usage.subtract(usage);
            own.versions.remove(&(row.kind, row.key));
            if own.versions.is_empty() {
                self.namespaces.remove(&row.namespace);
            }
        }
    }

    /// The row of a record, also of a deleted one.
    pub(super) fn find(&self, namespace: &str, kind: &str, key: &str) -> Option<(u64, &RecordRow)> {
        let version = *self.namespaces.get(namespace)?.versions.get(&(kind.to_owned(), key.to_owned()))?;
        Some((version, self.rows.get(&version)?))
    }

    /// Checks that there is room for more records. One of them may replace an existing one.
    pub(in crate::catalog) fn check_room<'a>(
        &self,
        added: impl Iterator<Item = &'a RecordRow>,
        replaced: Option<&RecordRow>,
        room: RecordRoom,
    ) -> Result<(), Rejection> {
        let mut all = self.usage;
        let mut namespaces = BTreeMap::<&str, RecordUsage>::new();
        for row in added {
            let before =
                || self.namespaces.get(&row.namespace).map_or(RecordUsage::default(), |own| own.usage);
            let usage = namespaces.entry(&row.namespace).or_insert_with(before);
            for usage in [usage, &mut all] {
                usage.add(RecordUsage::of(row));
                usage.subtract(replaced.map_or(RecordUsage::default(), RecordUsage::of));
            }
        }
        let reserve = match room {
            // The reserve may be in use, which must not keep existing records from changing.
            RecordRoom::Limits => RecordUsage {
                count: if all.count > self.usage.count { 0 } else { RECORDS_RESERVE },
                bytes: if all.bytes > self.usage.bytes { 0 } else { RECORD_BYTES_RESERVE },
            },
            RecordRoom::WithReserve => RecordUsage { count: RECORDS_RESERVE, bytes: RECORD_BYTES_RESERVE },
        };
        for (namespace, usage) in namespaces {
            let whose = format!("namespace {namespace:?}");
            let count_max = RECORDS_PER_NAMESPACE_MAX + reserve.count;
            usage.check(&whose, count_max, RECORD_BYTES_PER_NAMESPACE_MAX + reserve.bytes)?;
        }
        all.check("the cluster", RECORDS_MAX + reserve.count, RECORD_BYTES_MAX + reserve.bytes)
    }

    /// Checks that everything that follows from the rows is right.
    pub(in crate::catalog) fn check(&self) -> Result<(), String> {
        let mut again = Self { forgotten: self.forgotten, ..Self::default() };
        for (version, row) in &self.rows {
            row.check().map_err(|why| format!("record {version}: {why}"))?;
            again.insert(*version, row.clone());
        }
        let rules = [
            (again == *self, "the indexes of records are not those of the rows"),
            (self.deletions.len() <= RECORD_DELETIONS_MAX, "too many deletions of records are kept"),
            (
                self.deletions.first().is_none_or(|oldest| *oldest > self.forgotten),
                "a deletion of a record is kept and forgotten",
            ),
        ];
        rules.iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, why)| Err((*why).to_owned()))
    }
}
