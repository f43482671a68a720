//! *Tombstones*: the uids of dropped queues, so that a late command neither creates one again nor delivers
//! its messages twice.
//!
//! They are removed in the order of the drops. Below [`Feature::Forgetting`] a tombstone has no time, so the
//! order is that of the uids, and a full shard keeps no tombstone for a queue that has lived long.

use std::collections::BTreeSet;

use bytes::Bytes;
use phalanx_levels::Feature;
use prost::Message as _;

use super::{LoadError, Machine, RowChange};
use crate::digest;
use crate::ids::{QueueUid, TimestampMs};
use crate::invariants::ensure;
use crate::limits::TOMBSTONES_MAX;
use crate::rows::{self, TombstoneRow};

#[derive(Debug, Default)]
pub(super) struct Tombstones {
    pub(super) uids: BTreeSet<QueueUid>,
    /// The same uids, by the machine time of the drop; 0 if that is not known.
    by_age: BTreeSet<(TimestampMs, QueueUid)>,
    pub(super) hash_sum: u64,
}

impl Tombstones {
    pub(super) fn contains(&self, uid: &QueueUid) -> bool {
        self.uids.contains(uid)
    }

    /// When the oldest tombstone was made. Those without a time are older, and count as made with it.
    pub(super) fn oldest_ms(&self) -> Option<TimestampMs> {
        self.by_age.range((1, 0)..).next().map(|(dropped_ms, _)| *dropped_ms)
    }

    /// Loads a tombstone from the checkpoint. `id` is the suffix of its key.
    pub(super) fn load_row(&mut self, id: &[u8], value: &Bytes) -> Result<(), LoadError> {
        let uid = <[u8; 8]>::try_from(id).map_err(|_| "a key of the wrong length")?;
        let row = if *value == TombstoneRow::WITHOUT_TIME {
            TombstoneRow::default()
        } else {
            TombstoneRow::decode(value.clone()).map_err(|cause| LoadError(format!("tombstone: {cause}")))?
        };
        self.insert(QueueUid::from_be_bytes(uid), row.dropped_ms);
        Ok(ensure(self.uids.len() <= TOMBSTONES_MAX, "too many tombstones")?)
    }

    fn insert(&mut self, uid: QueueUid, dropped_ms: TimestampMs) {
        self.uids.insert(uid);
        self.by_age.insert((dropped_ms, uid));
        self.hash_sum = self.hash_sum.wrapping_add(hash(uid, dropped_ms));
    }

    /// Checks the indexes and the sum: see [`crate::invariants::check`].
    pub(super) fn check(&self) -> Result<(), String> {
        let mut expected = Self::default();
        self.by_age.iter().for_each(|(dropped_ms, uid)| expected.insert(*uid, *dropped_ms));
        ensure((&expected.uids, expected.hash_sum) == (&self.uids, self.hash_sum), "tombstones are wrong")
    }
}

impl Machine {
    /// Records that a queue was dropped. Beyond the limit, the oldest tombstone is removed.
    pub(super) fn add_tombstone(&mut self, uid: QueueUid) {
        if self.tombstones.contains(&uid) {
            return;
        }
        let dropped_ms = if Feature::Forgetting.is_in(self.level) { self.now_ms } else { 0 };
        let value = match dropped_ms {
            0 => Bytes::from_static(TombstoneRow::WITHOUT_TIME),
            _ => TombstoneRow { dropped_ms }.encode_to_vec().into(),
        };
        self.tombstones.insert(uid, dropped_ms);
        self.pending_changes.rows.push(RowChange { key: rows::tombstone_key(uid), value: Some(value) });
        if self.tombstones.uids.len() > TOMBSTONES_MAX {
            self.remove_oldest_tombstone();
        }
    }

    pub(super) fn remove_oldest_tombstone(&mut self) {
        let Some((dropped_ms, uid)) = self.tombstones.by_age.pop_first() else { return };
        self.tombstones.uids.remove(&uid);
        self.tombstones.hash_sum = self.tombstones.hash_sum.wrapping_sub(hash(uid, dropped_ms));
        self.pending_changes.rows.push(RowChange { key: rows::tombstone_key(uid), value: None });
    }
}

fn hash(uid: QueueUid, dropped_ms: TimestampMs) -> u64 {
    // The constant distinguishes tombstones from other kinds of item in the digest.
    match dropped_ms {
        0 => digest::words(21, &[uid]),
        _ => digest::words(21, &[uid, dropped_ms]),
    }
}
