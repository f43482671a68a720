//! The rows of the journal. This is a stored format: fields may only be added.

use bytes::Bytes;
use phalanx_client::limits::GROUP_BYTES_MAX;

use crate::group_configs::hex_digest;
use crate::upgrade::stage::partition_hash;

/// The body of a journal message. Exactly one field is set, and it determines the message's ordering key.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Row {
    #[prost(message, optional, tag = "1")]
    pub(super) group: Option<GroupRow>,
    #[prost(message, optional, tag = "2")]
    pub(super) offset: Option<OffsetRow>,
    #[prost(message, optional, tag = "3")]
    pub(crate) transaction: Option<TransactionRow>,
    /// Written from feature level 9 on.
    #[prost(message, optional, tag = "4")]
    pub(super) consumer: Option<ConsumerRow>,
    /// Written from feature level 10 on.
    #[prost(message, optional, tag = "8")]
    pub(super) share: Option<super::share::ShareRow>,
}

/// A group after its last rebalance.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct GroupRow {
    #[prost(string, tag = "1")]
    pub(super) id: String,
    #[prost(int32, tag = "2")]
    pub(super) generation: i32,
    #[prost(string, tag = "3")]
    pub(super) protocol_type: String,
    #[prost(string, tag = "4")]
    pub(super) protocol: String,
    /// The leader's member id. Empty although the group has members if it was downgraded to the classic
    /// protocol, and needs a rebalance.
    #[prost(string, tag = "5")]
    pub(super) leader: String,
    #[prost(message, repeated, tag = "6")]
    pub(super) members: Vec<MemberRow>,
    /// When the row was written, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "7")]
    pub(super) changed_ms: u64,
    /// Whether the current or last members use the consumer protocol. If so, they have their own rows, and
    /// `generation` is the group epoch.
    #[prost(bool, tag = "8")]
    pub(super) has_consumer_protocol: bool,
}

/// A member of a group of the consumer protocol.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ConsumerRow {
    #[prost(string, tag = "1")]
    pub(super) group: String,
    #[prost(string, tag = "2")]
    pub(super) id: String,
    #[prost(string, optional, tag = "3")]
    pub(super) instance: Option<String>,
    #[prost(string, tag = "4")]
    pub(super) client_id: String,
    #[prost(string, tag = "5")]
    pub(super) client_host: String,
    #[prost(int32, tag = "6")]
    pub(super) epoch: i32,
    /// The epoch that the member still has if a response was lost.
    #[prost(int32, tag = "7")]
    pub(super) previous_epoch: i32,
    #[prost(uint32, tag = "8")]
    pub(super) rebalance_timeout_ms: u32,
    /// The topic names that the member subscribes to.
    #[prost(string, repeated, tag = "9")]
    pub(super) names: Vec<String>,
    /// The regular expression that the member subscribes to, or empty.
    #[prost(string, tag = "10")]
    pub(super) pattern: String,
    #[prost(string, optional, tag = "11")]
    pub(super) assignor: Option<String>,
    #[prost(message, repeated, tag = "12")]
    pub(super) topics: Vec<ConsumerTopicRow>,
    /// The member's rack. This field and `classic` are written from feature level 10 on.
    #[prost(string, optional, tag = "13")]
    pub(super) rack: Option<String>,
    /// Set if the member itself uses the classic protocol.
    #[prost(message, optional, tag = "14")]
    pub(super) classic: Option<ClassicRow>,
}

/// What a classic member has sent with its last `JoinGroup`.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ClassicRow {
    #[prost(uint32, tag = "1")]
    pub(super) session_timeout_ms: u32,
    #[prost(message, repeated, tag = "2")]
    pub(super) protocols: Vec<ProtocolRow>,
}

