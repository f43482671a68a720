//! The state transitions of a transactional id's row. Nothing here calls the cluster.

use std::time::SystemTime;

use phalanx_client::unix_ms;

use super::{ProducerClaim, new_producer_id};
use crate::coordinator::rows::{TransactionPhase, TransactionRow, TransactionTopicRow};
use crate::topics::partition_name;
use crate::upgrade::stage;

/// Beyond this epoch a producer gets a new id. It leaves room for one more bump by a timeout.
const EPOCH_MAX: i32 = i16::MAX as i32 - 2;
/// The transaction number of a row that has stopped staging, and has had no transaction since.
pub(super) const FIRST_NUMBER: u64 = 1;

impl TransactionRow {
    pub(crate) fn stage(&self) -> String {
        stage::log_name(&self.id, self.producer_id, self.epoch as i16)
    }

    /// The names of the logs that the transaction writes to. A staged one has none.
    pub(super) fn logs(&self) -> Vec<String> {
        let log = |topic: &TransactionTopicRow, partition: i32| {
            if topic.is_native { topic.name.clone() } else { partition_name(&topic.name, partition) }
        };
        let of_topics =
            self.topics.iter().map(|topic| topic.partitions.iter().map(move |index| log(topic, *index)));
        of_topics.flatten().collect()
    }

    /// Whether the transaction's outcome is decided, but may not have reached all partitions.
    pub(super) fn is_ending(&self) -> bool {
        matches!(self.phase(), TransactionPhase::Committing | TransactionPhase::Aborting)
    }

    pub(super) fn is_busy(&self) -> bool {
        self.phase() == TransactionPhase::Open || self.is_ending()
    }

    /// Whether the claiming producer has missed only the last epoch bump, and no other producer caused it.
    pub(super) fn is_resumed_by(&self, claim: ProducerClaim<'_>) -> bool {
        self.resumable_epoch == Some(claim.epoch.into())
            && self.resumable_producer_id.unwrap_or(self.producer_id) == claim.producer_id
    }

    pub(super) fn enter(&mut self, phase: TransactionPhase) {
        self.set_phase(phase);
        if !self.is_ending() {
            self.partitions = None;
            self.topics.clear();
        }
        self.since_ms = unix_ms(SystemTime::now());
    }

    pub(super) fn begin(&mut self) {
        self.enter(TransactionPhase::Open);
        if !self.is_staged() {
            // After a recovery, partitions may have ended transactions that the journal has not counted.
            self.number = self.since_ms.max(self.number + 1);
            self.begun_ms = Some(self.since_ms);
            self.resumable_epoch = None;
        }
    }

    pub(super) fn has_all(&self, topics: &[TransactionTopicRow]) -> bool {
        let has = |topic: &TransactionTopicRow| {
            topic
                .partitions
                .iter()
                .all(|partition| self.has_partition(&topic.name, *partition) != Some(false))
        };
        self.phase() == TransactionPhase::Open && topics.iter().all(has)
    }

    pub(super) fn add_partitions(&mut self, topics: &[TransactionTopicRow]) {
        if let Some(staged) = &mut self.partitions {
            for TransactionTopicRow { name, partitions, .. } in topics {
                staged.hashes.extend(partitions.iter().map(|index| stage::partition_hash(name, *index)));
            }
            staged.hashes.sort_unstable();
            staged.hashes.dedup();
        }
        if self.is_staged() {
            return;
        }
        self.topics.extend_from_slice(topics);
        self.topics.sort_by(|a, b| (&a.name, a.is_native).cmp(&(&b.name, b.is_native)));
        self.topics.dedup_by(|later, kept| {
            let is_same = later.name == kept.name && later.is_native == kept.is_native;
            if is_same {
                kept.partitions.append(&mut later.partitions);
            }
            is_same
        });
        for topic in &mut self.topics {
            topic.partitions.sort_unstable();
            topic.partitions.dedup();
        }
    }

    /// Bumps the epoch, which fences the current one. With `is_resumable`, its producer may continue with the
    /// new epoch.
    pub(super) fn raise_epoch(&mut self, is_resumable: bool) {
        if self.is_staged() {
            self.old_stages.push(self.stage());
            // The new epoch writes to a new stage, so its offsets begin at 0.
            self.stage_start = 0;
            self.stage_end = 0;
        }
        self.resumable_epoch = is_resumable.then_some(self.epoch);
        self.resumable_producer_id = None;
        self.epoch += 1;
    }

    /// Decides to abort the open transaction, and fences its producer.
    pub(super) fn fence(&mut self, is_resumable: bool) {
        self.raise_epoch(is_resumable);
        self.offsets.clear();
        // A staged transaction needs no markers: it is discarded with its stage.
        self.enter(if self.is_staged() { TransactionPhase::Unused } else { TransactionPhase::Aborting });
    }

    pub(super) fn is_used_up(&self) -> bool {
        self.epoch > EPOCH_MAX || self.commit_count > u32::MAX / 2
    }

    pub(super) fn replace_producer_id(&mut self) {
        if !self.is_staged() {
            self.resumable_producer_id.get_or_insert(self.producer_id);
        }
        self.producer_id = new_producer_id();
        self.epoch = 0;
        self.commit_count = 0;
    }

    /// Replaces the producer id of a row without a transaction, so that no epoch of the old one can resume.
    pub(super) fn revoke_producer_id(&mut self) {
        // For a staged row, this also has the stage deleted.
        self.raise_epoch(false);
        self.replace_producer_id();
    }

    /// Switches from staging to writing directly to partitions. Deleting the stage rejects the writes of
    /// gateways that do not know of the switch yet.
    pub(super) fn end_staging(&mut self) {
        if self.epoch >= 0 {
            self.old_stages.push(self.stage());
        }
        self.commit_count = 0;
        self.number = FIRST_NUMBER;
    }
}
