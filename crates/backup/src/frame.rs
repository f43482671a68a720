//! The protobuf messages (*frames*) that make up a backup. They are a storage format, so fields are only
//! added.

use bytes::Bytes;

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredFrame {
    #[prost(oneof = "Frame", tags = "1, 2, 3, 4, 5")]
    pub(crate) frame: Option<Frame>,
}

/// One frame.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Frame {
    /// The first frame.
    #[prost(message, tag = "1")]
    Begin(Begin),
    /// The rows of a group follow.
    #[prost(message, tag = "2")]
    Group(Group),
    /// Rows of that group.
    #[prost(message, tag = "3")]
    Rows(Rows),
    /// The end of that group's rows.
    #[prost(message, tag = "4")]
    GroupEnd(GroupEnd),
    /// The last frame.
    #[prost(message, tag = "5")]
    End(End),
}

/// Which cluster the backup is of, and when it was made.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Begin {
    /// Identity of the cluster, 16 bytes.
    #[prost(bytes = "bytes", tag = "1")]
    pub cluster: Bytes,
    /// Version of the program that made it.
    #[prost(string, tag = "2")]
    pub version: String,
    /// When the backup was started, Unix time in ms.
    #[prost(uint64, tag = "3")]
    pub begun_ms: u64,
    /// No queue in it has a higher uid.
    #[prost(uint64, tag = "4")]
    pub uid_max: u64,
}

/// A group's state after one entry of its log. A group may appear more than once, each time with other
/// queues.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Group {
    /// The Raft group's id. The catalog, group 0, comes first if all groups are from one moment, and
    /// otherwise last.
    #[prost(uint64, tag = "1")]
    pub group: u64,
    /// Term of the entry.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// Index of the entry.
    #[prost(uint64, tag = "3")]
    pub index: u64,
    /// Machine time at the entry.
    #[prost(uint64, tag = "4")]
    pub machine_time_ms: u64,
    /// Digest of the state machine that all its rows result in.
    #[prost(fixed64, tag = "5")]
    pub digest: u64,
}

/// Rows in the order of their keys.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Rows {
    /// The rows; there is at least one.
    #[prost(message, repeated, tag = "1")]
    pub rows: Vec<Row>,
}

/// A row of a checkpoint.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Row {
    /// Its key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Its value.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

/// The end of a group's rows.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct GroupEnd {
    /// The number of the group's rows.
    #[prost(uint64, tag = "1")]
    pub row_count: u64,
    /// Whether the backup has all rows of the group, not only those of some queues. Only then do they match
    /// the group's digest.
    #[prost(bool, tag = "2")]
    pub is_complete: bool,
}

/// The end of a complete backup.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct End {
    /// Number of rows of all groups.
    #[prost(uint64, tag = "1")]
    pub row_count: u64,
}
