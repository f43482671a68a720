//! Records: a small key-value store in the catalog, addressed by namespace, kind and key. Programs in front
//! of the cluster, such as gateways, keep their shared state there.
//!
//! Each change gets a version from one counter for the whole cluster. A record has one row: its last change,
//! stored under that version. So the rows in version order are the change stream with which a reader catches
//! up, however long it was away. A deletion leaves a row without a value. Only the newest
//! [`RECORD_DELETIONS_MAX`] of those are kept, and a reader that is further behind must list the records
//! again.
//!
//! Invariant: no version is reused, and the newest one can always be derived from the rows and the header.

mod store;

use std::ops::Bound;

use bytes::Bytes;
use phalanx_levels::Feature;
use prost::Message as _;

use super::rows::{HeaderRow, RowId};
use super::{Catalog, names};
use crate::command::{DeleteRecord, NameRestored, PutRecord};
use crate::ids::Id128;
use crate::limits::{
    COUNTER_END, GATEWAY_PREFIX, RECORD_DELETIONS_MAX, RECORD_KEY_BYTES_MAX, RECORD_VALUE_BYTES_MAX,
};
use crate::machine::LoadError;
use crate::reply::{Rejection, Reply};

pub(super) use store::{RecordRoom, RecordStore};

/// The last change of a record. Stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RecordRow {
    /// Namespace of the record.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// Its kind.
    #[prost(string, tag = "2")]
    pub kind: String,
    /// Its key.
    #[prost(string, tag = "3")]
    pub key: String,
    /// The value; empty if the record was deleted.
    #[prost(bytes = "bytes", tag = "4")]
    pub value: Bytes,
    /// Whether the record was deleted.
    #[prost(bool, tag = "5")]
    pub is_deleted: bool,
    /// The request that put the value, so that a retry is recognised. A deletion keeps it: a late duplicate
    /// of the request must not bring the record back.
    #[prost(message, optional, tag = "6")]
    pub request: Option<Id128>,
}

impl RecordRow {
    /// The version and the row in a row of a checkpoint; `None` for a row of another kind.
    ///
    /// # Errors
    /// If this version cannot read the row.
    pub fn from_checkpoint(key: &[u8], value: &Bytes) -> Result<Option<(u64, Self)>, LoadError> {
        let Some(RowId::Record(version)) = RowId::parse(key) else { return Ok(None) };
        let row = Self::decode(value.clone());
        row.map(|row| Some((version, row))).map_err(|cause| LoadError(format!("row of a record: {cause}")))
    }

    pub(super) fn check(&self) -> Result<(), String> {
        names::check("namespace", &self.namespace)?;
        check_name(&self.kind, &self.key)?;
        if self.is_deleted && !self.value.is_empty() {
            return Err("a deleted record has a value".to_owned());
        }
        check_value(&self.value)
    }
}

/// Checks the kind and the key of a record.
///
/// # Errors
/// The error says which rule was broken.
pub fn check_name(kind: &str, key: &str) -> Result<(), String> {
    names::check("kind", kind)?;
    names::check_within("key", key, RECORD_KEY_BYTES_MAX)
}

/// Checks the value of a record.
///
/// # Errors
/// The error names the limit.
pub fn check_value(value: &[u8]) -> Result<(), String> {
    if value.len() > RECORD_VALUE_BYTES_MAX {
        return Err(format!("value has {} bytes: at most {RECORD_VALUE_BYTES_MAX} are allowed", value.len()));
    }
    Ok(())
}

/// Selects records of a namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordSelection {
    /// The namespace.
    pub namespace: String,
    /// The kind; empty: all kinds.
    pub kind: String,
    /// How the keys begin. Must be empty if `kind` is.
    pub prefix: String,
}

impl RecordSelection {
    /// Whether it has this record.
    #[must_use]
    pub fn contains(&self, row: &RecordRow) -> bool {
        row.namespace == self.namespace && self.contains_name(&row.kind, &row.key)
    }

    fn contains_name(&self, kind: &str, key: &str) -> bool {
        (self.kind.is_empty() || kind == self.kind) && key.starts_with(&self.prefix)
    }
}

