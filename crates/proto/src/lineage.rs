//! Lineage records, which say which queues of a former cluster a restore has continued.
//!
//! A gateway that derives message ids from cluster, uid and sequence needs them to preserve the ids of
//! restored messages. Later sequences must get new ids, because the former cluster may also have used them.

use std::collections::BTreeMap;

/// The kind of lineage records. They are in the namespace `default`.
pub const KIND: &str = "~gateway.lineage";
/// The number of uids that share one record.
const BLOCK_UIDS: u64 = 1_024;

/// The stored value of a lineage record.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct Lineage {
    /// The lower half of the id of the backup's cluster.
    #[prost(fixed64, tag = "1")]
    pub former_cluster: u64,
    /// What the restore added to each uid.
    #[prost(uint64, tag = "2")]
    pub uid_shift: u64,
    /// The first sequence that is not of the backup, by the new uid of each queue and topic.
    #[prost(btree_map = "uint64, uint64", tag = "3")]
    pub sequence_ends: BTreeMap<u64, u64>,
}

impl Lineage {
    /// The key prefix of the records that may describe this queue. `cluster` is the lower half of the
    /// cluster's id.
    #[must_use]
    pub fn key_prefix(cluster: u64, uid: u64) -> String {
        format!("{cluster:016x}.{}.", uid / BLOCK_UIDS)
    }

    /// Decodes a record's value. Returns `None` if it is malformed.
    #[must_use]
    pub fn read(value: &[u8]) -> Option<Self> {
        prost::Message::decode(value).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_of_feature_level_9_stays_readable() {
        let read = Lineage::read(b"\x09\x07\0\0\0\0\0\0\0\x10\x02\x1a\x04\x08\x05\x10\x09").unwrap();
        assert_eq!(read, Lineage { former_cluster: 7, uid_shift: 2, sequence_ends: [(5, 9)].into() });
        assert_eq!(Lineage::key_prefix(255, 2_050), "00000000000000ff.2.");
    }
}