/// A topic that a member subscribes to, or still has partitions of.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ConsumerTopicRow {
    #[prost(fixed64, tag = "1")]
    pub(super) id_high: u64,
    #[prost(fixed64, tag = "2")]
    pub(super) id_low: u64,
    /// The topic's name. Empty if the member has unsubscribed from it.
    #[prost(string, tag = "3")]
    pub(super) name: String,
    #[prost(int32, tag = "4")]
    pub(super) partition_count: i32,
    #[prost(int32, repeated, tag = "5")]
    pub(super) assigned: Vec<i32>,
    #[prost(int32, repeated, tag = "6")]
    pub(super) revoking: Vec<i32>,
    /// The epoch in which the member got each partition of `assigned`, and then of `revoking`. Empty below
    /// feature level 10.
    #[prost(int32, repeated, tag = "7")]
    pub(super) epochs: Vec<i32>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct MemberRow {
    #[prost(string, tag = "1")]
    pub(super) id: String,
    /// `group.instance.id` of a static member.
    #[prost(string, optional, tag = "2")]
    pub(super) instance: Option<String>,
    #[prost(string, tag = "3")]
    pub(super) client_id: String,
    #[prost(string, tag = "4")]
    pub(super) client_host: String,
    #[prost(uint32, tag = "5")]
    pub(super) session_timeout_ms: u32,
    #[prost(uint32, tag = "6")]
    pub(super) rebalance_timeout_ms: u32,
    /// The protocols that the member supports, in its order of preference.
    #[prost(message, repeated, tag = "7")]
    pub(super) protocols: Vec<ProtocolRow>,
    #[prost(bytes = "bytes", tag = "8")]
    pub(super) assignment: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ProtocolRow {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) metadata: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct OffsetRow {
    #[prost(string, tag = "1")]
    pub(crate) group: String,
    #[prost(string, tag = "2")]
    pub(crate) topic: String,
    #[prost(uint64, tag = "3")]
    pub(crate) topic_id: u64,
    #[prost(int32, tag = "4")]
    pub(crate) partition: i32,
    #[prost(int64, tag = "5")]
    pub(crate) offset: i64,
    #[prost(string, tag = "6")]
    pub(crate) metadata: String,
    /// When the offset was committed, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "7")]
    pub(crate) committed_ms: u64,
    /// The leader epoch that the client committed. This field and `retention_ms` are written from feature
    /// level 9 on.
    #[prost(int32, optional, tag = "8")]
    pub(crate) leader_epoch: Option<i32>,
    /// The retention that the client requested, which overrides the gateway's setting.
    #[prost(uint64, optional, tag = "9")]
    pub(crate) retention_ms: Option<u64>,
}

/// A transactional id and its current transaction.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TransactionRow {
    #[prost(string, tag = "1")]
    pub(crate) id: String,
    #[prost(int64, tag = "2")]
    pub(crate) producer_id: i64,
    #[prost(int32, tag = "3")]
    pub(crate) epoch: i32,
    #[prost(uint32, tag = "4")]
    pub(crate) timeout_ms: u32,
    #[prost(enumeration = "TransactionPhase", tag = "5")]
    pub(crate) phase: i32,
    /// When the phase began, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "6")]
    pub(crate) since_ms: u64,
    /// The number of staged transactions that were committed under this producer id.
    #[prost(uint32, tag = "7")]
    pub(crate) commit_count: u32,
    /// The offset in the stage at which the current transaction begins.
    #[prost(uint64, tag = "8")]
    pub(crate) stage_start: u64,
    /// The offset in the stage at which the transaction ends, once it is committing.
    #[prost(uint64, tag = "9")]
    pub(crate) stage_end: u64,
    /// The group offsets that the transaction commits.
    #[prost(message, repeated, tag = "10")]
    pub(crate) offsets: Vec<OffsetRow>,
    /// Stages of earlier epochs that may still exist.
    #[prost(string, repeated, tag = "11")]
    pub(crate) old_stages: Vec<String>,
    /// The previous epoch, if its producer may still ask for the next one because no other producer has
    /// replaced it.
    #[prost(int32, optional, tag = "12")]
    pub(crate) resumable_epoch: Option<i32>,
    /// The journal's uid when the producer id was issued, or 0 if unknown.
    #[prost(uint64, tag = "13")]
    pub(crate) journal_uid: u64,
    /// The partitions that were added to a staged transaction. Absent below feature level 9.
    #[prost(message, optional, tag = "14")]
    pub(crate) partitions: Option<PartitionSet>,
    /// The number by which partitions identify the current or last transaction, or 0 while transactions are
    /// staged. This field and `topics` are written from feature level 10 on.
    #[prost(uint64, tag = "15")]
    pub(crate) number: u64,
    /// The partitions that need a marker for the current transaction, sorted by topic.
    #[prost(message, repeated, tag = "16")]
    pub(crate) topics: Vec<TransactionTopicRow>,
    /// The previous producer id, if it was replaced. `resumable_epoch` is then an epoch of that id.
    #[prost(int64, optional, tag = "17")]
    pub(crate) resumable_producer_id: Option<i64>,
    /// When this producer's current or last transaction began, in milliseconds since the Unix epoch.
    #[prost(uint64, optional, tag = "18")]
    pub(crate) begun_ms: Option<u64>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TransactionTopicRow {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    /// Whether the topic was not created through Kafka, so that its only partition is the Phalanx topic with
    /// this name.
    #[prost(bool, tag = "2")]
    pub(crate) is_native: bool,
    /// The partition indexes. Sorted in the row of a transaction.
    #[prost(int32, repeated, tag = "3")]
    pub(crate) partitions: Vec<i32>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PartitionSet {
    /// The [`partition_hash`] of each partition, sorted.
    #[prost(fixed64, repeated, tag = "1")]
    pub(super) hashes: Vec<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub(crate) enum TransactionPhase {
    /// This epoch has had no transaction.
    Unused = 0,
    Open = 1,
    /// The commit is decided, and its markers or staged batches are being written to the partitions.
    Committing = 2,
    Committed = 3,
    Aborted = 4,
    /// The abort is decided, and its markers are being written. Used from feature level 10 on.
    Aborting = 5,
}

impl GroupRow {
    pub(super) fn key(id: &str) -> Bytes {
        fitted_key(format!("group/{id}"))
    }
}

impl ConsumerRow {
    /// The journal key of a member. It includes the group id's length, because both ids may contain slashes.
    pub(super) fn key(group: &str, id: &str) -> Bytes {
        fitted_key(format!("consumer/{}/{group}/{id}", group.len()))
    }
}

impl OffsetRow {
    /// The journal key of an offset. Topic names have no slashes, so keys are unique for any group id.
    pub(super) fn key(&self) -> Bytes {
        fitted_key(format!("offset/{}/{}/{}", self.group, self.topic, self.partition))
    }

    pub(super) fn position(&self) -> (String, i32) {
        (self.topic.clone(), self.partition)
    }

    /// Approximate memory of the row.
    pub(super) fn bytes(&self) -> usize {
        2 * size_of::<Self>() + self.group.len() + 2 * self.topic.len() + self.metadata.len()
    }
}

impl TransactionRow {
    /// Whether the partition is part of the transaction. `None` if the row does not list its partitions.
    pub(crate) fn has_partition(&self, topic: &str, partition: i32) -> Option<bool> {
        if self.is_staged() {
            return Some(
                self.partitions.as_ref()?.hashes.binary_search(&partition_hash(topic, partition)).is_ok(),
            );
        }
        let from = self.topics.partition_point(|known| known.name.as_str() < topic);
        let mut named = self.topics[from..].iter().take_while(|known| known.name == topic);
        Some(named.any(|known| known.partitions.binary_search(&partition).is_ok()))
    }

    pub(crate) fn is_staged(&self) -> bool {
        self.number == 0
    }

    pub(crate) fn key(id: &str) -> Bytes {
        fitted_key(format!("transaction/{id}"))
    }
}

/// A key that is too long for the journal is replaced by its digest. The row itself has the ids.
pub(super) fn fitted_key(key: String) -> Bytes {
    if key.len() <= GROUP_BYTES_MAX { key.into() } else { format!("long/{}", hex_digest(&key)).into() }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn the_stored_form_of_mixed_groups_and_long_keys_stays_the_same() {
        let protocols = vec![ProtocolRow { name: "p".into(), metadata: "x".into() }];
        let consumer = ConsumerRow {
            topics: vec![ConsumerTopicRow { epochs: vec![3], ..Default::default() }],
            rack: Some("r".into()),
            classic: Some(ClassicRow { session_timeout_ms: 5, protocols }),
            ..Default::default()
        };
        let stored = b"\x62\x03\x3a\x01\x03\x6a\x01r\x72\x0a\x08\x05\x12\x06\x0a\x01p\x12\x01x";
        assert_eq!(consumer.encode_to_vec(), stored);
        assert_eq!(GroupRow::key(&"g".repeat(1018)).len(), 1024);
        let digest = "long/79e0b5caa03681699b700858cf12b8c7c650159e4004aec57a038de509898114";
        assert_eq!(GroupRow::key(&"g".repeat(1019)), digest);
    }

    #[test]
    fn the_stored_form_of_the_consumer_protocol_stays_the_same() {
        let topic = ConsumerTopicRow {
            id_high: 1,
            id_low: 2,
            name: "t".into(),
            partition_count: 4,
            assigned: vec![5],
            revoking: vec![6],
            epochs: Vec::new(),
        };
        let consumer = ConsumerRow {
            group: "g".into(),
            id: "m".into(),
            instance: Some("i".into()),
            client_id: "c".into(),
            client_host: "h".into(),
            epoch: 6,
            previous_epoch: 7,
            rebalance_timeout_ms: 8,
            names: vec!["t".into()],
            pattern: "p".into(),
            assignor: Some("r".into()),
            topics: vec![topic],
            rack: None,
            classic: None,
        };
        let group = GroupRow { has_consumer_protocol: true, ..Default::default() };
        let stored = b"\x0a\x02\x40\x01\x22\x3d\x0a\x01g\x12\x01m\x1a\x01i\x22\x01c\x2a\x01h\
            \x30\x06\x38\x07\x40\x08\x4a\x01t\x52\x01p\x5a\x01r\
            \x62\x1d\x09\x01\0\0\0\0\0\0\0\x11\x02\0\0\0\0\0\0\0\x1a\x01t\x20\x04\x2a\x01\x05\x32\x01\x06";
        let row = Row { group: Some(group), consumer: Some(consumer), ..Row::default() };
        assert_eq!(row.encode_to_vec(), stored);
        assert_eq!(ConsumerRow::key("g", "m"), "consumer/1/g/m");
    }

    #[test]
    fn the_stored_form_of_a_transaction_with_markers_stays_the_same() {
        let row = TransactionRow {
            phase: TransactionPhase::Aborting.into(),
            number: 2,
            topics: vec![TransactionTopicRow { name: "t".into(), is_native: true, partitions: vec![3] }],
            resumable_producer_id: Some(4),
            begun_ms: Some(6),
            ..Default::default()
        };
        let stored = b"\x28\x05\x78\x02\x82\x01\x08\x0a\x01t\x10\x01\x1a\x01\x03\x88\x01\x04\x90\x01\x06";
        assert_eq!(row.encode_to_vec(), stored);
    }

    #[test]
    fn the_stored_form_of_the_rows_stays_the_same() {
        let text = |text: &str| text.to_owned();
        let offset = OffsetRow {
            group: text("g"),
            topic: text("t"),
            topic_id: 3,
            partition: 4,
            offset: 5,
            metadata: text("m"),
            committed_ms: 7,
            leader_epoch: None,
            retention_ms: None,
        };
        let member = MemberRow {
            id: text("a"),
            instance: Some(text("i")),
            client_id: text("c"),
            client_host: text("h"),
            session_timeout_ms: 5,
            rebalance_timeout_ms: 6,
            protocols: vec![ProtocolRow { name: text("r"), metadata: "x".into() }],
            assignment: "y".into(),
        };
        let group = GroupRow {
            id: text("g"),
            generation: 2,
            protocol_type: text("k"),
            protocol: text("r"),
            leader: text("a"),
            members: vec![member],
            changed_ms: 7,
            has_consumer_protocol: false,
        };
        let transaction = TransactionRow {
            id: text("x"),
            producer_id: 2,
            epoch: 3,
            timeout_ms: 4,
            phase: TransactionPhase::Committing.into(),
            since_ms: 6,
            commit_count: 7,
            stage_start: 8,
            stage_end: 9,
            offsets: vec![OffsetRow::default()],
            old_stages: vec![text("s")],
            resumable_epoch: Some(0),
            ..Default::default()
        };
        let keys = [GroupRow::key("g"), offset.key(), TransactionRow::key("x")];
        assert_eq!(keys, ["group/g", "offset/g/t/4", "transaction/x"]);
        let row = Row {
            group: Some(group),
            offset: Some(offset),
            transaction: Some(transaction),
            ..Row::default()
        };
        let stored = b"\x0a\x2d\x0a\x01g\x10\x02\x1a\x01k\x22\x01r\x2a\x01a\
            \x32\x1b\x0a\x01a\x12\x01i\x1a\x01c\x22\x01h\x28\x05\x30\x06\
            \x3a\x06\x0a\x01r\x12\x01x\x42\x01y\x38\x07\
            \x12\x11\x0a\x01g\x12\x01t\x18\x03\x20\x04\x28\x05\x32\x01m\x38\x07\
            \x1a\x1a\x0a\x01x\x10\x02\x18\x03\x20\x04\x28\x02\x30\x06\x38\x07\
            \x40\x08\x48\x09\x52\x00\x5a\x01s\x60\x00";
        assert_eq!(row.encode_to_vec(), stored);
        assert_eq!(Row::decode(&stored[..]).unwrap(), row);
        assert_eq!(TransactionRow { journal_uid: 5, ..Default::default() }.encode_to_vec(), b"\x68\x05");
        let offset = OffsetRow { leader_epoch: Some(0), retention_ms: Some(9), ..Default::default() };
        assert_eq!(offset.encode_to_vec(), b"\x40\x00\x48\x09");
        let partitions = Some(PartitionSet { hashes: vec![7] });
        let stored = TransactionRow { partitions, ..Default::default() }.encode_to_vec();
        assert_eq!(stored, b"\x72\x0a\x0a\x08\x07\0\0\0\0\0\0\0");
    }
}
