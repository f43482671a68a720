//! Annotations: application-defined metadata of queues, topics, subscriptions and bindings.

use std::collections::BTreeMap;

use bytes::Bytes;
use phalanx_proto::v1;

/// Application-defined key-value metadata of a queue, topic, subscription or binding.
///
/// Keys have 1 to 255 bytes and no control characters. All keys and values together are limited to 64 KiB.
/// Methods that take no annotations leave them unchanged.
pub type Annotations = BTreeMap<String, Bytes>;

pub(super) fn annotations_to_wire(annotations: Annotations) -> v1::Annotations {
    v1::Annotations { entries: annotations.into_iter().collect() }
}

pub(super) fn annotations_from_wire(annotations: Option<v1::Annotations>) -> Annotations {
    annotations.unwrap_or_default().entries.into_iter().collect()
}