/// Commands that change records.
impl Catalog {
    /// Creates or replaces a record. A retry gets the version of the last change.
    pub(super) fn put_record(&mut self, command: &PutRecord, room: RecordRoom) -> Result<Reply, Rejection> {
        self.check_records_level()?;
        let PutRecord { namespace, kind, key, value, if_version, request } = command;
        let row = RecordRow {
            namespace: namespace.clone(),
            kind: kind.clone(),
            key: key.clone(),
            // A copy: the value must not keep the whole entry in memory.
            value: Bytes::copy_from_slice(value),
            is_deleted: false,
            request: *request,
        };
        row.check().map_err(Rejection::Invalid)?;
        if Feature::Declarations.is_in(self.level()) {
            self.check_record_name_is_free(command)?;
        }
        let known = self.records.find(namespace, kind, key);
        if let Some((version, _)) = known.filter(|(_, known)| request.is_some() && known.request == *request)
        {
            return Ok(Reply::RecordVersion { version });
        }
        let actual = known.filter(|(_, known)| !known.is_deleted).map_or(0, |(version, _)| version);
        if if_version.is_some_and(|expected| expected != actual) {
            return Err(Rejection::VersionMismatch { actual });
        }
        self.records.check_room([&row].into_iter(), known.map(|(_, known)| known), room)?;
        let replaced = known.map(|(version, _)| version);
        Ok(self.change_record(replaced, row))
    }

    /// Deletes a record.
    pub(super) fn delete_record(&mut self, command: &DeleteRecord) -> Result<Reply, Rejection> {
        self.check_records_level()?;
        let known = self.records.find(&command.namespace, &command.kind, &command.key);
        let Some((version, row)) = known.filter(|(_, known)| !known.is_deleted) else {
            return Ok(Reply::RecordVersion { version: self.record_version() });
        };
        if command.if_version.is_some_and(|expected| expected != version) {
            return Err(Rejection::VersionMismatch { actual: version });
        }
        let deletion = RecordRow { value: Bytes::new(), is_deleted: true, ..row.clone() };
        let reply = self.change_record(Some(version), deletion);
        if self.records.deletions.len() > RECORD_DELETIONS_MAX
            && let Some(oldest) = self.records.deletions.first().copied()
        {
            self.forget_record_deletions(oldest);
        }
        Ok(reply)
    }

    fn check_records_level(&self) -> Result<(), Rejection> {
        if Feature::Records.is_in(self.level()) {
            return Ok(());
        }
        Err(Rejection::Invalid(format!(
            "records are known from feature level {needed} on, and the cluster is at {}: when all nodes run \
             this version, run `phalanx cluster upgrade`",
            self.level(),
            needed = Feature::Records.level()
        )))
    }

    /// Replaces the row of a record, if it has one, with that of its next change.
    pub(super) fn change_record(&mut self, replaced: Option<u64>, row: RecordRow) -> Reply {
        let version = self.record_version() + 1;
        if let Some(replaced) = replaced {
            self.set_record(replaced, None);
        }
        self.set_record(version, Some(row));
        Reply::RecordVersion { version }
    }

    /// Forgets deletions up to this version.
    fn forget_record_deletions(&mut self, through: u64) {
        while let Some(oldest) = self.records.deletions.first().copied().filter(|oldest| *oldest <= through) {
            self.set_record(oldest, None);
        }
        if through > self.records.forgotten {
            self.replace_header(&HeaderRow { record_deletions_forgotten: through, ..self.header() });
        }
    }

    /// The records of a backup that are to be stored. Nodes below the feature level of records do not
    /// know the fields of the command.
    ///
    /// # Errors
    /// If they cannot be added.
    pub(super) fn new_records(&self, command: &NameRestored) -> Result<Vec<RecordRow>, Rejection> {
        if !Feature::Records.is_in(self.level()) {
            return Ok(Vec::new());
        }
        // Half of all versions stay for the changes that follow.
        if command.record_versions_through >= COUNTER_END / 2 {
            return Err(Rejection::Invalid("the records of the backup have absurd versions".to_owned()));
        }
        let new: Vec<RecordRow> =
            command.records.iter().filter(|row| self.takes_restored(row)).cloned().collect();
        for row in &new {
            row.check().map_err(|why| Rejection::Invalid(format!("a record of the backup: {why}")))?;
        }
        self.records.check_room(new.iter(), None, self.record_room_after_gap())?;
        Ok(new)
    }

    /// Whether a restore can add these records, by the limits of each namespace and of the cluster.
    #[must_use]
    pub fn has_room_for_restored(&self, records: &[RecordRow]) -> bool {
        let new = records.iter().filter(|row| self.takes_restored(row));
        self.records.check_room(new, None, self.record_room_after_gap()).is_ok()
    }

