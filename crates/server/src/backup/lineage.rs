//! Records which queues of the former cluster a restore continues: see [`phalanx_proto::lineage`].

use std::collections::BTreeMap;

use phalanx_proto::lineage::{KIND, Lineage};
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::catalog::records::RecordRow;
use phalanx_state_machine::command::{QueueKind, RestoredRow};
use phalanx_state_machine::ids::{QueueUid, Sequence};
use phalanx_state_machine::rows::{self, QueueRow};
use prost::Message as _;

pub(crate) struct RestoredLineage {
    cluster: u64,
    former_cluster: u64,
    uid_shift: QueueUid,
    pub(crate) sequence_ends: BTreeMap<QueueUid, Sequence>,
}

impl RestoredLineage {
    pub(crate) fn new(cluster: &[u8], former_cluster: &[u8], uid_shift: QueueUid) -> Self {
        let lower_half = |id: &[u8]| id.last_chunk().map_or(0, |half| u64::from_be_bytes(*half));
        Self {
            cluster: lower_half(cluster),
            former_cluster: lower_half(former_cluster),
            uid_shift,
            sequence_ends: BTreeMap::new(),
        }
    }

    /// Records the next sequence from the translated row of a queue.
    pub(super) fn add(&mut self, row: &RestoredRow) {
        if let (Some(uid), Ok(queue)) = (rows::row_uid_of(&row.key), QueueRow::decode(row.value.clone())) {
            self.sequence_ends.insert(uid, queue.next_sequence);
        }
    }

    pub(crate) fn records<'a>(&self, entries: impl IntoIterator<Item = &'a QueueEntry>) -> Vec<RecordRow> {
        let mut blocks: BTreeMap<String, Lineage> = BTreeMap::new();
        for entry in entries.into_iter().filter(|entry| entry.kind() != QueueKind::Binding) {
            let Some(&end) = self.sequence_ends.get(&entry.uid).filter(|end| **end > 1) else { continue };
            let block = blocks.entry(Lineage::key_prefix(self.cluster, entry.uid)).or_default();
            block.former_cluster = self.former_cluster;
            block.uid_shift = self.uid_shift;
            block.sequence_ends.insert(entry.uid, end);
        }
        let record = |(prefix, block): (String, Lineage)| RecordRow {
            namespace: "default".to_owned(),
            kind: KIND.to_owned(),
            key: format!("{prefix}{}", self.uid_shift),
            value: block.encode_to_vec().into(),
            ..RecordRow::default()
        };
        blocks.into_iter().map(record).collect()
    }
}
