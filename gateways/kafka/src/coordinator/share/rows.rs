//! The journal rows of share groups, written from feature level 10 on. This is a stored format: fields may
//! only be added.

use bytes::Bytes;

use crate::codec::Uuid;
use crate::group_configs::hex_digest;

/// A row of a share group: for a member, for a topic, or, with neither, for the group itself.
#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::coordinator) struct ShareRow {
    #[prost(string, tag = "1")]
    pub(super) group: String,
    /// The epoch of the group when the row was written.
    #[prost(int32, tag = "2")]
    pub(super) epoch: i32,
    #[prost(message, optional, tag = "3")]
    pub(super) member: Option<MemberRow>,
    #[prost(message, optional, tag = "4")]
    pub(super) topic: Option<ShareTopic>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct MemberRow {
    #[prost(string, tag = "1")]
    pub(super) id: String,
    #[prost(int32, tag = "2")]
    pub(super) epoch: i32,
    /// The epoch that the member still has if a response was lost.
    #[prost(int32, tag = "3")]
    pub(super) previous_epoch: i32,
    #[prost(string, tag = "4")]
    pub(super) client_id: String,
    #[prost(string, tag = "5")]
    pub(super) client_host: String,
    #[prost(string, optional, tag = "6")]
    pub(super) rack: Option<String>,
    /// The topic names that the member subscribes to.
    #[prost(string, repeated, tag = "7")]
    pub(super) names: Vec<String>,
    /// The subscribed topics that exist, by id, with the assigned partitions.
    #[prost(message, repeated, tag = "8")]
    pub(super) topics: Vec<AssignedRow>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct AssignedRow {
    #[prost(message, required, tag = "1")]
    pub(super) id: StoredUuid,
    #[prost(int32, repeated, tag = "2")]
    pub(super) partitions: Vec<i32>,
}

/// A topic for whose partitions a group has stores.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ShareTopic {
    #[prost(message, required, tag = "1")]
    pub(crate) id: StoredUuid,
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    /// The number of partitions that may have a store. It is raised before the stores are created, so that
    /// none is leaked.
    #[prost(int32, tag = "3")]
    pub(crate) planned_count: i32,
    /// The number of partitions that have a store. Only these are assigned.
    #[prost(int32, tag = "4")]
    pub(crate) ready_count: i32,
    /// The topic's partition count when the group first subscribed to it.
    #[prost(int32, tag = "5")]
    pub(crate) initial_count: i32,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct StoredUuid {
    #[prost(fixed64, tag = "1")]
    high: u64,
    #[prost(fixed64, tag = "2")]
    low: u64,
}

impl StoredUuid {
    pub(crate) fn new(id: Uuid) -> Self {
        Self { high: (id >> 64) as u64, low: id as u64 }
    }

    pub(crate) fn get(self) -> Uuid {
        Uuid::from(self.high) << 64 | Uuid::from(self.low)
    }
}

pub(super) fn group_key(group: &str) -> Bytes {
    format!("share/{}", hex_digest(group)).into()
}

pub(super) fn member_key(group: &str, member: &str) -> Bytes {
    format!("share/{}/member/{}", hex_digest(group), hex_digest(member)).into()
}

pub(super) fn topic_key(group: &str, topic: Uuid) -> Bytes {
    format!("share/{}/topic/{topic:032x}", hex_digest(group)).into()
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::coordinator::rows::Row;

    #[test]
    fn the_stored_form_of_a_share_group_stays_the_same() {
        let member = MemberRow {
            id: "m".into(),
            epoch: 2,
            previous_epoch: 3,
            client_id: "c".into(),
            client_host: "h".into(),
            rack: Some("r".into()),
            names: vec!["t".into()],
            topics: vec![AssignedRow { id: StoredUuid::new(1 << 64), partitions: vec![5] }],
        };
        let topic = ShareTopic {
            id: StoredUuid::new(2),
            name: "t".into(),
            planned_count: 3,
            ready_count: 4,
            initial_count: 1,
        };
        let share = ShareRow { group: "g".into(), epoch: 2, member: Some(member), topic: Some(topic) };
        let stored = b"\x42\x40\x0a\x01g\x10\x02\
            \x1a\x23\x0a\x01m\x10\x02\x18\x03\x22\x01c\x2a\x01h\x32\x01r\x3a\x01t\
            \x42\x0e\x0a\x09\x09\x01\0\0\0\0\0\0\0\x12\x01\x05\
            \x22\x14\x0a\x09\x11\x02\0\0\0\0\0\0\0\x12\x01t\x18\x03\x20\x04\x28\x01";
        assert_eq!(Row { share: Some(share), ..Row::default() }.encode_to_vec(), stored);
        let abc = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(group_key("abc"), format!("share/{abc}"));
        assert_eq!(member_key("abc", "abc"), format!("share/{abc}/member/{abc}"));
        assert_eq!(topic_key("abc", 10), format!("share/{abc}/topic/0000000000000000000000000000000a"));
    }
}
