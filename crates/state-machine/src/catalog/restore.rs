//! The catalog's side of restoring a backup: it reserves uids for the backup's queues, and gives them their
//! names once they are loaded.
//!
//! Gateways and nodes create internal queues at any moment. Those do not block a restore: if the backup has a
//! queue of the same name, it replaces the internal one.

use phalanx_levels::Feature;

use super::annotations::with_own_memory;
use super::rows::RestoreRange;
use super::{Catalog, QueueEntry, QueueState};
use crate::command::{Annotations, BeginRestore, NameRestored, PutPolicy};
use crate::history_gap::UIDS_SKIPPED;
use crate::ids::QueueUid;
use crate::limits::{GATEWAY_PREFIX, OUTBOX_PREFIX};
use crate::reply::{Rejection, Reply};

/// Maximum number of uids for one restore. It is large because most uids of a backup belong to queues that
/// were deleted long ago.
const UIDS_MAX: u64 = 1 << 40;

impl QueueEntry {
    /// Whether a gateway or a node has created it for itself.
    #[must_use]
    pub fn is_internal(&self) -> bool {
        self.source.is_none()
            && (self.name.starts_with(GATEWAY_PREFIX) || self.name.starts_with(OUTBOX_PREFIX))
    }
}

/// The name of a replaced queue until its shard has dropped it.
fn replaced_name(uid: QueueUid) -> String {
    format!("{GATEWAY_PREFIX}replaced.{uid}")
}

impl Catalog {
    /// Reserves the uids of a restore. An earlier one that has not ended ends now.
    pub(super) fn begin_restore(&mut self, command: BeginRestore) -> Result<Reply, Rejection> {
        if self.cluster.is_none() {
            return Err(Rejection::Invalid("the cluster is being founded".into()));
        }
        let may_replace = Feature::ReplacingRestore.is_in(self.level());
        let count = self.queues().filter(|entry| !(may_replace && entry.is_internal())).count();
        if count > 0 {
            return Err(Rejection::Invalid(format!(
                "a backup is restored into an empty cluster, and this one has {count} queues and topics"
            )));
        }
        if command.uid_count == 0 || command.uid_count > UIDS_MAX {
            return Err(Rejection::Invalid("a backup with an absurd number of queues".into()));
        }
        // Never 0: tokens of its queues must differ from those that consumers still have of the old cluster.
        let mut after = self.last_uid.max(1);
        if Feature::HistoryGaps.is_in(self.level()) {
            // Rounded, so that a second restore of this backup gives each queue the same range of tokens. Its
            // longer gap then puts them above those of this restore.
            after = after.next_multiple_of(UIDS_SKIPPED);
        }
        self.set_restore(RestoreRange {
            uids_above: after,
            uids_through: after + command.uid_count,
            done: false,
        });
        Ok(Reply::Restoring { uids_above: after })
    }

    /// Ends a restore that has named no queue yet, since a shard loads one thing at a time. A migration has
    /// to wait for any other restore.
    pub(super) fn end_restore(&mut self) -> Result<(), Rejection> {
        let Some(range) = self.restore else { return Ok(()) };
        let mut named = self
            .queues
            .values()
            .filter(|entry| entry.uid > range.uids_above && entry.uid <= range.uids_through);
        let is_over = if range.done {
            named.all(|entry| entry.state() != QueueState::Creating)
        } else {
            named.next().is_none()
        };
        if !is_over {
            return Err(Rejection::Invalid("a backup is being restored: move it afterwards".into()));
        }
        if !range.done {
            self.replace_header(&super::rows::HeaderRow { restore: None, ..self.header() });
        }
        Ok(())
    }