    /// The room for the records of a restore or a promotion.
    pub(super) fn record_room_after_gap(&self) -> RecordRoom {
        if Feature::HistoryGaps.is_in(self.level()) { RecordRoom::WithReserve } else { RecordRoom::Limits }
    }

    /// Whether a record of a backup is stored. One that exists stays, unless it is a gateway's: those
    /// describe queues and topics, so they must come from where these come from.
    fn takes_restored(&self, row: &RecordRow) -> bool {
        let may_replace =
            Feature::ReplacingRestore.is_in(self.level()) && row.kind.starts_with(GATEWAY_PREFIX);
        let known = self.record(&row.namespace, &row.kind, &row.key);
        known.is_none_or(|(_, known)| may_replace && known.value != row.value)
    }

    /// Adds records of a backup. Readers that have followed the cluster of the backup have to list them
    /// again.
    pub(super) fn add_restored_records(&mut self, new: Vec<RecordRow>, versions_through: u64) {
        if !Feature::Records.is_in(self.level()) {
            return;
        }
        self.forget_record_deletions(versions_through);
        for row in new {
            // No backup has two with one name, but a command may.
            if self.takes_restored(&row) {
                let known = self.records.find(&row.namespace, &row.kind, &row.key);
                let replaced = known.map(|(version, _)| version);
                self.change_record(replaced, RecordRow { value: Bytes::copy_from_slice(&row.value), ..row });
            }
        }
    }

    /// Takes the row of a record from a checkpoint.
    pub(super) fn load_record(&mut self, version: u64, row: RecordRow) -> Result<(), String> {
        let records = &self.records;
        let rules = [
            (version != 0 && version < COUNTER_END, "its version was never given"),
            (!row.is_deleted || version > records.forgotten, "its deletion is forgotten"),
            (
                !row.is_deleted || records.deletions.len() < RECORD_DELETIONS_MAX,
                "more deletions are kept than may be",
            ),
            (records.find(&row.namespace, &row.kind, &row.key).is_none(), "it has two rows"),
        ];
        rules.iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, why)| Err((*why).to_owned()))?;
        row.check()?;
        records
            .check_room([&row].into_iter(), None, RecordRoom::WithReserve)
            .map_err(|rejection| rejection.to_string())?;
        self.set_record(version, Some(row));
        Ok(())
    }
}

/// Queries of records.
impl Catalog {
    /// Version of the newest change of a record; 0: there was none.
    #[must_use]
    pub fn record_version(&self) -> u64 {
        let last = self.records.rows.last_key_value().map_or(0, |(version, _)| *version);
        last.max(self.records.forgotten)
    }

    /// A record and its version.
    #[must_use]
    pub fn record(&self, namespace: &str, kind: &str, key: &str) -> Option<(u64, &RecordRow)> {
        self.records.find(namespace, kind, key).filter(|(_, row)| !row.is_deleted)
    }

    /// Records by kind and key, with their versions: those behind the kind and key `after`, or all.
    pub fn list_records<'a>(
        &'a self,
        selection: &'a RecordSelection,
        after: Option<(String, String)>,
    ) -> impl Iterator<Item = (u64, &'a RecordRow)> {
        let first = (selection.kind.clone(), selection.prefix.clone());
        let start = match after {
            Some(after) if after >= first => Bound::Excluded(after),
            Some(_) | None => Bound::Included(first),
        };
        let own = self.records.namespaces.get(&selection.namespace);
        own.into_iter()
            .flat_map(move |own| own.versions.range((start.clone(), Bound::Unbounded)))
            .take_while(|((kind, key), _)| selection.contains_name(kind, key))
            .filter_map(|(_, version)| Some((*version, self.records.rows.get(version)?)))
            .filter(|(_, row)| !row.is_deleted)
    }

    /// The last changes of all records that were changed after this version, in order. A reader that began
    /// without records needs no deletions up to the version `began_at` that was the newest then. `None`: some
    /// of the changes are forgotten, or the version was never given.
    #[must_use]
    pub fn record_changes(
        &self,
        after: u64,
        began_at: u64,
    ) -> Option<impl Iterator<Item = (u64, &RecordRow)>> {
        let is_known = after <= self.record_version() && self.records.forgotten <= after.max(began_at);
        let later = (Bound::Excluded(after), Bound::Unbounded);
        is_known.then(|| self.records.rows.range(later).map(|(version, row)| (*version, row)))
    }
}
