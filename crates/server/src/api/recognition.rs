//! Tells `phalanx apply` and `export` what nodes would conclude about an object that has no declaration.

use phalanx_levels::Traits;
use phalanx_proto::v1;
use phalanx_state_machine::catalog::{Catalog, QueueEntry};
pub use phalanx_state_machine::command::QueueKind;
pub use phalanx_state_machine::recogniser::{TOPIC_TREE_NAME, WIDENED_FILTER_MARK};
use phalanx_state_machine::recogniser::{is_of_older_gateway, traits_of};

use crate::convert::settings_from_proto;

/// What the recogniser concludes from a name, settings and annotations.
#[derive(Clone, Copy, Debug)]
pub struct Recognition {
    /// The object has a gateway's mark or reserved name, so nodes recognise it unless it is declared.
    pub is_marked: bool,
    /// If it is recognised, it counts as a gateway's object.
    pub is_of_gateway: bool,
    /// The traits that it has if it is recognised, and lacks if it is native.
    pub traits: Traits,
}

impl Recognition {
    /// `name` is the stored name. A subscription's settings are given as those of a queue.
    #[must_use]
    pub fn of(
        kind: QueueKind,
        name: &str,
        settings: v1::QueueSettings,
        annotations: v1::Annotations,
    ) -> Self {
        let row = QueueEntry {
            kind: kind.into(),
            name: name.to_owned(),
            settings: settings_from_proto(Some(settings)),
            annotations: annotations.entries.into_iter().collect(),
            ..QueueEntry::default()
        };
        let native = traits_of(Some(Traits::default()), kind, name, &row.settings);
        Self {
            is_marked: is_of_older_gateway(name, &row.settings, &row.annotations),
            is_of_gateway: row.origin().is_of_gateway,
            traits: row.traits().iter().filter(|one| !native.has(*one)).collect(),
        }
    }
}

/// The objects, by kind and name, that `name` is another spelling of if they ignore case (ADR 0097).
#[must_use]
pub fn objects_spelled_as(name: &str) -> Vec<(QueueKind, String)> {
    Catalog::rows_spelled_as(name)
}
