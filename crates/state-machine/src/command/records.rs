//! Commands that change records, the catalog's small key-value store. `catalog::records` applies them.

use bytes::Bytes;

#[cfg(doc)]
use super::CommandKind;
use crate::ids::Id128;

/// See [`CommandKind::PutRecord`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutRecord {
    /// Namespace of the record.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// What sort of record it is, as the program that uses it says.
    #[prost(string, tag = "2")]
    pub kind: String,
    /// Key of the record, unique in its namespace and kind.
    #[prost(string, tag = "3")]
    pub key: String,
    /// The new value.
    #[prost(bytes = "bytes", tag = "4")]
    pub value: Bytes,
    /// Only if the record has this version; 0: only if there is no such record; absent: in any case.
    #[prost(uint64, optional, tag = "5")]
    pub if_version: Option<u64>,
    /// Identifies retries of this command.
    #[prost(message, optional, tag = "6")]
    pub request: Option<Id128>,
}

/// See [`CommandKind::DeleteRecord`]. If there is no such record, it succeeds without effect.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeleteRecord {
    /// Namespace of the record.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// Its kind.
    #[prost(string, tag = "2")]
    pub kind: String,
    /// Its key.
    #[prost(string, tag = "3")]
    pub key: String,
    /// Only if the record has this version; absent: in any case.
    #[prost(uint64, optional, tag = "4")]
    pub if_version: Option<u64>,
}