    /// Names restored queues, and adds what else the backup has. A retry succeeds without effect.
    pub(super) fn name_restored(&mut self, command: &NameRestored) -> Result<Reply, Rejection> {
        let Some(range) = self.restore.filter(|range| range.uids_above == command.uids_above) else {
            return Err(Rejection::Invalid("another restore, or the move of a queue, has begun".into()));
        };
        if range.done {
            return Ok(Reply::Done);
        }
        let new = command.entries.iter().filter(|entry| !self.queues.contains_key(&entry.uid));
        let new: Vec<QueueEntry> = new.map(|entry| self.without_newer_fields(entry)).collect();
        self.check_queue_count(new.len())?;
        let (policies, access) = if Feature::RestoredRules.is_in(self.level()) {
            let policies = self.new_policies(&command.policies).map_err(Rejection::Invalid)?;
            (policies, self.new_access(&command.access).map_err(Rejection::Invalid)?)
        } else {
            Default::default()
        };
        let changed = self.changed_by_restored(&policies)?;
        let mut replaced = Vec::new();
        for entry in &new {
            let refused = |why: String| Rejection::Invalid(format!("{:?} of the backup: {why}", entry.name));
            if entry.uid <= range.uids_above || entry.uid > range.uids_through {
                return Err(refused("its uid is not one of this restore".into()));
            }
            self.check_entry(entry.uid, entry).map_err(refused)?;
            self.check_entry(entry.uid, &self.with_policies(entry.clone(), &policies))
                .map_err(|why| refused(format!("with the policies that are here {why}")))?;
            match self.lookup(&entry.namespace, &entry.name) {
                Some(known) if self.is_replaceable(known) => replaced.push(known.clone()),
                Some(_) => return Err(refused("its name was taken meanwhile".into())),
                None => {}
            }
            if Feature::Declarations.is_in(self.level()) {
                // The rows of an older backup may share names with each other.
                self.check_rows_in_other_spellings(entry, &|row| row.uid > range.uids_through)?;
            }
        }
        let new_records = self.new_records(command)?;
        access.into_iter().for_each(|access| self.add_restored_access(access));
        if Feature::RestoredRules.is_in(self.level()) {
            command.access.iter().for_each(|access| self.adopt_restored_keys(access));
        }
        for policy in policies {
            let uid = self.assign_uid(&policy.name);
            self.set_policy(uid, Some(policy.clone()));
        }
        changed.into_iter().for_each(|entry| self.put_queue(entry));
        for entry in replaced {
            self.remove_queue(entry.uid);
            let name = replaced_name(entry.uid);
            let state = QueueState::Deleting.into();
            self.put_queue(QueueEntry { name, state, ..entry });
        }
        for entry in new {
            // Of two with one name, which no backup has, the first keeps it.
            if self.lookup(&entry.namespace, &entry.name).is_none() {
                self.put_queue(self.with_policies(entry, &[]));
            }
        }
        self.skip_gap(command.gap, new_records, command.record_versions_through);
        if command.is_last {
            self.set_restore(RestoreRange { done: true, ..range });
            self.upgrade_gateway_objects(range.uids_above);
        }
        Ok(Reply::Done)
    }

    /// The queues that were created during a restore, and that its policies change.
    fn changed_by_restored(&self, policies: &[&PutPolicy]) -> Result<Vec<QueueEntry>, Rejection> {
        let mut changed = Vec::new();
        for before in self.queues().take_while(|_| !policies.is_empty()) {
            let after = self.with_policies(before.clone(), policies);
            if after != *before {
                self.check_entry(after.uid, &after).map_err(|why| {
                    Rejection::Invalid(format!("{:?} with the policies of the backup: {why}", after.name))
                })?;
                changed.push(after);
            }
        }
        Ok(changed)
    }

    /// Whether a queue gives up its name for one of a backup. Subscriptions and owned queues refer to that
    /// name, and so does a migration.
    fn is_replaceable(&self, known: &QueueEntry) -> bool {
        Feature::ReplacingRestore.is_in(self.level())
            && known.is_internal()
            && self.subscriptions(known).next().is_none()
            && self.owned_by(known).next().is_none()
            && !self.migrating.contains(&known.uid)
            && self.lookup(&known.namespace, &replaced_name(known.uid)).is_none()
    }

    /// A row of a backup, without the fields that some node of this cluster may not know.
    fn without_newer_fields(&self, entry: &QueueEntry) -> QueueEntry {
        let mut entry = entry.clone();
        if !Feature::Migration.is_in(self.level()) {
            entry.colocated_with = 0;
        }
        if !Feature::Annotations.is_in(self.level()) {
            entry.annotations = Annotations::new();
            entry.updated_ms = 0;
        }
        if !Feature::GatewayOptions.is_in(self.level()) {
            entry.owner.clear();
        }
        if !Feature::FinishedTransfers.is_in(self.level()) {
            entry.draining = 0;
        }
        if !Feature::Declarations.is_in(self.level()) {
            entry.declaration = None;
            entry.was_entity = false;
            entry.stands_in_for_partition = false;
        }
        entry.is_balanced &= Feature::LiveMoves.is_in(self.level());
        entry.annotations = with_own_memory(&entry.annotations);
        entry
    }
}
