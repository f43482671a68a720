//! The resources that a definition occupies and depends on, so that `apply` can check it against the other
//! steps of its file.

use phalanx_client::{Extended, QueueSettings};
use serde::{Deserialize, Serialize};

use crate::{ObjectId, Stored};

/// What applying a [`Definition`](crate::Definition) would do outside its own gateway.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Footprint {
    /// The rows that would be written, in order. A name may occur twice.
    pub rows: Vec<PlannedRow>,
    /// The object cannot be created once one of these exists.
    pub excludes: Vec<Stored>,
    /// Objects that must exist, in any namespace.
    pub needs: Vec<ObjectId>,
    /// Whether it may change the sizes in the other footprints of its gateway, as a policy does.
    pub resizes_others: bool,
}

/// A queue, topic or subscription that a gateway would write, with the settings that a quota depends on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PlannedRow {
    /// Its kind and name.
    pub stored: Stored,
    /// Whether the gateway reuses an existing resource of this kind and name, whoever created it.
    pub may_exist: bool,
    /// The native setting; 0 is its default.
    pub bytes_max: u64,
    /// The native setting; 0 is its default.
    pub body_bytes_max: u64,
    /// The native setting; 0 if it is not partitioned.
    pub parts: u32,
    /// The native setting. It marks a queue's own dead-letter queue, which a quota counts apart.
    pub ignore_groups: bool,
}

impl Footprint {
    /// Creates a footprint that has only rows.
    #[must_use]
    pub fn new(rows: Vec<PlannedRow>) -> Self {
        Self { rows, ..Self::default() }
    }
}

impl PlannedRow {
    /// The sizes of a topic are given as those of a queue.
    #[must_use]
    pub fn new(stored: Stored, settings: &Extended<QueueSettings>, may_exist: bool) -> Self {
        Self {
            stored,
            may_exist,
            bytes_max: settings.bytes_max.unwrap_or_default(),
            body_bytes_max: settings.body_bytes_max.unwrap_or_default(),
            parts: settings.extra.parts.unwrap_or_default(),
            ignore_groups: settings.extra.ignore_groups,
        }
    }
}
